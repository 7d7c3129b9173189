"""By default, every leader flushes before it commits, and no fetch waits for a follower's flush."""

import pytest
import trio

from pykbroker.config.topic_settings import NEVER
from pykbroker.server.partitions.flush_rule import NO_FLUSH, choose_flush_rule
from pykbroker.server.upkeep import follower_tails
from tests.support.world.admin import TOPIC, alter_config, create_topic_on
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from tests.support.world.reassignment import KEY, state
from tests.support.world.slow_flushes import slow_down_flushes

# A flush that takes seconds must not count as hanging.
SETTINGS = UNLIMITED_RETENTION | {
    "auto.leader.rebalance.enable": "false",
    "zookeeper.session.timeout.ms": "30000",
}


def replica(cluster, broker_id):
    return cluster.brokers[broker_id].replicas.partition(*KEY)


def flushed_offsets(cluster, *broker_ids):
    return [replica(cluster, each).log.flushed_offset for each in broker_ids]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_followers_fetch_during_the_flush_that_commits(cluster, monkeypatch):
    await create_topic_on(cluster, "t", 0, 1, 2)
    slow_down_flushes(monkeypatch, 0, seconds=2)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.produce, "t", b"a")
        await trio.sleep(1.5)
        assert [replica(cluster, each).log_end_offset for each in range(3)] == [1, 1, 1]
        assert await cluster.consume("t") == []

    assert await cluster.consume("t") == [b"a"]
    assert flushed_offsets(cluster, 0, 1, 2) == [1, 0, 0]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_acks_1_does_not_wait_for_the_flush(cluster, monkeypatch):
    await create_topic_on(cluster, "t", 0, 1, 2)
    slow_down_flushes(monkeypatch, 0)

    assert not (await cluster.send_batch(0, "t", batch_of(b"a"), acks=1)).error_code

    assert flushed_offsets(cluster, 0) == [0]


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_new_leader_flushes_inherited_records_only_with_its_first_commit(cluster):
    first, second, third = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", first, second, third)
    await cluster.produce("t", b"a")

    await cluster.stop(first)
    await trio.sleep(1)
    assert state(cluster).leader == second
    assert flushed_offsets(cluster, second, third) == [0, 0]

    await cluster.produce("t", b"b")
    assert flushed_offsets(cluster, second, third) == [2, 0]


@on_cluster(SETTINGS | {"replica.lag.time.max.ms": "1000"}, delay_s=0.001)
async def test_eligible_replica_is_released_only_after_the_flush_of_its_records(cluster, monkeypatch):
    """The short lag time makes the leader examine its ISR during the flush."""
    first, second = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", first, second)
    slow_down_flushes(monkeypatch, second)
    await cluster.produce("t", b"a")
    cluster.kill(first)
    await cluster.wait_until(lambda: state(cluster).leader == second)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.produce, "t", b"b")
        await cluster.wait_until(lambda: not state(cluster).eligible)
        assert flushed_offsets(cluster, second) >= [1]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_suspended_leader_keeps_the_rule(cluster, monkeypatch):
    await create_topic_on(cluster, "t", 0, 1, 2)
    leader = replica(cluster, 0)
    slow_down_flushes(monkeypatch, 0)
    assert not (await cluster.send_batch(0, "t", batch_of(b"a"), acks=1)).error_code
    await trio.sleep(1)

    leader.suspend()
    leader.update_settings(leader.settings)
    leader.resume()

    assert leader.high_watermark == 0
    await cluster.wait_until(lambda: leader.high_watermark == 1)


@pytest.mark.parametrize("flush_messages", [1000, NEVER])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_explicit_flush_messages_replaces_the_rule(cluster, flush_messages):
    await create_topic_on(cluster, "t", 0, 1, 2)
    assert not await alter_config(cluster, 0, TOPIC, "t", "flush.messages", str(flush_messages))
    await trio.sleep(1)

    await cluster.produce("t", b"a")

    assert flushed_offsets(cluster, 0, 1, 2) == [0, 0, 0]


@pytest.mark.parametrize(("flush_messages", "expected"), [(None, 3), (NEVER, 0)])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_follower_flushes_a_long_tail_while_it_keeps_fetching(
    cluster, monkeypatch, flush_messages, expected
):
    await create_topic_on(cluster, "t", 0, 1)
    if flush_messages is not None:
        assert not await alter_config(cluster, 0, TOPIC, "t", "flush.messages", str(flush_messages))
    slow_down_flushes(monkeypatch, 1, seconds=5)
    await cluster.produce("t", b"short")
    await trio.sleep(10)
    assert flushed_offsets(cluster, 1) == [0]

    monkeypatch.setattr(follower_tails, "MIN_TAIL_BYTES", 1000)
    for _ in range(2):
        await cluster.produce("t", bytes(500))
    await trio.sleep(follower_tails.INTERVAL_S + 1)
    with trio.fail_after(1):
        await cluster.produce("t", b"during the flush")

    await trio.sleep(15)
    assert flushed_offsets(cluster, 1) == [expected]


def test_broker_with_its_data_in_memory_skips_the_rule():
    assert choose_flush_rule(None, is_temporary=True, has_led=True, may_be_last=True) == NO_FLUSH
