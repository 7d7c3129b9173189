"""Recovery after a failed fsync, whose writes stay readable although no later fsync covers them."""

from __future__ import annotations

import errno
from collections.abc import Callable
from unittest.mock import Mock

import pytest

from pykbroker.base.machine.dropped_writes import CHUNK_BYTES, TAIL_BYTES
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk, MemoryFile, failure
from tests.support.log.log_contents import first_offsets
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

OpenLog = Callable[..., Log]
SEGMENT = "/d/t-0/00000000000000000000.log"
BATCH = build_batch([Record(0, 1000, None, b"v" * 100)])
LARGE_BATCH = build_batch([Record(0, 1000, None, b"v" * (CHUNK_BYTES // 5))])


def abort_transaction(log: Log, epoch: int) -> None:
    """Append a record and its abort marker in a leader epoch, which changes every file of the log."""
    offset = log.log_end_offset
    batch = build_batch(
        [Record(0, 1000 + offset, None, b"v")],
        producer_id=offset,
        producer_epoch=0,
        base_sequence=0,
        attributes=TRANSACTIONAL_BIT,
    )
    log.append(batch, epoch, 1000)
    marker = build_marker(EndMarker(False, 0), offset, 0, 1000)
    log.append_as_follower(log.log_end_offset.to_bytes(8) + marker[8:], 1000)


def fail_flush(disk: MemoryDisk, log: Log, flush: Callable[[Log], None] = Log.flush) -> None:
    disk.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        flush(log)
    disk.fsync_fails = False
    log.abandon()


def lost_files(disk: MemoryDisk) -> list[str]:
    """Return the files that a power cut would change."""
    surviving = disk.after_crash().contents()
    return [path for path, content in disk.contents().items() if surviving.get(path) != content]


def count_written(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that receives the size of each later write."""
    sizes: list[int] = []
    write = MemoryFile.pwritev

    def counting_write(file: MemoryFile, buffers: list[bytes], size: int, position: int) -> None:
        sizes.append(size)
        write(file, buffers, size, position)

    monkeypatch.setattr(MemoryFile, "pwritev", counting_write)
    return sizes


@pytest.mark.parametrize("interruption", [None, "kill", "failed flush"])
@pytest.mark.parametrize("flush", [Log.flush, Log.close])
@pytest.mark.parametrize("rolls", [0, 2])
@pytest.mark.parametrize("has_flushed_start", [False, True])
def test_every_file_is_durable_after_recovery_and_a_flush(
    disk: MemoryDisk,
    open_log: OpenLog,
    has_flushed_start: bool,
    rolls: int,
    flush: Callable[[Log], None],
    interruption: str | None,
) -> None:
    def reopen(log: Log) -> Log:
        return open_log(disk, recovery_point=log.recovery_point, index_interval_bytes=1)

    log = open_log(disk, index_interval_bytes=1)
    log.set_topic_id(b"i" * 16)
    if has_flushed_start:
        abort_transaction(log, 0)
        log.close()
        log = reopen(log)
    abort_transaction(log, 1)
    for _ in range(rolls):
        log.roll_segment(log.log_end_offset, 1000)
        abort_transaction(log, 2)
    end_offset = log.log_end_offset
    fail_flush(disk, log, flush)

    log = reopen(log)
    if interruption == "kill":
        log.abandon()
        log = reopen(log)
    elif interruption == "failed flush":
        fail_flush(disk, log)
        log = reopen(log)
    log.close()

    assert log.recovery_point == end_offset
    assert lost_files(disk) == []


def test_snapshot_before_the_first_segment_is_durable_after_recovery(
    disk: MemoryDisk, open_log: OpenLog
) -> None:
    """It has the only state of the producers whose records were deleted."""
    log = open_log(disk)
    abort_transaction(log, 0)
    log.roll_segment(2, 1000)
    log.increment_log_start_offset(2)
    log.append(BATCH, 0, 1000)
    fail_flush(disk, log)

    open_log(disk, log_start_offset=2).flush()

    assert disk.is_synced("/d/t-0/00000000000000000002.snapshot")


def test_rebuilt_transaction_index_is_rebuilt_again_after_its_failed_fsync(
    disk: MemoryDisk, open_log: OpenLog
) -> None:
    log = open_log(disk)
    abort_transaction(log, 0)
    log.roll_segment(2, 1000)
    log.append(BATCH, 0, 1000)
    log.close()
    for suffix in (".index", ".timeindex", ".txnindex"):
        disk.unlink(SEGMENT.replace(".log", suffix))
    disk.fsync_fails = True
    log = open_log(disk, recovery_point=3)
    disk.fsync_fails = False
    assert log.aborted_transactions(0, 3) == [(0, 0)]
    log.abandon()

    open_log(disk, recovery_point=3).close()

    assert open_log(disk.after_crash(), recovery_point=3).aborted_transactions(0, 3) == [(0, 0)]


def test_long_unflushed_log_is_durable_after_recovery(disk: MemoryDisk, open_log: OpenLog) -> None:
    log = open_log(disk)
    for _ in range(7):
        log.append(LARGE_BATCH, 0, 1000)
    fail_flush(disk, log)

    open_log(disk).flush()

    assert first_offsets(open_log(disk.after_crash())) == [*range(7)]


def test_recovery_after_a_kill_rewrites_only_the_tail_and_keeps_the_modification_time(
    disk: MemoryDisk, open_log: OpenLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(disk)
    for _ in range(7):
        log.append(LARGE_BATCH, -1, 1000)
    log.abandon()
    disk.set_modified_ms(SEGMENT, 5000)
    written = count_written(monkeypatch)

    open_log(disk)

    assert written == [TAIL_BYTES]
    assert disk.modified_ms(SEGMENT) == 5000


def test_recovery_rewrites_no_flushed_batch(
    disk: MemoryDisk, open_log: OpenLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(disk)
    for _ in range(3):
        log.append(BATCH, -1, 1000)
    log.abandon()
    written = count_written(monkeypatch)

    open_log(disk, recovery_point=2)

    assert written == [len(BATCH)]


@pytest.mark.parametrize("has_dropped_writes", [False, True])
def test_log_opens_on_a_full_copy_on_write_disk_and_fails_only_if_writes_were_dropped(
    disk: MemoryDisk, open_log: OpenLog, monkeypatch: pytest.MonkeyPatch, has_dropped_writes: bool
) -> None:
    log = open_log(disk)
    log.append(BATCH, 0, 1000)
    if has_dropped_writes:
        fail_flush(disk, log)
    log.abandon()
    monkeypatch.setattr(MemoryFile, "pwritev", Mock(side_effect=failure(errno.ENOSPC)))

    log = open_log(disk)

    assert first_offsets(log) == [0]
    assert (log.failure is not None) == has_dropped_writes
    assert log.recovery_point == 0
