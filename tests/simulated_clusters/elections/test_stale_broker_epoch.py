"""A follower that restarts after catching up may have lost records, so it does not enter the ISR (KIP-903)."""

from __future__ import annotations

import trio

from tests.support.seeds import seeded_random
from tests.support.world.admin import create_topic_without_controller
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster

SETTINGS = {
    "min.insync.replicas": "2",
    "replica.lag.time.max.ms": "5000",
    "auto.leader.rebalance.enable": "false",
}


@on_cluster(SETTINGS, brokers=4)
async def test_follower_that_lost_its_tail_is_not_added_to_the_isr(cluster: Cluster) -> None:
    # The controller has no replica of the topic, so its links can be blocked separately.
    controller = cluster.controller
    topic, (leader, follower, _) = await create_topic_without_controller(cluster)
    # The follower misses records and leaves the ISR.
    cluster.block_link(leader, follower)
    await cluster.wait_until(lambda: follower not in cluster.isr(topic))
    values = [b"%d" % number for number in range(5)]
    for value in values:
        await cluster.produce(topic, value)
    # It catches up while the leader's AlterPartition request cannot reach the controller.
    (replica,) = (each for each in cluster.brokers[follower].replicas if each.topic == topic)
    cluster.heal()
    cluster.block_link(leader, controller)
    await cluster.wait_until(lambda: replica.log.log_end_offset == len(values))
    await trio.sleep(1)
    # It loses its tail, and restarts after its session has expired.
    cluster.kill(follower, seeded_random(1))
    await trio.sleep(10)
    cluster.block_link(leader, follower)
    await cluster.start(follower)
    # The controller now receives the request, which has the follower's old broker epoch.
    cluster.heal()
    cluster.block_link(leader, follower)
    await trio.sleep(2)
    assert follower not in cluster.isr(topic), cluster.describe(topic)
    # The follower catches up again, and has all records when the leader dies.
    cluster.heal()
    await cluster.wait_until(lambda: follower in cluster.isr(topic))
    cluster.kill(leader)
    assert await cluster.consume(topic) == values
