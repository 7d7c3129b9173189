"""The file system interface of a store, and the names in its directory.

`Files` is a subset of the broker's interface (pykbroker/base/machine/files.py), so one real or simulated disk serves both.
Nothing is buffered: data survives a process crash once `pwritev` returns, and a power failure once `fsync` returns.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from typing import Protocol

OUT_OF_DESCRIPTORS = (errno.EMFILE, errno.ENFILE)
LOCK_NAME = ".lock"
DATA_NAME = "version-2"


class File(Protocol):
    """An open file."""

    def pwritev(self, buffers: Sequence[bytes], size: int, position: int) -> None:
        """Write all `buffers`, which total `size` bytes, at `position`.

        Raises:
            OSError: Some of the bytes may have been written.
        """

    def truncate(self, size: int) -> None: ...

    def preallocate(self, size: int) -> None:
        """Extend the file to `size` bytes with a sparse region, or do nothing where that is not supported.

        A write into the region does not change the file's length, which makes its fsync faster.
        """

    def fsync(self) -> None:
        """Flush all earlier writes. This is called from a different thread than the writes."""

    def rewrite(self, positions: range) -> None:
        """Make the next `fsync` cover these bytes. After a failed one, Linux counts the unwritten pages as clean."""

    def close(self) -> None: ...


class FileLock(Protocol):
    def release(self) -> None: ...


class Files(Protocol):
    """A file system whose methods raise OSError."""

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File: ...

    def read(self, path: str) -> bytes: ...

    def size(self, path: str) -> int: ...

    def listdir(self, path: str) -> list[tuple[str, bool]]:
        """Return (name, is_directory) for each entry. Raise FileNotFoundError or NotADirectoryError."""

    def mkdir(self, path: str) -> bool:
        """Create a directory and its parents. Return False if it already exists."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing `new` if it exists."""

    def unlink(self, path: str) -> None:
        """Delete a file if it exists."""

    def sync_directory(self, path: str) -> None:
        """Make the directory's entries durable."""

    def lock(self, path: str) -> FileLock | None:
        """Lock a file exclusively, creating it if necessary. Return None instead of waiting if it is locked."""


def files_by_zxid(names: list[str], prefix: str) -> list[tuple[int, str]]:
    """Return (zxid, name) for the names of the form <prefix><hex zxid>, sorted by zxid."""
    found = []
    for name in names:
        if name.startswith(prefix):
            try:
                found.append((int(name[len(prefix) :], 16), name))
            except ValueError:
                continue
    return sorted(found)
