"""A segment's cache of the positions at which recent reads ended."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

import pytest

from pykbroker.log.log import Log
from pykbroker.log.segments.segment import MAX_CACHED_POSITIONS, BatchPosition, LogSegment
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.records.batch import iterate_batches
from wire.records.record import Record, build_batch

NOW_MS = 1000


def batch_at(offset: int) -> bytes:
    return build_batch([Record(0, NOW_MS, b"k", b"v")], base_offset=offset, leader_epoch=0)


@pytest.fixture
def lookups(monkeypatch: pytest.MonkeyPatch) -> Counter[int]:
    """Count the index lookups, each of which also reads batch headers from the file, by offset."""
    counts: Counter[int] = Counter()
    locate = LogSegment.locate

    def counting_locate(segment: LogSegment, offset: int) -> BatchPosition | None:
        counts[offset] += 1
        return locate(segment, offset)

    monkeypatch.setattr(LogSegment, "locate", counting_locate)
    return counts


def test_readers_at_the_same_offset_share_one_cached_position(
    disk: MemoryDisk, open_log: Callable[..., Log], lookups: Counter[int]
) -> None:
    log = open_log(disk)
    for offset in range(3 * MAX_CACHED_POSITIONS):
        log.append_as_follower(batch_at(offset), NOW_MS)
        for _ in range(5):
            assert log.read(offset, 1000, offset + 1) == batch_at(offset)
    assert set(lookups) == {0}


def test_read_up_to_the_high_watermark_reuses_the_position_of_a_follower(
    disk: MemoryDisk, open_log: Callable[..., Log], lookups: Counter[int]
) -> None:
    log = open_log(disk)
    for offset in range(10):
        log.append_as_follower(batch_at(offset), NOW_MS)
        assert log.read(offset, 1000, log.log_end_offset) == batch_at(offset)
        if offset:
            assert log.read(offset - 1, 1000, offset) == batch_at(offset - 1)
    assert set(lookups) == {0}


def test_cache_evicts_its_oldest_position(
    disk: MemoryDisk, open_log: Callable[..., Log], lookups: Counter[int]
) -> None:
    log = open_log(disk)
    for offset in range(MAX_CACHED_POSITIONS + 1):
        log.append_as_follower(batch_at(offset), NOW_MS)
        log.read(offset, 1000, offset + 1)
    assert log.read(2, 1, log.log_end_offset) == batch_at(2)
    assert log.read(1, 1, log.log_end_offset) == batch_at(1)
    assert set(lookups) == {0, 1}


def test_truncation_into_a_gap_between_segments_clears_cached_positions(
    disk: MemoryDisk, open_log: Callable[..., Log]
) -> None:
    """The truncation removes nothing from the first segment, but new batches then take the offsets of the gap."""
    log = open_log(disk)
    log.append_as_follower(batch_at(0), NOW_MS)
    log.roll_segment(5, NOW_MS)
    log.append_as_follower(batch_at(5), NOW_MS)
    assert log.read(0, 1000, 6) == batch_at(0)
    log.truncate_to(3)
    for offset in range(1, 7):
        log.append_as_follower(batch_at(offset), NOW_MS)
    assert [header.base_offset for _, header in iterate_batches(log.read(5, 1000, 7))] == [5, 6]
