"""Tests of how the fault "corrupt segment" reads a segment after its power cut."""

from __future__ import annotations

import random

import pytest

from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.file_faults import batch_positions
from tests.support.log.log_directories import SETTINGS
from wire.records.batch import PREFIX_SIZE, CorruptBatch
from wire.records.record import Record, build_batch

FIRST = build_batch([Record(0, 1000, b"k", b"v")], base_offset=0, leader_epoch=1)
SECOND = build_batch([Record(0, 1000, b"k", b"v")], base_offset=1, leader_epoch=1)


def test_segment_from_a_batch_file_is_readable_after_any_power_cut() -> None:
    disk = MemoryDisk()
    log = Log.open(disk, "/d/t-0", "t", 0, SETTINGS, 1000)
    batches = FIRST + SECOND
    log.append_as_follower(batches, 1000, log.write_large_batches(batches, 0))
    inode = disk.inode(log.segments.active.handle.path)

    segments = {bytes(inode.after_crash(random.Random(seed)).data) for seed in range(100)}

    assert bytes(PREFIX_SIZE) + batches[PREFIX_SIZE:] in segments
    for segment in segments:
        expected = [0, len(FIRST)] if segment == batches else []
        assert batch_positions(segment) == expected


def test_zeros_in_place_of_a_later_prefix_fail_the_run() -> None:
    with pytest.raises(CorruptBatch):
        batch_positions(FIRST + bytes(PREFIX_SIZE) + SECOND[PREFIX_SIZE:])
