"""Recovery of every small log with compaction gaps, in which one batch has a wrong base offset.

The checksum does not cover that field, so recovery must tell damage from gaps by the order of the offsets.
"""

from __future__ import annotations

from itertools import combinations, product

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.log_model import stored_batches
from wire.records.record import Record, build_batch

PATH = "/d/t-0"
SETTINGS = TopicSettings(cleanup_policy=("compact",))
BATCH = build_batch([Record(0, 1000, b"key", b"value")])
ROLL, END = 4, 8
LAYOUTS = [(*kept, END - 1) for size in range(1, 5) for kept in combinations(range(END - 1), size)]


def killed_log(offsets):
    """Return a disk with a flushed log of these offsets, in two segments."""
    disk = MemoryDisk()
    log = Log.open(disk, PATH, "t", 0, SETTINGS, 0)
    for offset in offsets:
        if offset >= ROLL and log.segments[-1].base_offset < ROLL:
            log.roll_segment(ROLL, 0)
        log.append_as_follower(offset.to_bytes(8) + BATCH[8:], 0)
    log.flush()
    return disk


def recovered(disk, offset, wrong_offset, recovery_point, settings=SETTINGS):
    disk = disk.after_kill()
    data = disk.inode(f"{PATH}/{offset // ROLL * ROLL:020}.log").data
    position = data.index(offset.to_bytes(8) + BATCH[8:])
    data[position : position + 8] = wrong_offset.to_bytes(8, signed=True)
    return Log.open(disk, PATH, "t", 0, settings, 0, recovery_point=recovery_point)


@pytest.mark.slower(keep=10)
@pytest.mark.parametrize("offsets", LAYOUTS, ids=str)
def test_wrong_offset_of_a_flushed_batch_removes_no_batch(offsets):
    disk = killed_log(offsets)
    for offset, wrong, recovery_point in product(
        offsets[:-1], (-1, *range(END), 67, 1 << 40), range(END + 1)
    ):
        if offset < recovery_point:
            log = recovered(disk, offset, wrong, recovery_point)
            assert (log.log_end_offset, log.truncated_bytes) == (END, 0), (offset, wrong, recovery_point)


@pytest.mark.parametrize("offsets", LAYOUTS, ids=str)
def test_raised_offset_of_an_unflushed_batch_leaves_a_prefix(offsets):
    disk = killed_log(offsets)
    for offset, wrong in product(offsets[:-1], (END, 67, 1 << 40)):
        log = recovered(disk, offset, wrong, 0)
        assert [each.header.base_offset for each in stored_batches(log)] == [
            *offsets[: offsets.index(offset)]
        ]


@pytest.mark.parametrize("recovery_point", range(END + 1))
def test_last_batch_after_a_gap_stays_if_the_topic_is_no_longer_compacted(recovery_point):
    disk = killed_log((3, 4, 7)).after_kill()
    log = Log.open(disk, PATH, "t", 0, TopicSettings(), 0, recovery_point=recovery_point)
    assert [each.header.base_offset for each in stored_batches(log)] == [3, 4, 7]
    assert log.log_end_offset == END
    # With this recovery point, the disk is that of a log whose last offset was raised from 5 to 7.
    assert log.damage.offsets == (range(5, END) if recovery_point == 6 else range(0))


@pytest.mark.parametrize(("last", "wrong"), [*product((2, ROLL, 6), (7, 12, 1 << 20))])
def test_raised_offset_of_the_last_flushed_batch_marks_the_replica(last, wrong):
    disk = killed_log(range(last + 1))
    log = recovered(disk, last, wrong, recovery_point=last + 1, settings=TopicSettings())
    assert log.truncated_bytes == 0
    assert log.damage.offsets == range(last, wrong + 1)
    assert not recovered(disk, last, wrong, recovery_point=last + 1).damage.offsets, (
        "compaction leaves such gaps"
    )
