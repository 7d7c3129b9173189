"""Buffered appends to the new segment of a compaction pass."""

from __future__ import annotations

from pykbroker.log.segments.segment import LogSegment
from wire.records.batch import Buffer

WRITE_BUFFER_BYTES = 64 * 1024


class SegmentWriter:
    """Appends batches to a segment that has no readers yet, with one system call for many small batches.

    The segment's size and indexes include the buffered batches, so call `write_buffered` before sealing it. After an
    OSError, the segment must be discarded.
    """

    def __init__(self, segment: LogSegment) -> None:
        self.segment = segment
        # This is a copy, because each view would keep a whole chunk of its source in memory.
        self._buffer = bytearray()
        self._file_size = segment.size

    def append(self, batch: Buffer, last_offset: int, max_timestamp: int) -> None:
        size = len(batch)
        if len(self._buffer) + size > WRITE_BUFFER_BYTES:
            self.write_buffered()
        if size > WRITE_BUFFER_BYTES:
            self._write(batch)
        else:
            self._buffer += batch
        segment = self.segment
        segment.index_batch(segment.size, size, last_offset, max_timestamp)
        segment.size += size

    def write_buffered(self) -> None:
        if self._buffer:
            self._write(self._buffer)
            self._buffer = bytearray()

    def _write(self, data: Buffer) -> None:
        self.segment.handle.open().pwritev([data], len(data), self._file_size)
        self._file_size += len(data)
