"""A power cut after a truncation leaves a prefix of the old log or of the new one, and never a mixture."""

import errno
from unittest.mock import Mock

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk, MemoryFile
from tests.support.log.log_contents import batches_of
from tests.support.seeds import seeded_random
from wire.records.record import Record, build_batch

OLD = [0, 1, 1]
NEW = [0, 2, 2]


def append(log, epoch):
    # A power cut keeps a random number of a file's changes and can tear the last one, so a second change follows.
    batch = build_batch([Record(0, 0, None, b"v")], base_offset=log.log_end_offset, leader_epoch=epoch)
    log.append_as_follower(batch, 0)
    log.segments.active.trim()


def truncated_log(disk, open_log, has_second_segment=False):
    log = open_log(disk)
    append(log, 0)
    log.flush()
    append(log, 1)
    if has_second_segment:
        log.roll_segment(2, 0)
        append(log, 1)
    # The kernel has written everything back.
    for segment in log.segments:
        segment.handle.open().fsync()
    disk.sync_directory(log.path)
    log.truncate_to(1)
    append(log, 2)
    return log


@pytest.mark.parametrize("has_second_segment", [False, True])
def test_power_cut_does_not_join_removed_and_new_batches(open_log, has_second_segment):
    disk = MemoryDisk()
    log = truncated_log(disk, open_log, has_second_segment)
    if not has_second_segment:
        log.roll_segment(2, 0)
        append(log, 2)
    for seed in range(100):
        recovered = open_log(disk.after_crash(seeded_random(seed)), recovery_point=1)
        epochs = [header.partition_leader_epoch for header, _ in batches_of(recovered)]
        assert epochs in (OLD[: len(epochs)], NEW[: len(epochs)])


def test_roll_after_the_truncated_offsets_does_not_sync(disk, open_log, monkeypatch):
    log = truncated_log(disk, open_log)
    append(log, 2)
    monkeypatch.setattr(MemoryFile, "fsync", Mock())
    log.roll_segment(3, 0)
    MemoryFile.fsync.assert_not_called()


def test_failed_sync_of_a_truncation_takes_the_log_offline(disk, open_log, monkeypatch):
    log = truncated_log(disk, open_log)
    monkeypatch.setattr(MemoryFile, "fsync", Mock(side_effect=OSError(errno.EIO, "broken")))
    with pytest.raises(OSError, match="broken"):
        log.roll_segment(2, 0)
    assert log.failure is not None


def test_roll_after_a_flushed_truncation_does_not_sync(disk, open_log, monkeypatch):
    log = truncated_log(disk, open_log)
    log.flush()
    monkeypatch.setattr(MemoryFile, "fsync", Mock())
    log.roll_segment(2, 0)
    MemoryFile.fsync.assert_not_called()


@pytest.mark.parametrize("is_job_older", [False, True])
def test_roll_syncs_a_truncation_that_the_flush_missed(disk, open_log, monkeypatch, is_job_older):
    log = open_log(disk)
    append(log, 0)
    log.roll_segment(1, 0)
    append(log, 0)
    append(log, 1)
    if is_job_older:
        job = log.begin_flush()
        job.run()
        log.truncate_to(2)
    else:
        monkeypatch.setattr("pykbroker.log.flushing.flush_state.MAX_SEGMENTS_PER_FLUSH", 1)
        log.truncate_to(2)
        job = log.begin_flush()
        job.run()
    log.end_flush(job)
    monkeypatch.setattr(MemoryFile, "fsync", Mock())
    log.roll_segment(2, 0)
    MemoryFile.fsync.assert_called_once()
