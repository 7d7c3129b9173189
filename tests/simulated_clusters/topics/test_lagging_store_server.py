"""The controller announces a topic to a broker whose metadata voter has not replicated it yet."""

from __future__ import annotations

import pytest

from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.decorators import in_world
from tests.support.world.voters import VotingCluster

SETTINGS = {"cleanup.policy": "compact", "segment.bytes": "1000"}


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("seed", range(6))  # A broker may be connected to any voter.
@in_world()
async def test_new_topic_has_its_configs_on_a_broker_with_a_lagging_voter(
    world: MemoryWorld, seed: int
) -> None:
    """Otherwise the broker would apply delete retention to a compacted topic."""
    async with VotingCluster.running(world) as cluster:
        await cluster.elect_controller(1)
        # Node 0 receives the commits of node 2 late.
        world.network.delay = lambda start, end: 1.0 if (start, end) == ("b2", "b0") else 0.001
        await cluster.create_topic("t", settings=SETTINGS)
        await cluster.wait_until(
            lambda: all("t" in each.metadata.image.topics for each in cluster.brokers.values())
        )
        for each in cluster.brokers.values():
            assert each.metadata.image.topics["t"].config == SETTINGS, f"broker {each.id}"
