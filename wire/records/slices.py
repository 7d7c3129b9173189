"""Read the records of a compressed batch as a stream, so that the batch can decompress to any size.

A producer fills a batch until its compressed size reaches `batch.size`, so a megabyte of repetitive records can hold
gigabytes. Such a batch is read in slices of whole records. Nearly every other batch is a single slice.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from wire.records.batch import HEADER_SIZE, LOG_OVERHEAD, BatchHeader, Buffer, Codec, InvalidRecord
from wire.records.compression import DEFAULT_LIMIT, NEXT_FRAME, TooLarge, decompress_pieces
from wire.records.record import check_record_count, read_varint

SLICE_BYTES = 4 * 1024 * 1024  # A slice ends with the last complete record soon after this size.
MAX_VARINT_BYTES = 10


class RecordTooLarge(TooLarge):
    """One record exceeds the limit."""

    def __init__(self, size: int, limit: int) -> None:
        InvalidRecord.__init__(self, f"a record decompresses to {size} bytes, which is more than {limit}")
        self.size = size
        self.limit = limit


class RecordSlice(NamedTuple):
    """Decompressed records, for the functions of parsing.py. `header` is their batch's, but with their own count."""

    data: bytes
    header: BatchHeader


class RecordSlices:
    """The slices of one batch. They can be iterated again, which decompresses them again unless there is only one.

    The iteration raises RecordTooLarge, TooLarge, InvalidRecord or CorruptBatch.

    Args:
        max_record_bytes: A larger record is not decompressed. Only a record that spans slices is checked.
        max_bytes: The limit for all records together, if there is one.
        check_cancelled: Called for each decompressed piece. It can raise an exception to end the iteration.

    Attributes:
        has_several_frames: The iteration has found a second gzip member or zstd frame.
    """

    def __init__(
        self,
        batch: Buffer,
        header: BatchHeader,
        max_record_bytes: int,
        max_bytes: int | None = None,
        check_cancelled: Callable[[], None] | None = None,
    ) -> None:
        self._body = memoryview(batch)[HEADER_SIZE : header.batch_length + LOG_OVERHEAD]
        self._header = header
        self._max_record_bytes = max_record_bytes
        self._max_bytes = max_bytes
        self._check_cancelled = check_cancelled
        self._only: RecordSlice | None = None
        self.has_several_frames = False

    def __iter__(self) -> Iterator[RecordSlice]:
        if self._only is None and self._header.codec == Codec.NONE:
            self._only = self._last_slice(bytes(self._body), self._header.count)
        return self._read() if self._only is None else iter((self._only,))

    def _read(self) -> Iterator[RecordSlice]:
        header = self._header
        is_first = True
        pieces: list[bytes] = []
        size = 0
        needed = SLICE_BYTES
        left = header.count
        piece_limit = max(self._max_record_bytes + SLICE_BYTES, DEFAULT_LIMIT)
        for piece in decompress_pieces(header.codec, self._body, self._max_bytes, piece_limit):
            if self._check_cancelled is not None:
                self._check_cancelled()
            if piece == NEXT_FRAME and header.codec in (Codec.GZIP, Codec.ZSTD):
                self.has_several_frames = True
            pieces.append(piece)
            size += len(piece)
            if size <= needed:
                continue
            data = b"".join(pieces)
            pieces.clear()
            count, end, next_size = self._complete_records(data, left)
            size = len(data) - end
            needed = max(SLICE_BYTES, next_size)
            pieces.append(data[end:])
            if count:
                data, left, is_first = data[:end], left - count, False
                yield RecordSlice(data, header._replace(count=count))
            del data
        last = self._last_slice(b"".join(pieces), left)
        pieces.clear()
        if is_first:
            self._only = last
        if is_first or last.data:
            yield last

    def _last_slice(self, data: bytes, count: int) -> RecordSlice:
        check_record_count(data, count)
        return RecordSlice(
            data, self._header if count == self._header.count else self._header._replace(count=count)
        )

    def _complete_records(self, data: bytes, limit: int) -> tuple[int, int, int]:
        """Return the number of complete records in `data`, their end, and the size of the next one if that is known."""
        count = end = 0
        size = len(data)
        while end + MAX_VARINT_BYTES <= size:
            if count >= limit:
                raise InvalidRecord("bytes remain after the last record")
            length, start = read_varint(data, end, size)
            if length < 0:
                raise InvalidRecord(f"invalid record length {length}")
            if start + length > size:
                if length > self._max_record_bytes:
                    raise RecordTooLarge(length, self._max_record_bytes)
                return count, end, start + length - end
            count, end = count + 1, start + length
        return count, end, 0
