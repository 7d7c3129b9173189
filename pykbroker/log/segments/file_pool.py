"""A pool that limits the number of open files across all logs of a broker.

A broker with thousands of partitions would run out of file descriptors if every segment held one. A `FileHandle` opens
its file at first use, and the pool evicts it with the second-chance algorithm, so using a file only sets a flag. A
pinned handle is never closed, so a flush in another thread pins its files. A pool belongs to one thread, and a worker
thread that opens files needs its own.

The pool also limits the memory that the indexes of sealed segments take.
"""

from __future__ import annotations

import errno
from collections import OrderedDict
from typing import Protocol

from pykbroker.base.machine.files import File, Files

DEFAULT_LIMIT = 512
FILES_PER_FLUSH = 6  # typically
MAX_INDEX_MEMORY_BYTES = 128 * 1024 * 1024
"""The memory for the indexes of sealed segments. One segment needs at most 5 MiB, for 1 GiB of small batches."""
MIN_SEGMENT_CHARGE_BYTES = 128 * 1024
"""The least that a segment is charged, because its aborted transactions stay in memory as long as its indexes."""


class EvictableSegment(Protocol):
    """A segment whose indexes the pool can evict from memory."""

    def evict_indexes(self) -> None: ...


class FileHandle:
    """A file that is opened on demand, through `files` or else through those of its pool."""

    __slots__ = ("_pins", "_pool", "closing", "file", "files", "path", "retired", "used")

    def __init__(self, pool: FilePool, path: str, files: Files | None = None) -> None:
        self._pool = pool
        self.files = pool.files if files is None else files
        self._pins = 0
        self.path = path
        self.file: File | None = None
        self.used = False
        self.closing = False
        self.retired = False

    def open(self, *, create: bool = False) -> File:
        """Return the open file, for immediate use only. Keep the handle, not the file."""
        if self.file is None:
            self.file = self._pool.evict_and_open(self, create)
            self.used = False  # a single use earns no second chance
        else:
            self.used = True
        return self.file

    @property
    def is_pinned(self) -> bool:
        return self._pins > 0

    def pin(self) -> File:
        """Return the file, and keep it open until `unpin`, even after `close`."""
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
        """Close the file permanently, because another may soon have its path. `open` then raises OSError."""
        self.close()
        self.retired = True

    def close(self) -> None:
        """Close the file now, or at the last `unpin`. The next `open` reopens it."""
        self.closing = self._pins > 0
        if not self.closing and self.file is not None:
            self._pool.forget(self)
            file, self.file = self.file, None
            file.close()


class FilePool:
    """The open file handles. There are at most `limit`, unless more are pinned."""

    def __init__(self, files: Files, limit: int = DEFAULT_LIMIT) -> None:
        self.files = files
        self.limit = limit
        self.pinned = 0  # the number of pinned handles
        self.max_index_bytes = MAX_INDEX_MEMORY_BYTES
        self._open: OrderedDict[FileHandle, None] = OrderedDict()
        self._loaded: OrderedDict[EvictableSegment, int] = OrderedDict()  # the index bytes of each segment
        self._loaded_bytes = 0

    @classmethod
    def of_process(cls, files: Files, max_open_files: int) -> FilePool:
        """Return the pool for all logs of a process. It gets half of the descriptors that connections cannot take."""
        return cls(files, max_open_files // 8)

    @property
    def is_crowded(self) -> bool:
        """Whether readers should stop pinning files, because the other half of the pool is reserved for flushes."""
        return 2 * self.pinned >= self.limit

    @property
    def max_flushes(self) -> int:
        """The number of flushes that may run at the same time."""
        return max(1, self.limit // 2 // FILES_PER_FLUSH)

    def evict_and_open(self, handle: FileHandle, create: bool) -> File:
        if handle.retired:
            raise OSError(errno.ESTALE, "the log is closed", handle.path)
        while len(self._open) >= self.limit and self._close_one():
            pass
        file = handle.files.open(handle.path, create=create)
        self._open[handle] = None
        return file

    def forget(self, handle: FileHandle) -> None:
        self._open.pop(handle, None)

    def track_indexes(self, segment: EvictableSegment, size: int) -> None:
        """Record that a segment has `size` bytes of indexes in memory, and evict the oldest ones if over the limit."""
        self.untrack_indexes(segment)
        size = max(size, MIN_SEGMENT_CHARGE_BYTES)
        while self._loaded and self._loaded_bytes + size > self.max_index_bytes:
            oldest = next(iter(self._loaded))
            self.untrack_indexes(oldest)
            oldest.evict_indexes()
        self._loaded[segment] = size
        self._loaded_bytes += size

    def untrack_indexes(self, segment: EvictableSegment) -> None:
        self._loaded_bytes -= self._loaded.pop(segment, 0)

    def close(self) -> None:
        """Close all files, when the pool is no longer needed."""
        for handle in list(self._open):
            handle.close()

    def _close_one(self) -> bool:
        """Evict one file. Return False if all are pinned."""
        for _ in range(2 * len(self._open)):  # the first round may only clear the flags
            handle, _ = self._open.popitem(last=False)
            if not (handle.used or handle.is_pinned):
                handle.close()
                return True
            handle.used = False
            self._open[handle] = None
        return False
