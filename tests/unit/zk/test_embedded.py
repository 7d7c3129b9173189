"""`EmbeddedStore`: the store contract, durability across kills and power cuts, sessions and snapshots."""

from __future__ import annotations

import errno
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio

from pykbroker.base.machine.files import DiskFiles
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.clocks import TickingClock
from tests.support.waiting import DEADLINE_S
from tests.support.zk.standalone_server import run_inline
from tests.support.zk.store_conformance import CHECKS, StoreCheck, WatchRecorder
from tests.support.zk.subtree import read_subtree
from zk import database
from zk.data import EventType, KeeperState, Stat
from zk.database import Sync
from zk.embedded import EmbeddedStore
from zk.errors import (
    BadArguments,
    BadVersion,
    ConnectionLoss,
    DirectoryInUse,
    ForeignDirectory,
    MultiError,
    NodeExists,
    SessionExpired,
    StorageError,
)
from zk.operations import Check, Create, Delete, SetData
from zk.sessions import is_embedded


def open_on(disk: MemoryDisk, *, sync: Sync = "always", snapshot_every: int = 1000) -> EmbeddedStore:
    return EmbeddedStore.open(
        "/zk", now_ms=TickingClock(), files=disk, sync=sync, snapshot_every=snapshot_every
    )


@pytest.mark.parametrize("sync", ["always", "background"])
@pytest.mark.parametrize("store_check", CHECKS, ids=lambda check: check.__name__)
async def test_embedded_store_passes_the_store_contract(store_check: StoreCheck, sync: Sync) -> None:
    store = open_on(MemoryDisk(), sync=sync)
    await store.create("/root")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.database.run)
        await store_check(store, "/root")
        await store.close()


async def test_store_works_on_a_real_disk(tmp_path: Path) -> None:
    store = EmbeddedStore.open(str(tmp_path / "new" / "zk"), now_ms=TickingClock(), files=DiskFiles())
    await store.create("/a", b"x")
    with pytest.raises(DirectoryInUse, match="in use"):
        EmbeddedStore.open(str(tmp_path / "new" / "zk"), now_ms=TickingClock(), files=DiskFiles())
    await store.close()
    again = EmbeddedStore.open(str(tmp_path / "new" / "zk"), now_ms=TickingClock(), files=DiskFiles())
    assert (await again.get("/a"))[0] == b"x"
    await again.close()


OF_WINE = pytest.mark.skipif(sys.platform == "win32", reason="Wine does not say that a file is no directory")


@pytest.mark.parametrize("name", [pytest.param("file", marks=OF_WINE), "."])
def test_file_or_foreign_directory_is_rejected(tmp_path: Path, name: str) -> None:
    (tmp_path / "file").write_text("hello")
    with pytest.raises(ForeignDirectory, match="choose another"):
        EmbeddedStore.open(str(tmp_path / name), now_ms=TickingClock(), files=DiskFiles())
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


# -- durability


async def test_concurrent_writes_share_fsyncs_and_survive_a_power_cut() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    async with trio.open_nursery() as nursery:
        for number in range(200):
            nursery.start_soon(store.create, f"/n{number}")
    assert store.database.statistics().syncs <= 3
    found = open_on(disk.after_crash())
    assert len((await found.children("/"))[0]) == 201  # Including /zookeeper.


async def test_background_writes_survive_a_kill_but_not_a_power_cut() -> None:
    disk = MemoryDisk()
    store = open_on(disk, sync="background")
    await store.create("/a", b"x")
    assert disk.fsyncs == 0
    found = open_on(disk.after_kill())
    assert (await found.get("/a"))[0] == b"x"
    lost = open_on(disk.after_crash())
    assert await lost.exists("/a") is None


async def test_background_writes_are_flushed_by_run_or_by_a_later_durable_write() -> None:
    disk = MemoryDisk()
    store = open_on(disk, sync="background")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.database.run)
        await store.create("/a")
        with trio.fail_after(DEADLINE_S):
            while store.database.statistics().durable_zxid < store.database.statistics().zxid:
                await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    assert await open_on(disk.after_crash()).exists("/a")
    await store.create("/b")
    store.database.sync = "always"
    await store.create("/c")
    assert await open_on(disk.after_crash()).exists("/b")


async def test_opening_does_not_fsync() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    await store.close()
    disk.fsyncs = 0
    open_on(disk)
    assert disk.fsyncs == 0


async def test_failed_fsync_closes_the_store() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    recorder = WatchRecorder()
    await store.exists("/a", recorder)
    await store.exists("/b", recorder)
    disk.fsync_fails = True
    with pytest.raises(ConnectionLoss, match="flushed"):
        await store.create("/c")
    assert store.closed
    assert isinstance(store.database.failure, OSError)
    assert [(event.type, event.state) for event in recorder.events] == [(EventType.NONE, KeeperState.EXPIRED)]
    with pytest.raises(SessionExpired, match="Input/output"):
        await store.get("/")
    await store.close()
    assert not disk.locks


async def test_close_does_not_retry_an_fsync_that_lacks_a_file_descriptor() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    disk.before = Mock(side_effect=OSError(errno.ENFILE, "too many"))
    await store.close()
    assert isinstance(store.database.failure, OSError)


async def test_cancelled_writer_does_not_cancel_the_fsync_of_other_writers() -> None:
    store = open_on(MemoryDisk())
    async with trio.open_nursery() as nursery:
        with trio.CancelScope() as scope:
            scope.cancel()
            await store.create("/a")
        nursery.start_soon(store.create, "/b")
    assert scope.cancelled_caught
    assert await store.exists("/a")  # The write was applied despite the cancellation.
    assert store.database.statistics().durable_zxid == store.database.statistics().zxid


async def test_full_disk_fails_the_write_and_changes_nothing() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    await store.create("/a", b"1")
    before = await read_subtree(store)
    recorder = WatchRecorder()
    await store.get("/a", recorder)
    used = sum(map(len, disk.contents().values()))
    for free_bytes in (0, 1, 20, 60):
        disk.capacity = used + free_bytes
        with pytest.raises(StorageError) as raised:
            await store.set("/a", b"2" * 100)
        assert isinstance(raised.value, OSError)
        assert raised.value.errno == errno.ENOSPC
        with pytest.raises(StorageError):
            await store.multi([Create("/b"), SetData("/a", b"2" * 100)])
        assert await read_subtree(store) == before
        assert recorder.events == []
    disk.capacity = None
    stat = await store.set("/a", b"3")
    assert stat.version == 1
    assert await recorder.take() == (EventType.NODE_DATA_CHANGED, "/a")
    assert (await open_on(disk.after_crash()).get("/a"))[0] == b"3"


async def test_writes_fail_until_a_torn_write_can_be_truncated() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    await store.create("/a", b"1")
    disk.capacity = sum(map(len, disk.contents().values())) + 50
    disk.truncate_fails = True
    with pytest.raises(StorageError):
        await store.set("/a", b"2" * 100)
    disk.capacity = None
    with pytest.raises(StorageError):  # The bytes of the failed write are still there.
        await store.set("/a", b"3")
    crashed = open_on(disk.after_kill())
    assert (await crashed.get("/a"))[0] == b"1"
    assert crashed.database.recovery.truncated_bytes == 50
    disk.truncate_fails = False
    await store.set("/a", b"4")
    assert (await open_on(disk.after_kill()).get("/a"))[0] == b"4"


async def test_opening_on_a_full_disk_fails_and_releases_the_lock() -> None:
    disk = MemoryDisk()
    disk.capacity = 10
    with pytest.raises(StorageError):
        open_on(disk)
    assert not disk.locks
    disk.capacity = None
    await open_on(disk).create("/a")


# -- sessions


async def test_opening_closes_the_sessions_of_the_previous_process() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    await store.create("/brokers")
    await store.multi([Create("/brokers/0", ephemeral=True), SetData("/brokers/0", b"x", 0)])
    former = await store.exists("/brokers/0")
    after = disk.after_crash()
    again = open_on(after)
    assert again.database.ended_sessions == (store.session_id,)
    assert again.session_id != store.session_id
    assert is_embedded(again.session_id)
    assert await again.exists("/brokers/0") is None
    await again.create("/brokers/0", ephemeral=True)
    stat = await again.exists("/brokers/0")
    assert former is not None
    assert stat is not None
    assert stat.czxid > former.czxid
    third = open_on(after.after_crash())  # The close is logged, so it is not repeated.
    assert third.database.ended_sessions == (again.session_id,)


async def test_clean_shutdown_closes_the_session() -> None:
    disk = MemoryDisk()
    store = open_on(disk)
    await store.create("/e", ephemeral=True)
    await store.close()
    again = open_on(disk.after_crash())
    assert again.database.ended_sessions == ()
    assert await again.exists("/e") is None


async def test_controller_election_and_epoch_fencing_work_as_in_kafka() -> None:
    """One multi creates /controller and increments the epoch, and every later write checks the epoch's version."""
    store = open_on(MemoryDisk())
    await store.ensure_paths(["/brokers/topics", "/brokers/ids"])
    await store.create("/controller_epoch", b"0")
    _, before = await store.get("/controller_epoch")
    election = [
        Create("/controller", b"{}", ephemeral=True),
        SetData("/controller_epoch", b"1", before.version),
    ]
    elected = await store.multi(election)
    assert isinstance(elected[1], Stat)
    epoch_version = elected[1].version
    guard = Check("/controller_epoch", epoch_version)
    await store.multi([guard, Create("/brokers/topics/t", b"{}"), Create("/brokers/topics/t/partitions")])
    with pytest.raises(MultiError) as raised:
        await store.multi(election)
    assert (raised.value.index, type(raised.value.error)) == (0, NodeExists)
    await store.set("/controller_epoch", b"2")
    with pytest.raises(MultiError) as raised:
        await store.multi([guard, Delete("/brokers/topics/t/partitions")])
    assert (raised.value.index, type(raised.value.error)) == (0, BadVersion)
    for version in (1, 2):  # Kafka uses the version of /brokers/seqid as a counter.
        await store.ensure_paths(["/brokers/seqid"])
        assert (await store.set("/brokers/seqid", b"")).version == version


# -- snapshots


async def test_run_takes_snapshots_that_restore_the_same_tree(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(database, "SNAPSHOT_PAUSE_S", 0)
    disk = MemoryDisk()
    store = open_on(disk, snapshot_every=20)
    store.database.run_blocking = run_inline  # The number of snapshots must not depend on a thread's speed.
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.database.run)
        for number in range(100):
            await store.create(f"/n{number}", b"x" * number)
            if number % 3 == 0:
                await store.delete(f"/n{number}")
        nursery.cancel_scope.cancel()
    assert store.database.statistics().snapshots >= 3
    names = [path.rpartition("/")[2] for path in disk.contents()]
    assert sum(name.startswith("snapshot.") for name in names) == 2
    before = await read_subtree(store)
    again = open_on(disk.after_crash())
    assert again.database.recovery.snapshot_zxid > 0
    assert await read_subtree(again) == before


async def test_snapshot_that_does_not_fit_on_the_disk_loses_nothing() -> None:
    disk = MemoryDisk()
    store = open_on(disk, snapshot_every=10)
    for number in range(20):
        await store.create(f"/n{number}", b"x" * 100)
    disk.capacity = sum(map(len, disk.contents().values())) + 500
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.database.run)
        await store.create("/last")
        with trio.fail_after(DEADLINE_S):
            while store.database.statistics().snapshot_failures == 0:
                await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    assert not any("snapshot" in path for path in disk.contents())
    await store.create("/later")
    assert await read_subtree(open_on(disk.after_crash())) == await read_subtree(store)


async def test_close_takes_a_snapshot_after_many_writes() -> None:
    disk = MemoryDisk()
    store = open_on(disk, sync="background")
    for number in range(600):
        await store.create(f"/n{number}")
    await store.close()
    again = open_on(disk)
    assert again.database.recovery.replayed == 0
    assert len((await again.children("/"))[0]) == 601


async def test_close_takes_a_snapshot_after_a_few_large_transactions() -> None:
    """Startup after kill -9 writes each partition's new epoch: 10,000 changes in a few dozen transactions."""
    disk = MemoryDisk()
    store = open_on(disk, sync="background")
    for number in range(3):
        await store.multi([Create(f"/n{number}-{each}") for each in range(200)])
    await store.close()
    assert open_on(disk).database.recovery.replayed == 0


# -- limits and kill -9


async def test_transaction_too_large_for_apache_zookeeper_is_rejected() -> None:
    store = open_on(MemoryDisk())
    with pytest.raises(BadArguments, match="larger"):
        await store.create("/a", bytes((1 << 20) + 1024))
    await store.create("/a", bytes(1_000_000))
    await store.close()


async def test_multi_error_identifies_the_illegal_operation() -> None:
    store = open_on(MemoryDisk())
    with pytest.raises(MultiError) as raised:
        await store.multi([Create("/a"), Create("b"), Check("/a")])
    assert raised.value.index == 1
    assert raised.value.results == (0, BadArguments.code, -2)
    with pytest.raises(MultiError) as raised:
        await store.multi([Create("/a"), SetData("/a", b"", 5)])
    assert isinstance(raised.value.error, BadVersion)
    await store.close()
