"""Tests that the wakeup check detects a request that was not woken."""

from __future__ import annotations

import pytest
import trio

from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.run_context import InvariantViolation
from tests.programs.simulation.wakeup_check import checking_wakeups
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster


@pytest.mark.parametrize(
    ("api", "message"),
    [("Produce", "a request for offset 0, which is readable"), ("coordinator", "wait_high_watermark")],
)
def test_check_detects_a_commit_that_wakes_nothing(monkeypatch, api: str, message: str) -> None:
    monkeypatch.setattr(Partition, "wake_committed", lambda _: None)

    async def main(world: MemoryWorld) -> None:
        async with Cluster.running(world, **UNLIMITED_RETENTION) as cluster, trio.open_nursery() as nursery:
            with checking_wakeups(cluster):
                await cluster.create_topic("t")
                partition = cluster.brokers[await cluster.leader("t")].replicas.partition("t", 0)
                if api == "coordinator":
                    nursery.start_soon(partition.wait_high_watermark, 1)
                await cluster.produce("t", b"one")

    world = MemoryWorld()
    with pytest.raises(InvariantViolation, match=message):
        world.run(main, world)
