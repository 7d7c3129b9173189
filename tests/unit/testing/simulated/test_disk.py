"""Tests of what the in-memory disk retains after a kill or a power cut."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pykbroker.testing.simulated.disk import MAX_UNDO_ENTRIES, MemoryDisk
from tests.support.seeds import seeded_random

write = st.tuples(st.just("write"), st.integers(0, 12), st.binary(min_size=1, max_size=6))
truncate = st.tuples(st.just("truncate"), st.integers(0, 16), st.just(b""))
fsync = st.tuples(st.just("fsync"), st.just(0), st.just(b""))


@pytest.mark.slower
@given(st.lists(write | truncate | fsync, max_size=12), st.integers(0, 2**32))
def test_power_cut_keeps_a_prefix_of_the_unsynced_writes(
    steps: list[tuple[str, int, bytes]], seed: int
) -> None:
    """The file returns to a state between two writes, or in the middle of one."""
    disk = MemoryDisk()
    file = disk.open("/f", create=True)
    disk.sync_directory("/")
    possible = [b""]
    for step, number, data in steps:
        before = disk.read("/f")
        if step == "write":
            file.pwritev([data], len(data), number)
            whole = before.ljust(number, b"\0")
            possible += [
                whole[:number] + data[:count] + whole[number + count :] for count in range(len(data) + 1)
            ]
        elif step == "truncate":
            file.truncate(number)
            possible.append(disk.read("/f"))
        else:
            file.fsync()
            possible = [before]
    synced = disk.after_crash().read("/f")
    assert synced == possible[0]
    assert disk.after_crash(seeded_random(seed)).read("/f") in possible
    assert disk.after_kill().read("/f") == disk.read("/f")


def test_power_cut_keeps_a_prefix_of_the_directory_changes() -> None:
    disk = MemoryDisk()
    disk.mkdir("/d/t-0")
    disk.atomic_write("/d/t-0/f", b"old")
    disk.mkdir("/d/new")
    disk.rename("/d/t-0", "/d/gone")
    disk.unlink("/d/gone/f")
    disk.rmdir("/d/gone")
    assert disk.listdir("/d") == [("new", True)]
    assert disk.after_crash().read("/d/t-0/f") == b"old"
    assert disk.after_kill().listdir("/d") == [("new", True)]
    states = [
        ["/d", "/d/t-0", "/d/t-0/f"],
        ["/d", "/d/new", "/d/t-0", "/d/t-0/f"],
        ["/d", "/d/gone", "/d/gone/f", "/d/new"],
        ["/d", "/d/gone", "/d/new"],
        ["/d", "/d/new"],
    ]
    found = [all_paths(disk.after_crash(seeded_random(seed))) for seed in range(50)]
    assert sorted(states) == sorted({tuple(paths): paths for paths in found}.values())
    disk.sync_directory("/d")
    assert all_paths(disk.after_crash()) == states[-1]


def all_paths(disk: MemoryDisk, below: str = "") -> list[str]:
    """Return all paths, sorted."""
    paths = []
    for name, is_directory in disk.listdir(below or "/"):
        paths.append(f"{below}/{name}")
        if is_directory:
            paths += all_paths(disk, f"{below}/{name}")
    return sorted(paths)


def test_kill_releases_locks_and_detaches_open_files() -> None:
    disk = MemoryDisk()
    assert disk.lock("/.lock") is not None
    file = disk.open("/f", create=True)
    after = disk.after_kill()
    assert after.lock("/.lock") is not None
    file.pwritev([b"too late"], 8, 0)
    assert after.read("/f") == b""


def test_power_cut_after_a_kill_loses_the_unsynced_writes() -> None:
    disk = MemoryDisk.from_contents({"/d/f": b"synced"})
    file = disk.open("/d/f")
    file.pwritev([b"lost"], 4, 0)
    disk.atomic_write("/d/new", b"", durable=False)
    found = disk.after_kill()
    assert found.contents() == {"/d/f": b"losted", "/d/new": b""}
    assert found.after_crash().contents() == {"/d/f": b"synced"}
    found.open("/d/f").fsync()
    assert found.after_crash().contents() == {"/d/f": b"losted"}


def test_old_unsynced_writes_are_eventually_written_back() -> None:
    disk = MemoryDisk()
    file = disk.open("/f", create=True)
    disk.sync_directory("/")
    for position in range(MAX_UNDO_ENTRIES + 5):
        file.pwritev([b"x"], 1, position)
    assert disk.after_crash().size("/f") == 5


def test_failed_fsync_drops_writes_until_they_are_written_again() -> None:
    disk = MemoryDisk.from_contents({"/f": b"old"})
    file = disk.open("/f")
    file.pwritev([b"NEWER"], 5, 1)
    disk.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        file.fsync()

    disk = disk.after_kill()
    file = disk.open("/f")
    file.fsync()
    assert disk.read("/f") == b"oNEWER"
    assert disk.after_crash().read("/f") == b"old\0\0\0"
    assert not disk.is_synced("/f")

    file.pwritev([b"EW"], 2, 2)
    assert disk.after_crash().read("/f") == b"old\0\0\0"
    file.fsync()
    assert disk.after_crash().read("/f") == b"olEW\0\0"

    file.rewrite(range(6))
    file.fsync()
    assert disk.after_crash().read("/f") == b"oNEWER"
    assert disk.is_synced("/f")
