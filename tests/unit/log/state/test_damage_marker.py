"""The file of a damage marker follows its range, and outlasts disk errors."""

from __future__ import annotations

import errno

import pytest

from pykbroker.log.state.damage_marker import DamageMarker
from pykbroker.testing.simulated.disk import MemoryDisk


@pytest.fixture
def disk():
    disk = MemoryDisk()
    disk.mkdir("/log")
    return disk


@pytest.fixture
def marker(disk):
    marker = DamageMarker(disk, "/log")
    marker.add(range(10, 20), "a test")
    return marker


def names(disk):
    return [name for name, _ in disk.listdir("/log")]


def test_one_file_covers_all_damage(disk, marker):
    marker.add(range(30, 31), "a test")
    assert names(disk) == ["pykbroker.damaged-10-30"]
    assert DamageMarker(disk, "/log", names(disk)).offsets == range(10, 31)


@pytest.mark.parametrize(
    ("start", "end", "expected"),
    [(10, 20, ["pykbroker.damaged-10-19"]), (11, 19, ["pykbroker.damaged-11-18"]), (20, 99, []), (0, 10, [])],
)
def test_marker_ends_with_its_records(disk, marker, start, end, expected):
    marker.delete_before(start)
    marker.truncate_end(end)
    assert names(disk) == expected


def test_only_the_removal_of_its_file_clears_a_marker(disk, marker):
    disk.rename("/log", "/unmounted")
    marker.clear_if_removed()
    assert marker.offsets == range(10, 20)
    disk.rename("/unmounted", "/log")
    disk.unlink("/log/pykbroker.damaged-10-19")
    marker.clear_if_removed()
    assert not marker.offsets


def test_marker_applies_although_its_file_cannot_be_written(disk):
    def fail(operation):
        raise OSError(errno.EIO, operation)

    marker = DamageMarker(disk, "/log")
    disk.before = fail
    marker.add(range(1, 2), "a test")
    disk.before = lambda _: None
    marker.clear_if_removed()
    assert (marker.offsets, names(disk)) == (range(1, 2), [])
    marker.save()
    assert names(disk) == ["pykbroker.damaged-1-1"]
