"""A full disk does not shut a store: what others take, it has kept some room of."""

from __future__ import annotations

from collections import deque

import pytest

from pykbroker.testing.disk import MemoryDisk
from tests.zk.test_storage import Machine, reopened
from zk.operations import Create, Delete

RESERVE = 64 * 1024


def reserving(disk: MemoryDisk) -> Machine:
    machine = Machine(disk)
    machine.storage.allocate_reserve(RESERVE)
    return machine


def fill(disk: MemoryDisk) -> None:
    """Somebody else takes whatever is free."""
    disk.capacity = disk.used_bytes


def test_writes_go_on_when_others_have_filled_the_disk() -> None:
    disk = MemoryDisk()
    machine = reserving(disk)
    machine.do(Create("/a", b"x" * 1000))
    for number in range(5):
        fill(disk)
        machine.do(Create(f"/{number}", b"x" * 3000))
    fill(disk)
    machine.storage.close()
    again = reserving(disk)
    again.do(Delete("/a"), Create("/started"))
    assert reopened(disk).tree.nodes == again.tree.nodes


def test_the_reserve_ends_and_is_filled_again() -> None:
    disk = MemoryDisk()
    machine = reserving(disk)

    def write() -> None:
        fill(disk)
        machine.do(Create(f"/{len(machine.tree.nodes)}", b"x" * 3000))

    for _ in range(RESERVE // 3000 // 4):
        write()
    with pytest.raises(OSError, match="No space"):
        deque(iter(write, 0), maxlen=0)
    before = dict(machine.tree.nodes)
    assert reopened(disk).tree.nodes == before
    disk.capacity = None
    machine.snapshot()
    fill(disk)
    machine.do(Create("/again"))
    assert reopened(disk).tree.nodes == machine.tree.nodes


def test_a_disk_without_room_for_the_reserve_is_not_filled_by_it() -> None:
    disk = MemoryDisk()
    disk.capacity = RESERVE // 2
    machine = reserving(disk)
    machine.do(Create("/a", b"x" * (RESERVE // 4)))
    assert reopened(disk).tree.nodes == machine.tree.nodes
