"""One compaction pass, which reads a log's sealed segments and writes their replacements. Kafka counterpart: Cleaner.

The job shares no state with its log. Its input and its results are plain data, it opens its own files, and it writes only
files with its own suffix. `Log.replace_segments` checks that the old segments are still unchanged.

    task = prepare_pass(log, plan, ...)          on the log's thread
    job = CompactionJob(files, task, pace)
    job.build_offset_map()
    while (cleaned := job.write_next()):
        log.replace_segments(cleaned, token)     on the log's thread
    summary = job.finish()
    sync_swaps(files, task)

decisions.py decides what to keep, and segment_swap.py describes the file names.
"""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.log.compaction.decisions import (
    BatchFilter,
    OffsetMap,
    PassSettings,
    SealedSegment,
    SegmentGroup,
    UncleanableError,
)
from pykbroker.log.compaction.segment_writer import SegmentWriter
from pykbroker.log.compaction.transactions import CleanedTransactions
from pykbroker.log.segments import segment_swap
from pykbroker.log.segments.batch_scan import scan_batches
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.index import (
    OFFSET_ENTRY_SIZE,
    TIME_ENTRY_SIZE,
    TXN_INDEX_SUFFIX,
    AbortedTransaction,
)
from pykbroker.log.segments.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    LogSegment,
    SegmentLimits,
    offset_name,
)
from pykbroker.log.segments.segment_swap import CleanedSegment
from pykbroker.log.state.producers import CorruptSnapshot, ProducerStateManager
from wire.records.batch import (
    CONTROL_BIT,
    TRANSACTIONAL_BIT,
    BatchHeader,
    Buffer,
    CorruptBatch,
    InvalidRecord,
    read_header,
)
from wire.records.key_offsets import SmallBatches, is_small_batch
from wire.records.retain import empty_batch

PACE_BYTES = 64 * 1024  # bytes read or written between calls of `pace`

# A batch with neither bit skips the calls for transactions, which would cost more than a small batch's records.
TRANSACTION_BITS = TRANSACTIONAL_BIT | CONTROL_BIT

Pace = Callable[[int], None]
"""Called periodically with the bytes read or written since the last call. It may sleep, or raise to abort the pass."""


class DamagedSegmentError(UncleanableError):
    """A segment has a corrupt batch at or after `offset`."""

    def __init__(self, message: str, offset: int) -> None:
        super().__init__(message)
        self.offset = offset


class PassInput(NamedTuple):
    """What a pass knows about its log. `BatchFilter` describes the producers' fields and `all_in_sync`."""

    directory: str
    suffix: str  # of the files that the pass writes
    sources: list[SealedSegment]
    first_dirty: int
    settings: PassSettings
    last_offsets: dict[int, int]
    epochs: dict[int, int]
    aborted: list[AbortedTransaction]
    snapshot_paths: dict[int, str]  # by offset
    budget: int  # bytes for the offset map
    now_ms: int
    all_in_sync: bool


class PassSummary(NamedTuple):
    """The result of a complete pass."""

    end_offset: int  # The log is clean below this offset.
    keys: int
    bytes_read: int
    bytes_written: int


def sync_swaps(files: Files, task: PassInput) -> None:
    """Make the renames of a finished pass durable. Only then may the cleaner checkpoint advance."""
    files.sync_directory(task.directory)


def remove_pass_files(files: Files, task: PassInput) -> None:
    """Delete the files that a pass has written and its log has not taken. After an error, the next startup does."""
    with suppress(OSError):
        for name, _ in files.listdir(task.directory):
            if name.endswith(task.suffix):
                files.unlink(f"{task.directory}/{name}")


class CompactionJob:
    """One compaction of one log.

    Attributes:
        end_offset: The offset up to which the log is clean after the pass. Valid after `build_offset_map`.
    """

    def __init__(self, files: Files, task: PassInput, pace: Pace) -> None:
        self._files = files
        self._task = task
        self._transactions = CleanedTransactions(task.aborted)
        self._pace = pace
        self._unpaced = 0
        self._map = OffsetMap(task.first_dirty, task.budget)
        self._batch_filter: BatchFilter | None = None
        self._remaining: deque[SealedSegment] = deque()  # not copied yet
        self.keys = 0  # distinct keys in the map
        self.bytes_read = self.bytes_written = 0

    @property
    def end_offset(self) -> int:
        return self._map.end_offset

    def build_offset_map(self) -> None:
        """Fill the offset map from the dirty part. Raise UncleanableError if a batch is corrupt."""
        for source in self._task.sources:
            if source.next_base <= self._task.first_dirty:
                continue
            has_clean_part = source.base_offset < self._task.first_dirty
            for header, batch in self._batches(source, self._map.add_small_batches):
                if has_clean_part and header.last_offset < self._task.first_dirty:
                    continue
                if self._map.is_full:
                    return
                if header.attributes & TRANSACTION_BITS and self._is_marker_or_aborted(header):
                    self._map.skip_batch(header)
                    continue
                try:
                    self._map.add_batch(batch, header)
                except (InvalidRecord, CorruptBatch) as error:
                    raise _unreadable(header, error) from None
            self._map.end_offset = max(self._map.end_offset, source.next_base)

    def _is_marker_or_aborted(self, header: BatchHeader) -> bool:
        return header.is_control or self._transactions.aborted_transaction_of(header) is not None

    def write_next(self) -> CleanedSegment | None:
        """Write and sync the next changed segment. Return None when there are no more.

        After any error, including UncleanableError for a corrupt batch, the caller must call `remove_pass_files`.
        """
        if self._batch_filter is None:
            self._batch_filter = self._begin()
        remaining = self._remaining
        while remaining:
            source = remaining.popleft()
            saved = self._transactions.save()
            unchanged_bytes = self._unchanged_prefix(source)
            group = SegmentGroup(source.base_offset, 1, source.size, self._index_size(source))
            if unchanged_bytes == source.size and not (remaining and self._fits(group, remaining[0])):
                continue
            self._transactions.restore(saved)
            return self._write(source, unchanged_bytes)
        return None

    def _begin(self) -> BatchFilter:
        self.keys = self._map.keys.count
        for offset, path in self._task.snapshot_paths.items():
            with suppress(CorruptSnapshot, FileNotFoundError):  # No replay can start from such a snapshot.
                data = self._files.read(path)
                self._transactions.add_snapshot(ProducerStateManager.decode(data, offset))
                self._count_io(len(data))
        self._remaining.extend(
            source for source in self._task.sources if source.base_offset < self.end_offset
        )
        return BatchFilter(
            keys=self._map.keys,
            end_offset=self.end_offset,
            last_offsets=self._task.last_offsets,
            epochs=self._task.epochs,
            now_ms=self._task.now_ms,
            delete_retention_ms=self._task.settings.delete_retention_ms,
            all_in_sync=self._task.all_in_sync,
        )

    def _fits(self, group: SegmentGroup, following: SealedSegment) -> bool:
        return group.can_add(following, self._index_size(following), self._task.settings)

    def _index_size(self, source: SealedSegment) -> int:
        prefix = self._prefix(source)
        size = 0
        for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX):
            try:
                size = max(size, self._files.size(prefix + suffix))
            except FileNotFoundError:
                continue
        return size

    def _unchanged_prefix(self, source: SealedSegment) -> int:
        """Return the length of the segment's prefix that stays unchanged if the segment is not merged with another."""
        position = 0
        for header, batch in self._batches(source):
            is_discardable = self._transactions.on_batch(header)
            # an empty last batch is kept
            is_empty_last = not header.count and position + len(batch) == source.size
            if not is_empty_last and self._filter(batch, header, is_discardable) is not batch:
                break  # the rest is examined during the copy
            position += len(batch)
        return position

    def _write(self, source: SealedSegment, unchanged_bytes: int) -> CleanedSegment:
        """Write a new segment from `source` and as many of the following segments as fit."""
        prefix = self._prefix(source)
        settings = self._task.settings
        limits = SegmentLimits(settings.index_interval_bytes, settings.segment_index_bytes)
        new = LogSegment(
            FilePool(self._files),
            self._files,
            self._task.directory,
            source.base_offset,
            0,
            limits,
            self._task.now_ms,
            suffix=self._task.suffix,
        )
        writer = SegmentWriter(new)
        bases = [source.base_offset]
        try:
            new.create()
            dropped_last = self._copy(source, writer, unchanged_bytes)
            while self._remaining and self._fits(_group_of(new, bases), self._remaining[0]):
                following = self._remaining.popleft()
                bases.append(following.base_offset)
                if following.size:
                    dropped_last = self._copy(following, writer)
            if dropped_last is not None:
                self._append(writer, empty_batch(dropped_last), dropped_last)
            writer.write_buffered()
            new.seal()
            new.aborted.save()
            last = f"{self._task.directory}/{offset_name(bases[-1])}{LOG_SUFFIX}"
            self._copy_modified_time(last, new.handle.path)
            self._make_durable(prefix, new.aborted.unsynced)
        finally:
            new.retire()
        return CleanedSegment(bases, new.size, self._task.suffix)

    def _copy_modified_time(self, source: str, target: str) -> None:
        """Keep a segment's age, if the mount allows it. Otherwise records without a timestamp are retained longer."""
        modified_ms = self._files.modified_ms(source)
        try:
            self._files.set_modified_ms(target, modified_ms)
        except OSError as error:
            if error.errno not in (errno.EPERM, errno.EACCES, errno.ENOTSUP, errno.ENOSYS):
                raise

    def _copy(
        self, source: SealedSegment, writer: SegmentWriter, unchanged_bytes: int = 0
    ) -> BatchHeader | None:
        """Copy what remains of `source`. If its last batch is removed, return that batch's header.

        The first `unchanged_bytes` are already known to stay.
        """
        assert self._batch_filter is not None
        position = 0  # exact up to `unchanged_bytes`, because no batch before that is skipped
        dropped_last = None
        for header, batch in self._batches(source, self._batch_filter.skip_small_batches):
            is_discardable = False
            if header.attributes & TRANSACTION_BITS:
                is_discardable = self._transactions.on_batch(header)
                is_needed_marker = header.is_control and not is_discardable
                if is_needed_marker and (entry := self._transactions.aborted_transaction_of(header)):
                    writer.segment.aborted.append([entry])
            is_known_to_stay = position < unchanged_bytes and header.count > 0
            kept = batch if is_known_to_stay else self._filter(batch, header, is_discardable)
            position += len(batch)
            dropped_last = header if kept is None else None
            if kept is not None:
                self._append(writer, kept, header if kept is batch else read_header(kept))
        return dropped_last

    def _append(self, writer: SegmentWriter, kept: Buffer, header: BatchHeader) -> None:
        writer.append(kept, header.last_offset, header.max_timestamp)
        self.bytes_written += len(kept)
        self._count_io(len(kept))

    def _filter(self, batch: memoryview, header: BatchHeader, is_discardable: bool) -> Buffer | None:
        assert self._batch_filter is not None
        try:
            return self._batch_filter.retain(batch, header, is_discardable)
        except (InvalidRecord, CorruptBatch) as error:
            raise _unreadable(header, error) from None

    def _make_durable(self, prefix: str, has_aborted: bool) -> None:
        for suffix in segment_swap.NEW_FILES:
            if suffix == TXN_INDEX_SUFFIX and not has_aborted:
                continue
            file = self._files.open(prefix + suffix + self._task.suffix)
            try:
                file.fsync()
            finally:
                file.close()

    def finish(self) -> PassSummary:
        """Return the result, and free the offset map, which would take milliseconds on the event loop."""
        self._batch_filter = None
        self._map = OffsetMap(self.end_offset, 0)
        return PassSummary(self.end_offset, self.keys, self.bytes_read, self.bytes_written)

    # Reading

    def _prefix(self, source: SealedSegment) -> str:
        return f"{self._task.directory}/{offset_name(source.base_offset)}"

    def _batches(
        self, source: SealedSegment, shortcut: Callable[[SmallBatches], None] | None = None
    ) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield the batches of a segment. Raise UncleanableError at a corrupt one.

        After a small batch, `shortcut` can process those that follow, which are then not yielded. The segment's last
        batch is always yielded.
        """
        file = self._files.open(self._prefix(source) + LOG_SUFFIX, write=False)
        done = 0
        next_offset = source.base_offset
        next_base = source.next_base
        was_small = False

        def skip(chunk: bytes, start: int) -> int:
            nonlocal done, next_offset
            if shortcut is None or not was_small:
                return start
            following = SmallBatches(chunk, start, next_offset, next_base)
            shortcut(following)
            if skipped := following.position - start:
                next_offset = following.next_offset
                done += skipped
                self.bytes_read += skipped
                self._count_io(skipped)
            return following.position

        try:
            for position, header, batch in scan_batches(file, 0, source.size, verify=True, skip=skip):
                # The checksum does not cover the base offset. A wrong one would corrupt the new index and `end_offset`.
                # Only a failed marker legitimately reuses an offset (recovery/failed_markers.py).
                is_failed_marker = header.attributes & CONTROL_BIT and header.codec
                if not is_failed_marker:
                    base_offset = header.base_offset
                    last_offset = base_offset + header.last_offset_delta
                    if not next_offset <= base_offset <= last_offset < next_base:
                        error = _unreadable(header, f"it is out of order in segment {source.base_offset}")
                        raise DamagedSegmentError(str(error), source.base_offset)
                    next_offset = last_offset + 1
                yield header, batch
                size = len(batch)
                was_small = is_small_batch(size, header.attributes)
                done = position + size
                self.bytes_read += size
                self._count_io(size)
        finally:
            file.close()
        if done != source.size:
            message = f"no valid batch at byte {done} of segment {source.base_offset}"
            raise DamagedSegmentError(message, min(next_offset, source.next_base - 1))

    def _count_io(self, count: int) -> None:
        self._unpaced += count
        if self._unpaced >= PACE_BYTES:
            self._pace(self._unpaced)
            self._unpaced = 0


def _group_of(new: LogSegment, bases: Sequence[int]) -> SegmentGroup:
    index_size = max(len(new.index) * OFFSET_ENTRY_SIZE, len(new.time_index) * TIME_ENTRY_SIZE)
    return SegmentGroup(new.base_offset, len(bases), new.size, index_size)


def _unreadable(header: BatchHeader, error: Exception | str) -> UncleanableError:
    return UncleanableError(f"the batch at offset {header.base_offset} cannot be read: {error}")
