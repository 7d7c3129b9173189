"""The files of a container, as a script sees them."""

from __future__ import annotations

import errno
import os
import posixpath
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from pykbroker.testing.docker.containers.files import ContainerFiles, lineage
from pykbroker.testing.docker.containers.images.paths import ImagePaths
from pykbroker.testing.docker.containers.programs.endpoints import Network
from pykbroker.testing.docker.containers.shell.system import (
    MAX_TEXT,
    UNKNOWN,
    Abort,
    Buffer,
    PathKind,
    UnknownPath,
    Unsupported,
    Writer,
    decode,
    encode,
    file_error,
    quoted,
    require_known,
)

IMAGE_SCRIPT = re.compile(r"/etc/(confluent|kafka)/docker/[\w-]+|/opt/bitnami/scripts/.*\.sh")
"""The scripts with which the images configure and start a server."""
SOCKET_TABLES = ("/proc/net/tcp", "/proc/net/tcp6")
SOCKET_HEADINGS = (
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
)


class ScriptFiles:
    """Implements `Files` with a container's files, the known paths of its image and the socket tables.

    Attributes:
        additions: By path, the text that was appended to a script of the image. It runs when the server starts.
    """

    def __init__(self, files: ContainerFiles, image: ImagePaths, network: Network) -> None:
        self.container = files
        self.version = 0
        self.additions: dict[str, str] = {}
        self._image = image
        self._network = network
        self._written = 0
        self._open: list[tuple[str, bool]] = []  # with whether each appends
        self._unflushed: dict[str, Buffer] = {}

    def kind(self, path: str) -> PathKind | None:
        files = self.container
        if path in SOCKET_TABLES or files.is_file(path):
            return "file"
        # Docker creates a missing source.
        if files.is_dir(path) or (files.mounts.get(path) and not files.is_hidden(path)):
            return "directory"
        if self._hides_image(path):
            return "missing"
        if path in self._image.directories:
            return "directory"
        if path in self._image.programs or IMAGE_SCRIPT.fullmatch(path):
            return "file"
        return "missing" if self._image.lacks(path) else None

    def _hides_image(self, path: str) -> bool:
        return self.container.is_hidden(path) or any(each in self.container.mounts for each in lineage(path))

    def has_text(self, path: str) -> bool:
        return path in SOCKET_TABLES or (
            self.container.is_file(path) and not self.container.is_from_image(path)
        )

    def names(self, folder: str) -> Collection[str]:
        known = (*SOCKET_TABLES, *self._image.programs, *self._image.directories)
        present = (
            each
            for each in known
            if posixpath.dirname(each) == folder != each and self.kind(each) != "missing"
        )
        return {*self.container.names(folder), *map(posixpath.basename, present)}

    def is_listed(self, folder: str) -> bool:
        image = self._image
        return folder in (*image.listed, "/proc/net") or self._hides_image(folder) or image.lacks(folder)

    def is_executable(self, path: str) -> bool | None:
        return self.container.is_executable(path) if self.has_text(path) else not self.container.is_file(path)

    def can_run(self, path: str) -> bool:
        """The mode of a file of this machine is not checked, because Windows and some archives have none."""
        return self.is_executable(path) is not False or self.container.host_path(path) is not None

    def set_executable(self, path: str, is_executable: bool | None) -> None:
        if self.has_text(path):
            self.container.set_executable(path, is_executable)

    def read(self, path: str) -> str:
        self._flush(path)
        if path in SOCKET_TABLES:
            ports = {
                each.container_port for each in self._network() if each.is_own and path == SOCKET_TABLES[0]
            }
            return SOCKET_HEADINGS + "".join(
                f"{number:4}: 00000000:{port:04X} 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 0\n"
                for number, port in enumerate(sorted(ports - {0}))
            )
        if not self.container.is_file(path):
            if (kind := self.kind(path)) == "missing":
                raise file_error(errno.ENOENT, path)
            raise (
                Unsupported(f"the script reads the directory {quoted(path)}")
                if kind == "directory"
                else UnknownPath(path)
            )
        if (source := self.container.host_path(path)) and os.path.getsize(source) > MAX_TEXT:
            raise Abort(f"{path} is larger than {MAX_TEXT} bytes")
        return decode(self.container.read_bytes(path))

    def write(self, path: str, text: str, appends: bool = False) -> None:
        self._require_closed(path, appends)
        self._flush(path)
        self._write(path, text, appends)

    def _write(self, path: str, text: str, appends: bool) -> None:
        self._written += len(text)
        if self._written > MAX_TEXT:
            raise Abort(f"the script writes more than {MAX_TEXT} characters")
        if path.startswith(("/dev/", "/proc/")) and not path.startswith("/dev/shm/"):
            raise Unsupported(f"writing to {quoted(path)} in this way is not supported")
        if appends and IMAGE_SCRIPT.fullmatch(path) and not self.has_text(path):
            self.additions[path] = self.additions.get(path, "") + text
            return
        if (kind := self.kind(path)) == "directory":
            raise file_error(errno.EISDIR, path)
        if self.kind(posixpath.dirname(path)) in ("missing", "file"):
            raise file_error(errno.ENOENT, path)
        if not path.endswith(".log"):  # no server reads a log
            require_known(f"> {path}", [text])
            self.version += 1
        before = self.read(path) if appends and kind == "file" else ""
        is_executable = None if kind is None else kind == "file" and self.is_executable(path)
        self.container.write(path, encode(before + text.replace(UNKNOWN, "")), is_executable)

    @contextmanager
    def open(self, path: str, appends: bool) -> Iterator[Writer]:
        self.write(path, "", appends)
        self._open.append((path, appends))
        try:
            yield lambda text: self._unflushed.setdefault(path, Buffer()).write(text)
        finally:
            self._open.remove((path, appends))
            self._flush(path)

    def _flush(self, path: str) -> None:
        if (output := self._unflushed.pop(path, None)) is not None:
            self._write(path, output.text(), appends=True)

    def is_open(self, path: str) -> bool:
        return any(each == path for each, _ in self._open)

    def _require_closed(self, path: str, appends: bool = False) -> None:
        if any(path in lineage(each) and not (appends and also) for each, also in self._open):
            raise Unsupported(f"the script changes {quoted(path)} while its output goes there")

    def make_dir(self, path: str) -> None:
        self.container.make_dir(path, is_new=self.kind(path) == "missing")
        self.version += 1

    def remove(self, path: str) -> None:
        self._require_closed(path)
        self.container.remove(path)
        self.version += 1
