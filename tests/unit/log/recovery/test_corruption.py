"""Tests of corrupt log files: valid data stays readable, the rest is quarantined, and the loss is logged."""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.log.log import Log
from pykbroker.log.segments.index import TIME_ENTRY_SIZE
from pykbroker.log.segments.segment import CorruptSegmentError
from pykbroker.server.partitions.partition_reads import read_error_code
from pykbroker.testing.simulated.disk import MemoryFile
from tests.support.log.log_contents import first_offsets
from tests.support.log.sample_log import BATCHES, file_data, fill
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

SIZE = len(BATCHES[0])
SMALL = {"segment_bytes": 2 * SIZE}


def take_warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    found = [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]
    caplog.clear()
    return found


def quarantined(disk: Any) -> dict[str, bytes]:
    return {name[7:]: bytes(inode.data) for name, inode in disk.names.items() if name.endswith(".cut")}


@pytest.mark.parametrize("left", [0, 1, SIZE - 1, SIZE, SIZE + 30])
def test_last_segment_truncated_after_clean_shutdown_is_recovered(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture, left: int
) -> None:
    """The clean shutdown marker does not prevent the recovery, and later restarts report no further loss."""
    log = open_log(disk, **SMALL)
    fill(log)
    log.close()
    del file_data(disk, "/d/t-0/00000000000000000018.log")[left:]
    expected = 18 + left // SIZE * 3
    log = open_log(disk, recovery_point=24, **SMALL)
    assert take_warnings(caplog)[-1].startswith(
        f"Log /d/t-0 ends at offset {expected} but was flushed up to offset 24"
    )
    assert first_offsets(log) == list(range(0, expected, 3))
    for _ in range(2):
        log.append(BATCHES[0], 0, 1000)
        log.close()
        log = open_log(disk, recovery_point=log.log_end_offset, **SMALL)
    assert first_offsets(log) == list(range(0, expected + 6, 3))
    assert not take_warnings(caplog)


def test_missing_segments_are_reported(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    log = open_log(disk, **SMALL)
    fill(log)
    log.close()
    for base, left in ((18, 18), (12, 12), (6, 6), (0, 0)):
        disk.unlink(f"/d/t-0/{base:020}.log")
        log = open_log(disk, recovery_point=24, **SMALL)
        assert log.log_end_offset == left
        assert take_warnings(caplog)[-1].startswith(
            f"Log /d/t-0 ends at offset {left} but was flushed up to offset 24"
        )
        log.close()


@pytest.mark.parametrize("claimed", [0, 21, 22, 27])
def test_recovery_point_that_contradicts_the_log_is_ignored(
    disk: Any, open_log: Callable[..., Log], claimed: int
) -> None:
    log = open_log(disk, **SMALL)
    fill(log)
    log.close()
    log = open_log(disk, recovery_point=claimed, **SMALL)
    assert (log.log_end_offset, first_offsets(log)) == (24, list(range(0, 24, 3)))


def test_flipped_bit_truncates_the_log_and_quarantines_the_rest(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    log = open_log(disk, **SMALL)
    fill(log)
    log.abandon()
    damaged = file_data(disk, "/d/t-0/00000000000000000006.log")
    damaged[SIZE + 70] ^= 4
    removed = {
        "00000000000000000009-00000000000000000012.log.cut": bytes(damaged[SIZE:]),
        "00000000000000000012-00000000000000000018.log.cut": bytes(
            file_data(disk, "/d/t-0/00000000000000000012.log")
        ),
        "00000000000000000018-00000000000000000024.log.cut": bytes(
            file_data(disk, "/d/t-0/00000000000000000018.log")
        ),
    }
    log = open_log(disk, **SMALL)
    assert first_offsets(log) == [0, 3, 6]
    assert quarantined(disk) == removed
    (line,) = take_warnings(caplog)
    assert f"Truncated log /d/t-0 to offset 9: no valid batch at byte {SIZE} of 0000000000000" in line
    assert f"{5 * SIZE} bytes (about 15 records). Quarantine files: {', '.join(removed)}" in line
    log.abandon()
    log = open_log(disk, **SMALL)
    assert (first_offsets(log), take_warnings(caplog)) == ([0, 3, 6], [])


def test_quarantine_does_not_overwrite_earlier_files(disk: Any, open_log: Callable[..., Log]) -> None:
    for _ in range(2):
        log = open_log(disk)
        log.append(BATCHES[0], 0, 1000)
        log.abandon()
        file_data(disk)[-1] ^= 1
    assert open_log(disk).log_end_offset == 0
    assert sorted(quarantined(disk)) == [f"{0:020}-{3:020}.log{each}.cut" for each in ("-2", "")]


def test_preallocated_space_is_not_reported_as_loss(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    log = open_log(disk, preallocate=True, segment_bytes=450)
    log.append(BATCHES[0], 0, 1000)
    log.abandon()
    assert open_log(disk, preallocate=True, segment_bytes=450).log_end_offset == 3
    assert (quarantined(disk), take_warnings(caplog)) == ({}, [])


def test_zeroed_records_are_reported_once(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    log = open_log(disk)
    fill(log)
    log.abandon()
    file_data(disk)[-SIZE:] = bytes(SIZE)
    assert open_log(disk).log_end_offset == 21
    (line,) = take_warnings(caplog)
    assert line.startswith(f"Log /d/t-0 ends at offset 21, followed by {SIZE} bytes of zeros")
    open_log(disk).abandon()
    assert (quarantined(disk), take_warnings(caplog)) == ({}, [])


def test_log_opens_when_quarantine_fails_on_full_disk(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    log = open_log(disk)
    fill(log)
    log.abandon()
    file_data(disk)[-1] ^= 1
    disk.capacity = sum(len(inode.data) for inode in disk.names.values())
    assert open_log(disk).log_end_offset == 21
    assert quarantined(disk) == {}
    assert "not written (No space left on device)" in take_warnings(caplog)[0]


def test_failed_quarantine_reports_the_whole_error(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(disk)
    fill(log)
    log.abandon()
    file_data(disk)[-1] ^= 1
    error = OSError(errno.EIO, "Input/output error")
    monkeypatch.setattr(MemoryFile, "pwritev", Mock(side_effect=error))
    assert open_log(disk).log_end_offset == 21
    assert take_warnings(caplog)[0].endswith("Quarantine files: not written (Input/output error)")


def test_start_offset_after_log_end_quarantines_the_records(
    disk: Any, open_log: Callable[..., Log], caplog: pytest.LogCaptureFixture
) -> None:
    """One corrupt digit in a checkpoint must not destroy a log."""
    log = open_log(disk, **SMALL)
    fill(log)
    log.close()
    log = open_log(disk, recovery_point=24, log_start_offset=90, **SMALL)
    assert (log.log_start_offset, log.log_end_offset) == (90, 90)
    assert sum(map(len, quarantined(disk).values())) == 8 * SIZE
    assert "before the log start offset 90" in take_warnings(caplog)[0]


def test_batches_around_corruption_are_readable_without_indexes(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    log = open_log(disk, segment_bytes=4 * SIZE)
    fill(log)
    log.close()
    file_data(disk, "/d/t-0/00000000000000000000.log")[SIZE : 2 * SIZE] = bytes(SIZE)
    disk.unlink("/d/t-0/00000000000000000000.index")
    log = open_log(disk, recovery_point=24)
    assert [len(log.read(offset, SIZE, 24)) for offset in (0, 6, 9)] == [SIZE] * 3
    with pytest.raises(OSError, match="no record batch"):
        log.read(3, SIZE, 24)
    assert log.segments[0].largest_timestamp() == 1032


def test_reader_gets_every_batch_before_a_corrupt_one(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk)
    fill(log)
    file_data(disk, "/d/t-0/00000000000000000000.log")[2 * SIZE : 3 * SIZE] = bytes(SIZE)
    assert [len(log.read(offset, 4 * SIZE, log.log_end_offset)) for offset in (0, 3)] == [SIZE, SIZE]
    with pytest.raises(CorruptSegmentError) as caught:
        log.read(6, 4 * SIZE, log.log_end_offset)
    assert read_error_code(caught.value) is ErrorCode.CORRUPT_MESSAGE
    assert read_error_code(OSError(errno.EIO, "Input/output error")) is ErrorCode.KAFKA_STORAGE_ERROR


@pytest.mark.parametrize("timestamps", [[10, 20, 30, 900], [10, 20, 900, 30, 40]], ids=["last", "middle"])
def test_truncated_time_index_does_not_expire_a_segment_early(
    disk: Any, open_log: Callable[..., Log], timestamps: list[int]
) -> None:
    log = open_log(disk, index_interval_bytes=0)
    for timestamp in timestamps:
        log.append(build_batch([Record(0, timestamp, None, b"x")]), 0, 1000)
    log.close()
    del file_data(disk, "/d/t-0/00000000000000000000.timeindex")[TIME_ENTRY_SIZE:]
    segment = open_log(disk, recovery_point=len(timestamps), index_interval_bytes=0).segments[0]
    assert segment.largest_timestamp() == 900
