"""The batches of a large fetch response, which stay in their file until they are sent. Kafka counterpart: FileRecords.

A fetch may request 55 MiB. Reading that at once would block the event loop, and a stalled consumer would keep it in
memory. A slice pins the file instead, so it remains readable even if the segment is deleted.
"""

from __future__ import annotations

import errno
from collections.abc import Callable

from pykbroker.log.segments.file_pool import FileHandle


class FileSlice:
    """`length` bytes of complete batches at `position` in a segment file, ending before `next_offset`.

    `report_failure` is called with an error that prevented sending them.
    """

    __slots__ = ("_file", "_handle", "_length", "_position", "next_offset", "report_failure")

    def __init__(self, handle: FileHandle, position: int, length: int, next_offset: int) -> None:
        self._file = handle.pin()
        self._handle = handle
        self._position = position
        self._length = length
        self.next_offset = next_offset
        self.report_failure: Callable[[OSError], object] = lambda error: None

    def __del__(self) -> None:
        if hasattr(self, "_handle"):  # otherwise the file could not be opened
            self._handle.unpin()

    def __len__(self) -> int:
        return self._length

    def __bytes__(self) -> bytes:
        return self.read(self._length)

    def read(self, count: int, start: int = 0) -> bytes:
        """Return `count` bytes from `start` on. Raise OSError if the file has become too short."""
        position = self._position + start
        data = self._file.pread(count, position)
        if len(data) < count:
            raise OSError(
                errno.EIO,
                f"read only {len(data)} of {count} bytes at position {position}",
                self._handle.path,
            )
        return data

    def before(self, count: int, next_offset: int) -> FileSlice:
        """Return the slice of the first `count` bytes, whose batches end before `next_offset`."""
        first = FileSlice(self._handle, self._position, count, next_offset)
        first.report_failure = self.report_failure
        return first

    def after(self, count: int) -> FileSlice:
        """Return the slice without its first `count` bytes."""
        rest = FileSlice(self._handle, self._position + count, self._length - count, self.next_offset)
        rest.report_failure = self.report_failure
        return rest

    def file_position(self) -> tuple[int, int] | None:
        """Return the file descriptor and position for sendfile, or None if this is not an operating system file."""
        fd = self._file.fileno()
        return None if fd < 0 else (fd, self._position)
