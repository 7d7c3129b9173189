"""A future log stands in for a missing log only if its log directory move had reached the switch."""

from __future__ import annotations

import pytest
import trio

from pykbroker.base.machine.files import move_directory
from pykbroker.config.paths import DataPaths
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.admin import elect_leader
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.crash_points import crash_points
from tests.support.world.decorators import on_cluster
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic

SOURCE, DESTINATION = "/one/log", "/two/log"
PATHS = DataPaths((SOURCE, DESTINATION), "/data/zk")
VALUES = [b"%d" % number for number in range(10)]


def has_future_log(disk: MemoryDisk) -> bool:
    return any(name.endswith("-future") for name, _ in disk.listdir(DESTINATION))


async def fill(cluster: Cluster, replicas: int = 3) -> None:
    cluster.paths = PATHS
    await cluster.start(*range(replicas))
    await cluster.create_topic("t", replicas=replicas)
    await cluster.produce("t", *VALUES)
    await cluster.wait_until_in_sync("t")
    await trio.sleep(5)


async def move_log_of_broker_0(cluster: Cluster) -> list[MemoryDisk]:
    """Move the log, and return the disks with a future log that a kill at any step would have left."""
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


async def disk_with_empty_copy(cluster: Cluster) -> MemoryDisk:
    return next(each for each in await move_log_of_broker_0(cluster) if copied_bytes(each) == [0])


def mount_source_again(cluster: Cluster) -> None:
    disk = cluster.host(0).disk
    if disk.exists(SOURCE):
        move_directory(disk, SOURCE, "/hidden")
    move_directory(disk, "/unmounted", SOURCE)


@pytest.mark.parametrize("lost", [SOURCE, f"{SOURCE}/t-0"], ids=["log directory", "log"])
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_broker_with_only_an_unfinished_copy_does_not_lead(cluster: Cluster, lost: str) -> None:
    await fill(cluster)
    disk = await disk_with_empty_copy(cluster)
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
    await fill(cluster)
    disk = next(each for each in await move_log_of_broker_0(cluster) if not each.exists(f"{SOURCE}/t-0"))
    cluster.kill_all()
    cluster.host(0).kill(disk)
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == 0

    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


async def lose_and_return_last_in_sync_replica(cluster: Cluster) -> None:
    """Let the only ISR member start once without the source of its move, and then start all brokers."""
    await fill(cluster)
    await cluster.stop(1)
    await cluster.stop(2)
    await cluster.wait_until(lambda: cluster.isr("t") == {0})
    await cluster.produce("t", b"only on broker 0")
    disk = await disk_with_empty_copy(cluster)
    cluster.kill_all()
    move_directory(disk, SOURCE, "/unmounted")
    cluster.host(0).kill(disk)
    await cluster.start(0)
    await trio.sleep(60)

    await cluster.stop(0)
    mount_source_again(cluster)
    await cluster.start(0, 1, 2)
    await trio.sleep(60)


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_unclean_election_continues_with_the_unfinished_copy(cluster: Cluster) -> None:
    await fill(cluster, replicas=1)
    disks = await move_log_of_broker_0(cluster)
    disk = [each for each in disks if each.exists(f"{SOURCE}/t-0")][-1]
    cluster.kill_all()
    move_directory(disk, SOURCE, "/lost")
    cluster.host(0).kill(disk)
    await cluster.start(0)
    assert cluster.partition("t", known_by=0).leader == -1

    await elect_leader(cluster, "t", unclean=True)
    assert await cluster.consume("t") == VALUES


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_partition_recovers_when_the_disk_of_its_last_in_sync_replica_returns(cluster: Cluster) -> None:
    await lose_and_return_last_in_sync_replica(cluster)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [*VALUES, b"only on broker 0"]


@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_unfinished_copy_does_not_displace_an_only_replica_that_returns(cluster: Cluster) -> None:
    await fill(cluster, replicas=1)
    disk = await disk_with_empty_copy(cluster)
    cluster.kill_all()
    move_directory(disk, SOURCE, "/unmounted")
    cluster.host(0).kill(disk)
    await cluster.start(0)
    await trio.sleep(60)
    assert cluster.partition("t", known_by=0).leader == -1
    await cluster.stop(0)

    mount_source_again(cluster)
    await cluster.start(0)
    assert await cluster.consume("t") == VALUES


@pytest.mark.parametrize(
    ("has_other_id", "log_dirs"),
    [(True, (SOURCE, DESTINATION)), (False, (SOURCE, DESTINATION, "/three/log"))],
    ids=["left by 1.8.0", "beside a new log directory"],
)
@on_cluster(UNLIMITED_RETENTION, brokers=0)
async def test_complete_copy_replaces_an_only_replica(cluster: Cluster, has_other_id, log_dirs) -> None:
    await fill(cluster, replicas=1)
    disk = next(each for each in await move_log_of_broker_0(cluster) if not each.exists(f"{SOURCE}/t-0"))
    cluster.kill_all()
    if has_other_id:
        (renamed,) = (name for name, _ in disk.listdir(SOURCE) if name.endswith("-delete"))
        disk.rename(f"{SOURCE}/{renamed}", f"{SOURCE}/t-0.{'a' * 32}-delete")
    cluster.host(0).kill(disk)
    cluster.paths = PATHS._replace(log_dirs=log_dirs)
    await cluster.start(0)
    assert await cluster.consume("t") == VALUES
