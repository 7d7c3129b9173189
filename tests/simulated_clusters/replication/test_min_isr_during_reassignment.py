"""The replicas that a reassignment adds do not raise the cap of min.insync.replicas."""

import pytest
import trio

from pykbroker.metrics.snapshot import min_isr_margin
from tests.support.world.admin import BROKER, TOPIC, alter_config, create_topic_on
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

SETTINGS = UNLIMITED_RETENTION | {"min.insync.replicas": "2"}
RATE = "leader.replication.throttled.rate"


async def write(cluster, leader):
    return (await cluster.send_batch(leader, "t", build_batch([Record(0, 0, None, b"v")]))).error_code


async def create_topic_that_cannot_be_copied(cluster, *replicas):
    await create_topic_on(cluster, "t", *replicas)
    for _ in range(4):
        await cluster.produce("t", b"x" * 900_000)
    assert await alter_config(cluster, replicas[0], BROKER, "", RATE, "1") == 0
    assert (
        await alter_config(cluster, replicas[0], TOPIC, "t", "leader.replication.throttled.replicas", "*")
        == 0
    )
    await trio.sleep(1)


@pytest.mark.slower(keep=["False-False", "True-True"])
@pytest.mark.parametrize("keeps_leader", [False, True])
@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(SETTINGS)
async def test_only_replica_accepts_writes_during_its_copy(cluster, is_controller, keeps_leader):
    leader = cluster.controller if is_controller else cluster.others(cluster.controller)[0]
    other = cluster.others(leader)[0]
    await create_topic_that_cannot_be_copied(cluster, leader)
    await cluster.reassign("t", *([leader, other] if keeps_leader else [other]))
    await trio.sleep(1)
    assert not await write(cluster, leader)
    assert min_isr_margin(cluster.brokers[leader].replicas.partition("t", 0)) == 0

    await cluster.elect_controller(cluster.others(cluster.controller)[-1])
    assert not await write(cluster, leader)
    await cluster.stop(leader)
    await cluster.start(leader)
    await trio.sleep(5)
    assert not await write(cluster, leader)
    assert cluster.isr("t") == {leader}


@on_cluster(SETTINGS)
async def test_raised_replication_factor_raises_the_minimum_when_it_is_complete(cluster):
    leader, other = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", leader)
    await cluster.reassign("t", leader, other)
    await cluster.wait_until(lambda: cluster.isr("t") == {leader, other})
    await trio.sleep(1)
    await cluster.stop(other)
    assert await write(cluster, leader) == ErrorCode.NOT_ENOUGH_REPLICAS


@on_cluster(SETTINGS)
async def test_replicated_partition_keeps_its_minimum_during_a_move(cluster):
    leader, other = cluster.others(cluster.controller)
    await create_topic_that_cannot_be_copied(cluster, leader, other)
    await cluster.reassign("t", cluster.controller)
    await cluster.stop(other)
    assert await write(cluster, leader) == ErrorCode.NOT_ENOUGH_REPLICAS
