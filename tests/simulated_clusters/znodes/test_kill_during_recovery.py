"""Metadata recovery from the logs resumes without omissions after a kill or a full disk interrupts it."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
import trio

from pykbroker.errors import StartError
from pykbroker.testing.simulated.disk import MemoryDisk, MemoryFile
from pykbroker.testing.simulated.world import Host, MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.broker import broker_client, restore_metadata, running_broker
from tests.support.world.client import consume, create_topic, partition_counts, produce
from tests.support.world.decorators import in_world

TOPICS = {f"t{number}": 1 for number in range(4)}
COPY = "/data/log/pykbroker.znodes"


@contextmanager
def kill_points(disk: MemoryDisk) -> Iterator[list[MemoryDisk]]:
    """Collect the disks that a kill would leave after each write."""
    found: list[MemoryDisk] = []
    write = MemoryFile.pwritev

    def write_and_capture(file: MemoryFile, *arguments: Any) -> None:
        write(file, *arguments)
        found.append(disk.after_kill())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MemoryFile, "pwritev", write_and_capture)
        yield found


async def create_topics(host: Host) -> MemoryDisk:
    """Write a record to each topic. Return a backup from when only the first topic existed and was empty."""
    async with broker_client(host) as client:
        await create_topic(client, "t0")
        backup = host.disk.after_kill()
        for name in TOPICS:
            if name != "t0":
                await create_topic(client, name)
            await produce(client, name, name.encode())
    return backup


async def check_topics(host: Host) -> None:
    async with broker_client(host) as client:
        assert await partition_counts(client) == TOPICS
        for name in TOPICS:
            assert await consume(client, name) == [name.encode()]


@pytest.mark.parametrize(("is_lost", "has_copy"), [(True, True), (True, False), (False, True)])
def test_recovery_resumes_after_a_kill_at_any_write(is_lost: bool, has_copy: bool) -> None:
    world = seeded_world()

    async def main() -> int:
        host = world.host("a")
        backup = await create_topics(host)
        restore_metadata(host, MemoryDisk() if is_lost else backup)
        if not has_copy:
            host.disk.unlink(COPY)
        with kill_points(host.disk) as found:
            await check_topics(host)
        for disk in found:
            host.kill(disk)
            await check_topics(host)
        return len(found)

    assert world.run(main) > len(TOPICS)


@pytest.mark.parametrize("is_lost", [True, False])
def test_full_disk_during_recovery_fails_startup_without_damage(is_lost: bool) -> None:
    async def main(writes: int) -> bool:
        """Return whether the broker started within this many writes."""
        host = world.host("a")
        backup = await create_topics(host)
        restore_metadata(host, MemoryDisk() if is_lost else backup)
        is_started = False
        with full_after(writes):
            try:
                async with running_broker(host):
                    is_started = True
                    await trio.sleep(1)
                    host.kill()
            except* StartError:
                pass
        await check_topics(host)
        return is_started

    for writes in range(100):
        world = seeded_world()
        if world.run(main, writes):
            return
    raise AssertionError("the broker never started")


@contextmanager
def full_after(writes: int) -> Iterator[None]:
    """Make every write fail with ENOSPC after this many writes."""
    count = 0
    write = MemoryFile.pwritev

    def limited_write(file: MemoryFile, *arguments: Any) -> None:
        nonlocal count
        count += 1
        if count > writes:
            raise OSError(errno.ENOSPC, "No space left on device")
        write(file, *arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MemoryFile, "pwritev", limited_write)
        yield


@in_world()
async def test_repeated_failed_startups_do_not_make_outdated_metadata_look_current(
    world: MemoryWorld,
) -> None:
    """Each attempt writes one or two metadata transactions."""
    host = world.host("a")
    backup = await create_topics(host)
    restore_metadata(host, backup)
    for writes in 3 * [1, 2, 3, 4, 5]:
        with full_after(writes):
            try:
                async with running_broker(host):
                    await trio.sleep(1)
                    host.kill()
            except* StartError:
                host.kill()
    await check_topics(host)
