"""A log keeps its remaining records when a full disk makes it copy its first segment."""

from __future__ import annotations

import pytest

from wire.records.batch import PREFIX, TRANSACTIONAL_BIT, read_header
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch


def append(log, *offsets):
    for offset in offsets:
        batch = build_batch([Record(0, 1000 + offset, b"k", b"v")])
        log.append_as_follower(PREFIX.pack(offset, len(batch) - 12, 0) + batch[PREFIX.size :], 0)


def consume(log):
    """Return the offsets that a consumer reads from the log start offset on."""
    offsets, offset = [], log.log_start_offset
    while batch := log.read(offset, 1, log.log_end_offset):
        offset = read_header(batch).next_offset
        offsets.append(offset - 1)
    return offsets


def shrink(log, disk, renames=None):
    plan = log.plan_shrink()
    plan.copy()
    plan.sync()
    disk.renames_left = renames
    assert log.shrink(plan)
    disk.renames_left = None
    plan.discard()


def test_log_start_offset_in_a_compaction_gap_stays_valid(disk, open_log):
    log = open_log(disk)
    append(log, 0, 5)
    log.roll_segment(6, 0)
    append(log, 6)
    log.increment_log_start_offset(2)
    shrink(log, disk)
    assert consume(log) == [5, 6]
    assert open_log(disk.after_kill()).log_start_offset == 2
    log.increment_log_start_offset(3)
    assert consume(log) == [5, 6]


def test_first_segment_may_start_after_the_log_start_offset(disk, open_log):
    """That is so without a copy too, if a follower's first gap is too wide for the index."""
    log, first = open_log(disk), 1 << 32
    append(log, first)
    log.roll_segment(first + 1, 0)
    append(log, first + 1)
    assert consume(log) == [first, first + 1]
    assert log.search_timestamp(0).finish().offset == first
    log.increment_log_start_offset(1)
    assert consume(log) == [first, first + 1]


@pytest.mark.parametrize("recovery_point", range(4))
def test_copy_that_still_has_the_old_name_is_recovered(disk, open_log, recovery_point):
    log = open_log(disk)
    append(log, 0, 1, 2)
    log.flush()
    log.increment_log_start_offset(2)
    shrink(log, disk, renames=1)
    recovered = open_log(disk.after_kill(), recovery_point=recovery_point)
    assert (consume(recovered), recovered.log_end_offset) == ([2], 3)


def test_copy_that_still_has_the_old_name_keeps_the_aborted_transactions(disk, open_log):
    log = open_log(disk)
    append(log, 0)
    producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0, "attributes": TRANSACTIONAL_BIT}
    batches = build_batch([Record(0, 0, b"k", b"v")], **producer), build_marker(EndMarker(False, 0), 7, 0, 0)
    for offset, batch in enumerate(batches, 1):
        log.append_as_follower(PREFIX.pack(offset, len(batch) - 12, 0) + batch[PREFIX.size :], 0)
    log.increment_log_start_offset(1)
    shrink(log, disk, renames=2)
    assert log.aborted_transactions(1, 3) == [(7, 1)]
    log.close()
    assert open_log(disk, recovery_point=3).aborted_transactions(1, 3) == [(7, 1)]
