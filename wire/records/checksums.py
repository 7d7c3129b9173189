# cython: language_level=3, boundscheck=True, wraparound=False, annotation_typing=False, infer_types=False
# cython: binding=False, auto_pickle=False
"""Verify the checksums and the order of the offsets of consecutive stored batches.

Cython compiles this file with the types in checksums.pxd, and the rules of parsing.py apply. The caller limits the size of
a chunk, so the loop does not yield the GIL.

A checksum does not cover the base offset, so only a batch's neighbours can show that this field has changed. A batch that
starts where its predecessor ends is *confirmed*. One after a gap is not, because either compaction or damage has made the
gap. If two batches overlap, the second is the damaged one if the first is confirmed. Otherwise it can be either.

Example: batches of 10 records were stored at 0, 10 and 20. If they read as 0, 74 and 20, only the first is intact. If they
read as 0, 10 and 4, the first two are.

For a small batch, calling the CRC library costs several times as much as the checksum. So a run of them is verified with one
call, in a copy whose 21 bytes before each checksummed part are replaced:

    the complement of the previous batch's stored checksum    clears the CRC register if that batch is intact
    13 zeros                                                  keep it clear
    _RESTART_CRC                                              gives it the value with which a checksum starts

The result is then the stored checksum of the last batch. A damaged batch leaves a remainder in the register, which changes
that result, and the batches are then verified one by one. In plain Python the replacing costs more than it saves.
"""

from __future__ import annotations

from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    CONTROL_BIT,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MAGIC_V2,
    library_crc32c,
)
from wire.records.parsing import IS_COMPILED

# These are copies, which Cython turns into C variables.
_HEADER_SIZE = HEADER_SIZE
_LOG_OVERHEAD = LOG_OVERHEAD
_MAGIC_OFFSET = MAGIC_OFFSET
_MAGIC_V2 = MAGIC_V2
_ATTRIBUTES_OFFSET = ATTRIBUTES_OFFSET
_CODEC_MASK = CODEC_MASK
_CONTROL_BIT = CONTROL_BIT

_LENGTH_OFFSET = 8
_CRC_OFFSET = 17
_LAST_DELTA_OFFSET = 23
_MAX_INT32 = 0x7FFF_FFFF
_MAX_COPIED_BYTES = 2048  # Up to this size, a copy costs less than a memoryview.
_UINT32_MASK = 0xFFFF_FFFF
_RESTART_CRC = (
    0x641F_6454  # These four bytes, in little-endian order, change the CRC-32C register from 0 to all ones.
)


def _uint32(data: bytes, at: int) -> int:
    value = data[at]
    value = value << 8 | data[at + 1]
    value = value << 8 | data[at + 2]
    return value << 8 | data[at + 3]


def _is_failed_marker(chunk: bytes, at: int) -> bool:
    """Version 0.1.0 left a compressed transaction marker after a failed append, and reused its offset."""
    attributes = chunk[at + _ATTRIBUTES_OFFSET + 1]
    return attributes & _CONTROL_BIT != 0 and attributes & _CODEC_MASK != 0


def _replace_prefix(copy: bytearray, at: int, previous_crc: int) -> None:
    """Replace the bytes that the checksum of the batch at `at` does not cover."""
    complement = previous_crc ^ _UINT32_MASK
    for index in range(4):
        copy[at + index] = complement >> 8 * index & 0xFF
        copy[at + _CRC_OFFSET + index] = _RESTART_CRC >> 8 * index & 0xFF
    for index in range(4, _CRC_OFFSET):
        copy[at + index] = 0


class BatchVerifier:
    """Verifies `size` bytes that should be complete batches with offsets in `range(min_offset, end_offset)`.

    Attributes:
        position: Where the next chunk must start.
        is_damaged: The verification has ended at a damaged batch.
        intact_size: The bytes of the batches that have passed.
        next_offset: The offset after those batches, or `min_offset`.
        is_confirmed: No gap precedes the last of those batches.
        joins_batches: Runs of small batches are verified with one call.
    """

    def __init__(self, size: int, min_offset: int, end_offset: int) -> None:
        self.position = 0
        self.is_damaged = False
        self.intact_size = 0
        self.next_offset = min_offset
        self.is_confirmed = True
        self.joins_batches = IS_COMPILED
        self._size = size
        self._end_offset = end_offset
        self._crc32c = library_crc32c()

        # `intact_size` and `next_offset` without the last batch
        self._previous_size = 0
        self._previous_offset = min_offset

        # The batch that is being verified, which may span several chunks
        self._batch_end = 0
        self._base_offset = 0
        self._record_span = 0  # 0 for a batch whose offsets do not count
        self._stored_crc = 0
        self._crc = 0

    def feed(self, chunk: bytes) -> None:
        """Verify the bytes from `position` on. Unless they are the last ones, they must be at least a batch header."""
        view = memoryview(chunk)
        chunk_start = self.position
        chunk_end = chunk_start + len(chunk)
        may_join = self.joins_batches
        while self.position < chunk_end and not self.is_damaged:
            if self.position == self._batch_end:
                if may_join and self.intact_size:  # A read of one batch needs no copy.
                    may_join = False
                    self._skip_intact_run(chunk, self.position - chunk_start)
                    continue
                if self.position + _HEADER_SIZE > chunk_end:
                    self.is_damaged = self.position + _HEADER_SIZE > self._size
                    return
                if not self._begin_batch(chunk, self.position - chunk_start):
                    self.is_damaged = True
                    return

            start = self.position - chunk_start
            self.position = min(self._batch_end, chunk_end)
            stop = self.position - chunk_start
            if stop - start <= _MAX_COPIED_BYTES:
                self._crc = self._crc32c(chunk[start:stop], self._crc)
            else:
                self._crc = self._crc32c(view[start:stop], self._crc)

            if self.position == self._batch_end:
                self._end_batch()

    def on_overlap(self) -> None:
        """End the verification, because the next batch starts before `next_offset`."""
        self.is_damaged = True
        if not self.is_confirmed:
            self.intact_size = self._previous_size
            self.next_offset = self._previous_offset

    def _skip_intact_run(self, chunk: bytes, start: int) -> None:
        """Advance over the small batches from `start` on that follow each other without a gap, if all are intact."""
        copy = None
        at = start
        next_offset = self.next_offset
        crc = 0
        while at + _HEADER_SIZE <= len(chunk):
            size = _LOG_OVERHEAD + _uint32(chunk, at + _LENGTH_OFFSET)
            last_delta = _uint32(chunk, at + _LAST_DELTA_OFFSET)
            is_small = _HEADER_SIZE <= size <= _MAX_COPIED_BYTES and at + size <= len(chunk)
            is_next = (
                _uint32(chunk, at) == next_offset >> 32
                and _uint32(chunk, at + 4) == next_offset & _UINT32_MASK
            )
            is_in_range = last_delta <= _MAX_INT32 and last_delta < self._end_offset - next_offset
            is_ordinary = chunk[at + _MAGIC_OFFSET] == _MAGIC_V2 and not _is_failed_marker(chunk, at)
            if not (is_small and is_next and is_in_range and is_ordinary):
                break
            if copy is None:
                copy = bytearray(chunk)
            _replace_prefix(copy, at, crc)
            crc = _uint32(chunk, at + _CRC_OFFSET)
            next_offset += last_delta + 1
            at += size

        if copy is not None and self._crc32c(memoryview(copy)[start:at], 0) == crc:
            self.position += at - start
            self._batch_end = self.position
            self.intact_size = self.position
            self.next_offset = next_offset
            self.is_confirmed = True

    def _begin_batch(self, chunk: bytes, at: int) -> bool:
        """Read a header, and advance to the bytes that its checksum covers. Return False if it is invalid."""
        size = _LOG_OVERHEAD + _uint32(chunk, at + _LENGTH_OFFSET)
        if chunk[at + _MAGIC_OFFSET] != _MAGIC_V2 or not _HEADER_SIZE <= size <= self._size - self.position:
            return False
        offset_high = _uint32(chunk, at)
        last_delta = _uint32(chunk, at + _LAST_DELTA_OFFSET)
        if offset_high > _MAX_INT32 or last_delta > _MAX_INT32:
            return False

        self._record_span = 0 if _is_failed_marker(chunk, at) else last_delta + 1
        self._base_offset = offset_high << 32 | _uint32(chunk, at + 4)
        self._stored_crc = _uint32(chunk, at + _CRC_OFFSET)
        self._crc = 0
        self._batch_end = self.position + size
        self.position += _ATTRIBUTES_OFFSET
        return True

    def _end_batch(self) -> None:
        if self._crc != self._stored_crc:
            self.is_damaged = True
        elif not self._record_span:
            self.intact_size = self._batch_end
        elif self._base_offset < self.next_offset:
            self.on_overlap()
        elif self._record_span > self._end_offset - self._base_offset:
            self.is_damaged = True
        else:
            self.is_confirmed = self._base_offset == self.next_offset
            self._previous_size = self.intact_size
            self._previous_offset = self.next_offset
            self.intact_size = self._batch_end
            self.next_offset = self._base_offset + self._record_span
