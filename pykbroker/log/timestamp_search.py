"""Finding records by their time, exact to the record, inside compressed batches too (KIP-33, KIP-734).

A segment whose largest timestamp is too small is passed over; in the first that is not, the time index gives an offset, the
offset index a position, headers are walked from there, and only a batch that reaches the time is unpacked.

That may take long: a batch of 1 MB holds a million records, or unpacks to 64 MB, and a header may state a time that no
record has, so that all batches behind it are looked at. So a search goes in steps (`Search.step`), and whoever asks does
something else in between. What is long in one piece, reading and unpacking one batch, comes out of a step as a `Lookup`,
which may run in another thread.
"""

from __future__ import annotations

import errno
from collections.abc import Generator, Iterable, Iterator, Sequence
from typing import NamedTuple

from pykbroker.log.file_slice import FileSlice
from pykbroker.log.segment import BatchPosition, Segment
from wire.records import batch as batches
from wire.records.batch import BatchHeader, CorruptBatch, InvalidRecord
from wire.records.compression import DEFAULT_LIMIT, TooLarge
from wire.records.parsing import find_by_timestamp
from wire.records.record import unpack_records

SHORT_RECORDS = 1000  # a batch of so many is looked into at once,
SHORT_BYTES = 256 * 1024  # if it is so small, and unpacks to so little
WALKED_AT_ONCE = 1024  # headers


class TimestampOffset(NamedTuple):
    """A record found by its time."""

    timestamp: int  # ms; the record's own
    offset: int
    leader_epoch: int  # of its batch; -1 if the batch has none


class Lookup:
    """A search in one batch, with the arguments of `find_by_timestamp`. `found` is its result once it has run."""

    def __init__(
        self, segment: Segment, place: BatchPosition, from_offset: int, timestamp: int | None
    ) -> None:
        """Raises: OSError."""
        self.found: TimestampOffset | None = None
        self._stored: FileSlice | None = FileSlice(
            segment.handle, place.position, place.size, place.last_offset + 1
        )
        self._place = place
        self._path = segment.handle.path
        self._from_offset = from_offset
        self._timestamp = timestamp

    def run_if_short(self) -> bool:
        """Whether it was, and has run. Raises: OSError."""
        if self._place.size > SHORT_BYTES:
            return False
        batch = self._read()
        header = batches.read_header(batch)
        if header.count > SHORT_RECORDS:
            return False
        try:
            self._look(batch, header, SHORT_BYTES)
        except TooLarge:
            return False
        return True

    def run(self) -> None:
        """Raises: OSError, also for a batch that cannot be read."""
        batch = self._read()
        self._look(batch, batches.read_header(batch), DEFAULT_LIMIT)

    def _read(self) -> bytes:
        assert self._stored is not None, "the lookup has ended"
        return bytes(self._stored)

    def _look(self, batch: bytes, header: BatchHeader, unpack_limit: int) -> None:
        """Raises: TooLarge if the limit is a lower one than for all; OSError."""
        try:
            data = unpack_records(batch, header, 0, unpack_limit)
            record = find_by_timestamp(data, header, self._from_offset, self._timestamp)
        except TooLarge:
            if unpack_limit < DEFAULT_LIMIT:
                raise
            raise self._unreadable(f"it unpacks to more than {unpack_limit} bytes") from None
        except (InvalidRecord, CorruptBatch) as error:
            raise self._unreadable(error) from None
        if record is not None:
            self.found = TimestampOffset(record.timestamp, record.offset, header.partition_leader_epoch)

    def _unreadable(self, why: object) -> OSError:
        return OSError(
            errno.EIO, f"the batch at offset {self._place.base_offset} cannot be read: {why}", self._path
        )

    def end(self) -> TimestampOffset | None:
        """What was found. Gives the file back, on the log's thread."""
        self._stored = None
        return self.found


Steps = Generator[Lookup | None, None, TimestampOffset | None]
"""Gives what is to be looked up, and None where there may be a pause; returns the outcome."""


class Search:
    """A search in steps. found: its outcome, once it `is_done`."""

    def __init__(self, steps: Steps) -> None:
        self.is_done = False
        self.found: TimestampOffset | None = None
        self._steps = self._all(steps)

    def _all(self, steps: Steps) -> Iterator[Lookup | None]:
        self.found = yield from steps
        self.is_done = True

    def step(self) -> Lookup | None:
        """Go on for about a millisecond. What comes out takes longer, and has to `run` before the next step.

        Raises: OSError; ESTALE when the segment that is searched has left its log meanwhile.
        """
        for lookup in self._steps:
            if lookup is None or not lookup.run_if_short():
                return lookup
        return None

    def finish(self) -> TimestampOffset | None:
        """All steps at once. Raises: OSError."""
        while not self.is_done:
            lookup = self.step()
            if lookup is not None:
                lookup.run()
        return self.found


def look_into(segment: Segment, place: BatchPosition, from_offset: int, timestamp: int | None) -> Steps:
    """The record of one batch that is wanted."""
    lookup = Lookup(segment, place, from_offset, timestamp)
    yield lookup
    return lookup.end()


def first_record_at(segments: Iterable[Segment], timestamp: int, from_offset: int) -> Steps:
    """The first record from `from_offset` on that is not older than `timestamp` (ms)."""
    for segment in segments:
        if segment.largest_timestamp() >= timestamp:
            start = segment.position_of_timestamp(timestamp, from_offset)
            for place in walk_with_pauses(segment, start):
                if place is None:
                    yield None
                elif place.last_offset >= from_offset and place.max_timestamp >= timestamp:
                    found = yield from look_into(segment, place, from_offset, timestamp)
                    if found is not None:
                        return found
                    yield None
        yield None
    return None


def latest_record(segments: Sequence[Segment], from_offset: int) -> Steps:
    """The first of the records from `from_offset` on that have the largest timestamp.

    Segments with the largest timestamps are looked at first. In one that compaction went over, the largest may be that of a
    batch without records, and where the log starts within one, that of a deleted record. That is no answer: then every batch
    that may hold more than was found is looked at.
    """
    best: TimestampOffset | None = None
    newest = []
    for segment in segments:
        newest.append((-segment.largest_timestamp(), segment.base_offset, segment))
        yield None
    for most, _, segment in sorted(newest):
        if most > 0 or (best is not None and -most <= best.timestamp):
            break
        found = yield from _latest_in(segment, from_offset)
        if found is not None and (best is None or found.timestamp > best.timestamp):
            best = found
    return best


def _latest_in(segment: Segment, from_offset: int) -> Steps:
    place = segment.locate(segment.max_timestamp_offset)
    if place is not None and place.last_offset >= from_offset:
        latest = yield from look_into(segment, place, from_offset, None)
        if latest is not None and latest.timestamp >= segment.largest_timestamp():
            return latest
    found: TimestampOffset | None = None
    for place in walk_with_pauses(segment, 0):
        if place is None:
            yield None
        elif place.last_offset >= from_offset and (found is None or place.max_timestamp > found.timestamp):
            latest = yield from look_into(segment, place, from_offset, None)
            if latest is not None and (found is None or latest.timestamp > found.timestamp):
                found = latest
            yield None
    return found


def walk_with_pauses(segment: Segment, position: int) -> Iterator[BatchPosition | None]:
    """The segment's batches from `position` on, and None now and then."""
    for number, place in enumerate(segment.walk(position), 1):
        yield place
        if number % WALKED_AT_ONCE == 0:
            yield None
