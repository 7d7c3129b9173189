"""How a broker reports a log directory that fails temporarily."""

from __future__ import annotations

import errno
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
import trio

from pykbroker.server.partitions.directory_space import DirectorySpace
from pykbroker.server.partitions.failed_log_dirs import FailedLogDirs
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.decorators import in_world
from zk.errors import ConnectionLoss, SessionExpired


class Replica(SimpleNamespace):
    set_offline = Partition.set_offline


def replica() -> Any:
    """Return a stand-in for a partition that has two replicas."""
    log = SimpleNamespace(path="/data/t-0", failure=None)
    space = DirectorySpace(MemoryDisk(), "/data")
    return Replica(
        space=space,
        topic="t",
        index=0,
        replicas=(0, 1),
        isr=(0, 1),
        is_offline=False,
        unreadable_from=None,
        log=log,
    )


async def test_file_locked_by_another_program_is_not_a_disk_failure() -> None:
    partition = replica()
    unused: Any = SimpleNamespace()
    dirs = FailedLogDirs(unused, 0, lambda: [partition], lambda _: None, unused, unused)
    dirs.on_failure(partition, BlockingIOError(errno.EAGAIN, "another program holds this file"))
    assert not partition.is_offline
    dirs.on_failure(partition, OSError(errno.EIO, "Input/output error"))
    assert partition.is_offline


@pytest.mark.parametrize("replicas", [(0, 1), (0,)])
async def test_hanging_disk_takes_its_whole_directory_offline(replicas) -> None:
    hosted = hanging, same_disk, other_disk = replica(), replica(), replica()
    hanging.replicas = replicas
    other_disk.log.path = "/other/t-0"
    unused: Any = SimpleNamespace()
    dirs = FailedLogDirs(unused, 0, lambda: hosted, lambda _: None, unused, unused)
    dirs.on_failure(hanging, OSError(errno.ETIMEDOUT, "the disk hangs"))
    assert hanging.is_offline == (len(replicas) > 1)
    assert same_disk.is_offline
    assert not other_disk.is_offline


@in_world()
async def test_recovery_is_reported_after_the_offline_replicas_were_stopped(world: MemoryWorld) -> None:
    """Apache Kafka's controller stops offline replicas. No log is then left to retry, but it must still be notified."""
    partition = replica()
    hosted, notifications = [partition], []

    async def create(path: str, data: bytes, sequential: bool) -> None:
        notifications.append(trio.current_time())
        hosted.clear()

    store: Any = SimpleNamespace(create=create)
    machine = world.host("b0").world
    machine.files.mkdir("/data")
    dirs = FailedLogDirs(store, 0, lambda: hosted, lambda _: None, machine.files, machine.threads)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(dirs.run)
        dirs.on_failure(partition, OSError(errno.EFBIG, "File too large"))
        await trio.sleep(60)
        nursery.cancel_scope.cancel()
    assert len(notifications) == 2


@in_world()
async def test_replica_returns_as_quickly_after_each_hang(world: MemoryWorld) -> None:
    partition = replica()
    partition.faults = SimpleNamespace(unreadable_from=None)
    store: Any = SimpleNamespace(create=AsyncMock())
    machine = world.host("b0").world
    machine.files.mkdir("/data")
    dirs = FailedLogDirs(store, 0, lambda: [partition], lambda _: None, machine.files, machine.threads)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(dirs.run)
        for _ in range(3):
            dirs.on_failure(partition, OSError(errno.ETIMEDOUT, "the disk hangs"))
            assert partition.is_offline
            await trio.sleep(7)
            assert not partition.is_offline
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("error", "attempts"), [(ConnectionLoss, 2), (SessionExpired, 1)])
@in_world()
async def test_notification_is_retried_only_within_the_session(
    world: MemoryWorld, error: type[Exception], attempts: int
) -> None:
    store: Any = SimpleNamespace(create=AsyncMock(side_effect=[error(), None]))
    machine = world.host("b0").world
    dirs = FailedLogDirs(store, 0, list, lambda _: None, machine.files, machine.threads)
    dirs.request_notification()
    with trio.move_on_after(60):
        await dirs.run()
    assert store.create.await_count == attempts


async def test_hanging_probe_does_not_delay_another_directory(autojump_clock) -> None:
    hanging = replica()
    other = replica()
    other.log.path = "/other/t-0"
    hanging.faults = other.faults = SimpleNamespace(unreadable_from=None)
    disk_responds = trio.Event()
    probed = []

    async def run_probe(work, files, directory):
        probed.append(directory)
        if directory == "/data":
            await disk_responds.wait()

    store = SimpleNamespace(create=AsyncMock())
    threads = SimpleNamespace(run=run_probe)
    dirs = FailedLogDirs(store, 0, lambda: [hanging, other], lambda _: None, None, threads)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(dirs.run)
        dirs.on_failure(hanging, OSError(errno.ETIMEDOUT, "the disk hangs"))
        await trio.sleep(60)
        dirs.on_failure(other, OSError(errno.ENOSPC, "No space left on device"))
        await trio.sleep(1)
        assert (other.is_offline, store.create.await_count) == (True, 2)
        await trio.sleep(60)
        assert (other.is_offline, store.create.await_count) == (False, 3)
        assert hanging.is_offline
        disk_responds.set()
        await trio.sleep(60)
        assert (hanging.is_offline, store.create.await_count) == (False, 4)
        assert probed == ["/data", "/other"]
        nursery.cancel_scope.cancel()
