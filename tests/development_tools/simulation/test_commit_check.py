"""Tests that the commit and flush checks detect a damaged log before any client notices it."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import trio

from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.commit_check import CommitCheck
from tests.programs.simulation.flush_check import FlushCheck
from tests.programs.simulation.run_context import InvariantViolation
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster


def truncate_everything(follower: Partition) -> None:
    follower.log.truncate_to(0)
    follower.set_high_watermark(0)


def raise_recovery_point(follower: Partition) -> None:
    follower.log.flush_state.recovery_point = follower.log.log_end_offset


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (truncate_everything, r"offset 1 was committed in epoch 0, .* which is in sync, .* ends at 0"),
        (raise_recovery_point, r"u-0: the recovery point is 2, but .* is not synced"),
    ],
)
def test_checks_detect_a_damaged_follower(damage: Callable[[Partition], None], message: str) -> None:
    async def main(world: MemoryWorld) -> None:
        async with Cluster.running(world, **UNLIMITED_RETENTION) as cluster:
            cluster.monitor.checks += CommitCheck(cluster), FlushCheck(cluster)
            await cluster.create_topic("u")
            await cluster.produce("u", b"one", b"two")
            await trio.sleep(2)
            follower = (await cluster.leader("u") + 1) % 3
            damage(cluster.brokers[follower].replicas.partition("u", 0))
            await trio.sleep(2)

    world = MemoryWorld()
    with pytest.raises(InvariantViolation, match=message):
        world.run(main, world)


@on_cluster(UNLIMITED_RETENTION)
async def test_replica_outside_the_isr_may_lack_committed_records(cluster: Cluster) -> None:
    cluster.monitor.checks.append(CommitCheck(cluster))
    await cluster.create_topic("u")
    leader = await cluster.leader("u")
    follower = (leader + 1) % 3
    cluster.block_link(leader, follower)
    await cluster.wait_until(lambda: cluster.isr("u") == {0, 1, 2} - {follower}, seconds=90)
    await cluster.produce("u", b"one")
    assert cluster.brokers[follower].replicas.partition("u", 0).log.log_end_offset == 0
    assert cluster.invariant_violation is None
