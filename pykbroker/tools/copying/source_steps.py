"""Reads a round, and turns it into steps that are ready to be written."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.read_ranges import Range
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.record_reader import FetchedBatches, RecordReader, RecordsDeleted
from pykbroker.tools.client.topic_lookup import format_partition, group_by_topic, require_topics
from pykbroker.tools.copying.routing import Router, Source
from pykbroker.tools.copying.skips import Skips, skip_option
from pykbroker.tools.copying.whole_batches import first_codec, whole_batches
from pykbroker.tools.decoding.selection import Selection
from wire.records.batch import Codec
from wire.records.record import Record


class Obstacle(NamedTuple):
    """Offsets of the source that cannot be copied. `last` is inclusive."""

    source: TopicPartition
    first: int
    last: int
    reason: str

    def __str__(self) -> str:
        place = f"{format_partition(self.source)} at offset {self.first}"
        return f"{place} cannot be copied: {self.reason}. Fix that, or add {skip_option(self.source, self.first, self.last)}"


class Piece(NamedTuple):
    """Consecutive copies for one target partition. Their offsets are those in the source."""

    target: TopicPartition
    chunk: RecordChunk


class Step(NamedTuple):
    """The copies of a source partition's records up to `position`. An obstacle begins at that position."""

    source: TopicPartition
    position: int
    pieces: Sequence[Piece] = ()
    codec: Codec = Codec.NONE
    obstacle: Obstacle | None = None


class SourceSteps:
    """The steps of a round.

    Attributes:
        max_records: The largest number of copies in a step, or None for as many as a fetch returns.
        rejected: The reason for each partition and offset that a broker has rejected.
        skipped_count: The selected records that the user has skipped.
    """

    def __init__(self, cluster: Cluster, selection: Selection, router: Router, skips: Skips) -> None:
        self.selection = selection
        self.max_records: int | None = None
        self.rejected: dict[tuple[TopicPartition, int], str] = {}
        self.skipped_count = 0
        self._cluster = cluster
        self._router = router
        self._skips = skips

    def read(self, ranges: Mapping[TopicPartition, Range]) -> Iterator[Step]:
        """Yield the steps of each partition in order. After an obstacle, they continue as if it were skipped."""
        unfinished = [tp for tp, (begin, end) in ranges.items() if begin < end]
        for topic, numbers in group_by_topic(unfinished).items():
            yield from self._read_topic(topic, {number: ranges[topic, number] for number in numbers})

    def _read_topic(self, topic: str, ranges: Mapping[int, Range]) -> Iterator[Step]:
        (metadata,) = require_topics(self._cluster, [topic])
        ends = {number: end for number, (_, end) in ranges.items()}
        positions = {number: begin for number, (begin, _) in ranges.items()}
        reader = RecordReader(self._cluster, topic, positions, ends, committed_only=True)
        while reader.unfinished_partitions():
            try:
                fetched_partitions = reader.fetch()
            except RecordsDeleted as deleted:
                yield from self._pass_deleted((topic, deleted.partition), deleted.begin, deleted.end)
                positions[deleted.partition] = deleted.end
                reader.positions = dict(positions)  # The failed fetch may have advanced the other partitions.
                continue

            for fetched in fetched_partitions:
                number = fetched.partition
                source = Source(number, len(metadata.partitions), first_codec(fetched.data))
                yield from self._steps_of(reader, fetched, (topic, number), source, ends[number])
                positions[number] = min(reader.positions[number], ends[number])
                yield Step((topic, number), positions[number])

    def _pass_deleted(self, tp: TopicPartition, begin: int, end: int) -> Iterator[Step]:
        first = self._skips.first_unskipped(tp, begin)
        if first < end:
            reason = f"the offsets up to {end - 1} were deleted before this job could read them"
            yield Step(tp, first, obstacle=Obstacle(tp, first, end - 1, reason))
        yield Step(tp, end)

    def _steps_of(
        self, reader: RecordReader, fetched: FetchedBatches, tp: TopicPartition, source: Source, end: int
    ) -> Iterator[Step]:
        needs_records = (
            self.selection.conditions or self.max_records or self.rejected or tp in self._skips.ranges
        )
        target = None if needs_records else self._router.unchanged_target(source)
        chunks = None if target is None else whole_batches(fetched, end, target.max_batch_bytes)
        if target is not None and chunks:
            self.selection.count_unfiltered(sum(chunk.count for chunk in chunks))
            position = chunks[-1].offset + chunks[-1].count
            yield Step(
                tp,
                position,
                [Piece((target.name, source.partition), chunk) for chunk in chunks],
                source.codec,
            )
            return

        for run in reader.visible_runs(fetched):
            records = self.selection.select(*tp, run.records)
            # The job never returns to a record, so it must not pass one that it would select with the record's schema.
            undecided = {record.offset: reason for record, reason in self.selection.undecided}
            if undecided:
                records = [*records, *(record for record, _ in self.selection.undecided)]
                records.sort(key=attrgetter("offset"))
            size = self.max_records or len(records) or 1
            for first in range(0, len(records), size):
                yield from self._route(tp, source, records[first : first + size], undecided)

    def _route(
        self, tp: TopicPartition, source: Source, records: Sequence[Record], undecided: Mapping[int, str]
    ) -> Iterator[Step]:
        copies: dict[TopicPartition, list[Record]] = defaultdict(list)

        def take_step(position: int, obstacle: Obstacle | None = None) -> Step:
            pieces = [
                Piece(target, RecordChunk(target[1], each[0].offset, len(each), each))
                for target, each in copies.items()
            ]
            copies.clear()
            return Step(tp, position, pieces, source.codec, obstacle)

        has_skips = tp in self._skips.ranges
        for record in records:
            offset = record.offset
            if has_skips and self._skips.has(tp, offset):
                self.skipped_count += 1
                continue
            try:
                if offset in undecided:
                    raise ValueError(f"--where cannot decode it ({undecided[offset]})")
                if self.rejected and (tp, offset) in self.rejected:
                    raise ValueError(self.rejected[tp, offset])
                target, copy = self._router.route(record, source)
            except ValueError as error:
                yield take_step(offset, Obstacle(tp, offset, offset, str(error)))
            else:
                copies[target].append(copy)
        yield take_step(records[-1].offset + 1)
