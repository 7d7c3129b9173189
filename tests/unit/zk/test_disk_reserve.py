"""A store keeps writing on a full disk by releasing space that it has reserved."""

from __future__ import annotations

from collections import deque

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.zk.stored_tree import StoredTree, reopen
from zk.database import Database
from zk.errors import CorruptStore
from zk.operations import Create, Delete

RESERVE = 64 * 1024


def open_with_reserve(disk: MemoryDisk) -> StoredTree:
    stored = StoredTree(disk)
    stored.storage.allocate_reserve(RESERVE)
    return stored


def fill(disk: MemoryDisk) -> None:
    """Simulate another program that takes all free space."""
    disk.capacity = disk.used_bytes


def test_writes_succeed_after_another_program_fills_the_disk() -> None:
    disk = MemoryDisk()
    stored = open_with_reserve(disk)
    stored.write(Create("/a", b"x" * 1000))
    for number in range(5):
        fill(disk)
        stored.write(Create(f"/{number}", b"x" * 3000))
    fill(disk)
    stored.storage.close()
    again = open_with_reserve(disk)
    again.write(Delete("/a"), Create("/started"))
    assert reopen(disk).tree.nodes == again.tree.nodes


def test_exhausted_reserve_fails_writes_and_is_refilled_later() -> None:
    disk = MemoryDisk()
    stored = open_with_reserve(disk)

    def write() -> None:
        fill(disk)
        stored.write(Create(f"/{len(stored.tree.nodes)}", b"x" * 3000))

    for _ in range(RESERVE // 3000 // 4):
        write()
    with pytest.raises(OSError, match="No space"):
        deque(iter(write, 0), maxlen=0)
    before = dict(stored.tree.nodes)
    assert reopen(disk).tree.nodes == before
    disk.capacity = None
    stored.snapshot()
    fill(disk)
    stored.write(Create("/again"))
    assert reopen(disk).tree.nodes == stored.tree.nodes


def test_reserve_is_skipped_on_a_disk_that_is_too_small_for_it() -> None:
    disk = MemoryDisk()
    disk.capacity = RESERVE // 2
    stored = open_with_reserve(disk)
    stored.write(Create("/a", b"x" * (RESERVE // 4)))
    assert reopen(disk).tree.nodes == stored.tree.nodes


@pytest.mark.parametrize("was_voter", [False, True])
def test_store_does_not_start_empty_if_its_only_snapshot_is_corrupt(was_voter: bool) -> None:
    disk = MemoryDisk()
    stored = open_with_reserve(disk)
    stored.write(Create("/a", b"x" * 1000))
    stored.storage.write_snapshot(stored.snapshot())
    stored.storage.purge_all(stored.tree.zxid)
    [snapshot] = [path for path in disk.names if "/snapshot." in path]
    disk.names[snapshot].data[-20] ^= 1
    if was_voter:
        disk.atomic_write("/zk/version-2/acceptedEpoch", b"1")
        # A leader has a copy.
        Database.open("/zk", files=disk.after_kill(), now_ms=lambda: 0, is_member=True)
    with pytest.raises(CorruptStore, match="no snapshot can be read"):
        Database.open("/zk", files=disk.after_kill(), now_ms=lambda: 0)
