"""The few things that a store wants of a file system.

`Files` is a part of the interface that the broker's storage uses (pykbroker/machine/files.py), so that one disk, also one in
memory, serves both. Nothing buffers: what `pwritev` returned from survives the death of the process, what `fsync`
returned from that of the machine.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from typing import Protocol

OUT_OF_DESCRIPTORS = (errno.EMFILE, errno.ENFILE)
LOCK_NAME = ".lock"
DATA_NAME = "version-2"


class File(Protocol):
    """One open file."""

    def pwritev(self, buffers: Sequence[bytes], size: int, position: int) -> None:
        """Writes all of `buffers`, `size` bytes together, at `position`.

        Raises: OSError; some of the bytes may then have been written.
        """

    def truncate(self, size: int) -> None: ...

    def make_room(self, size: int) -> None:
        """Lengthens the file to `size` bytes, with zeros that take no room on the disk: what is written there needs no new
        length, and so a shorter sync. Does nothing where that cannot be.
        """

    def fsync(self) -> None:
        """Returns when everything written so far is durable. Is called from another thread than the writer's."""

    def close(self) -> None: ...


class FileLock(Protocol):
    def release(self) -> None: ...


class Files(Protocol):
    """A file system. Paths are strings; errors are OSError."""

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File: ...

    def read(self, path: str) -> bytes:
        """The whole of a file."""

    def size(self, path: str) -> int:
        """Bytes of a file."""

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        """(name, whether it is a directory) of every entry. Raises: FileNotFoundError, NotADirectoryError."""

    def mkdir(self, path: str) -> bool:
        """Makes a directory and those above it; False if it was there."""

    def rename(self, old: str, new: str) -> None:
        """Replaces `new` if it is there."""

    def unlink(self, path: str) -> None:
        """A missing file is no error."""

    def sync_directory(self, path: str) -> None:
        """Returns when the directory's entries are durable."""

    def lock(self, path: str) -> FileLock | None:
        """Takes the exclusive lock on a file (made if missing) without waiting; None if another holds it."""


def numbered(names: list[str], prefix: str) -> list[tuple[int, str]]:
    """(zxid, name) of the files called <prefix><hex>, in order."""
    found = []
    for name in names:
        if name.startswith(prefix):
            try:
                found.append((int(name[len(prefix) :], 16), name))
            except ValueError:
                continue
    return sorted(found)
