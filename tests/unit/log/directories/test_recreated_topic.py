"""Tests that the checkpointed offsets of a deleted topic are not applied to a new topic with its name."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.log import Log
from tests.support.log.log_contents import first_offsets
from tests.support.log.log_directories import SETTINGS, TOPIC_ID, start_log_manager
from tests.support.seeds import seeded_random
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 1000, b"k", b"v" * 30) for _ in range(10)])
SMALL_SEGMENTS = replace(SETTINGS, segment_bytes=3 * len(BATCH))
OTHER_ID = bytes(16)


def fill(log: Log, batches: int) -> None:
    for _ in range(batches):
        log.append(BATCH, 0, 1000)


def with_an_old_topic(disk: Any) -> LogManager:
    """Create and checkpoint a log of 100 flushed records, with start offset 70 and cleaned up to offset 90."""
    manager = start_log_manager(disk)
    log = manager.create("t", 0, TOPIC_ID, SMALL_SEGMENTS, 1000)
    fill(log, 10)
    log.flush()
    log.increment_log_start_offset(70)
    log.cleaned_upto = 90
    manager.checkpoint({("t", 0): 100})
    return manager


def recreate(manager: LogManager) -> Log:
    manager.delete("t", 0, bytes(16))
    return manager.create("t", 0, OTHER_ID, SMALL_SEGMENTS, 1000)


@pytest.mark.parametrize("batches", [0, 1, 5, 10, 15])
def test_new_topic_is_intact_after_a_kill(disk: Any, batches: int) -> None:
    manager = with_an_old_topic(disk)
    fill(recreate(manager), batches)
    manager.abandon()
    manager = start_log_manager(disk)
    log = manager.logs["t", 0]
    assert (log.log_start_offset, log.log_end_offset, log.cleaned_upto) == (0, batches * 10, 0)
    assert first_offsets(log) == list(range(0, batches * 10, 10))
    assert manager.high_watermark(("t", 0)) == 0


def test_recreating_many_topics_syncs_only_for_the_first(disk: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    manager = start_log_manager(disk)
    deleted = ["a", "b", "c"]
    for topic in [*deleted, "kept"]:
        log = manager.create(topic, 0, TOPIC_ID, SETTINGS, 1000)
        fill(log, 1)
        log.flush()
    manager.checkpoint()
    for topic in deleted:
        manager.delete(topic, 0, bytes(16))

    synced: list[str] = []
    monkeypatch.setattr(disk, "sync_directory", synced.append)
    for topic in deleted:
        manager.create(topic, 0, OTHER_ID, SETTINGS, 1000)
    assert synced == ["/data"]
    assert manager.dirs[0].checkpoints.recovery_points.offsets == {("kept", 0): 10}


def test_checkpoint_in_progress_does_not_restore_the_old_offsets(disk: Any) -> None:
    manager = with_an_old_topic(disk)
    log = manager.logs["t", 0]
    fill(log, 1)
    log.flush()
    job = manager.begin_checkpoint()
    job.run()
    fill(recreate(manager), 5)
    job.end()
    manager.abandon()
    log = start_log_manager(disk).logs["t", 0]
    assert (log.log_start_offset, log.log_end_offset) == (0, 50)


def test_late_flush_of_the_old_log_does_not_write_into_the_new_one(disk: Any) -> None:
    """A topic can be recreated while the periodic flush iterates over the partitions."""
    manager = with_an_old_topic(disk)
    old = manager.logs["t", 0]
    old.assign_epoch(7)
    new = recreate(manager)
    fill(new, 1)
    new.flush()
    before = disk.read("/data/t-0/leader-epoch-checkpoint")
    with pytest.raises(OSError, match="closed"):
        old.flush()
    assert disk.read("/data/t-0/leader-epoch-checkpoint") == before


def test_truncation_lowers_the_checkpointed_recovery_point(disk: Any) -> None:
    manager = with_an_old_topic(disk)
    log = manager.logs["t", 0]
    log.truncate_to(80)
    manager.checkpoint_truncation(log)
    assert manager.dirs[0].checkpoints.recovery_points.offsets == {("t", 0): 80}
    assert start_after_crash(manager, disk).recovery_point == 80


def start_after_crash(manager: LogManager, disk: Any) -> Log:
    manager.abandon()
    return start_log_manager(disk).logs["t", 0]


@pytest.mark.slower
def test_new_topic_has_no_gaps_after_a_power_cut(disk: Any) -> None:
    """Whatever part of the unflushed data survives, every offset between the log's start and end is readable."""
    for seed in range(150):
        rng = seeded_random(seed)
        files = type(disk)()
        manager = with_an_old_topic(files)
        log = recreate(manager)
        fill(log, 20)
        after = files.after_crash(rng)
        log = start_log_manager(after).logs.get(("t", 0), log)
        offsets = first_offsets(log)
        assert offsets == list(range(log.log_start_offset, log.log_end_offset, 10)), seed
