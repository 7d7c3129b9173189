"""What happens to one partition of a fetcher neither stops the others nor makes it miss an update."""

from unittest.mock import Mock

import pytest
import trio

from pykbroker.core.replication import fetch_timing
from pykbroker.server.replication import truncation
from pykbroker.server.replication.fetch_session import FetchSessionHandler
from pykbroker.server.replication.fetcher import ReplicaFetcher
from tests.support.world.admin import TOPIC, alter_config, create_topic_on, elect_leader
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}
BATCH = build_batch([Record(0, 0, None, b"v")])


def count_calls(monkeypatch, owner, name):
    spy = Mock(wraps=getattr(owner, name))
    monkeypatch.setattr(owner, name, lambda *arguments: spy(*arguments))
    return spy


@pytest.mark.parametrize("work", ["flush", "truncation"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_hanging_disk_work_delays_only_its_partition(cluster, work):
    for topic in ("slow", "other"):
        await create_topic_on(cluster, topic, 0, 1)
        await cluster.produce(topic, b"first")
    follower = cluster.brokers[1].replicas.partition("slow", 0)
    may_finish = trio.Event()

    async def hang(job):
        await may_finish.wait()
        job()

    follower.options.flusher._threads = Mock(run=hang)
    if work == "flush":
        assert await alter_config(cluster, 1, TOPIC, "slow", "flush.messages", "1") == 0
    else:
        follower.log.append(BATCH, follower.leader_epoch, 0)
        await cluster.reassign("slow", 1, 0)
    await trio.sleep(1)
    row = await cluster.send_batch(0, "slow", BATCH, timeout_ms=1000)
    assert row.error_code == ErrorCode.REQUEST_TIMED_OUT, "the follower must not report unflushed records"
    assert not (await cluster.send_batch(0, "other", BATCH, timeout_ms=10)).error_code
    may_finish.set()
    assert not (await cluster.send_batch(0, "slow", BATCH, timeout_ms=400)).error_code


@on_cluster(SETTINGS, delay=lambda start, end: 0 if "client" in (start, end) else 0.05)
async def test_slow_flush_costs_a_distant_follower_no_further_round_trip(cluster):
    for topic in ("flushed", "idle"):
        await create_topic_on(cluster, topic, 0, 1)
    assert await alter_config(cluster, 1, TOPIC, "flushed", "flush.messages", "1") == 0
    await trio.sleep(2)

    async def run_slowly(job):
        await trio.sleep(0.03)
        job()

    cluster.brokers[1].replicas.flusher._threads = Mock(run=run_slowly)
    await cluster.produce("flushed", b"first")
    for _ in range(3):
        assert not (await cluster.send_batch(0, "flushed", BATCH, timeout_ms=150)).error_code


@on_cluster(SETTINGS, delay_s=0.001)
async def test_former_leader_of_a_quiet_partition_does_not_diverge(cluster, monkeypatch):
    await create_topic_on(cluster, "t", 0, 1)
    await cluster.produce("t", b"first")
    truncations = count_calls(monkeypatch, truncation, "truncate_to_leader")
    for replicas in ((1, 0), (0, 1), (1, 0)):
        await cluster.reassign("t", *replicas)
        assert await elect_leader(cluster, "t") == 0
        await trio.sleep(1)
    await cluster.produce("t", b"second")
    assert not truncations.called


@on_cluster(SETTINGS, delay_s=0.05)
async def test_new_topics_do_not_reconnect_a_distant_busy_follower(cluster, monkeypatch):
    await create_topic_on(cluster, "busy", 0, 1)
    await cluster.produce("busy", b"first")
    restarts = count_calls(monkeypatch, FetchSessionHandler, "restart")

    async def write():
        while True:
            nursery.start_soon(cluster.send_batch, 0, "busy", BATCH)
            await trio.sleep(0.05)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        for number in range(3):
            await create_topic_on(cluster, f"new{number}", 0, 1)
            await cluster.produce(f"new{number}", b"first")
        nursery.cancel_scope.cancel()
    assert not restarts.called


@on_cluster(SETTINGS | {"max.incremental.fetch.session.cache.slots": "0"}, delay_s=0.001)
async def test_follower_without_a_session_does_not_poll_after_a_new_topic(cluster, monkeypatch):
    monkeypatch.setattr(fetch_timing, "MANY_PARTITIONS", 1)
    responses = count_calls(monkeypatch, ReplicaFetcher, "_on_response")
    await create_topic_on(cluster, "t", 0, 1)
    await trio.sleep(2)
    assert 0 < responses.call_count <= 10
