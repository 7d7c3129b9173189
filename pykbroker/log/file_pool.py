"""Open files of all logs of a broker, at most so many at once.

A broker with thousands of partitions would run out of descriptors if each segment held one. A Handle opens its file at
first use and gives it back when others need the room: the first one found that was not used since the last search (second
chance), so that using a file costs no more than setting a flag. A pinned handle is never closed under its user: a flush in
another thread pins what it works on. Only one thread opens files by a pool; work in another one has a pool of its own.
"""

from __future__ import annotations

import errno
from collections import OrderedDict
from typing import Protocol

from pykbroker.machine.files import File, Files

DEFAULT_LIMIT = 512
PINNED_BY_A_FLUSH = 6  # files, as a rule
MOST_LOADED_BYTES = 128 * 1024 * 1024
"""Of the indexes of sealed segments in memory: one has 5 MiB at most, for 1 GiB of small batches."""
FEWEST_LOADED_BYTES = 128 * 1024
"""What a segment counts at least: its aborted transactions are in memory for as long as its indexes."""


class HoldsIndexes(Protocol):
    """A segment, as the pool sees it."""

    def forget_indexes(self) -> None: ...


class Handle:
    """A file that is open when it is needed."""

    __slots__ = ("_pins", "_pool", "closing", "file", "path", "retired", "used")

    def __init__(self, pool: FilePool, path: str) -> None:
        self._pool = pool
        self._pins = 0
        self.path = path
        self.file: File | None = None
        self.used = False
        self.closing = False
        self.retired = False

    def open(self, *, create: bool = False) -> File:
        """The file, open. Only for use at once: keep the handle, not the file."""
        if self.file is None:
            self.file = self._pool.make_room_and_open(self, create)
            self.used = False  # once is not often
        else:
            self.used = True
        return self.file

    @property
    def is_pinned(self) -> bool:
        return self._pins > 0

    def pin(self) -> File:
        """The file, which stays open until `unpin`, also across `close`."""
        file = self.open()
        self._pool.pinned += not self._pins
        self._pins += 1
        return file

    def unpin(self) -> None:
        self._pins -= 1
        self._pool.pinned -= not self._pins
        if self.closing and not self._pins:
            self.close()

    def retire(self) -> None:
        """Closes the file for good: another one may soon have its path. `open` raises OSError from now on."""
        self.close()
        self.retired = True

    def close(self) -> None:
        """Closes the file, at once or with the last pin. The next `open` opens it again."""
        self.closing = self._pins > 0
        if not self.closing and self.file is not None:
            self._pool.forget(self)
            file, self.file = self.file, None
            file.close()


class FilePool:
    """The handles that are open. limit: how many may be; pinned ones are let through above it."""

    def __init__(self, files: Files, limit: int = DEFAULT_LIMIT) -> None:
        self.files = files
        self.limit = limit
        self.pinned = 0  # handles
        self.most_loaded_bytes = MOST_LOADED_BYTES
        self._open: OrderedDict[Handle, None] = OrderedDict()
        self._loaded: OrderedDict[HoldsIndexes, int] = OrderedDict()  # with their bytes
        self._loaded_bytes = 0

    @classmethod
    def of_process(cls, files: Files, most_files: int) -> FilePool:
        """For all logs of a process that may have so many files open. It is half of what no client can have."""
        return cls(files, most_files // 8)

    @property
    def is_crowded(self) -> bool:
        """Readers should pin no more: the other half is for flushes."""
        return 2 * self.pinned >= self.limit

    @property
    def most_flushes(self) -> int:
        """That may be under way together."""
        return max(1, self.limit // 2 // PINNED_BY_A_FLUSH)

    def make_room_and_open(self, handle: Handle, create: bool) -> File:
        if handle.retired:
            raise OSError(errno.ESTALE, "the log is closed", handle.path)
        while len(self._open) >= self.limit and self._close_one():
            pass
        file = self.files.open(handle.path, create=create)
        self._open[handle] = None
        return file

    def forget(self, handle: Handle) -> None:
        self._open.pop(handle, None)

    def note_loaded(self, segment: HoldsIndexes, size: int) -> None:
        """A segment has indexes of so many bytes in memory now; those that have had theirs longest may have to give them
        back.
        """
        self.forget_loaded(segment)
        size = max(size, FEWEST_LOADED_BYTES)
        while self._loaded and self._loaded_bytes + size > self.most_loaded_bytes:
            oldest = next(iter(self._loaded))
            self.forget_loaded(oldest)
            oldest.forget_indexes()
        self._loaded[segment] = size
        self._loaded_bytes += size

    def forget_loaded(self, segment: HoldsIndexes) -> None:
        self._loaded_bytes -= self._loaded.pop(segment, 0)

    def close(self) -> None:
        """Closes all files; for a pool that nobody goes on using."""
        for handle in list(self._open):
            handle.close()

    def _close_one(self) -> bool:
        """False if all are pinned."""
        for _ in range(2 * len(self._open)):  # the first round takes everybody's chance
            handle, _ = self._open.popitem(last=False)
            if not (handle.used or handle.is_pinned):
                handle.close()
                return True
            handle.used = False
            self._open[handle] = None
        return False
