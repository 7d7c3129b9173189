"""A read is verified together with its neighbours, and a healthy log never causes a finding."""

from __future__ import annotations

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.log import Log
from pykbroker.log.segments.segment import CorruptSegmentError
from pykbroker.log.state.trusted_offsets import SAMPLE_INTERVAL_MS, TRUST_MS, TrustedOffsets
from pykbroker.log.verification import read_check
from pykbroker.log.verification.read_check import ReadCheck
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.sample_log import BATCHES, file_data
from wire.records.batch import iterate_batches

SIZE = len(BATCHES[0])
CONSECUTIVE = range(0, 36, 3)
COMPACTED = [2, 5, 20, 23, 40, 50, 53, 70, 80, 83, 86, 99]
PER_SEGMENT = 6


def log_with(offsets, index_interval=4096):
    disk = MemoryDisk()
    disk.mkdir("/d")
    settings = TopicSettings(segment_bytes=PER_SEGMENT * SIZE, index_interval_bytes=index_interval)
    log = Log.open(disk, "/d/t-0", "t", 0, settings, 0)
    for offset in offsets:
        log.append_as_follower(offset.to_bytes(8) + BATCHES[0][8:], 0)
    return disk, log


def begin(log, offset, max_bytes=1 << 20, max_in_memory=0):
    records = log.read_or_slice(offset, max_bytes, log.log_end_offset, max_in_memory=max_in_memory)
    return ReadCheck(log, offset, records)


def consume(log, offset, max_bytes, max_in_memory):
    """Return the base offsets that a consumer gets, and whether it then fails."""
    offsets = []
    while offset < log.log_end_offset:
        try:
            check = begin(log, offset, max_bytes, max_in_memory)
        except CorruptSegmentError:
            return offsets, True
        for _, header in iterate_batches(bytes(check.finish(0))):
            offsets.append(header.base_offset)
            offset = header.next_offset
        if check.error is not None:
            return offsets, True
    return offsets, False


any_read = pytest.mark.parametrize(
    ("max_bytes", "max_in_memory", "index_interval"),
    [(1, None, 0), (1, 0, 4096), (2 * SIZE, 0, SIZE), (2 * SIZE, None, 4096), (1 << 20, 0, 0)],
)


@any_read
@pytest.mark.parametrize("offsets", [CONSECUTIVE, COMPACTED])
def test_healthy_log_is_read_from_any_offset(offsets, max_bytes, max_in_memory, index_interval):
    _, log = log_with(offsets, index_interval)
    for start in range(log.log_end_offset):
        expected = [offset for offset in offsets if offset + 3 > start]
        assert consume(log, start, max_bytes, max_in_memory) == (expected, False)


@any_read
@pytest.mark.parametrize("number", range(len(CONSECUTIVE) - 1))
def test_consumer_stops_exactly_at_a_changed_offset(number, max_bytes, max_in_memory, index_interval):
    for bit in 0, 1, 2, 3, 4, 7:
        disk, log = log_with(CONSECUTIVE, index_interval)
        segment = log.segments[number // PER_SEGMENT]
        file_data(disk, segment.handle.path)[number % PER_SEGMENT * SIZE + 7] ^= 1 << bit
        assert consume(log, 0, max_bytes, max_in_memory) == (list(CONSECUTIVE[:number]), True)


@any_read
def test_consumer_can_continue_after_a_damaged_batch(max_bytes, max_in_memory, index_interval):
    disk, log = log_with(CONSECUTIVE, index_interval)
    file_data(disk)[3 * SIZE - 1] ^= 1
    assert consume(log, 0, max_bytes, max_in_memory) == ([0, 3], True)
    assert consume(log, 10, max_bytes, max_in_memory) == (list(CONSECUTIVE[3:]), False)


def test_truncation_during_the_check_is_no_finding(monkeypatch):
    monkeypatch.setattr(read_check, "STEP_BYTES", SIZE)
    monkeypatch.setattr(read_check, "CHUNK_BYTES", SIZE)
    _, log = log_with(CONSECUTIVE)
    check = begin(log, 0)
    assert check.step()
    log.truncate_to(6)
    assert check.finish(0) == b""
    assert check.error is None


def test_finding_in_a_removed_segment_is_dropped():
    disk, log = log_with(CONSECUTIVE)
    file_data(disk)[SIZE - 1] ^= 1
    check = begin(log, 0)
    log.increment_log_start_offset(18)
    assert check.finish(0) == b""
    assert check.error is None


def test_only_recent_writes_are_trusted():
    trusted = TrustedOffsets()
    assert not trusted.is_just_written(99, 100, 0)
    assert trusted.is_just_written(100, 180, SAMPLE_INTERVAL_MS)
    assert not trusted.is_just_written(179, 200, TRUST_MS)
    assert trusted.is_just_written(180, 200, TRUST_MS)
    assert not trusted.is_just_written(200, 210, 3 * TRUST_MS)


def test_verified_range_expires_although_it_grows():
    trusted = TrustedOffsets()
    trusted.add_verified(range(10, 20), 0)
    trusted.add_verified(range(20, 30), TRUST_MS - 1)
    assert trusted.is_just_verified(range(15, 30), TRUST_MS - 1)
    assert not trusted.is_just_verified(range(15, 31), TRUST_MS - 1)
    assert not trusted.is_just_verified(range(9, 30), TRUST_MS - 1)
    assert not trusted.is_just_verified(range(15, 30), TRUST_MS)
