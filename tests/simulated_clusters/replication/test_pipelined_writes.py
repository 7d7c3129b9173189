"""A connection's next Produce requests are appended while earlier ones wait for the followers."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from operator import attrgetter

import pytest
import trio

from pykbroker.api.producing import produce_pipeline
from pykbroker.api.producing.produce_pipeline import MAX_REPLICATED_REQUESTS
from pykbroker.server.net import pipelining
from tests.support.handlers.quota_requests import quota_entry
from tests.support.world.admin import create_topic_on
from tests.support.world.client import batch_of, topic_data
from tests.support.world.cluster import NO_CRASH_DETECTION, UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from tests.support.world.transactional import TRANSACTION, ClusterClient
from wire.errors import ErrorCode
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.record import Record, build_batch

LEADER, FOLLOWER, OTHER = 1, 2, 0
SETTINGS = {**NO_CRASH_DETECTION, **UNLIMITED_RETENTION, "min.insync.replicas": "2"}
LINK_DELAY_S = 0.01


def values(count):
    return [b"%d" % number for number in range(count)]


async def prepare(cluster, *replicas, topic="t"):
    """Create a topic with one committed record, and return a connection to its leader and the leader's replica."""
    await create_topic_on(cluster, topic, *replicas)
    await cluster.produce(topic, b"first")
    return await cluster.connect(LEADER), cluster.brokers[LEADER].replicas.partition(topic, 0)


async def send(client, batches, topic="t", timeout_ms=60_000):
    for batch in batches:
        await client.send("Produce", 9, acks=-1, timeout_ms=timeout_ms, topic_data=[topic_data(topic, batch)])


async def receive(client, count):
    responses = [await client.receive("Produce", 9) for _ in range(count)]
    return [response.responses[0].partition_responses[0] for response in responses]


async def receive_errors(client, count):
    return [row.error_code for row in await receive(client, count)]


async def receive_offsets(client, count):
    return [row.base_offset for row in await receive(client, count)]


def idempotent_batches(cluster, count, **fields):
    now_ms = cluster.record_time_ms()
    fields = {"producer_id": 7, "producer_epoch": 0, **fields}
    return [
        build_batch([Record(0, now_ms, None, value)], base_sequence=sequence, **fields)
        for sequence, value in enumerate(values(count))
    ]


@on_cluster(SETTINGS, delay_s=LINK_DELAY_S)
async def test_requests_share_the_round_trips_to_the_followers(cluster):
    client, _ = await prepare(cluster, LEADER, FOLLOWER, OTHER)
    began = trio.current_time()
    await send(client, map(batch_of, values(100)))
    assert await receive_offsets(client, 100) == [*range(1, 101)]
    assert trio.current_time() - began < 10 * LINK_DELAY_S
    assert await cluster.consume("t", 1) == values(100)


@on_cluster(SETTINGS)
async def test_crash_leaves_a_limited_number_of_unacknowledged_batches_in_their_order(cluster):
    client, _ = await prepare(cluster, LEADER, FOLLOWER, OTHER)
    cluster.pause(FOLLOWER)
    await send(client, map(batch_of, values(500)))
    await trio.sleep(1)
    cluster.kill(FOLLOWER)
    cluster.kill(LEADER)
    await cluster.wait_until(lambda: cluster.partition("t").leader == OTHER)
    await cluster.start(FOLLOWER)

    await cluster.produce("t", b"last")
    assert await cluster.consume("t", 1) == [*values(MAX_REPLICATED_REQUESTS), b"last"]


@on_cluster(SETTINGS)
async def test_size_of_the_waiting_records_is_limited(cluster, monkeypatch):
    monkeypatch.setattr(produce_pipeline, "MAX_REPLICATED_BYTES", 25_000)
    client, partition = await prepare(cluster, LEADER, FOLLOWER)
    for _ in range(2):
        committed = partition.high_watermark
        cluster.pause(FOLLOWER)
        await send(client, [batch_of(bytes(10_000))] * 5)
        await trio.sleep(1)
        assert partition.log_end_offset == committed + 3
        cluster.resume(FOLLOWER)
        assert await receive_errors(client, 5) == [0] * 5


@on_cluster(SETTINGS)
async def test_requests_for_a_silent_follower_are_appended_one_at_a_time(cluster):
    client, partition = await prepare(cluster, LEADER, FOLLOWER)
    cluster.pause(FOLLOWER)
    await send(client, map(batch_of, values(10)), timeout_ms=3100)
    assert await receive_errors(client, 10) == [ErrorCode.REQUEST_TIMED_OUT] * 10

    for connection in (client, await cluster.connect(LEADER)):
        await send(connection, map(batch_of, values(10)))
    await trio.sleep(0.1)
    assert partition.log_end_offset == 1 + 10 + 2
    cluster.resume(FOLLOWER)
    assert await receive_errors(client, 10) == [0] * 10


@on_cluster(SETTINGS)
async def test_timeout_of_a_queued_request_counts_from_its_arrival(cluster):
    client, _ = await prepare(cluster, LEADER, FOLLOWER)
    cluster.pause(FOLLOWER)
    began = trio.current_time()
    await send(client, map(batch_of, values(20)), timeout_ms=2000)
    await trio.sleep(1)
    await send(client, [batch_of(b"late")], timeout_ms=2000)

    assert await receive_errors(client, 20) == [ErrorCode.REQUEST_TIMED_OUT] * 20
    assert round(trio.current_time() - began, 1) == 2
    assert await receive_errors(client, 1) == [ErrorCode.REQUEST_TIMED_OUT]
    assert round(trio.current_time() - began, 1) == 3


@on_cluster(SETTINGS)
async def test_committed_request_does_not_time_out_while_it_is_queued(cluster):
    await prepare(cluster, LEADER, OTHER, topic="healthy")
    client, _ = await prepare(cluster, LEADER, FOLLOWER)
    cluster.pause(FOLLOWER)
    await send(client, [batch_of(b"a")], timeout_ms=3000)
    await send(client, [batch_of(b"b")], "healthy", timeout_ms=1000)
    assert await receive_errors(client, 2) == [ErrorCode.REQUEST_TIMED_OUT, 0]


@on_cluster(SETTINGS)
async def test_idempotent_retry_after_a_timeout_in_the_middle_writes_no_duplicate(cluster):
    client, _ = await prepare(cluster, LEADER, FOLLOWER)
    batches = idempotent_batches(cluster, 6)
    await send(client, batches[:1])
    assert await receive_errors(client, 1) == [0]

    cluster.pause(FOLLOWER)
    await send(client, batches[1:2], timeout_ms=1000)
    await send(client, batches[2:])
    assert await receive_errors(client, 1) == [ErrorCode.REQUEST_TIMED_OUT]
    await send(client, batches[1:2])
    cluster.resume(FOLLOWER)

    assert await receive_offsets(client, 5) == [3, 4, 5, 6, 2]
    assert await cluster.consume("t", 1) == values(6)


@on_cluster(SETTINGS)
async def test_idempotent_retry_after_not_enough_replicas_leaves_no_duplicate_and_no_gap(cluster):
    client, partition = await prepare(cluster, LEADER, FOLLOWER)
    batches = idempotent_batches(cluster, 5)
    cluster.kill(FOLLOWER)
    await send(client, batches[:3])
    assert await receive_errors(client, 3) == [ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND] * 3
    await send(client, batches[3:4])
    await cluster.start(FOLLOWER)
    await cluster.wait_until(lambda: len(partition.isr) == 2)
    await send(client, batches[4:])
    assert await receive_errors(client, 2) == [ErrorCode.NOT_ENOUGH_REPLICAS] * 2

    await send(client, batches)
    assert await receive_offsets(client, 5) == [1, 2, 3, 4, 5]
    assert await cluster.consume("t", 1) == values(5)


@pytest.mark.parametrize("replicated_count", [0, 2, 5])
@on_cluster(SETTINGS)
async def test_idempotent_retry_at_the_next_leader_leaves_no_duplicate_and_no_gap(cluster, replicated_count):
    client, _ = await prepare(cluster, LEADER, FOLLOWER, OTHER)
    batches = idempotent_batches(cluster, 5)
    cluster.block_link(LEADER, OTHER)
    await send(client, batches[:replicated_count])
    await trio.sleep(0.1)
    cluster.block_link(LEADER, FOLLOWER)
    await send(client, batches[replicated_count:])
    await trio.sleep(0.1)
    cluster.kill(LEADER)

    client = await cluster.connect(await cluster.leader("t"))
    await send(client, batches)
    assert await receive_offsets(client, 5) == [1, 2, 3, 4, 5]
    assert await cluster.consume("t", 1) == values(5)


@on_cluster(SETTINGS, delay_s=LINK_DELAY_S)
async def test_hung_follower_does_not_stop_the_pipelining_for_other_partitions(cluster, monkeypatch):
    monkeypatch.setattr(pipelining, "MAX_BROKER_BYTES", 4 * pipelining.GUARANTEED_BYTES)
    client, _ = await prepare(cluster, LEADER, OTHER, topic="healthy")
    await prepare(cluster, LEADER, FOLLOWER)
    cluster.pause(FOLLOWER)
    for _ in range(10):
        await send(await cluster.connect(LEADER), map(batch_of, values(100)))
    await trio.sleep(0.1)
    budget = cluster.brokers[LEADER].ports.listeners[0]._budget
    assert pipelining.MAX_BROKER_BYTES < budget.pipelined_bytes <= 11 * pipelining.GUARANTEED_BYTES

    began = trio.current_time()
    await send(client, map(batch_of, values(20)), "healthy")
    assert await receive_errors(client, 20) == [0] * 20
    assert trio.current_time() - began < 10 * LINK_DELAY_S


@on_cluster(SETTINGS, delay_s=LINK_DELAY_S)
async def test_transactional_requests_are_pipelined_after_the_verified_one(cluster):
    client, partition = await prepare(cluster, LEADER, FOLLOWER)
    retrying = ClusterClient(cluster)
    request_coordinator = partial(
        retrying.request_with_retries,
        partial(retrying.coordinator, "x", TRANSACTION),
        attrgetter("error_code"),
        transactional_id="x",
    )
    init = await request_coordinator("InitProducerId", 5, transaction_timeout_ms=60_000)
    producer = {"producer_id": init.producer_id, "producer_epoch": init.producer_epoch}
    first, *others = idempotent_batches(cluster, 5, attributes=TRANSACTIONAL_BIT, **producer)
    fields = {"transactional_id": "x", "acks": -1, "timeout_ms": 60_000}
    await client.request("Produce", 12, topic_data=[topic_data("t", first)], **fields)

    cluster.pause(FOLLOWER)
    for batch in others:
        await client.send("Produce", 12, topic_data=[topic_data("t", batch)], **fields)
    await trio.sleep(1)
    assert (partition.high_watermark, partition.log_end_offset) == (2, 6)
    cluster.resume(FOLLOWER)
    responses = [await client.receive("Produce", 12) for _ in others]
    assert [each.responses[0].partition_responses[0].base_offset for each in responses] == [2, 3, 4, 5]

    await request_coordinator("EndTxn", 5, committed=True, **producer)
    await cluster.wait_until(lambda: partition.last_stable_offset == 7)
    assert await retrying.read_committed("t", from_offset=1) == [*enumerate(values(5), 1)]


@on_cluster(SETTINGS)
async def test_throttled_request_ends_the_pipelining(cluster):
    client, partition = await prepare(cluster, LEADER, FOLLOWER)
    entry = quota_entry({"client-id": "test"}, producer_byte_rate=1000.0)
    await client.request("AlterClientQuotas", entries=[entry])
    await trio.sleep(1)
    cluster.pause(FOLLOWER)
    await send(client, map(batch_of, (b"a", b"b", bytes(20_000), b"c")))
    await trio.sleep(1)
    cluster.resume(FOLLOWER)

    responses = [await client.receive("Produce", 9) for _ in range(3)]
    assert [each.throttle_time_ms > 0 for each in responses] == [False, False, True]
    assert partition.log_end_offset == 4, "the fourth request waits for the throttle time"
    assert await receive_offsets(client, 1) == [4]


@on_cluster(SETTINGS, delay_s=LINK_DELAY_S)
async def test_stopping_leader_acknowledges_every_record_that_it_has_committed(cluster):
    client, partition = await prepare(cluster, LEADER, FOLLOWER, OTHER)
    await send(client, map(batch_of, values(500)))
    await cluster.wait_until(lambda: partition.high_watermark > 1, interval_s=LINK_DELAY_S)
    await cluster.stop(LEADER)

    rows = []
    with suppress(trio.BrokenResourceError):
        while True:
            rows += await receive(client, 1)
    acknowledged = [row.base_offset for row in rows if not row.error_code]
    assert acknowledged == [*range(1, partition.high_watermark)]


@on_cluster(SETTINGS, delay_s=LINK_DELAY_S)
async def test_responses_of_a_stopping_only_replica_arrive_although_further_requests_are_unread(cluster):
    client, partition = await prepare(cluster, LEADER)
    rows = []

    async def keep_sending():
        with suppress(trio.BrokenResourceError):
            while True:
                await send(client, [batch_of(b"v")])
                await trio.sleep(0.001)

    async def keep_receiving():
        with suppress(trio.BrokenResourceError):
            while True:
                rows.extend(await receive(client, 1))
                await trio.sleep(0.0011)  # The client reads a little later than the responses arrive.

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_sending)
        nursery.start_soon(keep_receiving)
        await trio.sleep(0.3)
        await cluster.stop(LEADER)

    assert [row.base_offset for row in rows] == [*range(1, partition.log_end_offset)]
