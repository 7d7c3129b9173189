"""The records of a partition with one replica survive a power cut at the end of its reassignment."""

import trio

from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster


@on_cluster(UNLIMITED_RETENTION, delay_s=0.05)
async def test_power_cut_of_the_new_replica_loses_nothing(cluster):
    old, new = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", old)
    await cluster.produce("t", b"a", b"b")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.reassign, "t", new)
        with trio.fail_after(30):
            while cluster.partition("t", known_by=cluster.controller).replicas != (new,):  # noqa: ASYNC110 - it must notice the change before the replica does
                await trio.sleep(0.001)
        cluster.kill(new, disk=cluster.host(new).disk.after_crash())

    await cluster.start(new)
    await cluster.produce("t", b"c")
    assert await cluster.consume("t") == [b"a", b"b", b"c"]
