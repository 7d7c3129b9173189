"""A log directory move survives a kill or power cut at any directory change.

After the restart, the log is complete and exists in exactly one directory.
"""

from __future__ import annotations

import pytest
import trio

from pykbroker.config.paths import DataPaths
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import Host, MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.broker import broker_client
from tests.support.world.client import consume, create_topic, produce
from tests.support.world.crash_points import crash_points
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode
from wire.messages.alter_replica_log_dirs import AlterReplicaLogDir, AlterReplicaLogDirTopic

DIRS = ("/data/one", "/data/two")
PATHS = DataPaths(DIRS, "/data/zk")
SETTINGS = {"log.flush.interval.messages": "1"}
WRITTEN = [b"%d" % number for number in range(5)]


@in_world()
async def test_new_log_is_created_in_the_directory_requested_in_advance(world: MemoryWorld) -> None:
    """The default would be the first of the two empty directories."""
    host = world.host("a")
    async with broker_client(host, SETTINGS, PATHS) as client:
        requested = AlterReplicaLogDir(
            path=DIRS[1], topics=[AlterReplicaLogDirTopic(name="t", partitions=[0])]
        )
        response = await client.request("AlterReplicaLogDirs", dirs=[requested])
        assert response.results[0].partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        await create_topic(client, "t")
        assert log_paths(host.disk) == [f"{DIRS[1]}/t-0"]


def log_paths(disk: MemoryDisk) -> list[str]:
    """Return the paths of all logs in both log directories."""
    return [f"{path}/{name}" for path in DIRS for name, is_directory in disk.listdir(path) if is_directory]


def crashed_disks(topic: str, power_cut: bool) -> tuple[list[MemoryDisk], str]:
    """Return the disks of a broker that crashed while it moved a log, and the destination of the move."""
    world = seeded_world()
    host = world.host("a")

    async def main() -> tuple[list[MemoryDisk], str]:
        async with broker_client(host, SETTINGS, PATHS) as client:
            await create_topic(client, topic)
            for value in WRITTEN:
                await produce(client, topic, value)
            destination = next(path for path in DIRS if f"{path}/{topic}-0" not in log_paths(host.disk))
            requested = AlterReplicaLogDir(
                path=destination, topics=[AlterReplicaLogDirTopic(name=topic, partitions=[0])]
            )
            with crash_points(host.disk, power_cut) as found:
                response = await client.request("AlterReplicaLogDirs", dirs=[requested])
                assert response.results[0].partitions[0].error_code == 0
                await trio.sleep(5)
            assert log_paths(host.disk) == [f"{destination}/{topic}-0"]
            return found, destination

    return world.run(main)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("power_cut", [False, True])
@pytest.mark.parametrize("topic", ["t", "t" * 249], ids=["short name", "long name"])
def test_log_is_complete_and_in_one_directory_after_a_crash(topic: str, power_cut: bool) -> None:
    disks, destination = crashed_disks(topic, power_cut)
    assert len(disks) > 3
    moved = 0
    for disk in disks:
        world = seeded_world()
        host = world.host("a")
        host.disk = disk
        host.kill()

        async def main(host: Host = host) -> None:
            async with broker_client(host, SETTINGS, PATHS) as client:
                assert await consume(client, topic) == WRITTEN
                await trio.sleep(5)
                assert await consume(client, topic) == WRITTEN

        world.run(main)
        remaining = [path for path in log_paths(host.disk) if not path.endswith("-stray")]
        assert remaining in ([f"{path}/{topic}-0"] for path in DIRS), remaining
        assert power_cut or remaining == log_paths(host.disk)
        moved += remaining == [f"{destination}/{topic}-0"]
    assert moved > 1
