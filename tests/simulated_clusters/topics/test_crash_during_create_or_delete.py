"""Topic creation and deletion are atomic under a kill or power cut at any directory change.

After the restart, the topic either has all its partitions, or is gone and has left no files.
"""

from __future__ import annotations

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.broker import broker_client
from tests.support.world.client import consume, create_topic, produce
from tests.support.world.crash_points import crash_points
from wire.messages.create_topics import CreatableTopic

PARTITIONS = 3


def crashed_disks(api: str, power_cut: bool) -> list[MemoryDisk]:
    """Return the disks of a broker that has the topic `kept` and crashed while it created or deleted `t`."""
    world = seeded_world()
    host = world.host("a")

    async def main() -> list[MemoryDisk]:
        async with broker_client(host, {"log.flush.interval.messages": "1"}) as client:
            await create_topic(client, "kept")
            await produce(client, "kept", b"1")
            topic = CreatableTopic(name="t", num_partitions=PARTITIONS, replication_factor=1)
            if api == "DeleteTopics":
                await client.request("CreateTopics", topics=[topic])
                await produce(client, "t", b"2")
            with crash_points(host.disk, power_cut) as found:
                if api == "DeleteTopics":
                    response = await client.request("DeleteTopics", 5, topic_names=["t"], timeout_ms=1000)
                    assert response.responses[0].error_code == 0
                else:
                    assert (await client.request("CreateTopics", topics=[topic])).topics[0].error_code == 0
            return found

    return world.run(main)


async def partitions_after_restart(world: MemoryWorld) -> int:
    """Restart the broker, check `kept`, and return the partition count of `t`, or 0 if it does not exist."""
    async with broker_client(world.host("a")) as client:
        assert await consume(client, "kept") == [b"1"]
        topics = {each.name: each for each in (await client.request("Metadata", topics=None)).topics}
        await trio.sleep(1)  # Wait until deleted logs are removed.
        return len(topics["t"].partitions) if "t" in topics else 0


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("power_cut", [False, True])
@pytest.mark.parametrize("api", ["CreateTopics", "DeleteTopics"])
def test_topic_exists_completely_or_not_at_all_after_a_crash(api: str, power_cut: bool) -> None:
    disks = crashed_disks(api, power_cut)
    assert len(disks) > PARTITIONS
    seen = set()
    for disk in disks:
        world = seeded_world()
        host = world.host("a")
        host.disk = disk
        host.kill()
        partitions = world.run(partitions_after_restart, world)
        remaining = [name for name, is_directory in host.disk.listdir("/data/log") if is_directory]
        assert sorted(remaining) == ["kept-0", *(f"t-{index}" for index in range(partitions))]
        seen.add(partitions)
    assert seen <= {0, PARTITIONS}
    assert (0 if api == "DeleteTopics" else PARTITIONS) == partitions
