"""A future log stands in for a missing log only if its log directory move had reached the switch."""

from __future__ import annotations

import pytest
import trio

from pykbroker.base.machine.files import move_directory
from pykbroker.config.paths import DataPaths
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.crash_points import crash_points
from tests.support.world.decorators import on_cluster
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic

SOURCE, DESTINATION = "/one/log", "/two/log"
VALUES = [b"%d" % number for number in range(10)]


def has_future_log(disk: MemoryDisk) -> bool:
    return any(name.endswith("-future") for name, _ in disk.listdir(DESTINATION))


async def move_log_of_broker_0(cluster: Cluster) -> list[MemoryDisk]:
    """Move a log that has VALUES, and return the disks with a future log that a kill at any step would have left."""
    cluster.paths = DataPaths((SOURCE, DESTINATION), "/data/zk")
    await cluster.start(0, 1, 2)
    await cluster.create_topic("t")
    await cluster.produce("t", *VALUES)
    await cluster.wait_until_in_sync("t")
    await trio.sleep(5)
    disk = cluster.host(0).disk
    requested = AlterReplicaLogDir(
        path=DESTINATION, topics=[AlterReplicaLogDirTopic(name="t", partitions=[0])]
    )
    with crash_points(disk, False) as found:
        await cluster.request(0, "AlterReplicaLogDirs", dirs=[requested])
        await cluster.wait_until(lambda: disk.exists(f"{DESTINATION}/t-0"))
    return [each for each in found if has_future_log(each)]


def copied_bytes(disk: MemoryDisk) -> list[int]:
    return [
        len(data) for path, data in disk.contents().items() if "-future/" in path and path.endswith(".log")
    ]


@pytest.mark.parametrize("lost", [SOURCE, f"{SOURCE}/t-0"], ids=["log directory", "log"])
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_broker_with_only_an_unfinished_copy_does_not_lead(cluster: Cluster, lost: str) -> None:
    disk = next(each for each in await move_log_of_broker_0(cluster) if copied_bytes(each) == [0])
    cluster.kill_all()
    move_directory(disk, lost, "/lost")
    cluster.host(0).kill(disk)
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == -1

    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES

    cluster.kill(1)
    cluster.kill(2)
    assert await cluster.leader("t") == 0
    assert await cluster.consume("t") == VALUES


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_broker_that_was_killed_between_the_renames_of_the_switch_leads(cluster: Cluster) -> None:
    disk = next(each for each in await move_log_of_broker_0(cluster) if not each.exists(f"{SOURCE}/t-0"))
    cluster.kill_all()
    cluster.host(0).kill(disk)
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == 0

    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES
