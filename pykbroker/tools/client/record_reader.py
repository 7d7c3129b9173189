"""A consumer that returns batches exactly as the leaders store them, including transactions and offset gaps.

An export cannot use librdkafka, which returns only records and truncates a header name at a zero byte.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, NotFound, broker_error, damaged_batch_error
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    NO_LEADER,
    Leaderless,
    current_metadata,
    leaders_of,
    list_offsets,
    require_topics,
    send_to_leaders,
)
from wire.errors import ErrorCode, WireError
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic, PartitionData
from wire.records.compression import MAX_LIMIT
from wire.records.record import Record
from wire.records.visible import merged_visible_batches, next_fetch_offset

FETCH_MAX_BYTES = 8 * 1024 * 1024
PARTITION_MAX_BYTES = 1024 * 1024
MAX_WAIT_MS = 500
MAX_STALL_MS = 300_000
RUN_RECORDS = 10_000  # A run takes no further batch once it has this many records.
NO_TOPIC_ID = bytes(16)
TOPIC_ID_VERSIONS = (4, 18)
"""The usable Fetch versions if the topic ID is known. The newer ones use the ID, and so never read a recreated topic."""


class FetchedRecord(NamedTuple):
    """A record and its partition. `is_append_time` means that the broker set the timestamp."""

    partition: int
    record: Record
    is_append_time: bool = False


class RecordRun(NamedTuple):
    """Consecutive records of one partition, all with the same timestamp type."""

    partition: int
    is_append_time: bool
    records: list[Record]


class FetchedBatches(NamedTuple):
    """The stored batches of one partition. The first may begin before `fetch_offset`, and the last may be incomplete.

    `aborted` holds the producer ID and the first offset of each aborted transaction.
    """

    partition: int
    fetch_offset: int
    data: bytes
    aborted: Sequence[tuple[int, int]]


class RecordsDeleted(CommandError):
    """Retention or DeleteRecords has removed the offsets from `begin` up to `end` before they were read."""

    def __init__(self, topic: str, partition: int, begin: int, end: int) -> None:
        super().__init__(
            f"{topic}-{partition}: the offsets {begin} to {end - 1} were deleted before they could be read;"
            " try again, with a longer retention if that has deleted them"
        )
        self.partition = partition
        self.begin = begin
        self.end = end


class RecordReader:
    """Reads partitions of one topic.

    Args:
        positions: The next offset to read in each partition. The attribute advances with each fetch.
        ends: The offset at which to stop in each partition, or None to read forever.
        committed_only: Skip the records of open and aborted transactions.
        skips_deleted: Continue at the log start offset if it overtakes the reader, instead of raising RecordsDeleted.
        select: Returns those of some records that a poll should return. It also receives their topic and partition.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        positions: Mapping[int, int],
        ends: Mapping[int, int] | None,
        committed_only: bool = False,
        skips_deleted: bool = False,
        select: Callable[[str, int, list[Record]], list[Record]] | None = None,
    ) -> None:
        self._cluster = cluster
        self._topic = topic
        self.positions = dict(positions)
        self._ends = None if ends is None else dict(ends)
        self._committed_only = committed_only
        self._skips_deleted = skips_deleted
        self._select = select
        self._leaders: dict[TopicPartition, int] = {}
        self._topic_id = NO_TOPIC_ID
        self._clock = SystemClock()
        self._stalled_since_ms: int | None = None

    def unfinished_partitions(self) -> list[int]:
        """Return the partitions that have not been read to their end."""
        if self._ends is None:
            return list(self.positions)
        return [number for number, offset in self.positions.items() if offset < self._ends[number]]

    def extend_end(self, partition: int) -> None:
        """Move a partition's end so that at least one more batch is read."""
        if self._ends is not None:
            self._ends[partition] = max(self._ends[partition], self.positions[partition] + 1)

    def poll(self) -> list[FetchedRecord]:
        """Return the next records, or none after waiting for half a second."""
        return [
            FetchedRecord(partition, record, is_append_time)
            for partition, is_append_time, records in self.poll_runs()
            for record in records
        ]

    def poll_runs(self) -> Iterator[RecordRun]:
        """Like `poll`, without a step for each record. The runs are decoded one at a time."""
        for fetched in sorted(self.fetch(), key=attrgetter("partition")):
            for run in self.visible_runs(fetched):
                if self._select is not None:
                    run = run._replace(records=self._select(self._topic, run.partition, run.records))
                yield run

    def fetch(self) -> list[FetchedBatches]:
        """Return the next batches as they are stored. Raise CommandError if a partition fails until the deadline."""
        cluster = self._cluster
        partitions = [(self._topic, number) for number in self.unfinished_partitions()]
        if not self._leaders:
            self._find_leaders(cluster, partitions)
        leaders = {tp: self._leaders.get(tp, NO_LEADER) for tp in partitions}
        wait_ms = MAX_WAIT_MS // max(len({*leaders.values()}), 1)

        def send(leader: int, led: list[TopicPartition]) -> dict[TopicPartition, PartitionData]:
            positions = {number: self.positions[number] for _, number in led}
            rows = fetch(
                cluster, self._topic, leader, positions, wait_ms, self._committed_only, self._topic_id
            )
            return {(self._topic, row.partition_index): row for row in rows}

        with cluster.retrier.using(cluster.retrier.policy.for_transfer()):
            rows = send_to_leaders(cluster, leaders, send, find_leaders=self._find_leaders)
        fetched = [
            self._process_partition(
                PartitionData(partition_index=number, error_code=row.error_code)
                if isinstance(row, Leaderless)
                else row
            )
            for (_, number), row in rows.items()
        ]
        self._require_progress(fetched)
        return fetched

    def _require_progress(self, fetched: Sequence[FetchedBatches]) -> None:
        """Give up if the leaders keep accepting the fetches, but return nothing before the ends."""
        unfinished = self.unfinished_partitions()
        now_ms = self._clock.monotonic_ms()
        has_advanced = any(self.positions[each.partition] > each.fetch_offset for each in fetched)
        if self._ends is None or not unfinished or has_advanced:
            self._stalled_since_ms = None
        elif self._stalled_since_ms is None:
            self._stalled_since_ms = now_ms
        elif now_ms - self._stalled_since_ms >= MAX_STALL_MS:
            number = unfinished[0]
            raise CommandError(
                f"{self._topic}-{number}: the leader has returned nothing at offset {self.positions[number]} for"
                f" {MAX_STALL_MS // 1000} s, although the log ended at {self._ends[number]}; it may have been truncated"
            )

    def _find_leaders(self, cluster: Cluster, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
        (topic,) = require_topics(cluster, [self._topic])
        topic_id = bytes(topic.topic_id)
        if self._topic_id not in (NO_TOPIC_ID, topic_id):
            raise NotFound(f"topic {self._topic} was deleted and recreated while it was being read")
        self._topic_id = topic_id
        self._leaders = leaders_of([topic])
        return {tp: self._leaders.get(tp, NO_LEADER) for tp in partitions}

    def _process_partition(self, row: PartitionData) -> FetchedBatches:
        number = row.partition_index
        fetch_offset = self.positions[number]
        if (
            row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
            and (first := self._first_offset(number)) > fetch_offset
        ):
            if not self._skips_deleted:
                end = first if self._ends is None else min(first, self._ends[number])
                raise RecordsDeleted(self._topic, number, fetch_offset, end)
            self.positions[number] = first
            return FetchedBatches(number, first, b"", ())
        if row.error_code == ErrorCode.CORRUPT_MESSAGE:
            raise damaged_batch_error(f"{self._topic}-{number} at offset {fetch_offset}")
        if row.error_code:
            raise broker_error(
                row.error_code, None, f"{self._topic}-{number} at offset {fetch_offset}", "READ"
            )
        data = bytes(row.records or b"")
        try:
            self.positions[number] = max(fetch_offset, next_fetch_offset(data))
        except WireError as error:
            raise self._decode_error(number, error) from error
        aborted = [(each.producer_id, each.first_offset) for each in row.aborted_transactions or ()]
        return FetchedBatches(number, fetch_offset, data, aborted)

    def _first_offset(self, number: int) -> int:
        offsets = list_offsets(
            self._cluster, current_metadata(self._cluster, [(self._topic, number)]), EARLIEST
        )
        return offsets.get((self._topic, number), -1)

    def visible_runs(self, fetched: FetchedBatches) -> Iterator[RecordRun]:
        """Yield the records in the requested range. The broker returns whole batches, which may extend beyond it."""
        number, fetch_offset, data, aborted = fetched
        end = math.inf if self._ends is None else self._ends[number]
        run = RecordRun(number, False, [])
        try:
            for is_append_time, records in merged_visible_batches(data, aborted, MAX_LIMIT):
                if is_append_time != run.is_append_time or len(run.records) >= RUN_RECORDS:
                    yield run
                    run = RecordRun(number, is_append_time, [])
                if records and (records[0].offset < fetch_offset or records[-1].offset >= end):
                    run.records.extend(each for each in records if fetch_offset <= each.offset < end)
                else:
                    run.records.extend(records)
        except WireError as error:
            yield run
            raise self._decode_error(number, error) from error
        yield run

    def _decode_error(self, number: int, error: WireError) -> CommandError:
        return CommandError(f"{self._topic}-{number}: cannot decode the records: {error}")


def fetch(
    cluster: Cluster,
    topic: str,
    leader: int,
    positions: Mapping[int, int],
    wait_ms: int,
    committed_only: bool = False,
    topic_id: bytes = NO_TOPIC_ID,
) -> list[PartitionData]:
    """Make one attempt to fetch partitions from their leader. An entry of the result may have an error code."""
    rows = [
        FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=PARTITION_MAX_BYTES)
        for number, offset in positions.items()
    ]
    request = FetchRequest(
        max_wait_ms=wait_ms,
        min_bytes=1,
        max_bytes=FETCH_MAX_BYTES,
        isolation_level=int(committed_only),
        topics=[FetchTopic(topic=topic, topic_id=topic_id, partitions=rows)],
    )
    response = cluster.send_once(request, leader, None if topic_id == NO_TOPIC_ID else TOPIC_ID_VERSIONS)
    if response.error_code:  # The error applies to the whole request.
        return [PartitionData(partition_index=number, error_code=response.error_code) for number in positions]
    return [row for topic_row in response.responses for row in topic_row.partitions]
