"""Logs whose files lose their end or reject changes, while the log is open or closed."""

from __future__ import annotations

import errno
from contextlib import suppress
from unittest.mock import Mock

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.directories.log_discovery import find_logs
from pykbroker.log.log import Log
from pykbroker.log.segments import batch_scan, quarantine
from pykbroker.log.state.producers import CRC_FROM, SNAPSHOT_HEAD, CorruptSnapshot, ProducerStateManager
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.records.batch import crc32c
from wire.records.record import Record, build_batch

COUNT, TOPIC_ID = 5, bytes(range(16))


def batch(producer_id: int) -> bytes:
    return build_batch([Record(0, 1, None, b"v")], producer_id=producer_id, producer_epoch=0, base_sequence=0)


SIZE = len(batch(0))


def open_log(disk: MemoryDisk, batches_per_segment: int = 10, path: str = "/d/t-0", **options: int) -> Log:
    return Log.open(disk, path, "t", 0, TopicSettings(segment_bytes=batches_per_segment * SIZE), 1, **options)


def append(log: Log, first_id: int, count: int) -> Log:
    for producer_id in range(first_id, first_id + count):
        log.append(batch(producer_id), 0, 1)
    return log


@pytest.mark.parametrize("lost", [1, SIZE - 1, SIZE, SIZE + 20, 2 * SIZE - 50])
def test_open_log_returns_complete_batches_or_an_error(monkeypatch: pytest.MonkeyPatch, lost: int) -> None:
    monkeypatch.setattr(batch_scan, "SCAN_CHUNK_BYTES", SIZE - 1)
    log = append(open_log(disk := MemoryDisk()), 0, COUNT)
    file, data = log.segments[0].handle.open(), log.read(0, 10_000, COUNT)
    file.truncate(len(data) - lost)
    intact = (len(data) - lost) // SIZE
    for offset in range(COUNT):
        for max_bytes, min_one, max_in_memory in (
            (1, False, None),
            (1, True, None),
            (SIZE, False, 0),
            (10_000, True, 0),
            (10_000, True, None),
        ):
            found = None
            with suppress(OSError):
                found = bytes(log.read_or_slice(offset, max_bytes, COUNT, min_one, max_in_memory))
            if max_bytes == 1 and not min_one:
                assert found == b"" or (found is None and offset >= intact)
            else:
                is_readable = offset < intact and max_bytes <= SIZE
                assert found == (data[offset * SIZE :][:SIZE] if is_readable else None)
    assert len(list(batch_scan.scan_batches(file, 0, len(data), verify=False))) == intact
    quarantine.copy_range(file, disk.open("/d/copy", create=True), SIZE, len(data))
    assert disk.read("/d/copy") == data[SIZE:-lost]
    assert quarantine.is_all_zeros(file, len(data) - lost, len(data))


@pytest.mark.parametrize("batches_per_segment", [2, 10])
@pytest.mark.parametrize("kept", range(COUNT))
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_snapshots_of_lost_records_are_not_applied_to_the_records_that_replace_them(
    batches_per_segment: int, kept: int, has_checkpoint: bool
) -> None:
    log = append(open_log(disk := MemoryDisk(), batches_per_segment), 0, COUNT)
    log.close()
    disk.open(log.segments[kept // batches_per_segment].handle.path).truncate(
        kept % batches_per_segment * SIZE
    )
    recovery_point = COUNT if has_checkpoint and kept // batches_per_segment == len(log.segments) - 1 else 0
    log = open_log(disk, batches_per_segment, recovery_point=recovery_point)
    assert (log.log_end_offset, [*log.producers.entries]) == (kept, [*range(kept)])
    append(log, 100, COUNT - kept).close()
    log = open_log(disk, batches_per_segment, recovery_point=COUNT, pace=None)
    assert [*log.producers.entries] == [*range(kept), *range(100, 100 + COUNT - kept)]


@pytest.mark.parametrize("count", [-1, 0, 2])
def test_snapshot_with_a_wrong_count_is_corrupt_even_if_its_checksum_matches(count: int) -> None:
    body = append(open_log(MemoryDisk()), 0, 1).producers.encode()[SNAPSHOT_HEAD.size :]
    crc = crc32c(SNAPSHOT_HEAD.pack(1, 0, count)[CRC_FROM:] + body)
    with pytest.raises(CorruptSnapshot, match="do not match the size"):
        ProducerStateManager.decode(SNAPSHOT_HEAD.pack(1, crc, count) + body, 1)


@pytest.mark.parametrize("lengths", [(1, 2), (2, 1), (2, 2)])
def test_discovery_prefers_the_longer_of_two_copies_and_then_the_first(lengths: tuple[int, int]) -> None:
    disk, directories = MemoryDisk(), ("/a", "/b")
    for directory, length in zip(directories, lengths, strict=True):
        append(open_log(disk, path=f"{directory}/t-0"), 0, length).set_topic_id(TOPIC_ID)
    found = find_logs(disk, directories)["t", TOPIC_ID][0]
    assert (found.path, found.extent.end_offset) == (f"{directories[lengths.index(2)]}/t-0", 2)


@pytest.mark.parametrize("fully", [False, True])
def test_log_keeps_a_segment_and_its_first_error_after_failed_truncations(
    monkeypatch: pytest.MonkeyPatch, fully: bool
) -> None:
    log, errors = append(open_log(disk := MemoryDisk(), 2), 0, COUNT), []

    def fail(*_: object) -> None:
        errors.append(OSError(errno.EIO, "the disk has failed"))
        raise errors[-1]

    monkeypatch.setattr(disk, "rename", fail)
    for _ in range(2):
        with pytest.raises(OSError, match="the disk has failed"):
            log.truncate_fully_and_start_at(9) if fully else log.truncate_to(1)
    assert (log.failure, len(log.segments)) == (errors[0], 3)
    for rejected in (lambda: log.roll_segment(COUNT, 1), lambda: append(log, 9, 1), log.flush):
        with pytest.raises(OSError, match="offline"):
            rejected()


@pytest.mark.parametrize("operation", ["open", "rename", "sync_directory"])
def test_failed_close_leaves_no_file_open(monkeypatch: pytest.MonkeyPatch, operation: str) -> None:
    log = append(open_log(disk := MemoryDisk()), 0, COUNT)
    monkeypatch.setattr(disk, operation, Mock(side_effect=OSError(errno.EIO, "the disk has failed")))
    with pytest.raises(OSError, match="the disk has failed"):
        log.close()
    assert disk.open_files == 0
