"""Delayed fetches: which events complete them, and which do not. Each test runs with the handler and with the cache."""

from __future__ import annotations

from functools import partial
from itertools import groupby
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.fetching import cached, delayed
from pykbroker.api.fetching.cached import CachedFetches
from pykbroker.api.fetching.delayed import must_respond
from pykbroker.api.fetching.reading import PARTITIONS_PER_STEP
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.server.partitions.waiters import MAX_RUNNING_FETCHES
from tests.support.clocks import BusyClock
from tests.support.handlers import fetch_requests
from tests.support.handlers.fetch_requests import (
    BATCH_SIZE,
    append_values,
    fetch_topic,
    only_partition,
    partitions_of,
    record_sizes,
    timed,
)
from tests.support.handlers.handler_client import response_of
from tests.support.handlers.loop_monitor import monitor_loop
from tests.support.handlers.storage_broker import StorageBroker, batch, topic, values
from wire.errors import ErrorCode
from wire.messages.fetch import FetchTopic
from wire.records.batch import TRANSACTIONAL_BIT, Codec, iterate_batches
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch


@pytest.fixture(params=[None, CachedFetches], ids=["handler", "cache"])
def broker(broker: StorageBroker, request: pytest.FixtureRequest) -> StorageBroker:
    broker.client.cache_type = request.param
    return broker


def fetch(broker: StorageBroker, *entries: Any, **fields: Any) -> Any:
    """Send a Fetch that lists each topic once, as clients do. The cache would pass any other to the handler."""
    topics = []
    for (name, topic_id), group in groupby(entries, key=lambda entry: (entry.topic, entry.topic_id)):
        partitions = [partition for entry in group for partition in entry.partitions]
        topics.append(FetchTopic(topic=name, topic_id=topic_id, partitions=partitions))
    return fetch_requests.fetch(broker, *topics, **fields)


def test_fetch_with_enough_bytes_returns_at_once(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"v")
    assert record_sizes(fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=500)) == [BATCH_SIZE]


def test_fetch_with_zero_max_wait_or_min_bytes_returns_at_once(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    assert record_sizes(fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=0)) == [0]
    assert record_sizes(fetch(broker, fetch_topic("t"), min_bytes=0, max_wait_ms=500)) == [0]


async def test_fetch_without_data_returns_empty_after_max_wait(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t"))
    response, seconds = await timed(fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=500))
    assert (record_sizes(response), seconds) == ([0], pytest.approx(0.5))
    assert broker.client.cached_count == (broker.client.cache_type is not None)
    assert not any(broker.partition().waiters.fetches)


async def test_fetches_that_expire_together_read_in_small_batches(
    broker: StorageBroker, autojump_clock: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Other tasks run between the batches."""
    broker.set_topics(topic("t"))
    reads = 0

    def counted(*arguments: Any) -> bool:
        nonlocal reads
        reads += 1
        return must_respond(*arguments)

    # Every read ends with this decision, whether or not its rows came from the cache.
    monkeypatch.setattr(delayed, "must_respond", counted)
    monkeypatch.setattr(cached, "must_respond", counted)
    waiting = [fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=500) for _ in range(200)]
    async with trio.open_nursery() as nursery:
        for each in waiting:
            nursery.start_soon(timed, each)
        await trio.sleep(0.4)
        reads = 0
        with monitor_loop(lambda: reads) as monitor:
            await trio.sleep(0.2)
    assert reads == 200
    assert monitor.max_per_iteration <= MAX_RUNNING_FETCHES


async def test_append_wakes_the_fetch(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t", 2))
    waiting = fetch(broker, fetch_topic("t", 0), fetch_topic("t", 1), min_bytes=1, max_wait_ms=60_000)
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def produce() -> None:
            await trio.sleep(3)
            append_values(broker, b"new", index=1)

        response, seconds = await timed(waiting)
    assert [values(each.records) for each in partitions_of(response)] == [[], [b"new"]]
    assert seconds == pytest.approx(3)


async def test_min_bytes_is_summed_over_all_partitions(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t", 2))
    append_values(broker, b"v")
    waiting = fetch(
        broker, fetch_topic("t", 0), fetch_topic("t", 1), min_bytes=4 * BATCH_SIZE, max_wait_ms=60_000
    )
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def produce() -> None:
            for index in (0, 1, 1, 1):
                await trio.sleep(1)
                append_values(broker, b"v", index=index)

        response, seconds = await timed(waiting)
    assert (record_sizes(response), seconds) == ([2 * BATCH_SIZE, 2 * BATCH_SIZE], pytest.approx(3))


async def test_recompressed_batch_counts_with_its_stored_size(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", 1, {"compression.type": "uncompressed"}))
    partition = broker.partition("t", 0)
    compressed = build_batch([Record(0, 0, None, bytes(10_000))], codec=Codec.GZIP)
    waiting = fetch(broker, fetch_topic("t"), min_bytes=15_000, max_wait_ms=60_000)
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def produce() -> None:
            for _ in range(2):
                await trio.sleep(1)
                partition.append_as_leader(compressed, AppendOrigin.CLIENT, 1)

        response, seconds = await timed(waiting)
    assert record_sizes(response)[0] > 20_000
    assert seconds == pytest.approx(2)


async def test_bytes_above_partition_max_bytes_do_not_count_toward_min_bytes(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t", 2))
    limit = {"partition_max_bytes": BATCH_SIZE}
    waiting = fetch(
        broker,
        fetch_topic("t", 0, **limit),
        fetch_topic("t", 1, **limit),
        min_bytes=2 * BATCH_SIZE,
        max_wait_ms=60_000,
    )
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def produce() -> None:
            for index in (0, 0, 0, 0, 1):
                await trio.sleep(1)
                append_values(broker, b"v", index=index)

        response, seconds = await timed(waiting)
    assert (record_sizes(response), seconds) == ([BATCH_SIZE, BATCH_SIZE], pytest.approx(5))


@pytest.mark.parametrize("limit", ["partition_max_bytes", "max_bytes"])
@pytest.mark.parametrize(
    ("partitions", "fields"),
    [
        (1, {"version": 3}),
        (1, {"version": 12}),
        (1, {"version": 13, "isolation_level": 1}),
        (1, {"session_epoch": 0}),
        (3, {}),
        (PARTITIONS_PER_STEP + 1, {}),
    ],
    ids=["message sets", "batches", "read_committed", "session", "several partitions", "in chunks"],
)
async def test_consumer_with_a_backlog_waits_only_for_the_rest(
    broker: StorageBroker, autojump_clock: Any, limit: str, partitions: int, fields: dict[str, int]
) -> None:
    """The limit equals min_bytes and ends inside a batch, so no response reaches min_bytes."""
    broker.set_topics(topic("t", partitions))
    value = b"x" * 1000
    append_values(broker, *[value] * 10, index=partitions - 1)
    size = 7 * len(batch(value)) // 2
    limits = {"partition_max_bytes": 100_000, "max_bytes": 100_000, limit: size}
    offset, waits = 0, []
    while offset < 10:
        topics = [fetch_topic("t", index) for index in range(partitions - 1)]
        topics += [
            fetch_topic("t", partitions - 1, offset, partition_max_bytes=limits["partition_max_bytes"])
        ]
        pending = fetch(
            broker, *topics, min_bytes=size, max_bytes=limits["max_bytes"], max_wait_ms=500, **fields
        )
        response, seconds = await timed(response_of(pending))
        offset += bytes(partitions_of(response)[-1].records).count(value)
        waits.append(seconds >= 0.5)
        if "session_epoch" in fields:
            fields = {"session_id": response.session_id, "session_epoch": fields["session_epoch"] + 1}
    assert waits == [False, False, False, True]


async def test_batch_that_does_not_fit_ends_the_wait(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"v")
    size = BATCH_SIZE + 1
    waiting = fetch(broker, fetch_topic("t", partition_max_bytes=size), min_bytes=size, max_wait_ms=60_000)
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def produce() -> None:
            await trio.sleep(1)
            append_values(broker, b"v")

        response, seconds = await timed(waiting)
    assert (record_sizes(response), seconds) == ([BATCH_SIZE], pytest.approx(1))


async def test_open_transaction_does_not_count_toward_min_bytes(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"v")
    data = batch(producer_id=7, producer_epoch=0, base_sequence=0, attributes=TRANSACTIONAL_BIT)
    broker.partition().append_as_leader(data, AppendOrigin.CLIENT, 1)
    waiting = fetch(broker, fetch_topic("t"), isolation_level=1, min_bytes=BATCH_SIZE + 1, max_wait_ms=500)
    response, seconds = await timed(waiting)
    assert (record_sizes(response), seconds) == ([BATCH_SIZE], pytest.approx(0.5))


async def test_append_before_the_handler_is_awaited_is_not_missed(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    """The connection sends earlier responses before it awaits a handler, and producers can append meanwhile."""
    broker.set_topics(topic("t"))
    waiting = fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=60_000)
    append_values(broker, b"v")
    response, seconds = await timed(waiting)
    assert (record_sizes(response), seconds) == ([BATCH_SIZE], 0)


async def test_high_watermark_advance_wakes_the_fetch(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t", replicas=(0, 1)))
    append_values(broker, b"v")
    waiting = fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=60_000)
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def shrink() -> None:
            await trio.sleep(2)
            broker.update_partitions("t", isr=(0,), partition_epoch=1)

        response, seconds = await timed(waiting)
    assert (record_sizes(response), seconds) == ([BATCH_SIZE], pytest.approx(2))


@pytest.mark.parametrize("change", ["deleted", "leader changed"])
async def test_topic_deletion_or_leader_change_completes_the_fetch(
    broker: StorageBroker, autojump_clock: Any, change: str
) -> None:
    broker.set_topics(topic("t"), topic("u"))
    first = fetch_topic("t", current_leader_epoch=0)
    waiting = fetch(broker, first, fetch_topic("u"), min_bytes=1, max_wait_ms=60_000)
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def lose() -> None:
            await trio.sleep(1)
            if change == "deleted":
                broker.delete_topics("t")
                append_values(broker, b"v", name="u")
            else:
                broker.update_partitions("t", leader=1, leader_epoch=1)

        response, seconds = await timed(waiting)
    expected = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if change == "deleted" else ErrorCode.FENCED_LEADER_EPOCH
    assert partitions_of(response)[0].error_code == expected
    assert seconds == pytest.approx(1)
    assert not any(broker.partition("u").waiters.fetches)


def test_partition_error_completes_the_fetch_at_once(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"), topic("u"))
    response = fetch(broker, fetch_topic("t"), fetch_topic("u", offset=5), min_bytes=1, max_wait_ms=60_000)
    assert [each.error_code for each in partitions_of(response)] == [0, ErrorCode.OFFSET_OUT_OF_RANGE]


async def test_unknown_partition_does_not_complete_the_fetch_early(
    broker: StorageBroker, autojump_clock: Any
) -> None:
    """Kafka waits too, because a consumer of a deleted topic would otherwise fetch in a tight loop."""
    broker.set_topics(topic("t"))
    response, seconds = await timed(
        fetch(broker, fetch_topic("t"), fetch_topic("gone"), min_bytes=1, max_wait_ms=500)
    )
    assert [each.error_code for each in partitions_of(response)] == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
    assert seconds == pytest.approx(0.5)


def test_fetch_from_an_older_segment_does_not_wait_for_min_bytes(broker: StorageBroker) -> None:
    """A read stops at the end of its segment, so waiting would add nothing."""
    broker.set_topics(topic("t", config={"segment.bytes": "1024"}))
    for _ in range(4):
        append_values(broker, b"x" * 400)
    assert len(broker.partition().log.segments) == 2
    response = fetch(broker, fetch_topic("t", offset=1), min_bytes=100_000, max_wait_ms=60_000)
    assert record_sizes(response) == [len(batch(b"x" * 400))]


async def test_cancelled_wait_leaves_no_waiter(broker: StorageBroker, autojump_clock: Any) -> None:
    broker.set_topics(topic("t"))
    with trio.move_on_after(1):
        await fetch(broker, fetch_topic("t"), min_bytes=1, max_wait_ms=60_000)
    assert not any(broker.partition().waiters.fetches)


@pytest.mark.parametrize("min_bytes", [1, 200])
async def test_end_of_a_transaction_wakes_a_read_committed_fetch(
    broker: StorageBroker, min_bytes: int, autojump_clock: Any
) -> None:
    """Its records become readable although a later transaction is still open."""
    broker.set_topics(topic("t"))
    partition = broker.partition()
    for producer in (7, 8):
        transactional = batch(
            b"v" * 200, producer_id=producer, producer_epoch=0, attributes=TRANSACTIONAL_BIT
        )
        partition.append_as_leader(transactional, AppendOrigin.COORDINATOR)

    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def end() -> None:
            await trio.sleep(1)
            partition.append_as_leader(build_marker(EndMarker(True, 0), 7, 0, 0), AppendOrigin.COORDINATOR)

        response, seconds = await timed(
            fetch(broker, fetch_topic("t"), isolation_level=1, min_bytes=min_bytes, max_wait_ms=60_000)
        )
    assert [header.producer_id for _, header in iterate_batches(only_partition(response).records)] == [7]
    assert seconds == pytest.approx(1)


@pytest.mark.parametrize("delay_iterations", range(8))
async def test_append_while_many_partitions_are_reread_is_not_missed(
    broker: StorageBroker, delay_iterations: int, autojump_clock: Any
) -> None:
    """The append arrives some loop iterations after the wakeup, possibly when its partition has already been read."""
    count = 4 * PARTITIONS_PER_STEP
    broker.set_topics(topic("t", partitions=count))
    broker.clock = BusyClock()
    async with trio.open_nursery() as nursery:

        @nursery.start_soon
        async def write() -> None:
            await trio.sleep(1)
            broker.partition().waiters.wake_fetches()
            for _ in range(delay_iterations):
                await trio.lowlevel.checkpoint()
            append_values(broker, b"v")

        waiting = fetch(
            broker, *map(partial(fetch_topic, "t"), range(count)), min_bytes=1, max_wait_ms=60_000
        )
        response, seconds = await timed(waiting)
    assert partitions_of(response)[0].records
    assert seconds == pytest.approx(1)


async def test_fetch_returns_available_data_when_the_client_half_closes(broker: StorageBroker) -> None:
    broker.set_topics(topic("t"))
    append_values(broker, b"one")
    connection, responses = broker.client.connection, []
    waiting = fetch(broker, fetch_topic("t"), min_bytes=10 * BATCH_SIZE, max_wait_ms=60_000)

    async def await_response() -> None:
        responses.append(await waiting)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(await_response)
        await trio.testing.wait_all_tasks_blocked()
        assert not responses
        connection.ended = True
        assert connection.on_ended is not None
        connection.on_ended()
    assert record_sizes(responses[0]) == [len(batch(b"one"))]
    assert not any(broker.partition().waiters.fetches)
