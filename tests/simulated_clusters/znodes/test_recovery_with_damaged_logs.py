"""Metadata recovery restores every topic even if a log contains a damaged or foreign file."""

from __future__ import annotations

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import broker_client, restore_metadata
from tests.support.world.client import consume, create_topic, fetch, produce
from tests.support.world.decorators import in_world

DAMAGED_FILES = {
    "partition.metadata": [b"", b"\0" * 40, b"version: 0\n"],
    "leader-epoch-checkpoint": [b"", b"\0" * 40, b"\xff" * 9],
    "00000000000000000000.index": [b"\0" * 800, b"\xff" * 12, b"\0\0\0\1\0\0\1\0", b"\0\0\0\1\0\1\0\0"],
    "notes.log": [b"", b"x"],
    "00000000000000000005.log.swap": [b"x"],
}


@pytest.mark.parametrize(
    ("name", "data"), [(name, data) for name, all_data in DAMAGED_FILES.items() for data in all_data]
)
@in_world()
async def test_topic_with_a_damaged_file_is_recovered(world: MemoryWorld, name: str, data: bytes) -> None:
    host = world.host("a")
    async with broker_client(host) as client:
        for topic in ("t", "u"):
            await create_topic(client, topic)
            for number in range(20):
                await produce(client, topic, b"%d" % number)
    restore_metadata(host, MemoryDisk())
    host.disk.atomic_write(f"/data/log/t-0/{name}", data)
    async with broker_client(host) as client:
        # After a clean shutdown, the first request starts the recovery of a damaged log.
        await fetch(client, "t")
        await trio.sleep(1)
        for topic in ("t", "u"):
            assert await consume(client, topic) == [b"%d" % number for number in range(20)]
