"""The files that a container would see."""

from __future__ import annotations

import errno
import os
import posixpath
from collections.abc import Iterator, Mapping, MutableMapping
from typing import NamedTuple

from pykbroker.config.file_view import FileView
from pykbroker.errors import ExitCode, StartError
from wire.text_encoding import decode_text

NOT_MOUNTED = "no volume mounts a file of this machine there"


class Entry(NamedTuple):
    """What a script or an upload has put at a path.

    Attributes:
        kind: "file", "directory", "new directory" or "removed". The last two hide what was below the path.
        content: The bytes of a file, unless it is the file `source` of this machine.
        is_executable: None if that is not known.
    """

    kind: str
    content: bytes = b""
    source: str | None = None
    is_executable: bool | None = False


def lineage(path: str) -> Iterator[str]:
    """Yield an absolute path and each of its ancestors except the root."""
    while path.strip("/"):
        yield path
        path = posixpath.dirname(path)


class ContainerFiles(FileView):
    """Resolves container paths. Any other path does not exist, even if this machine has it.

    There are three layers. Files that were written or removed in memory hide the mounts, and mounts hide the image.

    Attributes:
        mounts: The path of this machine at each target, or None for a new volume.
        changes: The top layer.
        read_paths: The mounted files that were used.
        image: The text of the image's known files. They are abbreviated, so a script can append to them but not edit them.
    """

    def __init__(self) -> None:
        self.image: Mapping[str, str] = {}
        self.mounts: dict[str, str | None] = {}
        self.read_paths: set[str] = set()
        self.changes: MutableMapping[str, Entry] = {}

    def mount(self, target: str, source: str | None) -> None:
        """Mount a file or folder of this machine, or with None a new volume."""
        self.mounts[self.real_path(target)] = source
        self.changes.pop(self.real_path(target), None)

    def write(self, path: str, content: str | bytes, is_executable: bool | None = None) -> None:
        """Create or replace a file in memory. It hides a mounted file, which is never changed."""
        data = content.encode(errors="surrogateescape") if isinstance(content, str) else content
        self.changes[self.real_path(path)] = Entry("file", data, None, is_executable)

    def make_dir(self, path: str, is_new: bool = False) -> None:
        """Add a directory. `is_new` means that the image is known not to have it."""
        if not self.exists(path):
            self.changes[self.real_path(path)] = Entry("new directory" if is_new else "directory")

    def remove(self, path: str) -> None:
        """Hide a file, or a directory with its entries."""
        target = self.real_path(path)
        for each in (target, *(each for each in self.changes if each.startswith(f"{target}/"))):
            self.changes[each] = Entry("removed")

    def is_executable(self, path: str) -> bool | None:
        if (entry := self.changes.get(self.real_path(path))) is not None:
            return entry.is_executable
        source = self.host_path(path)
        return None if source is None else os.access(source, os.X_OK)

    def set_executable(self, path: str, is_executable: bool | None) -> None:
        target = self.real_path(path)
        entry = self.changes.get(target) or Entry("file", self._in_memory(path) or b"", self.host_path(path))
        self.changes[target] = entry._replace(is_executable=is_executable)

    def is_hidden(self, path: str) -> bool:
        """Return whether the top layer decides alone what is at an absolute path."""
        return any(each in self.changes and self.changes[each].kind != "directory" for each in lineage(path))

    def real_path(self, path: str) -> str:
        return posixpath.normpath("/" + path.replace("\\", "/").lstrip("/"))

    def _mounted_path(self, target: str) -> str | None:
        """Return the path of this machine that a mount maps `target` to, whether or not it exists."""
        below: list[str] = []
        while target not in self.mounts and target != "/":
            target, name = posixpath.split(target)
            below.insert(0, name)
        source = self.mounts.get(target)
        return None if source is None else os.path.join(source, *below)

    def host_path(self, path: str) -> str | None:
        """Return where a mounted file or folder is on this machine, or None if it does not exist."""
        target = self.real_path(path)
        if (entry := self.changes.get(target)) is not None:
            return entry.source
        found = None if self.is_hidden(target) else self._mounted_path(target)
        return found if found is not None and os.path.exists(found) else None

    def missing_source(self, path: str) -> str | None:
        """Return the path of this machine that a mount maps `path` to, if nothing exists there."""
        return None if self.exists(path) else self._mounted_path(self.real_path(path))

    def is_from_image(self, path: str) -> bool:
        target = self.real_path(path)
        return target in self.image and not self.is_hidden(target) and self._mounted_path(target) is None

    def _in_memory(self, path: str) -> bytes | None:
        target = self.real_path(path)
        if (entry := self.changes.get(target)) is not None:
            return entry.content if entry.kind == "file" and entry.source is None else None
        return self.image[target].encode() if self.is_from_image(target) else None

    def exists(self, path: str) -> bool:
        return self.is_file(path) or self.is_dir(path)

    def is_file(self, path: str) -> bool:
        return self._in_memory(path) is not None or os.path.isfile(self.host_path(path) or "")

    def is_dir(self, path: str) -> bool:
        if (entry := self.changes.get(self.real_path(path))) is not None and entry.kind != "removed":
            return entry.kind != "file"
        is_volume = self.mounts.get(self.real_path(path), "") is None
        return is_volume or os.path.isdir(self.host_path(path) or "") or bool(self.names(path))

    def names(self, folder: str) -> list[str]:
        """Return the sorted names of the files and folders that are known to be in a folder."""
        prefix = self.real_path(folder).rstrip("/") + "/"
        source = self.host_path(folder)
        found = set(os.listdir(source)) if source and os.path.isdir(source) else set()
        changes = {**self.changes}
        removed = {path for path, entry in changes.items() if entry.kind == "removed"}
        found = {name for name in found if prefix + name not in removed}
        for path in {*self.mounts, *changes, *filter(self.is_from_image, self.image)} - removed:
            if path.startswith(prefix) and path != prefix:
                found.add(path.removeprefix(prefix).partition("/")[0])
        return sorted(found)

    def read_bytes(self, path: str) -> bytes:
        if (data := self._in_memory(path)) is not None:
            return data
        if not self.is_file(path):
            raise FileNotFoundError(errno.ENOENT, NOT_MOUNTED)
        self.read_paths.add(self.real_path(path))
        return super().read_bytes(self.host_path(path) or "")

    def read_text(self, path: str, named_by: str, errors: str = "strict") -> str:
        data = self._in_memory(path)
        if data is None:
            return super().read_text(self.require(path, named_by), named_by, errors)
        try:
            return decode_text(data, errors).replace("\r\n", "\n")
        except ValueError as error:
            raise StartError(f"{named_by} {path}: {error}", ExitCode.CONFIG) from None

    def require(self, path: str, named_by: str) -> str:
        """Return the path of a mounted file on this machine.

        Raises:
            StartError: The file is not available.
        """
        found = self.host_path(path)
        if found is None or not os.path.isfile(found):
            source = self._mounted_path(self.real_path(path))
            reason = NOT_MOUNTED if source is None else f"it is mounted from {source}, which is not a file"
            raise StartError(f"{named_by} {path}: {reason}", ExitCode.NOINPUT)
        self.read_paths.add(self.real_path(path))
        return found
