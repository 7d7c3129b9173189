"""Tests of large batches, which a worker thread writes to a temporary file before they are appended."""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import Any

import pytest

from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import header_of
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.log_contents import log_summary, segment_bases
from wire.records.batch import PREFIX_SIZE, iterate_batches, verify_crc
from wire.records.record import Record, build_batch

SMALL = build_batch([Record(0, 1000, b"k", b"v")])
LARGE = 500  # the lowered threshold for a large batch, in bytes


def large(**options: Any) -> bytes:
    return build_batch([Record(0, 1000, b"k", bytes(LARGE))] * 2, **options)


@pytest.fixture(autouse=True)
def _lower_large_batch_threshold(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.log.log.LARGE_BATCH_BYTES", LARGE)


def append(log: Log, records: bytes, now_ms: int = 2000) -> int:
    """Append as the Produce handler does, and return the base offset."""
    checked = log.validate_in_thread(records, header_of(records), now_ms)
    return log.append(records, 3, now_ms + 5, checked=checked).base_offset


def append_errno(log: Log, records: bytes) -> int | None:
    """Return the errno with which an append fails, or None if it succeeds."""
    try:
        append(log, records)
    except OSError as error:
        return error.errno
    return None


def offsets(log: Log) -> list[int]:
    found: list[int] = []
    offset = log.log_start_offset
    while data := log.read(offset, 1, 1 << 62):
        for position, header in iterate_batches(data):
            verify_crc(data, header, position)
            assert header.partition_leader_epoch == 3
            found.append(header.base_offset)
            offset = header.next_offset
    return found


def names(disk: MemoryDisk) -> list[str]:
    return sorted(name for name, _ in disk.listdir("/d/t-0") if name.endswith((".log", ".tmp")))


def test_large_batch_starts_a_new_segment(disk: MemoryDisk, open_log: Callable[..., Log]) -> None:
    """It replaces an empty active segment. Later small batches are appended to the same segment."""
    log = open_log(disk)
    assert [append(log, each) for each in (large(), SMALL, large(), large(), SMALL)] == [0, 2, 3, 5, 7]
    assert segment_bases(log) == [0, 3, 5]
    assert offsets(log) == [0, 2, 3, 5, 7]
    assert names(disk) == [f"{base:020d}.log" for base in (0, 3, 5)]
    log.flush()
    for found in (disk.after_crash(), disk.after_kill()):
        again = open_log(found, recovery_point=8)
        assert (offsets(again), again.truncated_bytes) == ([0, 2, 3, 5, 7], 0)


def test_large_batch_segment_is_preallocated_and_trimmed(
    disk: MemoryDisk, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, preallocate=True, segment_bytes=4096)
    append(log, large())
    assert disk.size(log.segments[0].handle.path) == 4096
    append(log, SMALL)
    append(log, large())
    assert disk.size(log.segments[0].handle.path) == log.segments[0].size
    assert offsets(log) == [0, 2, 3]


def test_returned_log_append_time_equals_the_stored_one(
    disk: MemoryDisk, open_log: Callable[..., Log]
) -> None:
    """Time passes between the validation and the append."""
    log = open_log(disk, message_timestamp_type="LogAppendTime")
    for records in (large(), SMALL):
        checked = log.validate_in_thread(records, header_of(records), 2000)
        assert log.append(records, 3, 2005, checked=checked).log_append_time_ms == 2000
    assert [header.max_timestamp for _, header in iterate_batches(log.read(0, 1 << 20, 3))] == [2000, 2000]


def test_rejected_or_abandoned_batch_leaves_no_file(disk: MemoryDisk, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    first = large(producer_id=4, producer_epoch=0, base_sequence=0)
    assert append(log, first) == 0
    before, files = log_summary(log), names(disk)
    assert append(log, first) == 0  # a duplicate
    with pytest.raises(ApiError, match="sent sequence 7"):
        append(log, large(producer_id=4, producer_epoch=0, base_sequence=7))
    log.validate_in_thread(large(), header_of(large()), 2000)  # The client disconnects before the append.
    assert (log_summary(log), names(disk)) == (before, files)


@pytest.mark.parametrize("free_bytes", [0, 1, 17, 600, 1080, 1081, 1092, 1102])
def test_full_disk_stores_no_part_of_a_large_batch(
    disk: MemoryDisk, open_log: Callable[..., Log], free_bytes: int
) -> None:
    """The disk fills up either in the temporary file or during the segment roll."""
    log = open_log(disk)
    before = [append(log, SMALL)]
    disk.capacity = disk.used_bytes + free_bytes
    assert append_errno(log, large()) == errno.ENOSPC
    assert offsets(log) == before
    assert not [name for name in names(disk) if name.startswith("batch")]
    disk.capacity = None
    expected = [*before, append(log, large()), append(log, SMALL)]
    assert offsets(log) == expected
    assert offsets(open_log(disk.after_kill())) == expected


def test_log_stays_usable_after_a_failed_rename(disk: MemoryDisk, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    append(log, SMALL)
    log.epochs.save()
    disk.renames_left = 1  # Only the producer snapshot is renamed.
    assert append_errno(log, large()) == errno.ENOSPC
    disk.renames_left = None
    assert [append(log, SMALL), append(log, large())] == [1, 2]
    assert offsets(log) == [0, 1, 2]


def test_recovery_removes_a_leftover_batch_file(disk: MemoryDisk, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    append(log, SMALL)
    checked = log.validate_in_thread(large(), header_of(large()), 2000)
    found = disk.after_kill()
    assert [name for name in names(found) if name.endswith(".tmp")]
    assert offsets(open_log(found)) == [0]
    assert names(found) == [f"{0:020d}.log"]
    del checked


@pytest.mark.parametrize("preallocate", [False, True])
def test_recovery_truncates_a_large_batch_whose_prefix_was_lost(
    disk: MemoryDisk, open_log: Callable[..., Log], preallocate: bool
) -> None:
    """A power cut keeps the rename and the first write to the file, and loses the write of the prefix."""
    settings = {"preallocate": preallocate, "segment_bytes": 4096}
    log = open_log(disk, **settings)
    append(log, SMALL)
    log.flush()
    append(log, large())
    found = disk.after_kill()
    found.inode(log.segments[-1].handle.path).data[:PREFIX_SIZE] = bytes(PREFIX_SIZE)

    recovered = open_log(found, recovery_point=log.recovery_point, **settings)

    assert offsets(recovered) == [0]
    assert any(path.endswith(".cut") for path in found.names)
    assert append(recovered, large()) == 1
    assert offsets(recovered) == [0, 1]


def test_batch_prepared_before_a_log_directory_move_is_appended(
    disk: MemoryDisk, open_log: Callable[..., Log]
) -> None:
    """The log appends the copy in memory instead of the file."""
    old = open_log(disk)
    checked = old.validate_in_thread(large(), header_of(large()), 2000)
    log = Log.open(disk, "/other/t-0", "t", 0, old.settings, 2000)
    assert log.append(large(), 3, 2000, checked=checked).base_offset == 0
    assert offsets(log) == [0]


def test_follower_appends_a_prepared_file_only_at_the_expected_offset(
    disk: MemoryDisk, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    batches = b"".join(large(base_offset=base, leader_epoch=3) for base in (0, 2)) + SMALL[:-1]
    file = log.write_large_batches(batches, 0)
    log.append_as_follower(batches, 2000, file)
    assert (offsets(log), log.epochs.latest, log.log_end_offset) == ([0, 2], 3, 4)
    batches = large(base_offset=4, leader_epoch=3)
    file = log.write_large_batches(batches, 4)
    log.append_as_follower(batches, 2000)
    with pytest.raises(ApiError, match="cannot follow"):
        log.append_as_follower(batches, 2000, file)  # The log has grown since the file was written.
    assert log.write_large_batches(batches, 6) is None


def test_follower_appends_large_batches_after_an_offset_gap(
    disk: MemoryDisk, open_log: Callable[..., Log]
) -> None:
    """Compaction left the gap in the leader's log. The first segment must not start above the log start offset."""
    log = open_log(disk, cleanup_policy=("compact",))
    for base in (40, 50):
        batches = large(base_offset=base, leader_epoch=3)
        log.append_as_follower(batches, 2000, log.write_large_batches(batches, log.log_end_offset))
    assert (log.log_start_offset, segment_bases(log), offsets(log)) == (0, [0, 42], [40, 50])


def test_segment_of_a_large_batch_stays_preallocated(disk: MemoryDisk, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, preallocate=True, segment_bytes=10_000)
    for batch in (SMALL, large(), SMALL):
        append(log, batch)
        assert disk.size(log.segments[-1].handle.path) == 10_000
