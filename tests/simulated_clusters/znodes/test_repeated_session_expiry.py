"""A broker loses its new session too, before it has registered in it."""

from __future__ import annotations

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.cluster import STORE_HOST, Cluster
from zk.data import KeeperState


async def main(world: MemoryWorld) -> None:
    async with Cluster.running(world) as cluster:
        isolated, other = cluster.others(cluster.controller)
        broker = cluster.brokers[isolated]
        for _ in range(2):
            cluster.block_link(STORE_HOST, isolated)
            await trio.sleep(10)
            cluster.heal()
            await cluster.wait_until(
                lambda: (
                    broker.registration.current is None and broker.store.state is KeeperState.SYNC_CONNECTED
                )
            )
        await broker.registration.wait()
        cluster.kill(other)
        await cluster.start(other)
        registered = cluster.brokers[other].registration.current
        assert registered is not None
        await cluster.wait_until(lambda: broker.metadata.image.brokers.get(other) == registered)


def test_broker_watches_registrations_again_after_two_session_expiries() -> None:
    world = seeded_world(delay=lambda _start, _end: 0.1)
    world.run(main, world)
