"""Tests of the check that a segment's timestamps are reliable before retention or compaction uses them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pykbroker.log.compaction.planning import plan_for_log
from pykbroker.log.log import Log
from pykbroker.log.retention.decisions import (
    CHECK_MARGIN_MS,
    delete_old_segments,
    needs_timestamp_check,
    segment_to_check_for_compaction,
)
from pykbroker.log.retention.timestamp_check import TimestampCheck, has_timestamp
from pykbroker.log.segments.index import TIME_ENTRY_SIZE
from tests.support.seeds import seeded_random
from wire.records.batch import DELETE_HORIZON_BIT, TIMESTAMP_TYPE_BIT, pack_header, read_header
from wire.records.record import Record, build_batch

NOW_MS = 1_700_000_000_000
DAY_MS = 86_400_000


def batch(offset: int, timestamp: int, **header: Any) -> bytes:
    """Return a batch with an uncorrected header, as leaders of earlier versions replicated it."""
    data = build_batch([Record(0, timestamp, b"k", b"v" * 30)], base_offset=offset, leader_epoch=0)
    return pack_header(read_header(data)._replace(**header), [data[61:]]) + data[61:]


def run_check(disk: Any, log: Log, now_ms: int = NOW_MS) -> int | None:
    """Run the check and return the position up to which all batches have timestamps, or None if none is needed."""
    if not needs_timestamp_check(log, now_ms):
        return None
    segment = log.segments[0]
    check = TimestampCheck(disk, segment, lambda _: None)
    check.run()
    check.end()
    assert not needs_timestamp_check(log, now_ms)
    return segment.timestamps_checked_upto


@pytest.mark.parametrize(
    ("fresh", "header"),
    [(NOW_MS, {"max_timestamp": -1}), (NOW_MS, {"max_timestamp": 0}), (-1, {})],
)
def test_fresh_records_without_timestamps_do_not_expire_with_old_ones(
    disk: Any, open_log: Callable[..., Log], fresh: int, header: Any
) -> None:
    disk.now_ms = lambda: NOW_MS
    log = open_log(disk, retention_ms=DAY_MS)
    log.append_as_follower(batch(0, fresh, **header) + batch(1, NOW_MS - 2 * DAY_MS), NOW_MS)
    for _ in range(2):
        assert delete_old_segments(log, 2, NOW_MS) == []
        assert run_check(disk, log) in (0, None)
    assert delete_old_segments(log, 2, NOW_MS + DAY_MS) == []
    assert len(delete_old_segments(log, 2, NOW_MS + DAY_MS + 1)) == 1


def test_recently_written_records_with_old_timestamps_expire(disk: Any, open_log: Callable[..., Log]) -> None:
    disk.now_ms = lambda: NOW_MS
    log = open_log(disk, retention_ms=DAY_MS)
    for offset in range(3):
        log.append_as_follower(batch(offset, NOW_MS - 2 * DAY_MS), NOW_MS)
        assert run_check(disk, log) == log.size_bytes
    assert len(delete_old_segments(log, 3, NOW_MS)) == 1


def test_segment_that_soon_expires_by_modification_time_is_not_scanned(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    disk.now_ms = lambda: NOW_MS - DAY_MS + CHECK_MARGIN_MS
    log = open_log(disk, retention_ms=DAY_MS)
    log.append_as_follower(batch(0, NOW_MS - 2 * DAY_MS), NOW_MS)
    assert run_check(disk, log) is None
    assert delete_old_segments(log, 1, NOW_MS) == []
    assert len(delete_old_segments(log, 1, NOW_MS + CHECK_MARGIN_MS + 1)) == 1


@pytest.mark.parametrize(
    ("retention_ms", "margin_ms"), [(1000, 100), (600_000, 60_000), (DAY_MS, CHECK_MARGIN_MS)]
)
def test_new_file_delays_retention_by_at_most_the_margin(
    disk: Any, open_log: Callable[..., Log], retention_ms: int, margin_ms: int
) -> None:
    disk.now_ms = lambda: NOW_MS - retention_ms + margin_ms + 1
    log = open_log(disk, retention_ms=retention_ms)
    log.append_as_follower(batch(0, NOW_MS - 2 * DAY_MS), NOW_MS)
    assert not needs_timestamp_check(log, NOW_MS + 1)
    assert run_check(disk, log) == log.size_bytes
    assert len(delete_old_segments(log, 1, NOW_MS)) == 1


def test_min_compaction_lag_protects_fresh_records_without_timestamps(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    disk.now_ms = lambda: NOW_MS
    log = open_log(disk, cleanup_policy=("compact",), min_compaction_lag_ms=DAY_MS)
    log.append_as_follower(batch(0, -1) + batch(1, NOW_MS - 2 * DAY_MS), NOW_MS)
    log.roll_segment(2, NOW_MS)
    assert plan_for_log(log, 2, log.settings, NOW_MS).first_uncleanable == 0
    assert plan_for_log(log, 2, log.settings, NOW_MS + DAY_MS).first_uncleanable == 2


@pytest.mark.parametrize(
    ("third_ms", "scanned"), [(NOW_MS, [0, 2]), (-1, [0, 2, 4])], ids=["young", "no timestamp"]
)
def test_min_compaction_lag_counts_from_checked_timestamps(
    disk: Any, open_log: Callable[..., Log], third_ms: int, scanned: list[int]
) -> None:
    """All files are new, as after mirroring. Each segment's second record is old."""
    disk.now_ms, old_ms = lambda: NOW_MS, NOW_MS - 2 * DAY_MS
    log = open_log(disk, cleanup_policy=("compact",), min_compaction_lag_ms=DAY_MS)
    for index, first_ms in enumerate((old_ms, old_ms, third_ms, old_ms)):
        log.append_as_follower(batch(2 * index, first_ms) + batch(2 * index + 1, old_ms), NOW_MS)
        log.roll_segment(2 * index + 2, NOW_MS)
    found = []
    while segment := segment_to_check_for_compaction(log, NOW_MS):
        found.append(segment.base_offset)
        check = TimestampCheck(disk, segment, lambda _: None)
        check.run()
        check.end()
    assert (found, plan_for_log(log, 8, log.settings, NOW_MS).first_uncleanable) == (scanned, 4)


def test_has_timestamp_detects_unreliable_headers() -> None:
    plain = read_header(batch(0, NOW_MS))
    assert has_timestamp(plain)
    assert not has_timestamp(plain._replace(max_timestamp=NOW_MS - 1))
    assert not has_timestamp(plain._replace(base_timestamp=-1, max_timestamp=-1))
    assert has_timestamp(plain._replace(count=0, max_timestamp=-1))
    assert has_timestamp(plain._replace(attributes=TIMESTAMP_TYPE_BIT, max_timestamp=NOW_MS - 1))
    assert has_timestamp(plain._replace(attributes=DELETE_HORIZON_BIT, max_timestamp=NOW_MS - 1))


def test_fresh_records_missing_from_the_time_index_are_kept(disk: Any, open_log: Callable[..., Log]) -> None:
    disk.now_ms = lambda: NOW_MS
    settings = {"retention_ms": DAY_MS, "index_interval_bytes": 0}
    log = open_log(disk, **settings)
    for offset, age_ms in enumerate([2 * DAY_MS, 2 * DAY_MS, 0, 3 * DAY_MS]):
        log.append_as_follower(batch(offset, NOW_MS - age_ms), NOW_MS)
    log.close()
    del disk.names["/d/t-0/00000000000000000000.timeindex"].data[TIME_ENTRY_SIZE:]
    log = open_log(disk, clean=True, recovery_point=4, **settings)
    assert run_check(disk, log) == 0
    assert delete_old_segments(log, 4, NOW_MS) == []


@pytest.mark.parametrize("entries", range(4))
@pytest.mark.parametrize("value_bytes", [1, 100_000])
def test_shortened_time_index_of_unordered_timestamps_is_rebuilt(disk, open_log, entries, value_bytes):
    log = open_log(disk, index_interval_bytes=0)
    for offset, delta_ms in enumerate([1, 2, 3, 4, 5, 0, 0]):
        records = [Record(0, NOW_MS + delta_ms, b"k", bytes(value_bytes))]
        log.append_as_follower(build_batch(records, base_offset=offset, leader_epoch=0), NOW_MS)
    log.roll_segment(7, NOW_MS)
    log.close()
    del disk.names["/d/t-0/00000000000000000000.timeindex"].data[entries * TIME_ENTRY_SIZE :]
    log = open_log(disk, clean=True, recovery_point=7, index_interval_bytes=0)
    assert log.segments[0].largest_timestamp() == NOW_MS + 5


@pytest.mark.parametrize("timestamps", [[1, 2, 0, 0, 0, 5, 0, 0], [-1, -1, -1, -1, -1, 5, -1, -1]])
def test_power_cut_hides_no_entry_of_a_rebuilt_time_index(disk, open_log, timestamps):
    log = open_log(disk, index_interval_bytes=0)
    for offset, timestamp in enumerate(timestamps):
        records = [Record(0, timestamp, b"k", bytes(40_000))]
        log.append_as_follower(build_batch(records, base_offset=offset, leader_epoch=0), NOW_MS)
    log.roll_segment(8, NOW_MS)
    log.close()
    open_log(disk, clean=True, recovery_point=8, index_interval_bytes=0).segments[0].rebuild_indexes()
    disk.open("/d/t-0/00000000000000000000.index").fsync()
    for seed in range(300):
        log = open_log(disk.after_crash(seeded_random(seed)), recovery_point=8, index_interval_bytes=0)
        assert log.segments[0].largest_timestamp() == 5


def test_lost_indexes_are_recovered_only_once_if_the_first_batch_has_no_timestamp(disk, open_log):
    log = open_log(disk, index_interval_bytes=0)
    for offset, timestamp in enumerate([-1, 5, -1, -1]):
        log.append_as_follower(batch(offset, timestamp), NOW_MS)
    log.roll_segment(4, NOW_MS)
    log.append_as_follower(batch(4, 6), NOW_MS)
    log.close()
    for suffix in (".index", ".timeindex"):
        disk.unlink(log.segments[0].prefix + suffix)
    open_log(disk, recovery_point=5, index_interval_bytes=0).close()

    for seed in range(30):
        crashed = disk.after_crash(seeded_random(seed))
        assert open_log(crashed, recovery_point=5).segments[0].largest_timestamp() == 5
    without_recovery = Log.open(disk, log.path, "t", 0, log.settings, NOW_MS, recovery_point=5, pace=None)
    assert without_recovery.segments[0].largest_timestamp() == 5


def test_damaged_header_does_not_replace_intact_indexes(disk, open_log):
    log = open_log(disk, index_interval_bytes=0)
    for offset, delta_ms in enumerate([1, 5, 0, 0, 0, 0]):
        log.append_as_follower(batch(offset, NOW_MS + delta_ms), NOW_MS)
    log.roll_segment(6, NOW_MS)
    damaged = log.segments[0].position_of(2)
    log.close()
    # These bytes hold the last offset delta and both timestamps.
    disk.names["/d/t-0/00000000000000000000.log"].data[damaged + 23 : damaged + 43] = b"\x01" * 20
    segment = open_log(disk, clean=True, recovery_point=6, index_interval_bytes=0).segments[0]
    assert [segment.locate(offset).base_offset for offset in (3, 4, 5)] == [3, 4, 5]
    assert segment.largest_timestamp() == NOW_MS + 5
