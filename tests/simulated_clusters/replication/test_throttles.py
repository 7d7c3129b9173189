"""Replication throttles, as set by kafka-reassign-partitions --throttle (KIP-73)."""

from __future__ import annotations

import pytest
import trio

from tests.support.world.admin import BROKER, TOPIC, alter_config
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster

RATE = 100_000
SIZE = 3_000_000
FETCH_BYTES = 1 << 20  # The most that one fetch returns for one partition.


async def seconds_until_in_sync(cluster: Cluster, topic: str, broker_id: int) -> float:
    """Wait until the broker is in the ISR, and return how many seconds that took."""
    started_at = trio.current_time()
    await cluster.wait_until(lambda: broker_id in cluster.isr(topic), seconds=600)
    return trio.current_time() - started_at


async def create_filled_topic(cluster: Cluster, topic: str) -> None:
    await cluster.create_topic(topic, replicas=1)
    for _ in range(SIZE // 100_000):
        await cluster.produce(topic, b"x" * 100_000)


@pytest.mark.parametrize("side", ["leader", "follower"])
@on_cluster(UNLIMITED_RETENTION)
async def test_throttled_reassignment_obeys_the_rate_and_delays_no_other_topic(
    cluster: Cluster, side: str
) -> None:
    for topic in ("slow", "fast"):
        await create_filled_topic(cluster, topic)
    # Throttle only the topic "slow".
    leader = await cluster.leader("slow")
    destination = (leader + 1) % 3
    throttled = leader if side == "leader" else destination
    for each in (leader, destination):
        rate = f"{side}.replication.throttled.rate"
        assert await alter_config(cluster, each, BROKER, str(each), rate, str(RATE)) == 0
    replicas = f"{side}.replication.throttled.replicas"
    assert await alter_config(cluster, leader, TOPIC, "slow", replicas, f"0:{throttled}") == 0
    await cluster.wait_until(
        lambda: all(
            (broker.replicas.throttles.sending.rate, broker.replicas.throttles.fetching.rate).count(RATE)
            and replicas
            in broker.metadata.image.topics["slow"].config  # Otherwise the first fetch is unthrottled.
            for broker in (cluster.brokers[leader], cluster.brokers[destination])
        )
    )
    await cluster.reassign("slow", leader, destination)
    fast_leader = await cluster.leader("fast")
    await cluster.reassign("fast", fast_leader, (fast_leader + 1) % 3)
    assert await seconds_until_in_sync(cluster, "fast", (fast_leader + 1) % 3) < 3
    took = await seconds_until_in_sync(cluster, "slow", destination)
    assert (SIZE - FETCH_BYTES) / RATE < took < SIZE / RATE, "no delay may follow the last fetch"


@on_cluster(UNLIMITED_RETENTION)
async def test_removing_a_throttle_takes_effect_at_once(cluster: Cluster) -> None:
    await create_filled_topic(cluster, "t")
    # At this rate, the reassignment would take weeks.
    leader = await cluster.leader("t")
    destination = (leader + 1) % 3
    assert await alter_config(cluster, leader, BROKER, "", "leader.replication.throttled.rate", "1") == 0
    assert await alter_config(cluster, leader, TOPIC, "t", "leader.replication.throttled.replicas", "*") == 0
    await cluster.wait_until(lambda: cluster.brokers[leader].replicas.throttles.sending.rate == 1)
    await cluster.reassign("t", leader, destination)
    await trio.sleep(600)
    assert destination not in cluster.isr("t")
    # Remove the throttle.
    assert await alter_config(cluster, leader, TOPIC, "t", "leader.replication.throttled.replicas", "") == 0
    assert await seconds_until_in_sync(cluster, "t", destination) < 3


@on_cluster(UNLIMITED_RETENTION)
async def test_throttle_delays_no_write_to_a_partition_that_has_moved(cluster: Cluster) -> None:
    await create_filled_topic(cluster, "large")
    await cluster.create_topic("small", replicas=1)
    leader = await cluster.leader("large")
    destination = (leader + 1) % 3
    await cluster.reassign("small", leader)
    await cluster.wait_until(lambda: list(cluster.isr("small")) == [leader])
    rate = "follower.replication.throttled.rate"
    replicas = "follower.replication.throttled.replicas"
    assert await alter_config(cluster, destination, BROKER, str(destination), rate, str(RATE)) == 0
    for topic in ("large", "small"):
        assert await alter_config(cluster, leader, TOPIC, topic, replicas, f"0:{destination}") == 0
    await trio.sleep(1)

    await cluster.reassign("large", leader, destination)
    await cluster.reassign("small", leader, destination)
    await seconds_until_in_sync(cluster, "small", destination)
    waits = []
    while destination not in cluster.isr("large"):
        started_at = trio.current_time()
        await cluster.produce("small", b"v")
        waits.append(trio.current_time() - started_at)
        await trio.sleep(0.5)
    assert max(waits) < 1
    assert len(waits) > 1, "the large topic was not throttled"


@pytest.mark.parametrize("side", ["leader", "follower"])
@on_cluster(UNLIMITED_RETENTION)
async def test_bytes_for_in_sync_replicas_do_not_delay_a_throttled_copy(cluster: Cluster, side: str) -> None:
    await create_filled_topic(cluster, "moved")
    leader = await cluster.leader("moved")
    await cluster.create_topic("busy")
    for broker in cluster.brokers:
        rate = f"{side}.replication.throttled.rate"
        assert await alter_config(cluster, broker, BROKER, str(broker), rate, str(RATE)) == 0
    for topic in ("moved", "busy"):
        replicas = f"{side}.replication.throttled.replicas"
        assert await alter_config(cluster, leader, TOPIC, topic, replicas, "*") == 0
    others = [broker for broker in cluster.brokers if broker != leader]
    await cluster.reassign("busy", leader, *others)
    await cluster.brokers[cluster.controller].controller.elect_leaders([("busy", 0)])
    await trio.sleep(1)

    for _ in range(2 * SIZE // 100_000):
        await cluster.produce("busy", b"x" * 100_000)
    await cluster.reassign("moved", leader, others[0])
    took = await seconds_until_in_sync(cluster, "moved", others[0])
    assert (SIZE - FETCH_BYTES) / RATE < took < SIZE / RATE
