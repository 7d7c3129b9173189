"""One segment of a log: a file of record batches, and its indexes. Kafka counterpart: LogSegment.

Appends write at position `size`. The file may be longer, because of preallocated zeros or the remains of a failed
write. A read looks up a position in the offset index, scans batch headers from there, and returns complete batches. The
segment caches where recent reads ended, so sequential readers need neither the lookup nor the scan.

A segment is sealed once it receives no more batches. It belongs to one thread, and never waits, locks or reads a clock.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import takewhile
from struct import Struct
from typing import NamedTuple, TypeVar

from pykbroker.base.machine.files import Buffer, Files
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.segments.batch_scan import find_batch, header_at
from pykbroker.log.segments.file_pool import FileHandle, FilePool
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.segments.index import (
    MAX_RELATIVE_OFFSET,
    OFFSET_ENTRY_SIZE,
    TIME_ENTRY_SIZE,
    TXN_INDEX_SUFFIX,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    update_aborts_marker,
    write_tail,
)
from wire.records.batch import HEADER_SIZE, LOG_OVERHEAD, MAGIC_OFFSET, MAGIC_V2

LOG_SUFFIX = ".log"
INDEX_SUFFIX = ".index"
TIME_INDEX_SUFFIX = ".timeindex"
DELETED_SUFFIX = ".deleted"  # appended to one of the suffixes above when the file awaits deletion
SEGMENT_SUFFIXES = (LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)

# The header fields that a scan needs: base_offset, batch_length, magic, last_offset_delta, max_timestamp
SCAN_FIELDS = Struct(">qi4xb6xi8xq")
SCAN_FIELDS_SIZE = SCAN_FIELDS.size
HEADER_SCAN_BYTES = 8 * 1024  # bytes per read while scanning headers
MAX_UNINDEXED_BYTES = 1024 * 1024  # how far the event loop scans or searches after an index entry
TIME_CHECK_BYTES = 64 * 1024  # how far a load looks for larger timestamps after the last time index entry
MAX_CACHED_POSITIONS = 16  # the number of recent reads whose end position is cached

IndexT = TypeVar("IndexT", OffsetIndex, TimeIndex)


def offset_name(offset: int) -> str:
    """Return the file name, without suffix, that Kafka uses for `offset`."""
    return f"{offset:020d}"


class CorruptSegmentError(OSError):
    """The read succeeded, but the data is not a valid batch."""


class UnreadableRecordsError(CorruptSegmentError):
    """A batch's records cannot be parsed. Its producer may have sent it so, and then every replica has it."""


class BatchPosition(NamedTuple):
    """The location, offsets and largest timestamp of a batch in a segment file."""

    position: int
    size: int
    base_offset: int
    last_offset: int
    max_timestamp: int  # ms


_new_tuple = tuple.__new__  # twice as fast as BatchPosition(...), and a scan creates many


class SegmentLimits(NamedTuple):
    """The index and preallocation settings of a segment."""

    interval_bytes: int  # index.interval.bytes
    index_bytes: int  # segment.index.bytes: the size at which an index file is full
    preallocate_bytes: int = 0  # the initial length of a new segment file

    @classmethod
    def of(cls, settings: TopicSettings) -> SegmentLimits:
        preallocate_bytes = settings.segment_bytes if settings.preallocate else 0
        return cls(settings.index_interval_bytes, settings.segment_index_bytes, preallocate_bytes)


class LogSegment:
    """One segment of a log. `prefix` is the path of its files without their suffixes."""

    __slots__ = (
        "_bytes_since_entry",
        "_files",
        "_index",
        "_is_torn",
        "_pool",
        "_time_index",
        "aborted",
        "base_offset",
        "created_ms",
        "handle",
        "indexes_full",
        "limits",
        "max_timestamp",
        "max_timestamp_offset",
        "prefix",
        "read_positions",
        "roll_timestamp",
        "sealed",
        "size",
        "suffix",
        "timestamps_checked_upto",
    )

    def __init__(
        self,
        pool: FilePool,
        files: Files,
        directory: str,
        base_offset: int,
        size: int,
        limits: SegmentLimits,
        now_ms: int,
        suffix: str = "",
    ) -> None:
        self._pool = pool
        self._files = files
        self.suffix = suffix  # appended to the file names during compaction (segment_swap.py)
        self.prefix = f"{directory}/{offset_name(base_offset)}"
        self.base_offset = base_offset
        self.size = size  # bytes of complete, valid batches
        self.created_ms = now_ms
        # The size at which timestamp_check.py found a timestamp in every batch. 0: a batch has none. None: not checked.
        self.timestamps_checked_upto: int | None = None
        self.handle = FileHandle(pool, self.prefix + LOG_SUFFIX + suffix, files)
        self.limits = limits
        self.aborted = TransactionIndex(files, self.prefix + TXN_INDEX_SUFFIX + suffix)
        self.indexes_full = False
        self.sealed = False  # receives no more batches
        self._index: OffsetIndex | None = None if size else OffsetIndex()
        self._time_index: TimeIndex | None = None if size else TimeIndex()
        self._bytes_since_entry = 0
        self._is_torn = False
        self.read_positions: dict[int, int] = {}  # `position_of` where recent reads ended, oldest first
        self.max_timestamp = -1  # known once the time index is loaded
        self.max_timestamp_offset = base_offset
        # The max_timestamp of the first batch, or None if the segment is empty or it was not read yet.
        self.roll_timestamp: int | None = None

    def create(self) -> None:
        """Create the empty segment file. If this raises OSError, the file was not created.

        Once the file exists, the segment must join the log whatever else fails. The disk might refuse to remove it, and
        at the next startup a leftover empty segment would hide the records that the previous one has received since.
        """
        file = self.handle.open(create=True)
        try:
            file.truncate(0)
            if self.limits.preallocate_bytes:
                # As in Kafka, this only sets the length. Blocks are allocated by the writes.
                file.truncate(self.limits.preallocate_bytes)
        except OSError:
            self._is_torn = True

    # Appending

    def append(self, buffers: Sequence[Buffer], length: int, last_offset: int, max_timestamp: int) -> None:
        """Append `buffers`, which hold `length` bytes of complete batches.

        If this raises OSError, the segment is unchanged and accepts further appends.
        """
        position = self.size
        if self._time_index is None:
            self.load_indexes()  # otherwise the time index would miss the largest timestamp
        if self._is_torn:
            self._repair()
        file = self.handle.open()
        try:
            file.pwritev(buffers, length, position)
        except OSError:
            self._is_torn = True
            self._repair_if_possible()
            raise
        self.size = position + length
        self.index_batch(position, length, last_offset, max_timestamp)

    def adopt_file(self, path: str, prefix: Buffer, size: int, last_offset: int, max_timestamp: int) -> None:
        """Replace this segment's empty file with the one at `path`, after overwriting its start with `prefix`.

        The file then holds `size` bytes of complete batches. If this raises OSError, the segment is unchanged.
        """
        handle = FileHandle(self._pool, path, self._files)
        try:
            file = handle.open()
            file.pwritev([prefix], len(prefix), 0)
            file.truncate(max(size, self.limits.preallocate_bytes))
            self._files.rename(path, self.handle.path)
        except OSError:
            handle.close()
            raise
        handle.path = self.handle.path
        self.handle.retire()
        self.handle = handle
        self.size = size
        self._is_torn = False
        self.index_batch(0, size, last_offset, max_timestamp)

    def add_index_entry(self, last_offset: int, position: int) -> None:
        """Add index entries for the batch at `position`, which ends with `last_offset`."""
        index = self.index
        times = self.time_index
        index.append(last_offset - self.base_offset, position)
        times.append(self.max_timestamp, self.max_timestamp_offset - self.base_offset)
        self._bytes_since_entry = 0
        self._update_indexes_full(index, times)

    def _update_indexes_full(self, index: OffsetIndex, times: TimeIndex) -> None:
        max_bytes = self.limits.index_bytes
        max_offset_entries = max_bytes // OFFSET_ENTRY_SIZE
        max_time_entries = max_bytes // TIME_ENTRY_SIZE - 1  # Sealing adds one more.
        self.indexes_full = len(index) >= max_offset_entries or len(times) >= max_time_entries

    def _repair(self) -> None:
        """Truncate the remains of a failed write."""
        self.handle.open().truncate(self.size)
        self._is_torn = False

    def _repair_if_possible(self) -> None:
        try:
            self._repair()
        except OSError:
            return  # still torn: the next append tries again before it writes

    # Lookups and reads

    @property
    def index(self) -> OffsetIndex:
        if self._index is None:
            self.load_indexes()
            assert self._index is not None
        return self._index

    @property
    def time_index(self) -> TimeIndex:
        if self._time_index is None:
            self.load_indexes()
            assert self._time_index is not None
        return self._time_index

    def locate(self, offset: int) -> BatchPosition | None:
        """Return the first batch whose last offset is at least `offset`, or None if the segment ends before it.

        Raises:
            CorruptSegmentError: That batch has a damaged header. Damaged batches before it are skipped.
        """
        position = self.index.lookup(offset - self.base_offset)
        min_offset = self.base_offset
        while True:
            try:
                for batch in self.scan_headers(position):
                    if batch.last_offset >= offset:
                        return batch
                    position = batch.position
                    min_offset = batch.last_offset + 1
                return None
            except CorruptSegmentError:
                # A batch that starts further away has an index entry.
                offsets = range(min_offset, offset + 1)
                indexed = self.index.boundary_after(position, self.size)
                searched = range(position + 1, min(position + MAX_UNINDEXED_BYTES, indexed))
                file = self.handle.open()
                found = find_batch(file, searched, self.size, offsets)
                found = found or find_batch(file, range(indexed, indexed + 1), self.size, offsets)
                if found is None:
                    raise
                position, _ = found

    def position_of(self, offset: int) -> int:
        """Return the position of the batch that `locate` finds, or `size` if the segment ends before `offset`."""
        position = self.read_positions.get(offset)
        if position is None:
            batch = self.locate(offset)
            position = self.size if batch is None else batch.position
        return position

    def scan_headers(self, position: int) -> Iterator[BatchPosition]:
        """Yield the batches from `position` on, reading only their headers and verifying no checksums.

        The caller may pause between batches for any length of time.

        Raises:
            OSError: EIO if the data is not a batch, or ESTALE if the segment has been removed from its log.
        """
        limit = self.size
        chunk = b""
        chunk_start = position
        while position < limit:
            at = position - chunk_start
            if at + SCAN_FIELDS_SIZE > len(chunk):
                chunk = self.handle.open().pread(min(HEADER_SCAN_BYTES, self.size - position), position)
                chunk_start = position
                at = 0
                if len(chunk) < SCAN_FIELDS_SIZE:
                    raise self._corrupt_at(position)
            base_offset, length, magic, delta, timestamp = SCAN_FIELDS.unpack_from(chunk, at)
            size = length + LOG_OVERHEAD
            if magic != MAGIC_V2 or size < HEADER_SIZE or position + size > self.size:
                raise self._corrupt_at(position)
            yield _new_tuple(BatchPosition, (position, size, base_offset, base_offset + delta, timestamp))
            position += size

    def _corrupt_at(self, position: int) -> OSError:
        return CorruptSegmentError(errno.EIO, f"no record batch at byte {position}", self.handle.path)

    def read(
        self,
        offset: int,
        max_bytes: int,
        end: int,
        end_offset: int,
        min_one: bool,
        max_in_memory: int | None = None,
    ) -> bytes | FileSlice | None:
        """Return complete batches from the one that contains `offset`, up to `max_bytes` and the position `end`.

        Return b"" if the limits allow nothing, and None if the segment ends before `offset`. `end_offset` is the offset
        at `end`. See `Log.read_or_slice` for the other arguments.
        """
        start = self.position_of(offset)
        if start >= end:
            return b"" if start < self.size else None
        stop = end
        next_offset = end_offset
        if end - start > max_bytes:
            try:
                stop, next_offset = self._last_boundary(start, max_bytes, min_one)
            except CorruptSegmentError:
                # Return one batch at a time, so that the reader gets the error only when it reaches the damage.
                first = next(self.scan_headers(start))
                stop = start + first.size
                next_offset = first.last_offset + 1
                if first.size > max_bytes and not min_one:
                    return b""
            if stop == start:
                return b""
        positions = self.read_positions
        positions[next_offset] = stop
        if len(positions) > MAX_CACHED_POSITIONS:
            del positions[next(iter(positions))]
        is_slice = max_in_memory is not None and stop - start > max_in_memory
        size = HEADER_SIZE if is_slice else stop - start
        data = self.handle.open().pread(size, start)
        if len(data) < size:
            raise self._corrupt_at(start + len(data))
        # The position may come from the cache, without a look at the header.
        if data[MAGIC_OFFSET] != MAGIC_V2:
            raise self._corrupt_at(start)
        return FileSlice(self.handle, start, stop - start, next_offset) if is_slice else data

    def _last_boundary(self, start: int, max_bytes: int, min_one: bool) -> tuple[int, int]:
        """Return the position and offset of the last batch boundary within `max_bytes` after `start`."""
        limit = start + max_bytes
        for batch in self.scan_headers(max(self.index.boundary_at_or_before(limit), start)):
            position, size, base_offset, last_offset, _ = batch
            if position + size <= limit:
                continue
            if position == start and min_one:
                return position + size, last_offset + 1
            return position, base_offset
        raise AssertionError("the scan ended before a limit that is inside the segment")

    def next_offset(self) -> int:
        """Return the offset after the last batch. Raise OSError if the file does not end with a complete batch."""
        last = self.base_offset - 1
        if self.size:
            for batch in self.scan_headers(self.index.last_position):
                last = batch.last_offset
        return last + 1

    def position_of_timestamp(self, timestamp: int, from_offset: int) -> int:
        """Return the position at which to start scanning for a record at or after both `timestamp` and `from_offset`."""
        return self.index.lookup(max(self.time_index.lookup(timestamp), from_offset - self.base_offset))

    def largest_timestamp(self) -> int:
        """Return the largest timestamp of all batches, or -1 if none has one."""
        if self._time_index is None and self.max_timestamp < 0:
            self.load_indexes()
        return self.max_timestamp

    def retention_timestamp(self) -> int:
        """Return the time from which retention counts the segment's age.

        That is the largest timestamp if every batch is known to have one, and otherwise the later of it and the
        file's modification time. An idle active segment drops its indexes again, so that thousands of idle logs do
        not fill the memory.
        """
        idle = self._time_index is None and not self.sealed
        largest = self.largest_timestamp()
        if idle:
            self.drop_indexes()
        is_reliable = largest >= 0 and self.timestamps_checked_upto == self.size
        return largest if is_reliable else max(largest, self.modified_ms())

    def first_timestamp(self) -> int:
        """Return the max_timestamp of the first batch, or -1 if there is none. Time-based rolling uses it."""
        if self.roll_timestamp is None:
            if not self.size:
                return -1
            try:
                self.roll_timestamp = next(self.scan_headers(0)).max_timestamp
            except CorruptSegmentError:  # The damage must not prevent appends.
                self.roll_timestamp = -1
        return self.roll_timestamp

    # Index files

    def load_indexes(self) -> None:
        """Load the offset and time indexes. If either is missing or corrupt, rebuild both."""
        index = self._read_index(INDEX_SUFFIX, OffsetIndex.decode)
        times = self._read_index(TIME_INDEX_SUFFIX, TimeIndex.decode)
        if index is None or times is None or not self._are_usable(index, times):
            self.rebuild_indexes()
            return
        self._use_indexes(index, times)
        self._report_index_memory()

    @property
    def has_indexes(self) -> bool:
        """Whether the offset and time indexes are in memory."""
        return self._index is not None

    def unsealed_copy(self, pool: FilePool) -> LogSegment:
        """Return a segment with the same files, in which another thread can load the indexes without writing them."""
        directory, _, _ = self.prefix.rpartition("/")
        copy = LogSegment(
            pool, self._files, directory, self.base_offset, self.size, self.limits, self.created_ms
        )
        copy.max_timestamp = self.max_timestamp
        copy.max_timestamp_offset = self.max_timestamp_offset
        return copy

    def adopt_indexes(self, copy: LogSegment) -> None:
        """Take the indexes that an `unsealed_copy` has loaded, with the same result as `load_indexes`."""
        self.max_timestamp = copy.max_timestamp
        self.max_timestamp_offset = copy.max_timestamp_offset
        self._use_indexes(copy.index, copy.time_index)
        was_rebuilt = copy.index.stale and not copy.index.saved
        if was_rebuilt:
            self._bytes_since_entry = copy._bytes_since_entry
            self._save_rebuilt_indexes()
        self._report_index_memory()

    def _use_indexes(self, index: OffsetIndex, times: TimeIndex) -> None:
        self._index = index
        self._time_index = times
        self._update_indexes_full(index, times)
        if times.timestamps and times.timestamps[-1] > self.max_timestamp:
            self.max_timestamp = times.timestamps[-1]
            self.max_timestamp_offset = self.base_offset + times.offsets[-1]

    def is_closed_at(self, end_offset: int) -> bool:
        """Return whether the files are as a close at `end_offset` leaves them. This reads only the last batches' headers.

        The indexes are not kept, so that thousands of idle logs do not fill the memory.
        """
        index = self._read_index(INDEX_SUFFIX, OffsetIndex.decode)
        times = self._read_index(TIME_INDEX_SUFFIX, TimeIndex.decode)
        if index is None or times is None or _has_lost_entries(index, times):
            return False
        if times and self.base_offset + times.offsets[-1] >= end_offset:
            return False  # The time index has entries for later records.
        start = index.last_position
        largest = times.largest_timestamp
        next_offset = -1 if self.size else self.base_offset  # A stale index may point past the last batch.
        with suppress(CorruptSegmentError):
            for batch in self.scan_headers(start):
                next_offset = batch.last_offset + 1
                is_indexed = batch.max_timestamp <= largest and batch.position - start <= MAX_UNINDEXED_BYTES
                if next_offset > end_offset or not is_indexed:
                    return False
            has_stale_aborts = any(each.last_offset >= end_offset for each in self.aborted)
            if next_offset == end_offset and not has_stale_aborts and not self.aborted.is_emptied():
                if self.size:
                    self._use_indexes(index, times)
                    self.drop_indexes()
                return True
        return False

    def resume_indexes(self, offset: int) -> BatchPosition | None:
        """Load the index entries before `offset`, which must have been flushed, and return the last indexed batch.

        Recovery indexes that batch and the later ones again. None means that there are no such entries that it can use.
        """
        index = self._read_index(
            INDEX_SUFFIX, lambda data: OffsetIndex.decode(_entries(data, OFFSET_ENTRY_SIZE))
        )
        times = self._read_index(
            TIME_INDEX_SUFFIX, lambda data: TimeIndex.decode(_entries(data, TIME_ENTRY_SIZE))
        )
        if index is None or times is None or not self.size or _has_lost_entries(index, times):
            return None
        index.truncate(index.position_from(offset - self.base_offset, self.size))
        times.truncate(index.offsets[-1] + 1 if index else 0)
        position = index.last_position
        header = header_at(self.handle.open(), position, self.size)
        if header is None:
            return None
        largest = times.largest_timestamp
        if index:
            matches_offset_index = header.last_offset == self.base_offset + index.offsets[-1]
            if not matches_offset_index or header.max_timestamp > largest:
                return None
        self.reset_indexes()
        self._use_indexes(index, times)
        return BatchPosition(
            position, header.size, header.base_offset, header.last_offset, header.max_timestamp
        )

    def _are_usable(self, index: OffsetIndex, times: TimeIndex) -> bool:
        """Return False if the offset index points past the end, or the time index has lost its last entries.

        A power cut can leave a rebuilt time index empty or with zeros, or shortened if 1.5.0 or earlier wrote it.
        Retention would then delete the segment too soon, and a search by time would skip it.
        """
        if index.positions and index.positions[-1] >= self.size:
            return False
        if _has_lost_entries(index, times):
            return False
        if not times.timestamps:
            return self.first_timestamp() < 0
        largest = max(times.timestamps[-1], self.max_timestamp)
        try:
            if any(batch.max_timestamp > largest for batch in self.scan_headers(index.last_position)):
                return False
            # A rebuild trusts the headers, so a damaged one must not cause it: it could hide the batches after it.
            batches = self._batches_after_time_index(index, times)
            return not any(batch.max_timestamp > largest and self._is_intact(batch) for batch in batches)
        except CorruptSegmentError:
            return True  # A rebuild would stop at the damage, and lose the entries after it.

    def _is_intact(self, batch: BatchPosition) -> bool:
        """Return whether the batch has a valid checksum and a base offset that this segment can hold."""
        positions = range(batch.position, batch.position + 1)
        offsets = range(self.base_offset, self.base_offset + MAX_RELATIVE_OFFSET + 1)
        return find_batch(self.handle.open(), positions, self.size, offsets) is not None

    def _batches_after_time_index(self, index: OffsetIndex, times: TimeIndex) -> Iterator[BatchPosition]:
        """Yield the next batches after the last time entry, because timestamps need not ascend."""
        offset = times.offsets[-1]
        start = index.lookup(offset)
        end = min(index.position_from(offset + 1, self.size) + TIME_CHECK_BYTES, index.last_position)
        is_first_load = self.max_timestamp < 0
        if is_first_load and start < end:
            yield from takewhile(lambda batch: batch.position < end, self.scan_headers(start))

    def _report_index_memory(self) -> None:
        size = len(self._index or ()) * OFFSET_ENTRY_SIZE + len(self._time_index or ()) * TIME_ENTRY_SIZE
        self._pool.track_indexes(self, size)

    def _read_index(self, suffix: str, decode: Callable[[Buffer], IndexT | None]) -> IndexT | None:
        try:
            return decode(self._files.read(self.prefix + suffix + self.suffix))
        except FileNotFoundError:
            return None

    def rebuild_indexes(self) -> None:
        """Rebuild the offset and time indexes from the batch headers, and skip damaged ones."""
        self.reset_indexes()
        try:
            position: int | None = 0
            while position is not None:
                position = self._index_until_damage(position)
        except OSError:
            # With only the earlier timestamps, retention would delete the segment too soon.
            self._index = self._time_index = None
            self.max_timestamp = -1
            raise
        self._save_rebuilt_indexes()

    def _save_rebuilt_indexes(self) -> None:
        if self.sealed:
            with suppress(OSError):  # reading must work on a full disk; a flush writes them later
                self.aborted.save()  # Recovery takes an offset index as proof that this one is complete.
                # If a power cut emptied the time index of such a segment, it would look correct.
                has_only_later_timestamps = self.first_timestamp() < 0 <= self.max_timestamp
                if not has_only_later_timestamps:
                    self.save_indexes()
            self._report_index_memory()

    def save_withheld_indexes(self) -> None:
        """Write the indexes if their rebuild has left them in memory. This waits for the disk."""
        times = self._time_index
        if times is None or not times.stale:
            return
        times.append(self.max_timestamp, self.max_timestamp_offset - self.base_offset)
        self._files.atomic_write(self.prefix + TIME_INDEX_SUFFIX + self.suffix, times.encode())
        times.saved = len(times)
        times.stale = False
        self.save_indexes()

    def _index_until_damage(self, position: int) -> int | None:
        """Index the batches from `position` on. Return the position of the next valid one if damage stops the scan."""
        offsets = range(self.base_offset, self.base_offset + MAX_RELATIVE_OFFSET + 1)
        with suppress(CorruptSegmentError):
            for position, size, _, last_offset, max_timestamp in self.scan_headers(position):  # noqa: B020
                if last_offset in offsets:
                    self.index_batch(position, size, last_offset, max_timestamp)
                    offsets = range(last_offset + 1, offsets.stop)
            return None
        self.index_next_batch()
        found = find_batch(self.handle.open(), range(position + 1, self.size), self.size, offsets)
        return None if found is None else found[0]

    def index_next_batch(self) -> None:
        """Give the next batch an index entry, because damaged bytes precede it."""
        self._bytes_since_entry = self.limits.interval_bytes + 1

    def reset_indexes(self) -> None:
        self._index = OffsetIndex()
        self._time_index = TimeIndex()
        self._bytes_since_entry = 0
        self.indexes_full = False
        self.max_timestamp = -1
        self.max_timestamp_offset = self.base_offset
        self.roll_timestamp = None
        self.read_positions.clear()

    def index_batch(self, position: int, size: int, last_offset: int, max_timestamp: int) -> None:
        """Update the timestamps and indexes for a batch that was written at `position`."""
        if position == 0:
            self.roll_timestamp = max_timestamp
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp
            self.max_timestamp_offset = last_offset
        if self._bytes_since_entry > self.limits.interval_bytes:
            self.add_index_entry(last_offset, position)
        self._bytes_since_entry += size

    def save_indexes(self) -> bool:
        """Index the largest timestamp and write the unsaved entries. Return whether anything was written."""
        if self._index is None or self._time_index is None:
            return False
        self._time_index.append(self.max_timestamp, self.max_timestamp_offset - self.base_offset)
        written = False
        for suffix, index, entry_size in (
            (INDEX_SUFFIX, self._index, OFFSET_ENTRY_SIZE),
            (TIME_INDEX_SUFFIX, self._time_index, TIME_ENTRY_SIZE),
        ):
            if not index.stale:
                continue
            path = self.prefix + suffix + self.suffix
            # No flush covers a rebuilt index. With its size set first, lost entries show as zeros after a power cut.
            sets_size_first = index is self._time_index and not index.saved and len(index) > 1
            write_tail(
                self._files, path, index.saved * entry_size, index.encode(index.saved), sets_size_first
            )
            index.saved = len(index)
            index.stale = False
            written = True
        return written

    def forget_index_files(self) -> None:
        """Have the next `save_indexes` write all entries, because the files are about to be deleted."""
        for index in (self._index, self._time_index):
            if index is not None:
                index.saved = 0
                index.stale = True

    def seal(self, saves_indexes: bool = True) -> bool:
        """Mark the segment as complete: write its indexes and trim its file. Return whether an index was written."""
        written = saves_indexes and self.save_indexes()
        if self.limits.preallocate_bytes or self._is_torn:
            self.trim()
        self.sealed = True
        self._report_index_memory()
        return written

    def evict_indexes(self) -> None:
        """Evict a sealed segment's indexes from memory, unless they have unsaved entries. The next read reloads them."""
        is_saved = (
            self._index is None
            or self._time_index is None
            or not (self._index.stale or self._time_index.stale)
        )
        if self.sealed and self.size and is_saved:
            self._index = self._time_index = None
            self.aborted.evict()

    def drop_indexes(self) -> None:
        """Drop the active segment's indexes from memory. Nothing may have been appended since they were loaded."""
        if self.size:
            self._index = self._time_index = None

    def modified_ms(self) -> int:
        """Return the modification time of the segment file, in ms since the epoch."""
        return self._files.modified_ms(self.handle.path)

    # Truncating, deleting and closing

    def trim(self) -> None:
        """Truncate the file to `size`, which removes preallocated space and the remains of a failed write."""
        self.handle.open().truncate(self.size)
        self._is_torn = False

    def truncate(self, offset: int) -> int:
        """Remove the batch that contains `offset` and all later ones. Return the number of bytes removed."""
        self.read_positions.clear()  # even if nothing is removed, because offsets after the last batch are reused
        batch = self.locate(offset)
        if batch is None:
            return 0
        dropped = self.size - batch.position
        index_end = self._index_end_before(batch)
        self.handle.open().truncate(batch.position)
        self.size = batch.position
        self.aborted.truncate(batch.base_offset)
        self._truncate_indexes(index_end)
        return dropped

    def _index_end_before(self, batch: BatchPosition) -> int:
        """Return the position from which the index entries must be removed together with `batch`.

        A follower's append has one entry, with the position of its first batch and the offset of its last one.
        """
        start = self.index.position_from(batch.last_offset - self.base_offset, batch.position)
        if start == batch.position:
            return start
        with suppress(CorruptSegmentError):
            for earlier in self.scan_headers(self.index.boundary_at_or_before(start - 1)):
                if earlier.position == start:
                    return start
        return batch.position  # Scans need the entry to get past a damaged header.

    def _truncate_indexes(self, position: int) -> None:
        """Remove the index entries for batches from `position` on, and recompute the largest timestamp."""
        index = self.index
        times = self.time_index
        index.truncate(position)
        # A time entry is added together with an offset entry, and refers to that batch or an earlier one.
        times.truncate(index.offsets[-1] + 1 if index.offsets else 0)
        self.max_timestamp = times.largest_timestamp
        self.max_timestamp_offset = self.base_offset + (times.offsets[-1] if times.offsets else 0)
        self._bytes_since_entry = 0
        self._update_indexes_full(index, times)
        start = index.last_position
        if not start:
            self.roll_timestamp = None
        for batch in self.scan_headers(start):
            if batch.max_timestamp > self.max_timestamp:
                self.max_timestamp = batch.max_timestamp
                self.max_timestamp_offset = batch.last_offset

    def delete(self) -> None:
        """Delete the segment's files. The .log file goes first, because the next startup removes orphaned indexes."""
        self.retire()
        for suffix in SEGMENT_SUFFIXES:
            self._files.unlink(self.prefix + suffix + self.suffix)
        update_aborts_marker(self._files, self.aborted.path)

    def rename_to_deleted(self) -> list[str]:
        """Rename the segment's files to .deleted, which the next startup removes, and return the new paths.

        If this raises OSError, the next call continues where it stopped.
        """
        # This file shows that the renames are complete (missing_segments.py). An earlier segment may have left one.
        deleted_index = self.prefix + INDEX_SUFFIX + DELETED_SUFFIX
        if self._files.exists(deleted_index):
            self._files.unlink(deleted_index)

        renamed = []
        for suffix in SEGMENT_SUFFIXES:
            path = self.prefix + suffix
            try:
                self._files.rename(path, path + DELETED_SUFFIX)
            except FileNotFoundError:
                if not self._files.exists(path + DELETED_SUFFIX):
                    continue  # not every segment has every index
            renamed.append(path + DELETED_SUFFIX)
        update_aborts_marker(self._files, self.aborted.path)

        if deleted_index not in renamed:
            with suppress(OSError):  # A full disk must not block a deletion.
                self._files.open(deleted_index, create=True).close()
                renamed.append(deleted_index)
        self.retire()
        return renamed

    def remove_suffix(self) -> None:
        """Rename the files to their final names. If this raises OSError, the next call continues where it stopped.

        The offset and time indexes go first, because they can be rebuilt. The transaction index goes after the .log
        file: until then, a startup would delete it as one of the old segment's files.
        """
        for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX, LOG_SUFFIX, TXN_INDEX_SUFFIX):
            with suppress(FileNotFoundError):
                self._files.rename(self.prefix + suffix + self.suffix, self.prefix + suffix)
        self.suffix = ""
        self.handle.path = self.prefix + LOG_SUFFIX
        self.aborted.path = self.prefix + TXN_INDEX_SUFFIX
        update_aborts_marker(self._files, self.aborted.path)

    def relocate(self, pool: FilePool, directory: str) -> None:
        """Continue in another thread's pool, or after the directory was renamed."""
        self.retire()
        self._pool = pool
        self.prefix = f"{directory}/{offset_name(self.base_offset)}"
        self.handle = FileHandle(pool, self.prefix + LOG_SUFFIX + self.suffix, self._files)
        self.aborted.path = self.prefix + TXN_INDEX_SUFFIX + self.suffix
        if self.sealed and self._index is not None:
            self._report_index_memory()

    def retire(self) -> None:
        """Close the file permanently."""
        self.handle.retire()
        self._pool.untrack_indexes(self)


def _entries(data: Buffer, entry_size: int) -> Buffer:
    """Return the content of an index file without the incomplete entry that a power cut can leave."""
    return data[: len(data) - len(data) % entry_size]


def _has_lost_entries(index: OffsetIndex, times: TimeIndex) -> bool:
    """Return whether only the time index ended in zeros when it was read. Kafka's preallocation leaves them in both."""
    return times.stale and not index.stale
