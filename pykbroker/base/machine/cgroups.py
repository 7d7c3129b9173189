"""The control groups of this process, with which Linux limits a container or a service."""

from __future__ import annotations

import os
from collections.abc import Iterator

MEMBERSHIP_FILE = "/proc/self/cgroup"
MOUNT_POINT = "/sys/fs/cgroup"


def cgroup_directories(controller: str, membership_file: str, mount_point: str) -> Iterator[str]:
    """Yield the directories of the process's control group and of its ancestors, in versions 1 and 2 of cgroups.

    A container may see its own group as the root, under a path that does not exist there. The ancestors cover that.
    """
    for line in read_or_empty(membership_file).splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers:
            root = mount_point
        elif controller in controllers.split(","):
            root = f"{mount_point}/{controller}"
        else:
            continue
        names = path.rstrip("/").split("/")
        while names:
            yield f"{root}{'/'.join(names)}"
            names.pop()


def read_or_empty(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""
