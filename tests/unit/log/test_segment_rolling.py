"""Tests of segment rolling, follower appends, DeleteRecords, and flushing many segments."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from pykbroker.errors import ApiError
from pykbroker.log.flushing.flush_state import MAX_SEGMENTS_PER_FLUSH
from pykbroker.log.log import Log
from tests.support.log.log_contents import segment_bases
from wire.errors import ErrorCode
from wire.records.batch import iterate_batches
from wire.records.record import Record, build_batch

HOUR_MS = 3_600_000


def batch(timestamp: int, size: int = 1, **options: Any) -> bytes:
    return build_batch([Record(0, timestamp, b"k", b"v" * 30)] * size, **options)


def test_segment_rolls_at_segment_bytes(disk: Any, open_log: Callable[..., Log]) -> None:
    one = batch(1000)
    log = open_log(disk, segment_bytes=3 * len(one))
    for _ in range(7):
        log.append(one, 0, 1000)
    assert segment_bases(log) == [0, 3, 6]


def test_segment_rolls_by_record_timestamps(disk: Any, open_log: Callable[..., Log]) -> None:
    """segment.ms is measured from the first batch's timestamp to the new batch's, not by the clock."""
    log = open_log(disk, segment_ms=HOUR_MS, message_timestamp_after_max_ms=1 << 60)
    for timestamp in (0, HOUR_MS, HOUR_MS + 1, HOUR_MS + 2, 2 * HOUR_MS + 2):
        log.append(batch(timestamp), 0, now_ms=5)
    assert segment_bases(log) == [0, 2, 4]
    log.close()
    log = open_log(disk, clean=True, recovery_point=5, segment_ms=HOUR_MS)
    log.append(batch(3 * HOUR_MS + 3), 0, now_ms=3 * HOUR_MS)
    assert segment_bases(log) == [0, 2, 4, 5]


def test_segment_without_timestamps_rolls_by_the_clock(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, now_ms=1000, segment_ms=HOUR_MS)
    for now_ms in (1000, 1000 + HOUR_MS, 1001 + HOUR_MS, 1001 + 2 * HOUR_MS, 1002 + 2 * HOUR_MS):
        log.append(batch(-1), 0, now_ms)
    assert segment_bases(log) == [0, 2, 4]


def test_jitter_spreads_the_rolls(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, segment_ms=HOUR_MS, segment_jitter_ms=HOUR_MS, segment_bytes=200)
    ages = set()
    for _ in range(20):
        log.append(batch(1000), 0, 1000)
        log.append(batch(1000), 0, 1000)
        ages.add(log._roll_after_ms)
    assert len(ages) > 10
    assert all(0 <= age <= HOUR_MS for age in ages)


def test_segment_rolls_when_an_index_is_full(disk: Any, open_log: Callable[..., Log]) -> None:
    """Equal timestamps fill the offset index. Rising ones fill the time index, which reserves one entry."""
    log = open_log(disk, segment_index_bytes=48, index_interval_bytes=0)
    for _ in range(15):
        log.append(batch(1000), 0, 1000)
    assert segment_bases(log) == [0, 7, 14]
    log.close()
    assert len(disk.names["/d/t-0/00000000000000000000.index"].data) == 48
    times = open_log(type(disk)(), segment_index_bytes=48, index_interval_bytes=0)
    for timestamp in range(1000, 1010):
        times.append(batch(timestamp), 0, 1000)
    assert segment_bases(times) == [0, 4, 8]


def test_segment_rolls_when_the_relative_offset_overflows(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, cleanup_policy=("compact",))  # Compaction causes such gaps.
    for base in (0, 2**31 - 1, 2**31, 2**33):
        log.append_as_follower(batch(1000, base_offset=base, leader_epoch=0), 1000)
    assert segment_bases(log) == [0, 2**31, 2**33]
    log.abandon()
    log = open_log(disk, cleanup_policy=("compact",))
    assert (segment_bases(log), log.log_end_offset) == ([0, 2**31, 2**33], 2**33 + 1)


def test_empty_segment_is_replaced_if_a_follower_starts_at_a_higher_offset(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    log.append_as_follower(batch(1000, base_offset=2**40, leader_epoch=2), 1000)
    assert segment_bases(log) == [2**40]
    assert [name for name, _ in disk.listdir("/d/t-0") if name.endswith(".log")] == [f"{2**40:020d}.log"]


def test_follower_appends_batches_unchanged(disk: Any, open_log: Callable[..., Log]) -> None:
    """Offsets, epochs and gaps are preserved. An incomplete last batch is left for the next fetch."""
    log = open_log(disk)
    batches = [
        batch(1000, 2, base_offset=n * 10, leader_epoch=n, producer_id=5, producer_epoch=0, base_sequence=n)
        for n in range(3)
    ]
    appended = log.append_as_follower(b"".join(batches) + batches[0][:-1], 1000)
    assert appended is not None
    assert (appended.base_offset, appended.last_offset, log.log_end_offset) == (0, 21, 22)
    assert log.read(0, 1 << 20, 1 << 62) == b"".join(batches)
    assert (log.epochs.epochs, log.epochs.starts) == ([0, 1, 2], [0, 10, 20])
    assert log.producers.entries[5].batches[-1].first_sequence == 2
    assert log.append_as_follower(batches[0][:50], 1000) is None
    assert [header.base_offset for _, header in iterate_batches(log.read(11, 1 << 20, 22))] == [10, 20]
    assert [header.base_offset for _, header in iterate_batches(log.read(12, 1 << 20, 22))] == [20]


@pytest.mark.parametrize(
    ("records", "code"),
    [
        (batch(1000, base_offset=4), ErrorCode.INVALID_RECORD),
        (batch(1000, base_offset=7) + batch(1000, base_offset=7), ErrorCode.INVALID_RECORD),
        (batch(1000, base_offset=7)[:-1] + b"?", ErrorCode.CORRUPT_MESSAGE),
        (batch(1000, base_offset=7) + bytes(80), ErrorCode.CORRUPT_MESSAGE),
    ],
)
def test_follower_rejects_overlapping_or_corrupt_batches(
    disk: Any, open_log: Callable[..., Log], records: bytes, code: ErrorCode
) -> None:
    log = open_log(disk)
    log.append(batch(1000, 5), 0, 1000)
    with pytest.raises(ApiError) as caught:
        log.append_as_follower(records, 1000)
    assert caught.value.code is code
    assert log.log_end_offset == 5


def test_delete_records_removes_whole_segments(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, segment_bytes=250)
    for epoch in range(6):
        log.append(batch(1000), epoch, 1000)
    assert segment_bases(log) == [0, 2, 4]
    log.increment_log_start_offset(3)
    assert (segment_bases(log), log.log_start_offset) == ([2, 4], 3)
    assert (log.epochs.epochs, log.epochs.starts) == ([3, 4, 5], [3, 4, 5])
    with pytest.raises(ApiError) as caught:
        log.read(2, 1000, 6)
    assert caught.value.code is ErrorCode.OFFSET_OUT_OF_RANGE
    log.increment_log_start_offset(1)
    assert log.log_start_offset == 3
    with pytest.raises(ApiError):
        log.increment_log_start_offset(7)
    log.increment_log_start_offset(6)
    assert (segment_bases(log), log.log_start_offset, log.log_end_offset) == ([4], 6, 6)
    left = {name[19:] for name, _ in disk.listdir("/d/t-0") if name[0] == "0" and name[19] in "02"}
    assert left == {
        f"{base}{suffix}.deleted" for base in (0, 2) for suffix in (".log", ".index", ".timeindex")
    }
    assert left == {path.rsplit("/", 1)[1][19:] for path in log.files_to_delete}
    log.abandon()
    log = open_log(disk, log_start_offset=6)
    assert not [name for name, _ in disk.listdir("/d/t-0") if name[0] == "0" and name[19] in "02"]


def test_full_truncation_restarts_the_log_at_the_given_offset(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, segment_bytes=250)
    for _ in range(6):
        log.append(batch(1000), 0, 1000)
    log.truncate_fully_and_start_at(1000)
    assert (log.log_start_offset, log.log_end_offset, segment_bases(log), log.size_bytes) == (
        1000,
        1000,
        [1000],
        0,
    )
    log.append(batch(1000), 5, 1000)
    log.close()
    log = open_log(disk, clean=True, recovery_point=1001)
    assert (log.log_start_offset, log.log_end_offset) == (1000, 1001)


def test_settings_change_applies_to_the_active_segment(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    log.update_settings(replace(log.settings, index_interval_bytes=0, segment_index_bytes=40))
    for _ in range(7):
        log.append(batch(1000), 0, 1000)
    assert segment_bases(log) == [0, 6]


def test_many_interleaved_readers_get_the_right_batches(disk: Any, open_log: Callable[..., Log]) -> None:
    """A segment caches the positions of a few readers. This test has more readers than that."""
    log = open_log(disk, index_interval_bytes=200)
    for _ in range(100):
        log.append(batch(1000), 0, 1000)
    positions = dict.fromkeys(range(40), 0)
    for _ in range(30):
        for reader, offset in positions.items():
            data = log.read(offset, 150 + reader * 20, 100)
            headers = [header for _, header in iterate_batches(data)]
            assert not headers or headers[0].base_offset == offset
            positions[reader] = headers[-1].next_offset if headers else 0


def test_reader_skips_an_offset_gap_between_segments(disk: Any, open_log: Callable[..., Log]) -> None:
    """The reader fetches one batch at a time, so its position is cached."""
    one = batch(1000, base_offset=0, leader_epoch=0)
    log = open_log(disk, cleanup_policy=("compact",), segment_bytes=len(one))
    log.append_as_follower(one, 1000)
    log.append_as_follower(batch(1000, base_offset=5, leader_epoch=0), 1000)
    assert log.read(0, 1, 6) == one
    assert log.read(1, 1, 6)


def test_flush_of_many_segments_proceeds_in_bounded_steps(disk: Any, open_log: Callable[..., Log]) -> None:
    """Each step opens only a few files on the event loop, and advances the recovery point."""
    one = batch(1000)
    log = open_log(disk, segment_bytes=len(one))
    for _ in range(100):
        log.append(one, 0, 1000)
    points = [log.recovery_point]
    while (job := log.begin_flush()) is not None:
        assert len(job.handles) <= 5 * MAX_SEGMENTS_PER_FLUSH
        job.run()
        log.end_flush(job)
        points.append(log.recovery_point)
    assert points == sorted(set(points))
    assert len(points) > 100 // MAX_SEGMENTS_PER_FLUSH
    assert points[-1] == 100


def test_close_flushes_all_segments(disk: Any, open_log: Callable[..., Log]) -> None:
    one = batch(1000)
    log = open_log(disk, segment_bytes=len(one))
    for _ in range(100):
        log.append(one, 0, 1000)
    log.close()
    assert log.recovery_point == 100
    assert log.failure is None


@pytest.mark.slower
def test_large_producer_snapshot_is_not_written_at_every_roll(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Above 1,000 producers, the next snapshot waits until the log has grown by its size. Recovery replays the rest."""
    numbered = [batch(1000, producer_id=each, producer_epoch=0, base_sequence=0) for each in range(2000)]
    log = open_log(disk, segment_bytes=len(numbered[0]))
    for each in numbered:
        log.append(each, 0, 1000)
    assert len(log.producers) == 2000
    assert sum(name.endswith(".snapshot") for name, _ in disk.listdir("/d/t-0")) < 1010
    log.flush()
    log.abandon()
    assert open_log(disk, recovery_point=2000).producers.entries.keys() == set(range(2000))
