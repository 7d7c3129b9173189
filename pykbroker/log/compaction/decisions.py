"""The decisions of log compaction: when to compact a log, how to group its segments, and which records to keep.

A log with cleanup.policy=compact keeps the last record of each key. The first dirty offset, which is stored in
cleaner-offset-checkpoint, separates the part that earlier passes have cleaned from the dirty part. A pass has two
steps:

1. Build an offset map, from key to last offset, of the dirty part. If log.cleaner.dedupe.buffer.size is exhausted, the
   pass ends where the map ends, and another one follows.
2. Copy the segments from the log start to that point, without the records whose key has a higher offset in the map.
   Consecutive segments are merged as long as they fit into one.

Invariants:

1. A pass never touches the active segment, offsets from the last stable offset on, or anything from the first segment
   with a record that is younger than min.compaction.lag.ms.
2. The first pass that copies a tombstone gives its batch a delete horizon, delete.retention.ms ahead (KIP-534). Only a pass
   after that time removes it. So a consumer that reads the whole log within delete.retention.ms sees every deletion.
3. Tombstones and transaction markers outlive their horizon while any replica is out of sync. A replica can be offline
   for any length of time, and would otherwise keep a deleted value and serve it once it becomes the leader. The same
   applies while another replica is marked as damaged, because its repair copies this log.
4. A batch keeps its base and last offsets. A batch with no records left is removed, except in the next two cases, where
   its header stays.
5. The last batch of each known producer stays, so that its sequence number and epoch survive a replay of the log.
6. The last batch of each new segment stays, so that there is no gap between segments. Readers and recovery then need
   not know that the log is compacted. (Kafka keeps only the last batch of a pass.)
7. The topic's decompression limit does not apply, because one batch above it would stop compaction permanently. A
   compacted topic checks the limit for each append, so only a change of its settings can leave a much larger batch.

transactions.py covers aborted records and markers. This module does no I/O; compaction_pass.py does. Kafka
counterparts: Cleaner and LogCleanerManager.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.segments.index import MAX_RELATIVE_OFFSET
from wire.records.batch import CODEC_MASK, CONTROL_BIT, DELETE_HORIZON_BIT, HEADER_SIZE, BatchHeader, Buffer
from wire.records.compression import MAX_LIMIT
from wire.records.key_offsets import KeyOffsets, SmallBatches
from wire.records.parsing import RawRecords
from wire.records.record import check_record_count, decompress_records
from wire.records.retain import empty_batch, retain_records, retain_slices
from wire.records.slices import RecordSlices

MAX_MERGED_SEGMENTS = 50
"""The most segments that are merged into one. The event loop renames three files of each without yielding."""


class UncleanableError(Exception):
    """The log cannot be compacted, and stays as it is."""


class SealedSegment(NamedTuple):
    """What a pass needs to know about a sealed segment."""

    base_offset: int
    size: int  # bytes
    next_base: int  # the base offset of the next segment
    max_timestamp: int  # the largest timestamp, or -1
    first_timestamp: int  # the max_timestamp of the first batch, or -1


class PassSettings(NamedTuple):
    """The topic's settings that a running pass needs."""

    segment_bytes: int
    segment_index_bytes: int
    index_interval_bytes: int
    delete_retention_ms: int


class CompactionPlan(NamedTuple):
    """The range that a pass would clean, and whether it is due. `first_uncleanable` is a segment's base offset."""

    first_dirty: int
    first_uncleanable: int
    ratio: float  # dirty bytes / (clean + dirty bytes), up to `first_uncleanable`
    is_due: bool


def first_dirty_offset(checkpointed: int, log_start: int, log_end: int) -> int:
    """Return the start of the dirty part. If the checkpoint is outside the log, the whole log is dirty."""
    return checkpointed if log_start <= checkpointed <= log_end else log_start


def plan_compaction(
    sources: Sequence[SealedSegment],
    first_dirty: int,
    stable_offset: int,
    settings: TopicSettings,
    now_ms: int,
) -> CompactionPlan:
    """Decide whether a log is due for compaction (Kafka: LogCleanerManager.cleanableOffsets).

    `sources` are all segments but the active one, and `stable_offset` is the last stable offset.
    """
    dirty = [source for source in sources if source.next_base > first_dirty]
    cleanable: list[SealedSegment] = []
    youngest_ms = now_ms - settings.min_compaction_lag_ms
    for source in dirty:
        too_young = settings.min_compaction_lag_ms > 0 and source.max_timestamp > youngest_ms
        if source.next_base > stable_offset or too_young:
            break
        cleanable.append(source)
    if not cleanable:
        return CompactionPlan(first_dirty, first_dirty, 0.0, False)
    clean_bytes = sum(source.size for source in sources if source.next_base <= first_dirty)
    dirty_bytes = sum(source.size for source in cleanable)
    ratio = dirty_bytes / (clean_bytes + dirty_bytes) if dirty_bytes else 0.0
    overdue_ms = now_ms - settings.max_compaction_lag_ms
    overdue = any(0 < source.first_timestamp < overdue_ms for source in dirty)
    is_due = dirty_bytes > 0 and (overdue or ratio > settings.min_cleanable_dirty_ratio)
    return CompactionPlan(first_dirty, cleanable[-1].next_base, ratio, is_due)


class SegmentGroup(NamedTuple):
    """The size so far of a new segment that merges several source segments."""

    first_base: int
    sources: int  # the number of segments merged so far
    size: int  # bytes
    index_size: int  # bytes in the larger of its two indexes

    def can_add(self, following: SealedSegment, index_size: int, settings: PassSettings) -> bool:
        """Return whether the segment `following` and its index fit too, even if all its records are kept."""
        return (
            self.size + following.size <= settings.segment_bytes
            and self.index_size + index_size <= settings.segment_index_bytes
            and self.sources < MAX_MERGED_SEGMENTS
            and following.next_base - 1 - self.first_base <= MAX_RELATIVE_OFFSET
        )


def _slices(batch: Buffer, header: BatchHeader) -> Iterable[tuple[bytes, BatchHeader]]:
    """Return the slices of a batch. For a small uncompressed one, `RecordSlices` would cost more than its records."""
    if header.attributes & CODEC_MASK:
        return RecordSlices(batch, header, MAX_LIMIT)
    data = bytes(batch[HEADER_SIZE:])
    check_record_count(data, header.count)
    return [(data, header)]


class OffsetMap:
    """The last offset of each key, for as many batches as fit into `budget` bytes, and at least one."""

    def __init__(self, first_dirty: int, budget: int) -> None:
        self.keys = KeyOffsets()
        self.end_offset = first_dirty  # the map covers all offsets below this
        self._first_dirty = first_dirty
        self._budget = budget
        self.is_full = False

    def add_batch(self, batch: Buffer, header: BatchHeader) -> None:
        """Add the keys of a batch that was not aborted. Raise InvalidRecord or CorruptBatch if it is malformed."""
        keys = self.keys
        for data, slice_header in _slices(batch, header):
            keys.add_records(data, slice_header, self._first_dirty)
        self.is_full = keys.size > self._budget
        self.skip_batch(header)

    def add_small_batches(self, batches: SmallBatches) -> None:
        """Do what `add_batch` does, for as many of `batches` as fit."""
        if batches.next_offset >= self._first_dirty:
            batches.add_keys(self.keys, self._first_dirty, self._budget)
            self.is_full = self.keys.size > self._budget
            self.end_offset = max(self.end_offset, batches.next_offset)

    def skip_batch(self, header: BatchHeader) -> None:
        """Advance past a batch whose keys do not count: a marker or an aborted batch."""
        next_offset = header.base_offset + header.last_offset_delta + 1
        if next_offset > self.end_offset:
            self.end_offset = next_offset


@dataclass(frozen=True, slots=True)
class BatchFilter:
    """The rules and the state with which a pass filters batches.

    Attributes:
        keys: The keys of the offset map.
        end_offset: The end of the offset map. Batches from here on are kept unchanged.
        last_offsets: The last offset of each known producer, by producer ID.
        epochs: The epochs of the producers that are known only from a marker.
        all_in_sync: Every replica has the records that the pass covers.
    """

    keys: KeyOffsets
    end_offset: int
    last_offsets: Mapping[int, int]
    epochs: Mapping[int, int]
    now_ms: int
    delete_retention_ms: int
    all_in_sync: bool

    def retain(self, batch: Buffer, header: BatchHeader, is_discardable: bool = False) -> Buffer | None:
        """Return what remains of a batch: the same object if everything does, and None if nothing does.

        `is_discardable` is the result of `CleanedTransactions.on_batch`. Raise InvalidRecord or CorruptBatch if the
        batch is malformed.
        """
        if header.base_offset >= self.end_offset:
            return batch  # the map does not cover it
        is_marker = header.attributes & CONTROL_BIT
        if is_marker and not is_discardable:
            return batch  # Even an empty one ends its transaction in a replay.
        if not header.count:
            return batch if self._is_last_of_producer(header) else None
        if is_marker:
            return self._filter_marker(batch, header)
        if is_discardable:
            return empty_batch(header) if self._is_last_of_producer(header) else None
        slices = _slices(batch, header)
        kept = []
        count = 0
        has_tombstones = False
        keeps_tombstones = not self._is_expired(header)
        for data, slice_header in slices:
            records = self.keys.latest_records(data, slice_header, keeps_tombstones)
            kept.append(records)
            count += records.total
            has_tombstones |= records.has_tombstones
        if not count:
            return empty_batch(header) if self._is_last_of_producer(header) else None
        needs_horizon = has_tombstones and not header.attributes & DELETE_HORIZON_BIT
        if count == header.count and not needs_horizon:
            return batch
        horizon_ms = self.now_ms + self.delete_retention_ms if needs_horizon else None
        return retain_slices(header, (data for data, _ in slices), kept, horizon_ms)

    def skip_small_batches(self, batches: SmallBatches) -> None:
        """Advance over superseded batches, for which `retain` would return None."""
        batches.skip_superseded(self.keys, self.end_offset, self.last_offsets)

    def _filter_marker(self, batch: Buffer, header: BatchHeader) -> Buffer | None:
        """Set the delete horizon of a marker that has no batches left, or remove it once that has passed."""
        if not header.attributes & DELETE_HORIZON_BIT:
            data = decompress_records(batch, header)
            kept = list(RawRecords(data, header))
            return retain_records(header, data, kept, self.now_ms + self.delete_retention_ms)
        if not self._is_expired(header):
            return batch
        return empty_batch(header) if self._is_last_of_producer(header) else None

    def _is_expired(self, header: BatchHeader) -> bool:
        """Return whether the batch's tombstones, or its marker, can be removed (invariants 2 and 3)."""
        has_horizon = header.attributes & DELETE_HORIZON_BIT != 0
        return has_horizon and self.now_ms >= header.base_timestamp and self.all_in_sync

    def _is_last_of_producer(self, header: BatchHeader) -> bool:
        """Return whether this batch has a known producer's last sequence number, or is the only record of its epoch."""
        producer_id = header.producer_id
        if header.attributes & CONTROL_BIT:
            return self.epochs.get(producer_id) == header.producer_epoch
        return producer_id >= 0 and self.last_offsets.get(producer_id) == header.last_offset
