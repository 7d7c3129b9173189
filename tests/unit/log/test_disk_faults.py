"""Tests of full and failing disks: no partial batch is stored, and the log resumes when space is freed."""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.log.directories.log_closing import close_logs
from pykbroker.log.flushing.flush import run_sequentially
from pykbroker.log.log import Log
from tests.support.log.log_contents import first_offsets, log_summary
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 1000 + i, b"k", b"v" * 30) for i in range(3)])


def used(disk: Any) -> int:
    return sum(len(inode.data) for inode in disk.names.values())


@pytest.mark.parametrize("free_bytes", [0, 1, 15, 16, 17, 60, 61, len(BATCH) - 1])
def test_full_disk_stores_no_part_of_the_batch(
    disk: Any, open_log: Callable[..., Log], free_bytes: int
) -> None:
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    before = log_summary(log)
    disk.capacity = used(disk) + free_bytes
    for _ in range(3):
        with pytest.raises(OSError, match="space") as caught:
            log.append(BATCH, 0, 1000)
        assert caught.value.errno == errno.ENOSPC
    assert log_summary(log) == before
    assert len(disk.names["/d/t-0/00000000000000000000.log"].data) == len(BATCH)
    assert first_offsets(log) == [0]
    disk.capacity = None
    assert log.append(BATCH, 0, 1000).base_offset == 3
    assert first_offsets(log) == [0, 3]
    log.abandon()
    assert open_log(disk).log_end_offset == 6


def test_torn_write_is_truncated_before_the_next_append(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    disk.capacity = used(disk) + 100
    disk.truncate_fails = True
    for cause in "space", "Input/output":  # The failed truncation must not hide that the disk is full.
        with pytest.raises(OSError, match=cause):
            log.append(BATCH, 0, 1000)
    assert first_offsets(log) == [0]
    disk.truncate_fails, disk.capacity = False, None
    log.append(BATCH, 0, 1000)
    assert first_offsets(log) == [0, 3]
    assert len(disk.names["/d/t-0/00000000000000000000.log"].data) == 2 * len(BATCH)


@pytest.mark.parametrize("free_bytes", range(0, 200, 8))
def test_full_disk_during_a_roll_loses_and_duplicates_nothing(
    disk: Any, open_log: Callable[..., Log], free_bytes: int
) -> None:
    """The disk fills up at the indexes, the snapshot, the new file or the batch."""
    options = {"segment_bytes": 2 * len(BATCH), "index_interval_bytes": 10}
    log = open_log(disk, **options)
    log.append(BATCH, 0, 1000)
    log.append(BATCH, 0, 1000)
    disk.capacity = used(disk) + free_bytes
    with pytest.raises(OSError, match="space"):
        log.append(BATCH, 0, 1000)
    assert log.log_end_offset == 6
    disk.capacity = None
    for _ in range(4):
        log.append(BATCH, 0, 1000)
    expected = list(range(0, 18, 3))
    assert first_offsets(log) == expected
    log.abandon()
    log = open_log(disk, **options)
    assert (first_offsets(log), log.truncated_bytes) == (expected, 0)


def test_idempotent_batch_rejected_by_full_disk_is_not_a_duplicate(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    first, second = (
        build_batch([Record(0, 1, None, b"x")], producer_id=4, producer_epoch=0, base_sequence=n)
        for n in (0, 1)
    )
    log.append(first, 0, 1000)
    disk.capacity = used(disk)
    with pytest.raises(OSError, match="space"):
        log.append(second, 0, 1000)
    disk.capacity = None
    appended = log.append(second, 0, 1000)
    assert (appended.base_offset, appended.duplicate) == (1, False)


def test_failed_fsync_rejects_further_appends(disk: Any, open_log: Callable[..., Log]) -> None:
    """The kernel may have dropped the dirty pages, so later records would follow a hole."""
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    disk.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        log.flush()
    disk.fsync_fails = False
    with pytest.raises(OSError, match="earlier disk error"):
        log.append(BATCH, 0, 1000)
    assert log.recovery_point == 0
    assert first_offsets(log) == [0]
    log.close()
    assert open_log(disk).log_end_offset == 3


def test_flush_without_file_descriptors_is_retriable_but_close_is_unclean(
    disk: Any, open_log: Callable[..., Log], monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    error = OSError(errno.EMFILE, "too many")
    monkeypatch.setattr(type(disk), "sync_directory", Mock(side_effect=[error, None, error]))
    with pytest.raises(OSError, match="too many"):
        log.flush()
    assert (log.recovery_point, log.append(BATCH, 0, 1000).base_offset) == (0, 3)
    log.flush()
    assert log.recovery_point == 6
    assert close_logs([log], run_sequentially) == [error]


def test_concurrent_flush_covers_the_records_at_its_start(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, segment_bytes=2 * len(BATCH))
    for _ in range(3):
        log.append(BATCH, 0, 1000)
    job = log.begin_flush()
    assert job is not None
    for _ in range(3):
        log.append(BATCH, 0, 1000)
    job.run()
    log.end_flush(job)
    assert (log.recovery_point, log.log_end_offset) == (9, 18)
    log.flush()
    assert log.recovery_point == 18
    assert log.begin_flush() is None


def test_flush_does_not_cover_records_appended_after_truncation(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk)
    for _ in range(4):
        log.append(BATCH, 0, 1000)
    job = log.begin_flush()
    assert job is not None
    job.run()
    log.truncate_to(3)
    for _ in range(2):
        log.append(BATCH, 1, 1000)
    log.end_flush(job)
    assert log.recovery_point <= 3
    log.flush()
    assert log.recovery_point == log.log_end_offset == 9


def test_close_during_flush_keeps_pinned_files_open(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    job = log.begin_flush()
    assert job is not None
    log.abandon()
    assert disk.open_files > 0
    job.run()
    log.end_flush(job)
    assert disk.open_files == 0


def test_closed_log_does_not_reopen_its_files(disk: Any, open_log: Callable[..., Log]) -> None:
    """The path may belong to a recreated topic by then."""
    old = open_log(disk)
    old.append(BATCH, 0, 1000)
    old.abandon()
    open_log(disk)
    with pytest.raises(OSError, match="closed"):
        old.append(BATCH, 0, 1000)


def test_log_is_recovered_and_read_on_full_disk(disk: Any, open_log: Callable[..., Log]) -> None:
    """The files that recovery could not write are written once there is free space."""
    options = {"segment_bytes": 2 * len(BATCH), "index_interval_bytes": 10}
    log = open_log(disk, **options)
    for epoch in range(7):
        log.append(BATCH, epoch, 1000)
    log.abandon()
    for name in [name for name in disk.names if not name.endswith(".log")]:
        disk.unlink(name)
    disk.capacity = used(disk)
    log = open_log(disk, **options)
    expected = list(range(0, 21, 3))
    assert first_offsets(log) == expected
    with pytest.raises(OSError, match="space"):
        log.append(BATCH, 7, 1000)
    assert first_offsets(log) == expected
    disk.capacity = None
    log.append(BATCH, 7, 1000)
    log.close()
    log = open_log(disk, clean=True, recovery_point=24, **options)
    assert first_offsets(log) == [*expected, 21]
    assert log.epochs.epochs == list(range(8))
    assert log.truncated_bytes == 0


def test_log_that_truncated_nothing_resumes_when_space_is_freed(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """A follower with a full disk drops an epoch without records. It must be able to rejoin the ISR later."""
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    log.assign_epoch(1)
    disk.capacity = used(disk)
    with pytest.raises(OSError, match="space"):
        log.truncate_to(3)
    disk.capacity = None
    log.append(BATCH, 2, 1000)
    log.flush()
    log.abandon()
    log = open_log(disk)
    assert first_offsets(log) == [0, 3]
    assert log.epochs.epochs == [0, 2]


def test_follower_drops_epochs_of_batches_rejected_by_full_disk(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Otherwise the follower would appear to agree with its leader beyond its log end offset."""
    leader, follower = open_log(type(disk)()), open_log(disk)
    for epoch in (0, 3, 5):
        leader.assign_epoch(epoch)
        leader.append(BATCH, epoch, 1000)
    records = leader.read(0, 10_000, leader.log_end_offset)
    disk.capacity = used(disk) + len(BATCH)
    with pytest.raises(OSError, match="space"):
        follower.append_as_follower(records, 1000)
    assert (follower.log_end_offset, follower.epochs.epochs) == (0, [])
    disk.capacity = None
    follower.append_as_follower(records, 1000)
    assert follower.epochs.epochs == leader.epochs.epochs == [0, 3, 5]


def test_failed_truncation_rejects_further_appends(disk: Any, open_log: Callable[..., Log]) -> None:
    """Records appended to a segment that was renamed for deletion would be lost at the next startup."""
    options = {"segment_bytes": 2 * len(BATCH)}
    log = open_log(disk, **options)
    for _ in range(5):
        log.append(BATCH, 0, 1000)
    disk.renames_left = 1
    with pytest.raises(OSError, match="space"):
        log.truncate_to(5)
    disk.renames_left = None
    with pytest.raises(OSError, match="earlier disk error"):
        log.append(BATCH, 0, 1000)
    log.abandon()
    log = open_log(disk, **options)
    log.truncate_to(5)
    log.append(BATCH, 0, 1000)
    assert first_offsets(log) == [0, 3]
