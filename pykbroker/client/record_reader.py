"""Reads the batches of a topic as its leaders store them, for an export: byte for byte, with transactions and gaps.

A client library gives records alone, and cuts off a header's name at a zero byte.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from pykbroker.client.cluster import PAUSE_S, Cluster
from pykbroker.client.failure import Failed, Missing, NotReached, error_of, refusal
from pykbroker.client.topic_lookup import EARLIEST, offsets_at, topics_named
from pykbroker.machine.clock import SystemClock
from wire.errors import ErrorCode, WireError
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic, PartitionData
from wire.records.record import Record
from wire.records.visible import next_fetch_offset, visible_batches

MOST_BYTES = 8 * 1024 * 1024
MOST_BYTES_OF_ONE = 1024 * 1024
WAIT_MS = 500
NO_ID = bytes(16)
BY_ID = (4, 18)
"""Versions of FetchRequest. The newer ones ask for a topic by its id, and so never for another one of its name."""
PATIENCE_MS = (
    300_000  # with a broker that has answered before: it restarts, or its cluster finds out that it is dead
)


class Found(NamedTuple):
    """One record, and the partition that it stands in. is_append_time: a broker has set its timestamp."""

    partition: int
    record: Record
    is_append_time: bool = False


class Fetched(NamedTuple):
    """Batches of a partition as they are stored; the first may begin before `since`, and the last may be cut off.

    aborted: (producer id, first offset) of transactions.
    """

    partition: int
    since: int
    data: bytes
    aborted: Sequence[tuple[int, int]]


class RecordReader:
    """positions: partition -> the offset to go on at; it moves on with what was read.

    ends: where to stop; None: never. committed_only: without the records of transactions that are open or were aborted.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        positions: Mapping[int, int],
        ends: Mapping[int, int] | None,
        committed_only: bool = False,
    ) -> None:
        self._cluster = cluster
        self._topic = topic
        self.positions = dict(positions)
        self._ends = None if ends is None else dict(ends)
        self._committed_only = committed_only
        self._leaders: dict[int, int] = {}
        self._topic_id = NO_ID
        self._clock = SystemClock()
        self._patient_until_ms = 0  # a broker that has never answered is a mistake

    def open_partitions(self) -> list[int]:
        """Those of which more is wanted."""
        if self._ends is None:
            return list(self.positions)
        return [number for number, offset in self.positions.items() if offset < self._ends[number]]

    def go_on(self, partition: int) -> None:
        """At least a batch more of it is wanted."""
        if self._ends is not None:
            self._ends[partition] = max(self._ends[partition], self.positions[partition] + 1)

    def more(self) -> list[Found]:
        """What came next; nothing if nothing came for half a second."""
        return [found for fetched in self.fetch() for found in self._visible(fetched)]

    def fetch(self) -> list[Fetched]:
        """The same as it is stored."""
        if not self._leaders:
            self._find_leaders()
        by_leader = defaultdict(list)
        for number in self.open_partitions():
            by_leader[self._leaders.get(number, -1)].append(number)
        lost = by_leader.pop(-1, [])
        found = []
        for leader, numbers in by_leader.items():
            positions = {number: self.positions[number] for number in numbers}
            wait_ms = WAIT_MS // len(by_leader)
            try:
                answer = fetch(
                    self._cluster,
                    self._topic,
                    leader,
                    positions,
                    wait_ms,
                    self._committed_only,
                    self._topic_id,
                )
            except NotReached:
                if self._clock.monotonic_ms() > self._patient_until_ms:
                    raise
                lost += numbers  # others take over what it has led
                continue
            self._patient_until_ms = self._clock.monotonic_ms() + PATIENCE_MS
            for row in answer:
                if row.error_code and error_of(row.error_code).retriable:
                    lost.append(row.partition_index)
                else:
                    found.append(self._taken(row))
        if lost:
            time.sleep(PAUSE_S)  # an election takes a moment
            with suppress(NotReached):
                self._find_leaders()
        return found

    def _find_leaders(self) -> None:
        (topic,) = topics_named(self._cluster, [self._topic])
        topic_id = bytes(topic.topic_id)
        if self._topic_id not in (NO_ID, topic_id):
            raise Missing(f"the topic {self._topic} was deleted and made anew while it was read")
        self._topic_id = topic_id
        self._leaders = {each.partition_index: each.leader_id for each in topic.partitions}

    def _taken(self, row: PartitionData) -> Fetched:
        number = row.partition_index
        since = self.positions[number]
        if row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and (first := self._first_offset(number)) > since:
            self.positions[number] = first  # the records before it were deleted in the meantime
            return Fetched(number, first, b"", ())
        if row.error_code:
            raise refusal(row.error_code, None, f"{self._topic}-{number} at offset {since}")
        data = bytes(row.records or b"")
        try:
            self.positions[number] = max(since, next_fetch_offset(data))
        except WireError as error:
            raise self._unreadable(number, error) from error
        aborted = [(each.producer_id, each.first_offset) for each in row.aborted_transactions or ()]
        return Fetched(number, since, data, aborted)

    def _first_offset(self, number: int) -> int:
        found = offsets_at(self._cluster, topics_named(self._cluster, [self._topic]), EARLIEST)
        return found.get((self._topic, number), -1)

    def _visible(self, fetched: Fetched) -> Iterator[Found]:
        """A batch is sent whole, also if it begins before the offset that was asked for."""
        number, since, data, aborted = fetched
        end = None if self._ends is None else self._ends[number]
        try:
            for is_append_time, records in visible_batches(data, aborted):
                for record in records:
                    if record.offset >= since and (end is None or record.offset < end):
                        yield Found(number, record, is_append_time)
        except WireError as error:
            raise self._unreadable(number, error) from error

    def _unreadable(self, number: int, error: WireError) -> Failed:
        return Failed(f"{self._topic}-{number}: records that cannot be read: {error}")


def fetch(
    cluster: Cluster,
    topic: str,
    leader: int,
    positions: Mapping[int, int],
    wait_ms: int,
    committed_only: bool = False,
    topic_id: bytes = NO_ID,
) -> list[PartitionData]:
    """What a leader has from these offsets on: partition -> offset. A row may be an error."""
    rows = [
        FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=MOST_BYTES_OF_ONE)
        for number, offset in positions.items()
    ]
    request = FetchRequest(
        max_wait_ms=wait_ms,
        min_bytes=1,
        max_bytes=MOST_BYTES,
        isolation_level=int(committed_only),
        topics=[FetchTopic(topic=topic, topic_id=topic_id, partitions=rows)],
    )
    answer = cluster.ask(request, leader, None if topic_id == NO_ID else BY_ID)
    if answer.error_code:  # of all that was asked for
        return [PartitionData(partition_index=number, error_code=answer.error_code) for number in positions]
    return [row for topic_row in answer.responses for row in topic_row.partitions]
