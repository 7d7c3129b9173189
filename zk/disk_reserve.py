"""Disk space that a store sets aside so that it can still write when the disk is full.

Freeing a full disk needs the store, because both startup and topic deletion write to it. So the store keeps a file of zeros.
When a write fails for lack of space, it shrinks that file and retries. It releases only what the write needs, because other
writers can take the released space.
"""

from __future__ import annotations

import errno
from contextlib import suppress

from zk.files import File, Files

BLOCK_BYTES = 4096
OUT_OF_SPACE = (errno.ENOSPC, errno.EDQUOT)


class DiskReserve:
    """A reserve file of `size` bytes. Not thread-safe."""

    def __init__(self, files: Files, path: str, size: int) -> None:
        self._files = files
        self._path = path
        self._size = size
        self._current_size = 0
        self._file: File | None = None
        with suppress(OSError):
            self._file = files.open(path, create=True)
            self._current_size = files.size(path)

    def fill(self) -> None:
        """Grow the file to its full size if the disk has space for all of it. Never raise."""
        missing = self._size - self._current_size
        if self._file is None or missing <= 0:
            return
        try:
            self._file.pwritev([bytes(missing)], missing, self._current_size)
            self._current_size = self._size
        except OSError:
            with suppress(OSError):
                self._file.truncate(self._current_size)

    def release(self, needed: int) -> bool:
        """Release enough space for `needed` bytes. Return False if none could be released."""
        if self._file is None or self._current_size == 0:
            return False
        remaining = max(self._current_size - (needed // BLOCK_BYTES + 2) * BLOCK_BYTES, 0)
        try:
            self._file.truncate(remaining)
        except OSError:
            return False
        self._current_size = remaining
        return True

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None
