"""What is known about the paths inside an image. Any other path is unknown, which is not the same as missing."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection
from typing import NamedTuple

from pykbroker.testing.docker.containers.files import lineage
from pykbroker.testing.docker.containers.images.family import Family

STANDARD_DIRECTORIES = (
    "/bin",
    "/dev",
    "/etc",
    "/home",
    "/lib",
    "/opt",
    "/proc",
    "/root",
    "/run",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/local/bin",
    "/usr/sbin",
    "/usr/share",
    "/var/lib",
    "/var/log",
    "/var/run",
)
EMPTY_DIRECTORIES = ("/tmp", "/var/tmp", "/mnt")
OPTIONAL_ROOT_ENTRIES = re.compile(
    r"/(\.dockerenv|afs|boot|build.info|connectors|lib\w+|licenses|media|srv|[\w-]*(zookeeper|entrypoint)[\w.-]*)"
)
"""Some images of the families have these. All other entries of their root directories are known."""


class ImagePaths(NamedTuple):
    """The known paths of an image. All entries of a directory in `listed` are known."""

    programs: Collection[str]
    directories: Collection[str]
    listed: Collection[str]

    def lacks(self, path: str) -> bool:
        """Return whether the image is known not to have a path."""
        for each in lineage(path):
            if each in self.directories or OPTIONAL_ROOT_ENTRIES.fullmatch(each):
                return False
            if posixpath.dirname(each) in self.listed:
                return path not in self.programs
        return False


def image_paths(
    family: Family | None, working_dir: str, tools: Collection[str], is_derived: bool = False
) -> ImagePaths:
    """Return the paths of a family's images, or with None those of any image. `tools` names Kafka's scripts."""
    programs, listed = {"/bin/sh", "/usr/bin/env"}, {*EMPTY_DIRECTORIES}
    directories = {*STANDARD_DIRECTORIES}
    if family is not None:
        programs |= {
            "/bin/bash",
            *(each for each in (*family.entrypoint, *family.start_scripts) if each[0] == "/"),
        }
        programs |= {family.programs.format(name) for name in tools} if family.programs else set()
        listed |= {*family.empty_directories} if is_derived else {"/", *family.empty_directories}
        directories |= {
            family.working_dir,
            *family.directories,
            posixpath.dirname(family.generated_file or "/"),
        }
    directories = {
        each for path in (*directories, *listed, *map(posixpath.dirname, programs)) for each in lineage(path)
    }
    paths = ImagePaths(programs, {"/", *directories}, listed)
    created = [*lineage(working_dir)]  # Docker creates it if it is missing.
    return ImagePaths(programs, {*paths.directories, *created}, {*listed, *filter(paths.lacks, created)})
