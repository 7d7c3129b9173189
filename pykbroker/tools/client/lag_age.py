"""Consumer lag as a time: the age of the oldest record that a group has not read.

No request returns the timestamp at an offset, so the client fetches the records at the groups' positions. The age is the
time since the oldest timestamp among the first unread records. A group that has no record left to read is 0 ms late.

- Producers set the timestamps, so the very first unread record may have a wrong one. The search therefore also considers the
  next records of the same response, and skips those whose timestamp is in the future.
- A committed offset before the log start offset means that unread records were deleted. But a consumer need not commit the
  transaction marker after its last record. So one deleted offset counts only if a non-transactional batch follows it.
- Transaction markers and aborted records are skipped, because a consumer never has to process them. So the search reads
  with `read_committed`. If it finds nothing before the last stable offset, it continues with `read_uncommitted`: a
  group that waits for an open transaction is late too.
- One Fetch covers many partitions of a leader, and serves all groups whose positions are in the returned batches.
- Kafka returns nothing for a partition whose next batch exceeds the partition's byte limit, unless it is the first in
  the response. The limit therefore starts small, and grows for each partition whose search has not ended.

Example: a broker leads 1,000 partitions. The first Fetch asks for 16 KiB of each, which settles all but the 10 that have
batches of 50 KiB. The second one asks for 64 KiB of those 10.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error
from pykbroker.tools.client.group_offsets import PartitionLag, existing_topics
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    Leaderless,
    list_offsets,
    partitions_by_key,
    send_to_leaders,
)
from wire.errors import WireError
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic, PartitionData
from wire.records.record import Record
from wire.records.visible import next_fetch_offset, stored_batches_in, visible_records

FIRST_PARTITION_BYTES = 16 * 1024  # the default batch size of Java's producer
GROWTH_FACTOR = 4
MAX_FETCH_BYTES = 16 * 1024 * 1024
TIMEOUT_MS = 60_000
MAX_CLOCK_SKEW_MS = 60_000  # A timestamp that is further ahead of this machine's clock is in the future.
COMPARED_OFFSETS = 100  # from each position on
MAX_FUTURE_RECORDS = 10_000


@dataclass(eq=False)
class PartitionSearch:
    """The search for the oldest timestamp at or after each of several positions in one partition.

    Attributes:
        pending: The positions whose record has not been found yet, in ascending order.
        timestamps: The result for each of the other positions, which is None if no record follows it.
        scanned: No pending position has its record before this offset.
        max_timestamp: A later timestamp is in the future.
        starts_without_transaction: The first batch of the log was fetched, and is not transactional.
        problem: Why the search has failed for the pending positions.
    """

    topic_partition: TopicPartition
    leader: int
    log_start: int
    end: int
    max_timestamp: int
    pending: deque[int]
    timestamps: dict[int, int | None]
    scanned: int
    max_bytes: int = FIRST_PARTITION_BYTES
    committed_only: bool = True
    future_records: int = 0
    starts_without_transaction: bool = False
    problem: str | None = None

    @property
    def is_running(self) -> bool:
        return bool(self.pending) and self.problem is None

    @property
    def fetch_offset(self) -> int:
        return max(self.pending[0], self.scanned)

    def add_response(self, row: PartitionData) -> None:
        """Settle the positions that the fetched batches cover, and prepare the next fetch."""
        if row.error_code:
            topic, number = self.topic_partition
            self.problem = str(broker_error(row.error_code, None, f"{topic}-{number}", "READ"))
            return

        data = bytes(row.records or b"")
        aborted = [(each.producer_id, each.first_offset) for each in row.aborted_transactions or ()]
        fetch_offset = self.fetch_offset
        try:
            self.scanned = max(fetch_offset, next_fetch_offset(data))
            if fetch_offset == self.log_start:
                self.starts_without_transaction = starts_without_transaction(data)
            self._settle(self._unread_records(visible_records(data, aborted), fetch_offset))
        except WireError as error:
            self.problem = f"cannot decode the records of {self.topic_partition[0]}: {error}"
            return

        if not self.pending:
            return
        if self.fetch_offset >= self.end:
            self.timestamps.update(dict.fromkeys(self.pending))
            self.pending.clear()
        elif self.future_records > MAX_FUTURE_RECORDS:
            self.problem = f"the next records of {self.topic_partition[0]} have timestamps in the future"
        elif self.committed_only and self.fetch_offset >= row.last_stable_offset:
            self.committed_only = False
        elif self.scanned == fetch_offset and self.max_bytes == MAX_FETCH_BYTES:
            # The request had room for this partition alone, so no batch was too large for it.
            self.problem = f"the leader returns no records of {self.topic_partition[0]}"
        elif self.scanned >= self.pending[0]:  # Otherwise the next fetch starts at another group's position.
            self.max_bytes = min(self.max_bytes * GROWTH_FACTOR, MAX_FETCH_BYTES)

    def _unread_records(self, records: Iterable[Record], fetch_offset: int) -> list[Record]:
        """Return the records that can settle a pending position."""
        unread = []
        stop_offset = None
        for record in records:
            if stop_offset is not None and record.offset >= stop_offset:
                break
            if record.offset < fetch_offset:
                continue
            if record.timestamp > self.max_timestamp:
                self.future_records += 1
                continue
            unread.append(record)
            if stop_offset is None and record.offset >= self.pending[-1]:
                stop_offset = record.offset + COMPARED_OFFSETS
        return unread

    def _settle(self, records: Sequence[Record]) -> None:
        offsets = [record.offset for record in records]
        while self.pending and offsets and self.pending[0] <= offsets[-1]:
            position = self.pending.popleft()
            first = bisect_left(offsets, position)
            stop = bisect_left(offsets, offsets[first] + COMPARED_OFFSETS)
            timestamps = [record.timestamp for record in records[first:stop] if record.timestamp >= 0]
            self.timestamps[position] = min(timestamps, default=-1)

    def deleted_after(self, committed: int) -> int:
        """Return the number of offsets from a committed one on that were deleted, unless that may be only a marker."""
        count = max(self.log_start - committed, 0)
        may_be_marker = count == 1 and not self.starts_without_transaction
        return 0 if may_be_marker else count


def starts_without_transaction(data: bytes) -> bool:
    for _, _, header, _ in stored_batches_in(data, ()):
        return header is None or not header.is_transactional
    return False


def with_ages(
    cluster: Cluster, lags: Mapping[str, Sequence[PartitionLag]], timeout_ms: int = TIMEOUT_MS
) -> dict[str, list[PartitionLag]]:
    """Return the result of `describe_lags` with each partition's `deleted`, and its `age_ms` or else its `age_problem`."""
    lagging = [each for partitions in lags.values() for each in partitions if (each.lag or 0) > 0]
    clock = SystemClock()
    searches = start_searches(cluster, lagging, max_timestamp=clock.now_ms() + MAX_CLOCK_SKEW_MS)

    deadline_ms = clock.monotonic_ms() + timeout_ms
    while running := [each for each in searches.values() if each.is_running]:
        if clock.monotonic_ms() > deadline_ms:
            for search in running:
                search.problem = f"reading the records takes more than {timeout_ms // 1000} s"
            break
        by_request = defaultdict(list)
        for search in running:
            by_request[search.leader, search.committed_only].append(search)
        for (leader, committed_only), of_request in by_request.items():
            fetch_next(cluster, leader, committed_only, of_request)

    now_ms = clock.now_ms()
    return {
        name: [with_age(each, searches.get(each.topic_partition), now_ms) for each in partitions]
        for name, partitions in lags.items()
    }


def start_searches(
    cluster: Cluster, lagging: Iterable[PartitionLag], max_timestamp: int
) -> dict[TopicPartition, PartitionSearch]:
    """Return a search for each of these partitions whose leader reports its log start offset."""
    positions: dict[TopicPartition, set[int]] = defaultdict(set)
    ends: dict[TopicPartition, int] = {}
    for lag in lagging:
        if lag.position is not None and lag.end is not None:
            positions[lag.topic_partition].add(lag.position)
            ends[lag.topic_partition] = max(lag.end, ends.get(lag.topic_partition, 0))

    topics = [*existing_topics(cluster, {topic for topic, _ in positions}).values()]
    metadata = partitions_by_key(topics)
    # Retention may have deleted the record at a position. The oldest unread one is then the first that remains.
    log_starts = list_offsets(cluster, topics, EARLIEST, skip_errors=True)
    return {
        tp: PartitionSearch(
            topic_partition=tp,
            leader=metadata[tp].leader_id,
            log_start=log_starts[tp],
            end=ends[tp],
            max_timestamp=max_timestamp,
            pending=deque(sorted(positions[tp])),
            timestamps={},
            scanned=log_starts[tp],
        )
        for tp in positions
        if tp in log_starts
    }


def fetch_next(
    cluster: Cluster, leader: int, committed_only: bool, searches: Iterable[PartitionSearch]
) -> None:
    """Fetch the next batches of as many of the searches as one response has room for."""
    included: dict[TopicPartition, PartitionSearch] = {}
    room = MAX_FETCH_BYTES
    for search in searches:
        if search.max_bytes <= room:
            room -= search.max_bytes
            included[search.topic_partition] = search

    def send(node: int, partitions: list[TopicPartition]) -> dict[TopicPartition, PartitionData]:
        for tp in partitions:
            included[tp].leader = node
        response = cluster.send_once(fetch_request([included[tp] for tp in partitions], committed_only), node)
        if response.error_code:
            return dict.fromkeys(partitions, PartitionData(error_code=response.error_code))
        # A throttled response has no partitions. The broker then delays the next request.
        return {
            (topic.topic, row.partition_index): row
            for topic in response.responses
            for row in topic.partitions
        }

    try:
        rows = send_to_leaders(cluster, dict.fromkeys(included, leader), send)
    except CommandError as error:
        for search in included.values():
            search.problem = str(error)
        return
    for tp, row in rows.items():
        included[tp].add_response(
            PartitionData(error_code=row.error_code) if isinstance(row, Leaderless) else row
        )


def fetch_request(searches: Iterable[PartitionSearch], committed_only: bool) -> FetchRequest:
    by_topic = defaultdict(list)
    for search in searches:
        topic, number = search.topic_partition
        row = FetchPartition(
            partition=number, fetch_offset=search.fetch_offset, partition_max_bytes=search.max_bytes
        )
        by_topic[topic].append(row)
    return FetchRequest(
        max_wait_ms=0,
        min_bytes=1,
        max_bytes=MAX_FETCH_BYTES,
        isolation_level=int(committed_only),
        topics=[FetchTopic(topic=topic, partitions=rows) for topic, rows in by_topic.items()],
    )


def with_age(partition: PartitionLag, search: PartitionSearch | None, now_ms: int) -> PartitionLag:
    topic, number = partition.topic_partition
    if partition.lag is not None and partition.lag <= 0:
        return partition._replace(age_ms=0)
    if search is None or partition.position is None:
        return partition._replace(age_problem=f"{topic}-{number} has no available leader")
    if partition.committed is not None:
        partition = partition._replace(deleted=search.deleted_after(partition.committed))
    if partition.position not in search.timestamps:
        return partition._replace(age_problem=search.problem)

    timestamp = search.timestamps[partition.position]
    if timestamp is None:
        return partition._replace(age_ms=0)
    if timestamp < 0:
        return partition._replace(age_problem=f"the next record of {topic}-{number} has no timestamp")
    # The producer's clock may be ahead of this one.
    return partition._replace(age_ms=max(now_ms - timestamp, 0))


def oldest_age_ms(partitions: Iterable[PartitionLag]) -> int | None:
    """Return the highest age, or None if that of any partition is unknown."""
    oldest = 0
    for partition in partitions:
        if partition.age_ms is None:
            return None
        oldest = max(oldest, partition.age_ms)
    return oldest


def age_problem(partitions: Iterable[PartitionLag]) -> str | None:
    """Return why the age of one of the partitions is unknown, or None if all are known."""
    return next((each.age_problem for each in partitions if each.age_problem), None)


def to_seconds(age_ms: int | None) -> float | None:
    return None if age_ms is None else age_ms / 1000
