"""Provide an image that can run tunnel.py.

If the engine can execute this machine's programs, the image is a copy of the running Python with the few files that the
program needs, so that no registry is involved. Otherwise Docker's Python image is pulled.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import IO, NamedTuple
from urllib.parse import quote

from pykbroker.base.machine.architecture import docker_platform
from pykbroker.base.web.web_server import HttpError
from pykbroker.testing.docker.forwarding import tunnel
from pykbroker.testing.docker.forwarding.ownership import IMAGE_LABEL, PROXY_LABEL
from pykbroker.testing.docker.forwarding.upstream import Upstream

REPOSITORY = "pykbroker-proxy"
PUBLIC_IMAGE = "python:3.13-alpine"
PYTHON_OPTIONS = ("-SPB", "-Xutf8")
LIST_MODULES = """\
import sys, encodings.idna
exec(sys.argv[1], {"__name__": "tunnel"})
from importlib.machinery import PathFinder
for name in [*sys.modules]:
    spec = PathFinder.find_spec(name, getattr(sys.modules.get(name.rpartition(".")[0]), "__path__", None))
    if spec and spec.origin:
        print(spec.origin, spec.cached or "", sep="\\n")
"""
"""Prints the files that a program imports. It looks them up by name, because a module can replace itself with another."""


class ProxyImage(NamedTuple):
    name: str
    python: str
    environment: list[str]

    @property
    def command(self) -> list[str]:
        """The command of a proxy, without the address to listen at."""
        return [self.python, *PYTHON_OPTIONS, "-c", _program()]


def _program() -> str:
    return Path(tunnel.__file__).read_text(encoding="utf-8")


def provide_image(upstream: Upstream, architecture: str, run_id: str) -> ProxyImage:
    """Import or pull the image.

    Raises:
        HttpError: The image cannot be built, imported or pulled.
    """
    if docker_platform() != f"linux/{architecture}":
        if upstream.find(f"/images/{PUBLIC_IMAGE}/json") is None:
            _create_image(upstream, None, fromImage=PUBLIC_IMAGE)
        return ProxyImage(PUBLIC_IMAGE, "python3", [])
    name = f"{REPOSITORY}:{run_id}"
    try:
        with tempfile.TemporaryFile() as archive:
            image = pack_python(name, archive)
            archive.seek(0)
            _create_image(
                upstream, archive, [f"{IMAGE_LABEL}={run_id}", f"{PROXY_LABEL}=any"], fromSrc="-", repo=name
            )
    except OSError as error:
        raise HttpError(500, f"cannot copy this Python into an image: {error}") from None
    return image


def pack_python(name: str, archive: IO[bytes]) -> ProxyImage:
    """Write the image's files, which keep their paths, as a tar archive.

    Raises:
        OSError: A file cannot be read.
    """
    python = os.path.realpath(sys.executable)
    listed = _output(python, "-E", *PYTHON_OPTIONS, "-c", LIST_MODULES, _program())
    modules = [*filter(os.path.isfile, listed.splitlines())]
    extensions = [each for each in modules if each.endswith(".so")]
    linked = "".join(_output("ldd", each) for each in (python, *extensions))
    libraries = {*map(os.path.normpath, re.findall(r"(?:^\s*|=> )(/.*) \(0x", linked, re.MULTILINE))}
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        for path in sorted({python, *modules, *libraries}):
            member = tar.gettarinfo(path)
            member.mode, member.uid, member.gid = 0o755, 0, 0
            with open(path, "rb") as file:
                tar.addfile(member, file)
    sources = [each for each in modules if os.path.basename(each) == "socket.py"]
    paths = {"PYTHONPATH": sources + extensions, "LD_LIBRARY_PATH": sorted(libraries)}
    environment = [
        f"{key}={':'.join(dict.fromkeys(map(os.path.dirname, each)))}" for key, each in paths.items()
    ]
    return ProxyImage(name, python, [*environment, f"PYTHONHOME={sys.base_prefix}"])


def _output(*command: str) -> str:
    """Return a command's output. The exit status is ignored, because ldd fails for a static program."""
    return os.fsdecode(subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).stdout)


def _create_image(
    upstream: Upstream, archive: IO[bytes] | None, labels: Sequence[str] = (), **query: str
) -> None:
    changes = "".join(f"&changes={quote(f'LABEL {each}')}" for each in labels)
    target, headers = (
        upstream.target("/images/create", **query) + changes,
        {"Content-Type": "application/x-tar"},
    )
    with (
        upstream.connect() as connection,
        upstream.open(connection, "POST", target, archive, headers) as progress,
        upstream.translating_errors(),
    ):
        for line in progress:
            if error := json.loads(line).get("errorDetail"):
                raise HttpError(500, error["message"])
