"""A follower obeys its throttle, and applies a fetch response only in the leader epoch of its request."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest
import trio
import trio.testing

from pykbroker.core.replication.throttle import ReplicationThrottle
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES
from pykbroker.server.replication import truncation
from pykbroker.server.replication.fetch_session import FetcherOptions
from pykbroker.server.replication.fetcher import ReplicaFetcher
from tests.support.clocks import SteppingClock
from wire.errors import ErrorCode
from wire.messages.fetch import (
    EpochEndOffset,
    FetchableTopicResponse,
    FetchRequest,
    FetchResponse,
    PartitionData,
    ReplicaState,
)

TOPIC_ID = bytes(range(16))
RESPONSES = {
    "append_as_follower": PartitionData(records=b"batch"),
    "write_large_batches": PartitionData(records=bytes(LARGE_BATCH_BYTES)),
    "truncate_to_leader": PartitionData(diverging_epoch=EpochEndOffset(epoch=1, end_offset=0)),
    "truncate_to_range": PartitionData(error_code=ErrorCode.OFFSET_OUT_OF_RANGE),
}
"""The operation that each kind of response leads to."""


@pytest.mark.parametrize(
    ("method", "new_epoch_during"),
    [
        *((method, during) for method in RESPONSES for during in (None, "fetch")),
        ("truncate_to_leader", "replay"),
        ("truncate_to_range", "replay"),
    ],
)
async def test_response_from_a_former_leader_epoch_is_dropped(
    autojump_clock: object, monkeypatch: pytest.MonkeyPatch, method: str, new_epoch_during: str | None
) -> None:
    has_new_epoch = new_epoch_during is not None
    partition = MagicMock(
        topic_id=TOPIC_ID,
        index=0,
        leader_epoch=1,
        broker_id=0,
        isr=(0, 1),
        is_follower_throttled=False,
        is_flush_due=False,
        high_watermark=0,
        last_shared_offset=Mock(return_value=0),
        write_large_batches=AsyncMock(),
        flush=AsyncMock(),
    )
    partition.log = Mock(
        log_end_offset=5,
        log_start_offset=0,
        flush_state=Mock(durable_log_start=0),
        unflushed_truncation=Mock(is_set=False),
        protected_end=0,
        epochs=Mock(latest=1),
    )
    steps = [False, True, True]

    def prepare_truncation(offset: int) -> bool:
        partition.leader_epoch += new_epoch_during == "replay"
        return steps.pop()

    partition.log.prepare_truncation = prepare_truncation
    for function in ("last_shared_offset", "truncate_to_leader", "truncate_to_range"):
        monkeypatch.setattr(truncation, function, getattr(partition, function))
    monkeypatch.setattr(f"{ReplicaFetcher.__module__}.rewind_to_batch_start", Mock())
    responses = [
        FetchResponse(responses=[FetchableTopicResponse(topic_id=TOPIC_ID, partitions=[RESPONSES[method]])])
    ]

    async def fetch(request: FetchRequest, receive: Callable[[FetchResponse], object]) -> None:
        if not responses:
            await trio.sleep_forever()
        partition.leader_epoch += new_epoch_during == "fetch"  # The same broker is elected again.
        receive(responses.pop())

    leader = Mock(fetch=fetch, fetch_offset_range=AsyncMock(return_value=(0, 3)), aclose=AsyncMock())
    leader.reconnect_s = 0
    fetcher = ReplicaFetcher(
        1, leader, ReplicaState, FetcherOptions(), SteppingClock(), Mock(), ReplicationThrottle(), Mock()
    )
    fetcher.add_partition(partition)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetcher.run)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert not responses
    assert partition.flush.await_count == (method.startswith("truncate") and not has_new_epoch)
    assert getattr(partition, method).called != has_new_epoch
    assert (not steps) == (method.startswith("truncate") and not has_new_epoch)


class ThrottledFetcher:
    """A fetcher of four partitions at 1,000 bytes per second, which throttles all but the first."""

    def __init__(self) -> None:
        self.clock = Mock(monotonic_ms=Mock(return_value=0))
        self.throttle = ReplicationThrottle(rate=1000)
        leader = Mock(reconnect_s=0)
        self.fetcher = ReplicaFetcher(
            1, leader, ReplicaState, FetcherOptions(), self.clock, Mock(), self.throttle, Mock()
        )
        log = Mock(log_end_offset=0, log_start_offset=0, flush_state=Mock(durable_log_start=0))
        fields = {
            "topic_id": TOPIC_ID,
            "log": log,
            "log_end_offset": 0,
            "leader_epoch": 0,
            "is_flush_due": False,
        }
        self.partitions = [Mock(**fields, index=index, is_follower_throttled=index > 0) for index in range(4)]
        for partition in self.partitions:
            self.fetcher.add_partition(partition)
        self.fetcher._build_request()

    def respond(self, lagging=(), served=()) -> FetchRequest:
        rows = [
            PartitionData(
                partition_index=each, high_watermark=9, log_start_offset=0, records=b"x" * (each in served)
            )
            for each in lagging
        ]
        topics = [FetchableTopicResponse(topic_id=TOPIC_ID, partitions=rows)] if rows else []
        return self.fetcher._on_response(FetchResponse(session_id=1, responses=topics))


def test_throttle_pauses_lagging_partitions_that_were_not_in_the_last_response() -> None:
    follower = ThrottledFetcher()
    follower.respond(lagging=[0, 1, 2])

    follower.throttle.record(1000, 0)
    request = follower.respond()
    assert [topic.partitions for topic in request.forgotten_topics_data] == [[1], [2]]
    assert request.max_wait_ms == FetcherOptions().wait_ms  # The idle wait would outlast the pause.

    follower.clock.monotonic_ms.return_value = 1000
    assert [entry.partition for entry in follower.respond().topics[0].partitions] == [1, 2]


async def test_throttle_spares_a_partition_in_a_new_leader_epoch() -> None:
    follower = ThrottledFetcher()
    follower.respond(lagging=[1])
    follower.throttle.record(1000, 0)
    follower.partitions[1].leader_epoch = 1
    follower.fetcher.add_partition(follower.partitions[1])
    request = follower.respond()
    assert not request.forgotten_topics_data
    assert [entry.partition for entry in request.topics[0].partitions] == [1]


async def test_paused_partition_stays_paused_if_it_is_added_again_in_its_leader_epoch() -> None:
    """The controller adds its own replicas again at each change of their ISR."""
    follower = ThrottledFetcher()
    follower.throttle.record(1000, 0)
    request = follower.respond(lagging=[1])
    assert [topic.partitions for topic in request.forgotten_topics_data] == [[1]]

    follower.fetcher.add_partition(follower.partitions[1])
    assert not follower.respond().topics


def test_throttled_partitions_take_turns() -> None:
    follower = ThrottledFetcher()
    order = [1, 2, 3]
    for expected in ([2, 3, 1], [3, 1, 2], [1, 2, 3]):
        follower.throttle.record(1000, follower.clock.monotonic_ms())
        follower.respond(lagging=order, served=order[:1])
        follower.clock.monotonic_ms.return_value += 1100
        order = [entry.partition for entry in follower.respond().topics[0].partitions]
        assert order == expected
