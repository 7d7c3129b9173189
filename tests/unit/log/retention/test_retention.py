"""Tests of retention: each rule, emptying a log, and a kill during the deletion."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from itertools import product
from typing import Any

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.log import DELETE_BATCH_SIZE, Log
from pykbroker.log.retention.decisions import (
    RetentionBreach,
    delete_old_segments,
    find_breaches,
    is_sole_segment_retained,
)
from tests.support.log.log_contents import first_offsets
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

NOW_MS = 1_700_000_000_000
DAY_MS = 86_400_000
UNBOUNDED = {"retention_ms": -1, "retention_bytes": -1}


@dataclass
class FakeSegment:
    base_offset: int
    size: int
    newest_ms: int = NOW_MS
    max_timestamp: int = -1

    def retention_timestamp(self) -> int:
        return self.newest_ms


def decide(
    segments: list[FakeSegment], *, start: int = 0, end: int = 40, upto: int = 40, **overrides: Any
) -> list[RetentionBreach]:
    settings = TopicSettings(**{**UNBOUNDED, **overrides})
    return find_breaches(segments, start, end, upto, settings, NOW_MS)


def of_sizes(*sizes: int) -> list[FakeSegment]:
    return [FakeSegment(10 * number, size) for number, size in enumerate(sizes)]


def of_ages(*days: float) -> list[FakeSegment]:
    return [FakeSegment(10 * number, 100, NOW_MS - int(age * DAY_MS)) for number, age in enumerate(days)]


def deleted_bases(found: list[RetentionBreach]) -> list[int]:
    return [base for breach in found for base in breach.bases]


def test_unlimited_retention_deletes_nothing() -> None:
    assert decide(of_sizes(100, 100)) == []


@pytest.mark.parametrize("policy", ["delete", "compact", "compact,delete"])
def test_single_segment_shortcut_agrees_with_the_full_check(policy: str) -> None:
    seen = set()
    for size, ms, known_ms, retention_bytes in product(
        (0, 100), (-1, 9, 10, 11), (-1, NOW_MS - 10), (-1, 0, 99, 100, 101)
    ):
        only = FakeSegment(0, size, NOW_MS - 10, known_ms)
        bounds = {"retention_ms": ms, "retention_bytes": retention_bytes, "cleanup_policy": policy}
        found = decide([only], **bounds)
        seen.add(is_retained := is_sole_segment_retained(only, TopicSettings(**bounds), NOW_MS))
        assert not (is_retained and found)
        assert is_retained or found or known_ms < 0, "the shortcut missed a retained segment"
    assert seen == {True} | {policy == "compact"}


@pytest.mark.parametrize(
    ("bound", "expected"),
    [
        (0, [0, 10, 20, 30]),
        (99, [0, 10, 20]),
        (100, [0, 10, 20]),
        (101, [0, 10]),
        (300, [0]),
        (301, []),
        (400, []),
    ],
)
def test_size_retention_keeps_at_least_retention_bytes(bound: int, expected: list[int]) -> None:
    assert deleted_bases(decide(of_sizes(100, 100, 100, 100), retention_bytes=bound)) == expected


def test_size_retention_stops_at_a_segment_that_must_be_kept() -> None:
    assert decide(of_sizes(300, 10, 10, 10), retention_bytes=100) == []


@pytest.mark.parametrize(
    ("days", "expected"),
    [((2, 2, 2, 2), [0, 10, 20, 30]), ((2, 1.5, 1, 0), [0, 10]), ((2, 0, 2, 0), [0]), ((-5, 2, 2, 2), [])],
)
def test_time_retention_stops_at_the_first_unexpired_segment(
    days: tuple[float, ...], expected: list[int]
) -> None:
    assert deleted_bases(decide(of_ages(*days), retention_ms=DAY_MS)) == expected


def test_zero_retention_ms_deletes_segments_older_than_now() -> None:
    assert deleted_bases(decide(of_ages(1, 0), retention_ms=0)) == [0]


def test_records_at_or_above_the_high_watermark_are_kept() -> None:
    assert deleted_bases(decide(of_ages(2, 2, 2, 2), upto=39, retention_ms=DAY_MS)) == [0, 10, 20]
    assert deleted_bases(decide(of_ages(2, 2, 2, 2), upto=19, retention_bytes=0)) == [0]


def test_empty_active_segment_is_kept() -> None:
    assert deleted_bases(decide(of_sizes(100, 0), end=10, retention_bytes=0)) == [0]
    assert decide(of_sizes(0), end=0, retention_bytes=0, retention_ms=0) == []


def test_start_offset_size_and_time_rules_apply_in_order() -> None:
    found = decide(of_ages(2, 2, 2, 0), start=12, retention_bytes=200, retention_ms=DAY_MS)
    assert found == [
        RetentionBreach((0,), 10, "log start offset 12 breach"),
        RetentionBreach((10,), 20, "log retention size 200 breach"),
        RetentionBreach((20,), 30, f"log retention time {DAY_MS}ms breach"),
    ]


@pytest.mark.parametrize("policy", [("compact",), ()])
def test_only_the_start_offset_applies_without_the_delete_policy(policy: tuple[str, ...]) -> None:
    found = decide(of_ages(2, 2, 2, 2), start=20, retention_ms=0, retention_bytes=0, cleanup_policy=policy)
    assert deleted_bases(found) == [0, 10]


def test_compact_delete_policy_applies_retention() -> None:
    found = decide(of_ages(2, 2, 2, 2), retention_ms=DAY_MS, cleanup_policy=("compact", "delete"))
    assert deleted_bases(found) == [0, 10, 20, 30]


# Retention on a real log.


def batch(timestamp: int, value: bytes = b"v" * 30, **options: Any) -> bytes:
    return build_batch([Record(0, timestamp, b"k", value)], **options)


def filled(disk: Any, open_log: Callable[..., Log], count: int = 6, **settings: Any) -> Log:
    """Return a log with two records per segment, one epoch per record, and one idempotent producer."""
    log = open_log(disk, segment_bytes=250, **{**UNBOUNDED, **settings})
    for number in range(count):
        records = batch(NOW_MS + number, producer_id=7, producer_epoch=0, base_sequence=number)
        log.append(records, number, NOW_MS)
    return log


def test_emptied_log_keeps_its_end_offset_epoch_and_producers(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = filled(disk, open_log, retention_bytes=0)
    (breach,) = delete_old_segments(log, 6, NOW_MS)
    assert breach.bases == (0, 2, 4)
    assert (log.log_start_offset, log.log_end_offset, log.size_bytes, len(log.segments)) == (6, 6, 0, 1)
    assert (log.epochs.epochs, log.epochs.starts) == ([5], [6])
    assert delete_old_segments(log, 6, NOW_MS) == []
    with pytest.raises(ApiError) as caught:
        log.read(5, 100, 6)
    assert caught.value.code is ErrorCode.OFFSET_OUT_OF_RANGE
    assert log.read(6, 100, 6) == b""
    # The producer state is kept.
    again = batch(NOW_MS, producer_id=7, producer_epoch=0, base_sequence=6)
    assert log.append(again, 5, NOW_MS).base_offset == 6
    log.close()
    log = open_log(disk, clean=True, recovery_point=7)
    assert (log.log_start_offset, log.log_end_offset, first_offsets(log)) == (6, 7, [6])
    assert log.append(again, 5, NOW_MS).duplicate


def test_segment_without_timestamps_expires_by_its_modification_time(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, segment_bytes=250, retention_ms=DAY_MS)
    disk.now_ms = lambda: NOW_MS - 2 * DAY_MS
    for _ in range(2):
        log.append(batch(-1), 0, NOW_MS)
    disk.now_ms = lambda: NOW_MS
    log.append(batch(-1), 0, NOW_MS)
    assert [breach.bases for breach in delete_old_segments(log, 3, NOW_MS)] == [(0,)]


def test_retention_check_does_not_keep_indexes_of_an_idle_log_loaded(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, index_interval_bytes=0, retention_ms=DAY_MS)
    for number in range(20):
        log.append(batch(NOW_MS + number), 0, NOW_MS)
    log.close()
    log = open_log(disk, clean=True, recovery_point=20, retention_ms=DAY_MS)
    assert delete_old_segments(log, 20, NOW_MS + DAY_MS + 19) == []
    assert log.segments[0]._time_index is None
    assert first_offsets(log) == list(range(20))
    assert [breach.bases for breach in delete_old_segments(log, 20, NOW_MS + DAY_MS + 20)] == [(0,)]


def test_deletion_is_retried_after_a_failed_rename(disk: Any, open_log: Callable[..., Log]) -> None:
    log = filled(disk, open_log, retention_bytes=100)
    rename = disk.rename

    def fails(old: str, new: str) -> None:
        if "002.index" in old:
            raise OSError(5, "Input/output error")
        rename(old, new)

    disk.rename = fails
    with pytest.raises(OSError, match="Input/output"):
        delete_old_segments(log, 6, NOW_MS)
    assert (log.log_start_offset, first_offsets(log)) == (4, [4, 5])
    disk.rename = rename
    assert [breach.bases for breach in delete_old_segments(log, 6, NOW_MS)] == [(2,)]
    assert [segment.base_offset for segment in log.segments] == [4]
    log.flush()
    log.abandon()
    log = open_log(disk, recovery_point=6)
    assert (log.log_start_offset, first_offsets(log)) == (4, [4, 5])


class Killed(BaseException):
    """Simulates the death of the process."""


class CrashingDisk:
    """Wraps a disk, and kills the process after `changes_left` more changes."""

    CHANGES = ("rename", "unlink", "mkdir", "atomic_write", "sync_directory")

    def __init__(self, disk: Any, changes_left: int) -> None:
        self._disk, self.changes_left = disk, changes_left

    def open(self, path: str, *, create: bool = False, write: bool = True) -> Any:
        if create:
            self._count_change()
        return self._disk.open(path, create=create, write=write)

    def __getattr__(self, name: str) -> Any:
        if name in self.CHANGES:
            self._count_change()
        return getattr(self._disk, name)

    def _count_change(self) -> None:
        self.changes_left -= 1
        if self.changes_left < 0:
            raise Killed


@pytest.mark.parametrize("settings", [{"retention_bytes": 0}, {"retention_bytes": 130}])
def test_kill_at_any_step_of_a_deletion_leaves_no_gap(
    new_disk: Callable[[], Any], open_log: Callable[..., Log], settings: dict[str, int]
) -> None:
    """The log starts at one of its segment boundaries, and keeps its end offset, producers and epochs."""
    starts = set()
    for changes_left in range(100):
        disk = new_disk()
        filled(disk, open_log).close()
        crashing = CrashingDisk(disk, 1000)
        log = open_log(crashing, clean=True, recovery_point=6, segment_bytes=250, **settings)
        crashing.changes_left = changes_left
        try:
            delete_old_segments(log, 6, NOW_MS)
        except Killed:
            pass
        else:
            break
        after = open_log(disk, recovery_point=6)
        assert after.log_end_offset == 6
        assert after.truncated_bytes == 0
        start = after.log_start_offset
        assert first_offsets(after) == list(range(start, 6))
        assert [after.epochs.epoch_of(offset) for offset in range(start, 6)] == list(range(start, 6))
        assert after.producers.entries[7].batches[-1].last_sequence == 5
        assert not [name for name, _ in disk.listdir("/d/t-0") if name.endswith(".deleted")]
        starts.add(start)
    assert starts == ({0, 2, 4, 6} if settings["retention_bytes"] == 0 else {0, 2, 4})
    assert changes_left > 6


@pytest.mark.parametrize("settings", [{"retention_bytes": 0}, {"retention_ms": 0}])
def test_many_segments_are_deleted_in_bounded_steps(
    disk: Any, open_log: Callable[..., Log], settings: Any
) -> None:
    """The broker does other work between the steps, but a new log start offset applies immediately."""
    one = batch(NOW_MS)
    log = open_log(disk, segment_bytes=len(one), **settings)
    for _ in range(5 * DELETE_BATCH_SIZE):
        log.append(one, 0, NOW_MS)
    end = log.log_end_offset
    log.increment_log_start_offset(2 * DELETE_BATCH_SIZE)
    assert (log.log_start_offset, log.segments[0].base_offset) == (2 * DELETE_BATCH_SIZE, DELETE_BATCH_SIZE)
    assert first_offsets(log)[0] == 2 * DELETE_BATCH_SIZE
    parts = 0
    while found := delete_old_segments(log, end, NOW_MS + 10):
        assert sum(len(breach.bases) for breach in found) <= DELETE_BATCH_SIZE
        parts += 1
    assert parts == 4
    assert (log.log_start_offset, log.log_end_offset, len(log.segments)) == (end, end, 1)
