"""Tests of LogManager: shutdown and restart, checkpoints, placement of new logs, and deletion."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.directories.broker_logs import FIRST_SEGMENT
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.log_names import parse_log_name
from pykbroker.log.flushing.flush import FlushJob, run_in_parallel, run_sequentially
from pykbroker.log.flushing.flush_state import MAX_SEGMENTS_PER_FLUSH
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk, failure
from tests.support.log.log_directories import (
    BATCH,
    SETTINGS,
    TOPIC_ID,
    open_deferred,
    open_deferred_logs,
    start_log_manager,
)
from wire.records.record import Record, build_batch


def test_logs_are_restored_after_a_clean_shutdown_and_after_a_crash(disk: Any) -> None:
    manager = start_log_manager(disk)
    log = manager.create("t", 3, TOPIC_ID, SETTINGS, 1000)
    log.append(BATCH, 0, 1000)
    assert manager.close() == []
    manager = start_log_manager(disk)
    assert not disk.exists("/data/.kafka_cleanshutdown")
    log = manager.logs["t", 3]
    assert (log.topic_id, log.log_end_offset, log.recovery_point) == (TOPIC_ID, 1, 1)
    log.append(build_batch([Record(0, 1000, b"k", b"v")]), 0, 1000)
    manager.abandon()
    manager = start_log_manager(disk)
    log = manager.logs["t", 3]
    assert (log.log_end_offset, log.recovery_point) == (2, 1)
    assert log.append(BATCH, 0, 1000).duplicate


def test_clean_shutdown_marker_is_removed_before_logs_are_loaded(disk: Any) -> None:
    """A crash while loading must count as an unclean shutdown (KAFKA-10471)."""
    manager = start_log_manager(disk)
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    manager.close()
    manager = LogManager.open(disk, ["/data"])
    manager.identify(0, "abc")
    manager.load()
    manager.abandon()
    assert not disk.exists("/data/.kafka_cleanshutdown")


def test_directory_with_a_failed_log_gets_no_clean_shutdown_marker(disk: Any) -> None:
    manager = start_log_manager(disk, "/one", "/two")
    for partition in range(2):
        manager.create("t", partition, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    failing = manager.logs["t", 0]
    disk.fsync_fails = True
    with pytest.raises(OSError, match="Input"):
        failing.flush()
    disk.fsync_fails = False
    assert manager.close()
    assert [disk.exists(f"{path}/.kafka_cleanshutdown") for path in ("/one", "/two")] == [False, True]
    again = start_log_manager(disk, "/one", "/two")
    assert [log.log_end_offset for log in again.logs.values()] == [1, 1]


def test_shutdown_on_a_full_disk_returns_one_error_with_a_path(disk: Any) -> None:
    manager = start_log_manager(disk)
    for index in range(2):
        manager.create("t", index, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    disk.capacity = disk.used_bytes
    [error] = manager.close()
    assert error.errno == errno.ENOSPC
    assert "/data" in str(error)


@pytest.mark.parametrize("fails", [False, True])
def test_shutdown_syncs_many_segments_in_parallel(disk: Any, fails: bool) -> None:
    manager, group_sizes = start_log_manager(disk), []

    def for_each(work: Callable[[Any], object], items: Sequence[Any]) -> None:
        group_sizes.append(len(items))
        for item in items:
            work(item)

    log = manager.create("t", 0, TOPIC_ID, replace(SETTINGS, segment_bytes=100), 1000)
    for _ in range(100):
        log.append(build_batch([Record(0, 1000, b"k", b"v" * 30)]), 0, 1000)
    assert len(log.segments) == 100
    disk.fsync_fails = fails
    failures = manager.close(run_all=partial(run_in_parallel, for_each))
    disk.fsync_fails = False
    assert bool(failures) == fails
    assert disk.exists("/data/.kafka_cleanshutdown") == (not fails)
    assert max(group_sizes) > MAX_SEGMENTS_PER_FLUSH
    assert start_log_manager(disk).logs["t", 0].recovery_point == (0 if fails else 100)


@pytest.mark.parametrize(("limit", "group_sizes"), [(240, [40, 30]), (100_000, [70])])
def test_logs_are_closed_in_groups_that_fit_the_open_file_limit(limit: int, group_sizes: list[int]) -> None:
    """The flush of one log needs six files."""
    manager = start_log_manager(MemoryDisk())
    manager.pool.limit = limit
    for number in range(70):
        manager.create("t", number, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    rounds: list[int] = []

    def run_all(jobs: Sequence[FlushJob]) -> None:
        rounds.append(len(jobs))
        run_sequentially(jobs)

    assert manager.close(run_all=run_all) == []
    assert rounds == group_sizes


def test_recovery_starts_at_the_checkpoint(disk: Any) -> None:
    manager = start_log_manager(disk)
    log = manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    for _ in range(5):
        log.append(build_batch([Record(0, 1000, b"k", b"v" * 30)]), 0, 1000)
    log.flush()
    log.increment_log_start_offset(2)
    manager.checkpoint()
    assert disk.read("/data/recovery-point-offset-checkpoint") == b"0\n1\nt 0 5\n"
    assert disk.read("/data/log-start-offset-checkpoint") == b"0\n1\nt 0 2\n"
    manager.abandon()
    log = start_log_manager(disk).logs["t", 0]
    assert (log.log_start_offset, log.log_end_offset, log.recovery_point) == (2, 5, 5)


@pytest.mark.parametrize("clean", [True, False])
def test_corrupt_checkpoint_costs_no_flushed_record(disk: Any, clean: bool) -> None:
    manager = start_log_manager(disk)
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    manager.close()
    if not clean:
        disk.unlink("/data/.kafka_cleanshutdown")
    disk.names["/data/t-0/00000000000000000000.log"].data[-1] ^= 1
    disk.atomic_write("/data/recovery-point-offset-checkpoint", b"0\n7\n")
    log = start_log_manager(disk).logs["t", 0]
    assert (log.log_end_offset, log.truncated_bytes) == (1, 0)


def test_high_watermarks_are_checkpointed_per_directory(disk: Any) -> None:
    manager = start_log_manager(disk, "/one", "/two")
    for partition in range(2):
        manager.create("t", partition, TOPIC_ID, SETTINGS, 1000)
    manager.checkpoint({("t", 0): 7, ("t", 1): 9, ("gone", 0): 1})
    assert disk.read("/two/replication-offset-checkpoint") == b"0\n1\nt 1 9\n"
    assert [manager.high_watermark(("t", partition)) for partition in (0, 1, 2)] == [7, 9, 0]


def test_high_watermark_of_an_unassigned_log_is_kept(disk: Any) -> None:
    manager = start_log_manager(disk)
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    manager.checkpoint({("t", 0): 7})
    manager.close(high_watermarks={})
    assert start_log_manager(disk).high_watermark(("t", 0)) == 7


def test_new_log_goes_to_the_directory_with_the_fewest(disk: Any) -> None:
    manager = start_log_manager(disk, "/one", "/two")
    paths = [manager.create("t", partition, None, SETTINGS, 1000).path for partition in range(4)]
    assert paths == ["/one/t-0", "/two/t-1", "/one/t-2", "/two/t-3"]
    assert manager.get("t", 2) is manager.logs["t", 2]
    assert manager.get("t", 4) is None


def test_no_log_is_created_in_an_unmounted_directory(disk: Any) -> None:
    """Files written under the empty mount point would be hidden when the disk is mounted again."""
    manager = start_log_manager(disk, "/one", "/two")
    disk.rename("/one", "/away")
    disk.mkdir("/one")
    for partition in range(2):
        manager.create("t", partition, TOPIC_ID, SETTINGS, 1000)
    assert [len(each.logs) for each in manager.dirs] == [0, 2]
    disk.rename("/two", "/also")
    with pytest.raises(OSError, match="/one was moved or unmounted"):
        manager.create("t", 2, TOPIC_ID, SETTINGS, 1000)
    assert not disk.exists("/two")


def test_log_is_not_recreated_elsewhere_while_its_directory_is_unmounted(disk: Any) -> None:
    manager = start_log_manager(disk, "/one", "/two")
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    manager.close()
    manager = LogManager.open(disk, ["/one", "/two"])
    manager.load()
    disk.rename("/one", "/away")
    disk.mkdir("/one")  # the empty mount point
    with pytest.raises(OSError, match="unmounted"):
        manager.open_deferred(("t", 0), SETTINGS, 1000)
    with pytest.raises(OSError, match="unmounted"):
        manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    disk.rmdir("/one")
    disk.rename("/away", "/one")
    assert manager.create("t", 0, TOPIC_ID, SETTINGS, 1000).log_end_offset == 1


def test_unmounted_directory_does_not_prevent_a_clean_shutdown_of_others(disk: Any) -> None:
    manager = start_log_manager(disk, "/one", "/two")
    for partition in range(2):
        manager.create("t", partition, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    disk.rename("/one", "/away")
    disk.mkdir("/one")  # the empty mount point
    manager.dirs[0].is_missing = True
    manager.logs["t", 0].fail(failure(errno.ENOENT))
    assert len(manager.close(high_watermarks={("t", 1): 1})) == 1
    assert disk.listdir("/one") == []
    assert disk.exists("/two/.kafka_cleanshutdown")
    disk.rmdir("/one")
    disk.rename("/away", "/one")
    manager = start_log_manager(disk, "/one", "/two")
    assert [manager.logs["t", partition].log_end_offset for partition in range(2)] == [1, 1]
    assert manager.high_watermark(("t", 1)) == 1


@pytest.mark.parametrize("fails", ["mkdir", "open"])
def test_new_logs_avoid_a_failing_directory(disk: Any, monkeypatch: pytest.MonkeyPatch, fails: str) -> None:
    manager = start_log_manager(disk, "/one", "/two")
    original = getattr(disk, fails)

    def failing(path: str, **options: Any) -> Any:
        if path.startswith("/one/"):
            raise failure(errno.EIO, path)
        return original(path, **options)

    monkeypatch.setattr(disk, fails, failing)
    for partition in range(2):
        manager.create("t", partition, TOPIC_ID, SETTINGS, 1000)
    assert [len(each.logs) for each in manager.dirs] == [0, 2]
    assert not disk.exists("/one/t-0")


def test_deleted_log_is_renamed_immediately_and_purged_later(disk: Any) -> None:
    manager = start_log_manager(disk)
    old = manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    old.append(BATCH, 0, 1000)
    manager.delete("t", 0, b"\xab" * 16)
    assert manager.logs == {}
    renamed = f"/data/t-0.{'ab' * 16}-delete"
    assert disk.exists(renamed)
    new = manager.create("t", 0, bytes(16), SETTINGS, 1000)
    assert new.log_end_offset == 0
    assert manager.purge() == 1
    assert not disk.exists(renamed)
    assert not [path for path in disk.names if path.startswith(renamed)]
    with pytest.raises(OSError, match="closed"):
        old.append(build_batch([Record(0, 1000, b"k", b"v")]), 0, 1000)
    assert new.log_end_offset == 0


def test_long_names_are_shortened_when_deleted(disk: Any) -> None:
    manager = start_log_manager(disk)
    manager.create("t" * 249, 0, TOPIC_ID, SETTINGS, 1000)
    manager.delete("t" * 249, 0, bytes(16))
    (name,) = [name for name, is_directory in disk.listdir("/data") if is_directory]
    assert len(name) == 255
    assert name.endswith(f"-0.{'00' * 16}-delete")


def test_pending_deletion_is_resumed_after_a_restart(disk: Any) -> None:
    manager = start_log_manager(disk)
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    manager.delete("t", 0, bytes(16))
    disk.mkdir("/data/u-1.0123-future")
    disk.mkdir("/data/u-1.0123-stray")
    manager.close()
    manager = start_log_manager(disk)
    assert manager.logs == {}
    assert manager.has_deleted
    assert manager.purge() == 1
    assert {name for name, is_directory in disk.listdir("/data") if is_directory} == {
        "u-1.0123-future",
        "u-1.0123-stray",
    }


def test_leftover_of_a_failed_deletion_is_not_reused_by_a_new_topic(disk: Any) -> None:
    manager = start_log_manager(disk)
    manager.create("t", 0, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    log = manager.logs.pop(("t", 0))
    manager.dirs[0].logs.clear()
    log.abandon()
    assert manager.create("t", 0, bytes(16), SETTINGS, 1000).log_end_offset == 0
    assert disk.exists(f"/data/t-0.{TOPIC_ID.hex()}-stray")
    manager.delete("t", 0, b"\1" * 16)
    manager.create("t", 0, bytes(16), SETTINGS, 1000).append(BATCH, 0, 1000)


class OverlayDisk(MemoryDisk):
    """Simulates overlayfs, which cannot rename the directories that come from a container image."""

    def __init__(self) -> None:
        super().__init__()
        self.baked: set[str] = set()

    def bake(self, path: str) -> None:
        self.baked = {f"{path}/{name}" for name, is_directory in self.listdir(path) if is_directory}

    def rename(self, old: str, new: str) -> None:
        if old in self.baked:
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV), old)
        super().rename(old, new)


def test_topic_from_a_container_image_can_be_deleted_and_recreated() -> None:
    image = OverlayDisk()
    manager = start_log_manager(image)
    for number in range(3):
        manager.create("t", number, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    manager.close()
    image.bake("/data")
    manager = start_log_manager(image)
    manager.delete("t", 0, b"\1" * 16)
    assert not image.exists("/data/t-0")
    image.baked.remove("/data/t-0")
    assert manager.create("t", 0, bytes(16), SETTINGS, 1000).log_end_offset == 0
    ((_, aside),) = manager.set_aside("t", 1, b"\2" * 16)
    assert not image.exists("/data/t-1")
    assert BATCH[16:] in image.read(f"{aside}/{FIRST_SEGMENT}")
    manager.logs.pop(("t", 2)).abandon()  # Simulate a failed deletion.
    manager.dirs[0].logs.clear()
    assert manager.create("t", 2, bytes(16), SETTINGS, 1000).log_end_offset == 0
    assert BATCH[16:] in image.read(f"/data/t-2.{TOPIC_ID.hex()}-stray/{FIRST_SEGMENT}")


@pytest.mark.parametrize("copy", ["/one/t-0", "/two/t-0"])
def test_longer_of_two_copies_of_a_log_is_used(disk: Any, copy: str) -> None:
    """A power cut at the end of a log directory move leaves two copies. The shorter one is marked as stray."""
    for path, count in (("/one/t-0", 2), ("/two/t-0", 2)):
        log = Log.open(disk, path, "t", 0, SETTINGS, 1000)
        log.set_topic_id(TOPIC_ID)
        for _ in range(count + (path == copy)):
            log.append(build_batch([Record(0, 1000, b"k", b"v")]), 0, 1000)
        log.close()
    manager = start_log_manager(disk, "/one", "/two")
    assert manager.logs["t", 0].path == copy
    assert manager.logs["t", 0].log_end_offset == 3
    other = "/two" if copy.startswith("/one") else "/one"
    assert [name.endswith("-stray") for name, is_directory in disk.listdir(other) if is_directory] == [True]


def test_shorter_copy_is_not_used_even_if_it_cannot_be_renamed(
    disk: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    for path, count in (("/one/t-0", 2), ("/two/t-0", 1)):
        log = Log.open(disk, path, "t", 0, SETTINGS, 1000)
        log.set_topic_id(TOPIC_ID)
        for _ in range(count):
            log.append(build_batch([Record(0, 1000, b"k", b"v")]), 0, 1000)
        log.close()
    manager = LogManager.open(disk, ("/one", "/two"))
    manager.identify(0, "abc")
    manager.load()

    def rename(old: str, new: str) -> None:
        raise OSError(errno.EROFS, "Read-only file system", old)

    monkeypatch.setattr(disk, "rename", rename)
    assert open_deferred(manager, ("t", 0)).log_end_offset == 2
    assert manager.logs["t", 0].log_end_offset == 2
    monkeypatch.undo()
    manager.close()


def test_repeated_stray_copies_get_distinct_names(disk: Any) -> None:
    """A disk that is only sometimes mounted brings back a log of the same name repeatedly."""
    batch = build_batch([Record(0, 1000, b"k", b"v")])
    manager = start_log_manager(disk, "/one", "/two")
    kept = manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    for _ in range(2):
        kept.append(batch, 0, 1000)
    manager.close()
    for times in range(1, 4):
        log = Log.open(disk, "/two/t-0", "t", 0, SETTINGS, 1000)
        log.set_topic_id(TOPIC_ID)
        log.append(batch, 0, 1000)
        log.close()
        manager = start_log_manager(disk, "/one", "/two")
        assert manager.logs["t", 0].log_end_offset == 2
        manager.close()
        assert sum(name.endswith("-stray") for name, _ in disk.listdir("/two")) == times


def test_repeated_stray_copies_without_a_topic_id_are_all_kept(disk: Any) -> None:
    for times in range(1, 4):
        for path, count in (("/one/t-0", 2), ("/two/t-0", 1)):
            log = Log.open(disk, path, "t", 0, SETTINGS, 1000)
            for _ in range(count):
                log.append(build_batch([Record(0, 1000, b"k", b"copy %d" % times)]), 0, 1000)
            log.close()
        start_log_manager(disk, "/one", "/two").close()
    strays = sorted(name for name, _ in disk.listdir("/two") if name.endswith("-stray"))
    segments = [disk.read(f"/two/{name}/{FIRST_SEGMENT}") for name in strays]
    assert [sum(b"copy %d" % times in each for each in segments) for times in range(1, 4)] == [1, 1, 1]


def test_purge_continues_after_an_undeletable_log(disk: Any) -> None:
    manager = start_log_manager(disk)
    for partition in range(3):
        manager.create("t", partition, TOPIC_ID, SETTINGS, 1000)
        manager.delete("t", partition, bytes((partition,)) * 16)
    unlink = disk.unlink

    def failing_unlink(path: str) -> None:
        if "/t-1." in path:
            raise OSError(errno.EPERM, "Operation not permitted", path)
        unlink(path)

    disk.unlink = failing_unlink
    with pytest.raises(OSError, match="not permitted"):
        manager.purge()
    assert [name for name, is_directory in disk.listdir("/data") if is_directory] == [
        f"t-1.{'01' * 16}-delete"
    ]
    disk.unlink = unlink
    assert manager.purge() == 1


def test_log_directory_names_are_parsed() -> None:
    assert parse_log_name("a.b_c-d-12") == ("a.b_c-d", 12)
    for name in (
        "a-00",
        "lost+found",
        "a",
        "a-",
        "-1",
        "a-x",
        "a-1.0123-delete",
        "a-1.0123-future",
        "__cluster_metadata-0",
    ):
        assert parse_log_name(name) is None


def test_logs_on_a_real_disk_survive_a_crash_and_a_clean_shutdown(tmp_path: Path) -> None:
    path = str(tmp_path / "data")
    small = TopicSettings(segment_bytes=400, index_interval_bytes=0)
    manager = LogManager.open(DiskFiles(), [path], max_open_files=64)
    manager.identify(0, "abc")
    manager.load()
    for partition in range(20):
        log = manager.create("t", partition, TOPIC_ID, small, 1000)
        for _ in range(10):
            log.append(build_batch([Record(0, 1000, b"k", b"v" * 30)]), 0, 1000)
    segments = [each for log in manager.logs.values() for each in log.segments]
    assert 0 < sum(each.handle.file is not None for each in segments) <= 8
    manager.abandon()
    for clean in (False, True):
        manager = LogManager.open(DiskFiles(), [path], max_open_files=64)
        manager.identify(0, "abc")
        manager.load()
        open_deferred_logs(manager, small)
        logs = manager.logs
        assert manager.dirs[0].clean == clean
        assert len(logs) == 20
        assert {log.log_end_offset for log in logs.values()} == {10}
        assert all(log.read(offset, 1, 10) for log in logs.values() for offset in range(10))
        assert manager.close() == []


@pytest.mark.skipif(
    sys.platform == "win32", reason="NTFS allocates the space immediately, as it does for Kafka"
)
def test_preallocated_segment_is_sparse(tmp_path: Path) -> None:
    settings = TopicSettings(preallocate=True, segment_bytes=2**31 - 1)
    log = Log.open(DiskFiles(), str(tmp_path / "t-0"), "t", 0, settings, 0)
    try:
        status = (tmp_path / "t-0" / f"{0:020d}.log").stat()
        assert (status.st_size, status.st_blocks) == (2**31 - 1, 0)
    finally:
        log.abandon()
