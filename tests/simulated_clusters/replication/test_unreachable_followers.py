"""A leader does not grant the whole lag time to a follower whose broker it cannot reach."""

import pytest
import trio

from tests.support.world.admin import create_topic_on
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster

LAG_S = 30


async def seconds_to_write(cluster, leader, follower, *others):
    """Block the link between two brokers that follow each other, and return how long the next write waits."""
    await create_topic_on(cluster, "t", leader, follower, *others)
    await create_topic_on(cluster, "reverse", follower, leader)
    await cluster.produce("t", b"before")
    await trio.sleep(5)
    cluster.block_link(leader, follower)
    began = trio.current_time()
    assert not (await cluster.send_batch(leader, "t", batch_of(b"after"), timeout_ms=60_000)).error_code
    return trio.current_time() - began


@pytest.mark.parametrize("controller_position", range(3), ids=["leader", "follower", "third"])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_unreachable_follower_leaves_the_isr_early_and_returns(cluster, controller_position):
    brokers = cluster.others(cluster.controller)
    brokers.insert(controller_position, cluster.controller)
    assert await seconds_to_write(cluster, *brokers) < LAG_S / 2
    cluster.heal()
    await cluster.wait_until_in_sync("t")


@on_cluster(UNLIMITED_RETENTION | {"replica.lag.time.max.ms": str(LAG_S * 1000)}, delay_s=0.001)
async def test_configured_lag_time_applies_in_full(cluster):
    assert (
        await seconds_to_write(cluster, *cluster.others(cluster.controller), cluster.controller) > LAG_S - 6
    )


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_only_follower_gets_the_whole_lag_time(cluster):
    assert await seconds_to_write(cluster, *cluster.others(cluster.controller)) > LAG_S - 6
