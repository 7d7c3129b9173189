"""The verification of one read, before its batches go to a consumer.

wire/records/checksums.py verifies the checksums, and compares each batch's offset with that of its neighbours. The first
and the last batch of a read each have a neighbour outside it, whose header is read only if there is a doubt:

- The first batch does not start at the requested offset. A seek or compaction explains that. But so does a lowered offset,
  in this batch, or in an earlier one that the lookup has therefore skipped.
- A gap precedes the last batch. Compaction explains that, but so does a raised offset.

A gap alone is never damage. A large read is verified in steps, between which the log may change. If it was truncated or
the segment was replaced, a finding proves nothing, and the read returns no records.
"""

from __future__ import annotations

import errno
from collections import deque
from contextlib import suppress

from pykbroker.log.log import Log
from pykbroker.log.recovery.segment_reader import is_failed_marker
from pykbroker.log.segments.batch_scan import header_at
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.segments.segment import BatchPosition, CorruptSegmentError, LogSegment
from wire.records.batch import HEADER_SIZE, read_header
from wire.records.checksums import BatchVerifier
from wire.records.parsing import IS_COMPILED

CHUNK_BYTES = 96 * 1024  # This fits into the CPU's cache, and malloc needs no new pages for it.
# With the C extension, the usual read of 1 MiB takes about half a millisecond, and a yield would add much to that.
STEP_BYTES = 1024 * 1024 if IS_COMPILED else 256 * 1024


class ReadCheck:
    """Verifies the `records` that `log` has just returned for `offset`.

    Attributes:
        error: Why `finish` has returned only a part of the records, or None.
        next_offset: The offset after the batches that `finish` has returned, or `offset` if there are none.

    Raises:
        OSError: The segment cannot be read, or the lookup of `offset` has skipped a damaged batch.
    """

    def __init__(self, log: Log, offset: int, records: bytes | FileSlice) -> None:
        self.error: OSError | None = None
        self.offset = offset
        self.next_offset = offset
        self._log = log
        self._token = log.token
        self._records = records

        first = read_header(self._read(0, HEADER_SIZE))
        segments = log.segments
        index = segments.index_of(offset)
        while True:
            segment = segments[index]
            start = segment.position_of(offset)
            is_found = start < segment.size
            if is_found and first.base_offset == offset:
                min_offset = max(offset, segment.base_offset)
            else:
                min_offset = _offset_before(segment, start, offset, is_gap=first.base_offset > offset)
            if is_found or segment is segments.active:
                break
            index += 1

        self._segment = segment
        self._handle = segment.handle
        self._start = start
        end_offset = log.log_end_offset if segment is segments.active else segments.base_offsets[index + 1]
        self._verifier = BatchVerifier(len(records), min_offset, end_offset)

    def _read(self, position: int, count: int) -> bytes:
        if isinstance(self._records, FileSlice):
            return self._records.read(count, position)
        return self._records[position : position + count]

    def step(self) -> bool:
        """Verify the next `STEP_BYTES`, and return whether more remain."""
        verifier = self._verifier
        size = len(self._records)
        step_end = verifier.position + STEP_BYTES
        while verifier.position < size and not verifier.is_damaged and self.error is None:
            if verifier.position >= step_end:
                return True
            try:
                verifier.feed(self._read(verifier.position, min(size - verifier.position, CHUNK_BYTES)))
            except OSError as error:
                self.error = error
        return False

    def finish(self, now_ms: int) -> bytes | FileSlice:
        """Do the remaining steps, and return the batches before the first damaged one. The time is monotonic."""
        while self.step():
            pass
        verifier = self._verifier
        if not self._token.is_current or self._handle.retired:
            self.error = None
            return b""

        if self.error is None and not verifier.is_damaged and not verifier.is_confirmed:
            self._compare_with_next_batch()
        if verifier.intact_size:
            self.next_offset = max(self.offset, verifier.next_offset)
        if self.error is None and not verifier.is_damaged:
            self._log.trusted.add_verified(range(self.offset, self.next_offset), now_ms)
            return self._records

        if self.error is None:
            self.error = _damage_at(self._segment, self._start + verifier.intact_size)
        if not verifier.intact_size:
            return b""
        if isinstance(self._records, FileSlice):
            return self._records.before(verifier.intact_size, verifier.next_offset)
        return self._records[: verifier.intact_size]

    def _compare_with_next_batch(self) -> None:
        stop = self._start + len(self._records)
        if stop >= self._segment.size:
            return
        try:
            following = header_at(self._handle.open(), stop, self._segment.size)
        except OSError as error:
            self.error = error
            self._verifier.on_overlap()  # The last batch stays unconfirmed, so it is withheld.
            return
        if following is not None and following.base_offset < self._verifier.next_offset:
            self._verifier.on_overlap()


def _offset_before(segment: LogSegment, start: int, offset: int, is_gap: bool) -> int:
    """Return the offset after the batch that precedes the position `start`, where a lookup of `offset` has ended.

    Raises:
        CorruptSegmentError: That batch overlaps its own predecessor, and so it may be the one that has `offset`.
    """
    if not start:
        return segment.base_offset
    scan_start = segment.index.lookup(offset - 1 - segment.base_offset)
    preceding: deque[BatchPosition] = deque(maxlen=2)
    # The lookup has skipped any invalid header, and a reader must be able to continue after one.
    with suppress(CorruptSegmentError):
        for batch in segment.scan_headers(scan_start):
            if batch.position >= start:
                break
            preceding.append(batch)
    if not preceding or preceding[-1].position + preceding[-1].size != start:
        return segment.base_offset

    file = segment.handle.open()
    next_offset = segment.base_offset
    for batch in preceding:
        header = header_at(file, batch.position, segment.size)
        if header is None or is_failed_marker(header):
            continue
        if is_gap and batch is preceding[-1] and batch.base_offset < next_offset:
            raise _damage_at(segment, batch.position)
        next_offset = max(batch.last_offset + 1, segment.base_offset)
    # A batch that ends after `offset` cannot have been skipped, so the position was cached, and that header is wrong.
    return min(next_offset, max(offset, segment.base_offset))


def _damage_at(segment: LogSegment, position: int) -> CorruptSegmentError:
    message = f"the batch at byte {position} has a wrong checksum, length or offset"
    return CorruptSegmentError(errno.EIO, message, segment.handle.path)
