"""A follower obeys its throttle, and applies a fetch response only in the leader epoch of its request."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest
import trio
import trio.testing

from pykbroker.core.replication.throttle import ReplicationThrottle
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES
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
    for function in (
        "last_shared_offset",
        "truncate_to_leader",
        "truncate_to_range",
        "rewind_to_batch_start",
    ):
        monkeypatch.setattr(f"{ReplicaFetcher.__module__}.{function}", getattr(partition, function))
    responses = [
        FetchResponse(responses=[FetchableTopicResponse(topic_id=TOPIC_ID, partitions=[RESPONSES[method]])])
    ]

    async def fetch(request: FetchRequest, receive: Callable[[FetchResponse], object]) -> None:
        if not responses:
            await trio.sleep_forever()
        partition.leader_epoch += new_epoch_during == "fetch"  # The same broker is elected again.
        receive(responses.pop())

    leader = Mock(fetch=fetch, fetch_offset_range=AsyncMock(return_value=(0, 3)), aclose=AsyncMock())
    fetcher = ReplicaFetcher(
        1, leader, ReplicaState, FetcherOptions(), SteppingClock(), Mock(), ReplicationThrottle(), Mock()
    )
    fetcher.add_partition(partition)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetcher.run)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert not responses
    assert partition.flush.await_count == (method == "truncate_to_leader" and not has_new_epoch)
    assert getattr(partition, method).called != has_new_epoch
    assert (not steps) == (method.startswith("truncate") and not has_new_epoch)


def test_throttle_pauses_partitions_that_were_not_in_the_last_response() -> None:
    throttle = ReplicationThrottle(rate=1000)
    options = FetcherOptions()
    clock = Mock(monotonic_ms=Mock(return_value=0))
    fetcher = ReplicaFetcher(1, Mock(), ReplicaState, options, clock, Mock(), throttle, Mock())
    log = Mock(
        log_end_offset=0,
        log_start_offset=0,
        flush_state=Mock(durable_log_start=0),
        unflushed_truncation=Mock(is_set=False),
    )
    for index in range(3):
        fetcher.add_partition(
            Mock(topic_id=TOPIC_ID, index=index, log=log, log_end_offset=0, is_follower_throttled=index > 0)
        )
    fetcher._build_request()

    throttle.record(1000, 0)
    request = fetcher._on_response(FetchResponse(session_id=1))
    assert [topic.partitions for topic in request.forgotten_topics_data] == [[1], [2]]
    assert request.max_wait_ms == options.wait_ms  # The idle wait would outlast the pause.

    clock.monotonic_ms.return_value = 1000
    request = fetcher._on_response(FetchResponse(session_id=1))
    assert [entry.partition for entry in request.topics[0].partitions] == [1, 2]
