"""The search for records by timestamp, exact to the record even in compressed batches (KIP-33, KIP-734).

The search skips segments whose largest timestamp is too small. In the first other one, the time index gives an offset
and the offset index a position. It scans headers from there, and decompresses only a batch that reaches the timestamp.

This can be slow: a 1 MB batch can hold a million records or decompress to gigabytes, and a header can claim a timestamp that
no record has, so that all later batches are examined. So a search runs in steps, between which the caller can yield. A step
returns the slow part, reading and decompressing one large batch, as a `BatchLookup` that can run in a worker thread.

Kafka counterpart: UnifiedLog.fetchOffsetByTimestamp.
"""

from __future__ import annotations

import errno
from collections.abc import Generator, Iterable, Iterator, Sequence
from typing import NamedTuple

from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.segments.segment import BatchPosition, LogSegment, UnreadableRecordsError
from wire.records import batch as batches
from wire.records.batch import BatchHeader, CorruptBatch, InvalidRecord
from wire.records.compression import TooLarge
from wire.records.parsing import RecordPosition, find_by_timestamp
from wire.records.slices import RecordSlices

# A batch is searched within the step if it is within both limits, the second also after decompression.
MAX_INLINE_RECORDS = 1000
MAX_INLINE_BYTES = 256 * 1024
HEADERS_PER_STEP = 1024


class TimestampOffset(NamedTuple):
    """The result of a timestamp or offset lookup."""

    timestamp: int  # ms; the record's own
    offset: int
    leader_epoch: int  # of its batch, or -1


class BatchLookup:
    """A search within one batch, with the arguments of `find_by_timestamp`. `found` is the result after it has run.

    `limit` is the topic's decompression limit for one record, here and in the functions below.
    """

    def __init__(
        self,
        segment: LogSegment,
        location: BatchPosition,
        from_offset: int,
        timestamp: int | None,
        limit: int,
    ) -> None:
        self.found: TimestampOffset | None = None
        self._slice: FileSlice | None = FileSlice(
            segment.handle, location.position, location.size, location.last_offset + 1
        )
        self._location = location
        self._path = segment.handle.path
        self._from_offset = from_offset
        self._timestamp = timestamp
        self._limit = limit

    def run_if_small(self) -> bool:
        """Run the lookup if the batch is small, and return whether it ran."""
        if self._location.size > MAX_INLINE_BYTES:
            return False
        batch = self._read()
        header = batches.read_header(batch)
        if header.count > MAX_INLINE_RECORDS:
            return False
        try:
            self._search(batch, header, MAX_INLINE_BYTES)
        except TooLarge:
            return False
        return True

    def run(self) -> None:
        """Run the lookup. Raise OSError if the batch is unreadable or corrupt."""
        batch = self._read()
        self._search(batch, batches.read_header(batch), None)

    def _read(self) -> bytes:
        assert self._slice is not None, "the lookup has ended"
        return bytes(self._slice)

    def _search(self, batch: bytes, header: BatchHeader, max_bytes: int | None) -> None:
        """Search the batch. Raise TooLarge if it decompresses to more than `max_bytes`."""
        record: RecordPosition | None = None
        try:
            for record_slice in RecordSlices(batch, header, self._limit, max_bytes):
                found = find_by_timestamp(*record_slice, self._from_offset, self._timestamp)
                if found is not None and (record is None or found.timestamp > record.timestamp):
                    record = found
                    if self._timestamp is not None:
                        break
        except TooLarge as error:
            if max_bytes is not None:
                raise
            raise self._unreadable(f"{error}; increase max.decompressed.message.bytes") from None
        except (InvalidRecord, CorruptBatch) as error:
            raise self._unreadable(error) from None
        if record is not None:
            self.found = TimestampOffset(record.timestamp, record.offset, header.partition_leader_epoch)

    def _unreadable(self, reason: object) -> OSError:
        return UnreadableRecordsError(
            errno.EIO,
            f"the batch at offset {self._location.base_offset} cannot be read: {reason}",
            self._path,
        )

    def end(self) -> TimestampOffset | None:
        """Unpin the file and return the result. Call this on the log's thread."""
        self._slice = None
        return self.found


Steps = Generator[BatchLookup | None, None, TimestampOffset | None]
"""Yields a lookup to run, or None where the search may pause, and returns the result."""


class TimestampSearch:
    """A search that runs in steps. `found` is the result once `is_done` is true."""

    def __init__(self, steps: Steps) -> None:
        self.is_done = False
        self.found: TimestampOffset | None = None
        self._steps = self._run(steps)

    def _run(self, steps: Steps) -> Iterator[BatchLookup | None]:
        self.found = yield from steps
        self.is_done = True

    def step(self) -> BatchLookup | None:
        """Search for about a millisecond. If this returns a lookup, the caller must `run` it before the next step.

        Raises:
            OSError: ESTALE if the segment has been removed from its log, or a read error.
        """
        for lookup in self._steps:
            if lookup is None or not lookup.run_if_small():
                return lookup
        return None

    def finish(self) -> TimestampOffset | None:
        """Run all remaining steps in the calling thread, and return the result."""
        while not self.is_done:
            lookup = self.step()
            if lookup is not None:
                lookup.run()
        return self.found


def search_batch(
    segment: LogSegment, location: BatchPosition, from_offset: int, timestamp: int | None, limit: int
) -> Steps:
    lookup = BatchLookup(segment, location, from_offset, timestamp, limit)
    yield lookup
    return lookup.end()


def first_record_at(segments: Iterable[LogSegment], timestamp: int, from_offset: int, limit: int) -> Steps:
    """Find the first record from `from_offset` on whose timestamp is at least `timestamp` (ms)."""
    for segment in segments:
        if segment.largest_timestamp() >= timestamp:
            start = segment.position_of_timestamp(timestamp, from_offset)
            for location in scan_with_pauses(segment, start):
                if location is None:
                    yield None
                elif location.last_offset >= from_offset and location.max_timestamp >= timestamp:
                    found = yield from search_batch(segment, location, from_offset, timestamp, limit)
                    if found is not None:
                        return found
                    yield None
        yield None
    return None


def max_timestamp_record(segments: Sequence[LogSegment], from_offset: int, limit: int) -> Steps:
    """Find the first record with the largest timestamp, from `from_offset` on.

    Segments are searched in descending order of their largest timestamp. That timestamp may belong to a batch that
    compaction has emptied, or to a record before the log start offset. The search then examines every batch of the
    segment that could beat the best result so far.
    """
    best: TimestampOffset | None = None
    newest = []
    for segment in segments:
        newest.append((-segment.largest_timestamp(), segment.base_offset, segment))
        yield None
    for negated, base_offset, segment in sorted(newest):
        if negated > 0 or (best is not None and (negated, base_offset) > _rank(best)):
            break
        found = yield from _latest_in(segment, from_offset, limit)
        if found is not None and (best is None or _rank(found) < _rank(best)):
            best = found
    return best


def _rank(found: TimestampOffset) -> tuple[int, int]:
    """Return a key that sorts the largest timestamp first, and among equal ones the first record."""
    return -found.timestamp, found.offset


def _latest_in(segment: LogSegment, from_offset: int, limit: int) -> Steps:
    location = segment.locate(segment.max_timestamp_offset)
    if location is not None and location.last_offset >= from_offset:
        latest = yield from search_batch(segment, location, from_offset, None, limit)
        if latest is not None and latest.timestamp >= segment.largest_timestamp():
            return latest
    found: TimestampOffset | None = None
    for location in scan_with_pauses(segment, 0):
        if location is None:
            yield None
        elif location.last_offset >= from_offset and (
            found is None or location.max_timestamp > found.timestamp
        ):
            latest = yield from search_batch(segment, location, from_offset, None, limit)
            if latest is not None and (found is None or latest.timestamp > found.timestamp):
                found = latest
            yield None
    return found


def scan_with_pauses(segment: LogSegment, position: int) -> Iterator[BatchPosition | None]:
    """Yield the segment's batches from `position` on, and None at each point where the search may pause."""
    for number, location in enumerate(segment.scan_headers(position), 1):
        yield location
        if number % HEADERS_PER_STEP == 0:
            yield None
