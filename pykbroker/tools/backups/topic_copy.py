"""Append the new committed records of a topic to one of its generations.

A copy ends at or before the last stable offset, so every transaction in it is decided. It leaves out aborted batches and
markers, and stores the others as non-transactional. A transaction that spans two runs therefore needs no state between them.

Offsets alone cannot show that a log was truncated and has grown again. So each copy first reads the last batch of the
previous one again, and compares it.

Compaction may remove a record during the copy in favor of one after the copy's end, and the copy would then lack that key.
So after each pass that has found removed offsets, the copy of a compacted topic continues to the current last stable
offsets, beyond which the log cleaner does not read.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from pykbroker.base.text.words import parse_list
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, LastBatch, SavedPartition, Segment
from pykbroker.tools.backups.repartition_topics import StreamsProgress
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.read_ends import last_stable_offsets
from pykbroker.tools.client.record_files.segment_files import without_records_before
from pykbroker.tools.client.record_reader import FetchedBatches, RecordReader, RecordsDeleted
from pykbroker.tools.client.topic_lookup import await_leaders, current_metadata
from wire.errors import WireError
from wire.records.batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    TRANSACTIONAL_BIT,
    BatchHeader,
    pack_header,
    verify_crc,
)
from wire.records.visible import stored_batches_in

SEGMENT_BYTES = 64 * 1024 * 1024
MIN_SEGMENT_BYTES = 1024 * 1024  # A smaller one is not worth closing so that --keep can delete it sooner.
MAX_PASSES = 10


class HistoryBroken(CommandError):
    """The topic's records do not continue the saved ones. The message says why."""


def check_continuity(
    generation: Generation,
    starts: Mapping[int, int],
    certain_ends: Mapping[int, int],
    streams: StreamsProgress,
) -> None:
    """Raise HistoryBroken if the log start offsets show a gap, or the high watermarks a truncation."""
    for number, start in starts.items():
        saved_end = generation.partitions[number].end_offset if number < len(generation.partitions) else 0
        if start > saved_end and is_loss(generation, number, start, streams):
            raise HistoryBroken(describe_gap(number, saved_end, start))
        if certain_ends.get(number, saved_end) < saved_end:
            raise HistoryBroken(
                f"partition {number} was truncated from offset {saved_end} to {certain_ends[number]}"
            )


def is_loss(generation: Generation, number: int, log_start_offset: int, streams: StreamsProgress) -> bool:
    """Return whether it matters that records before this log start offset were never saved."""
    # Only compaction can advance the log start offset of such a topic. An empty policy still allows DeleteRecords.
    is_only_compacted = set(parse_list(generation.effective.get("cleanup.policy", "delete"))) == {"compact"}
    return not is_only_compacted and not streams.has_processed(generation.topic, number, log_start_offset)


def describe_gap(partition: int, begin: int, end: int) -> str:
    return f"the offsets {begin} to {end - 1} of partition {partition} were deleted before they were saved"


class TopicCopy:
    """One run's copy of a topic. After an error, `generation` is inconsistent and must be discarded.

    Attributes:
        record_count: The records that were appended so far.
        may_lack_keys: Compaction has removed records during every pass.
    """

    def __init__(
        self, cluster: Cluster, folder: BackupFolder, generation: Generation, streams: StreamsProgress
    ) -> None:
        self.record_count = 0
        self.may_lack_keys = False
        self._offset_count = 0  # Unlike record_count, this includes markers and aborted records.
        self._cluster = cluster
        self._folder = folder
        self._generation = generation
        self._streams = streams
        self._segment_bytes = SEGMENT_BYTES
        self._is_new = not generation.partitions

    def run(self, starts: Mapping[int, int], ends: Mapping[int, int], report: Callable[[int], None]) -> None:
        """Copy each partition up to its end, and call `report` with `record_count` meanwhile.

        Raises:
            HistoryBroken: The topic no longer continues what the generation has.
            CommandError: A partition cannot be read until the deadline of `RecordReader`.
        """
        partitions = self._generation.partitions
        partitions += [SavedPartition(0, 0) for _ in range(len(partitions), len(starts))]
        for number, partition in enumerate(partitions):
            partition.log_start_offset = starts[number]

        for _ in range(MAX_PASSES):
            removed_count = self._count_removed_offsets()
            self._run_pass(ends, report)
            if not self._generation.retention.is_compacted or self._count_removed_offsets() <= removed_count:
                return
            ends = self._read_stable_ends()
        self.may_lack_keys = True

    def repair(self, number: int, segment: Segment, directory: int) -> None:
        """Copy a damaged segment again, by way of an unused directory. It stays damaged unless the copy is identical."""
        partitions = [SavedPartition(segment.base_offset, segment.base_offset) for _ in range(number + 1)]
        scratch = replace(self._generation, directory=directory, partitions=partitions)
        copy = TopicCopy(self._cluster, self._folder, scratch, self._streams)
        copy._segment_bytes = segment.size
        try:
            copy._copy({number: segment.end_offset}, lambda _: None)
        except RecordsDeleted:
            return

        copied = [(each.size, each.checksum) for each in partitions[number].segments]
        if copied == [(segment.size, segment.checksum)]:
            path = self._folder.segment_path(self._generation, number, segment)
            self._folder.replace_segment(path, self._folder.segment_path(scratch, number, segment))
            segment.damage = None

    def _count_removed_offsets(self) -> int:
        """Return a number that grows by each offset which the copy has passed without finding a record."""
        return sum(each.end_offset for each in self._generation.partitions) - self._offset_count

    def _read_stable_ends(self) -> dict[int, int]:
        keys = [(self._generation.topic, number) for number in range(len(self._generation.partitions))]
        await_leaders(self._cluster, current_metadata(self._cluster, keys))
        offsets = last_stable_offsets(self._cluster, keys)
        if missing := [key for key in keys if key not in offsets]:
            raise CommandError(f"partition {missing[0][1]} has no leader that can be read")
        return {number: offset for (_, number), offset in offsets.items()}

    def _run_pass(self, ends: Mapping[int, int], report: Callable[[int], None]) -> None:
        partitions = self._generation.partitions
        for partition in partitions:
            partition.end_offset = max(partition.end_offset, partition.log_start_offset)

        while remaining := {
            number: end for number, end in ends.items() if partitions[number].end_offset < end
        }:
            try:
                self._copy(remaining, report)
            except RecordsDeleted as deleted:
                self._skip_deleted(deleted)

    def _skip_deleted(self, deleted: RecordsDeleted) -> None:
        """Continue after records that the source has deleted during the copy, unless that leaves a gap in its history."""
        partition = self._generation.partitions[deleted.partition]
        if deleted.end > partition.end_offset:
            if not self._is_new and is_loss(self._generation, deleted.partition, deleted.end, self._streams):
                raise HistoryBroken(describe_gap(deleted.partition, partition.end_offset, deleted.end))
            if self._is_new:
                partition.segments = []
            partition.end_offset = deleted.end
        partition.log_start_offset = deleted.end

    def _copy(self, ends: Mapping[int, int], report: Callable[[int], None]) -> None:
        partitions = self._generation.partitions
        positions = {number: first_offset_to_read(partitions[number]) for number in ends}
        reader = RecordReader(self._cluster, self._generation.topic, positions, ends, committed_only=True)

        while reader.unfinished_partitions():
            for fetched in reader.fetch():
                number = fetched.partition
                if reader.positions[number] > fetched.fetch_offset:
                    self._append(fetched, min(reader.positions[number], ends[number]))
            report(self.record_count)

    def _append(self, fetched: FetchedBatches, end_offset: int) -> None:
        """Save the committed batches of one fetch that begin before `end_offset`."""
        number = fetched.partition
        partition = self._generation.partitions[number]
        saved_end = partition.end_offset
        unconfirmed = partition.last_batch if fetched.fetch_offset < saved_end else None
        batches = []

        try:
            for position, size, header, is_visible in stored_batches_in(fetched.data, fetched.aborted):
                batch = fetched.data[position : position + size]
                if header is None:  # A message of an old format has the offset of its last record.
                    if saved_end <= int.from_bytes(batch[:8]) < end_offset:
                        batches.append(batch)
                        self.record_count += 1
                        self._offset_count += 1
                        partition.last_batch = None
                    continue

                if unconfirmed is not None:
                    self._confirm(number, unconfirmed, header)
                    unconfirmed = None
                if header.last_offset < saved_end or header.base_offset >= end_offset:
                    continue
                partition.last_batch = LastBatch(
                    header.base_offset, header.last_offset, header.count, header.crc
                )
                end_offset = max(end_offset, header.next_offset)
                count = min(header.count, header.next_offset - saved_end)
                self._offset_count += count
                if is_visible and count:
                    verify_crc(batch, header)
                    batches.append(as_plain_batch(batch, header, saved_end))
                    self.record_count += count
        except WireError as error:
            raise CommandError(f"partition {number}: cannot decode the records: {error}") from error

        if batches:
            segment = self._segment_for_append(partition)
            self._folder.append(
                self._folder.segment_path(self._generation, number, segment), segment, batches
            )
            segment.end_offset = end_offset
        partition.end_offset = max(saved_end, end_offset)

    def _segment_for_append(self, partition: SavedPartition) -> Segment:
        """Return the last segment, or a new one if that is full or unverified, or the source is deleting its records."""
        now_ms = self._generation.saved_ms
        if partition.segments:
            last = partition.segments[-1]
            is_intact = last.verified_ms == now_ms and last.damage is None
            is_deleted = last.end_offset <= partition.log_start_offset
            is_partly_deleted = (
                last.base_offset < partition.log_start_offset and last.size >= MIN_SEGMENT_BYTES
            )
            if is_intact and last.size < self._segment_bytes and not (is_deleted or is_partly_deleted):
                return last
        partition.segments.append(Segment(partition.end_offset, partition.end_offset, verified_ms=now_ms))
        return partition.segments[-1]

    def _confirm(self, number: int, saved: LastBatch, header: BatchHeader) -> None:
        """Raise HistoryBroken unless the log has the saved batch where `header` is, or what compaction left of it."""
        has_same_offsets = (header.base_offset, header.last_offset) == (saved.base_offset, saved.last_offset)
        if has_same_offsets and header.crc == saved.crc:
            return
        is_removed = header.base_offset > saved.last_offset
        is_rewritten = has_same_offsets and (
            header.count < saved.record_count or header.attributes & (DELETE_HORIZON_BIT | CONTROL_BIT)
        )
        if not (self._generation.retention.is_compacted and (is_removed or is_rewritten)):
            raise HistoryBroken(
                f"partition {number} was truncated, and has another record at offset {saved.last_offset}"
            )


def first_offset_to_read(partition: SavedPartition) -> int:
    """Return an offset in the last saved batch if the source still has it, and otherwise the first new one."""
    last = partition.last_batch
    if last is not None and partition.log_start_offset <= last.last_offset:
        return last.last_offset
    return partition.end_offset


def as_plain_batch(batch: bytes, header: BatchHeader, first_offset: int) -> bytes:
    """Return the batch outside of its transaction, and without the deleted records before `first_offset`."""
    if header.is_transactional:
        header = header._replace(attributes=header.attributes & ~TRANSACTIONAL_BIT)
        records = batch[HEADER_SIZE:]
        batch = pack_header(header, [records]) + records
    if header.base_offset < first_offset:
        return without_records_before(first_offset, batch, header)
    return batch
