"""Tests of LogManager's startup: failed and formatted directories, recovery jobs, and offline or copied logs."""

from __future__ import annotations

import errno
from unittest.mock import Mock

import pytest

from pykbroker.errors import ExitCode, StartError
from pykbroker.log.directories import broker_logs, log_incarnation
from pykbroker.log.directories.log_dir import format_log_dir
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.log import CHECKPOINT_SNAPSHOT_BYTES, Log
from pykbroker.log.recovery.loader import RecoveryNeeded
from pykbroker.testing.simulated.disk import MemoryDisk, failure
from tests.support.log.log_directories import BATCH, SETTINGS, TOPIC_ID, open_deferred, start_log_manager
from wire.records.record import Record, build_batch

KEY = ("t", 0)
LARGE = build_batch([Record(0, 1000, b"k", bytes(CHECKPOINT_SNAPSHOT_BYTES // 2))])
SEGMENT = "/data/t-0/00000000000000000000.log"


def load(disk: MemoryDisk) -> LogManager:
    """Start without opening any log."""
    manager = LogManager.open(disk, ["/data"])
    manager.identify(0, "abc")
    manager.load()
    return manager


def write_closed_log(disk: MemoryDisk) -> None:
    manager = load(disk)
    manager.create(*KEY, TOPIC_ID, SETTINGS, 1000).append(BATCH, 0, 1000)
    manager.close()


def test_startup_reports_new_clean_and_unclean_directories(disk: MemoryDisk) -> None:
    format_log_dir(disk, "/data", "abc")
    for stop, expected in (
        (LogManager.close, ("abc", None, [], True, True)),
        (LogManager.abandon, (None, "abc", ["/data"], False, True)),
        (LogManager.close, (None, "abc", ["/data"], False, False)),
    ):
        m = LogManager.open(disk, ["/data"])
        assert (
            m.formatted_for,
            m.cluster_id,
            m.owned_paths,
            m.has_new_directory,
            m.had_clean_shutdown,
        ) == expected
        m.identify(0, "abc")
        m.load()
        stop(m)


def test_close_before_load_does_not_hide_an_unclean_shutdown(disk: MemoryDisk) -> None:
    load(disk).abandon()
    before = disk.contents()
    assert LogManager.open(disk, ["/data"]).close() == []
    assert disk.contents() == before


def test_failed_directory_is_skipped_only_if_tolerated(
    disk: MemoryDisk, caplog: pytest.LogCaptureFixture
) -> None:
    disk.mkdir("/bad/meta.properties")
    for paths, tolerate in ((["/bad", "/data"], False), (["/bad"], True)):
        with pytest.raises(StartError, match=r"meta\.properties cannot be read"):
            LogManager.open(disk, paths, tolerate_failed=tolerate)
        assert not disk.locks
    assert LogManager.open(disk, ["/bad", "/data"], tolerate_failed=True).paths == ("/data",)
    assert "Starting without a failed log directory" in caplog.text


def test_lack_of_descriptors_is_not_a_failed_directory(disk: MemoryDisk) -> None:
    disk.before = Mock(side_effect=failure(errno.EMFILE))
    with pytest.raises(StartError) as caught:
        LogManager.open(disk, ["/data"], tolerate_failed=True)
    assert (type(caught.value), caught.value.exit_code) == (StartError, ExitCode.IOERR)


def test_disk_error_while_loading_names_the_directory(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    disk.fsync_fails = True
    with pytest.raises(StartError, match=r"log\.dirs=/data: .*Input/output"):
        load(disk)


def crashed_with_large_log(disk: MemoryDisk) -> LogManager:
    """Return a manager after a crash, with a queued recovery."""
    manager = load(disk)
    log = manager.create(*KEY, TOPIC_ID, SETTINGS, 1000)
    for _ in range(3):
        log.append(LARGE, 0, 1000)
    manager.abandon()
    disk.inode(SEGMENT).data.extend(b"torn")
    manager = load(disk)
    with pytest.raises(RecoveryNeeded):
        manager.open_deferred(KEY, SETTINGS, 1000)
    return manager


def test_long_recovery_is_not_repeated_after_an_interrupted_startup(disk: MemoryDisk) -> None:
    manager = crashed_with_large_log(disk)
    with pytest.raises(KeyboardInterrupt):
        (job := manager.queued.pop()).run(Mock(side_effect=[None, KeyboardInterrupt]))
    manager.end_recovery(job)
    assert (KEY in manager.deferred, disk.open_files) == (True, 0)
    manager.close()

    for scanned in (3 * len(LARGE), 0):
        manager = load(disk)
        with pytest.raises(RecoveryNeeded):
            manager.open_deferred(KEY, SETTINGS, 1000)
        (job := manager.queued.pop()).run()
        manager.end_recovery(job)
        assert (job.scanned, manager.logs[KEY].log_end_offset) == (scanned, 3)
        manager.checkpoint()
        manager.abandon()


def test_recovery_needs_no_free_space(disk: MemoryDisk) -> None:
    manager = crashed_with_large_log(disk)
    disk.capacity = 0
    assert open_deferred(manager, KEY).read(2, 1, 3)[16:] == LARGE[16:]


def test_log_that_is_deleted_during_its_recovery_keeps_its_name_until_the_job_ends(disk: MemoryDisk) -> None:
    """Otherwise the job could write into the log of a new topic with that name."""
    manager = crashed_with_large_log(disk)
    manager.delete(*KEY, bytes(16))
    with pytest.raises(RecoveryNeeded):
        manager.create(*KEY, bytes(16), SETTINGS, 1000)
    (job := manager.queued.pop()).run()
    assert (job.scanned, disk.exists(SEGMENT)) == (0, True)
    manager.end_recovery(job)
    assert manager.create(*KEY, bytes(16), SETTINGS, 1000).log_end_offset == 0
    assert manager.purge() == 1


def test_log_that_was_not_closed_cleanly_is_not_scanned_by_its_first_use(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    disk.unlink("/data/t-0/leader-epoch-checkpoint")
    manager = load(disk)
    with pytest.raises(RecoveryNeeded):
        manager.open_deferred(KEY, SETTINGS, 1000)
    assert open_deferred(manager, KEY).epochs.epochs == [0]


def test_offline_log_keeps_its_recovery_point(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    manager = start_log_manager(disk)
    manager.close_failed(KEY, failure(errno.EIO))
    manager.close()
    assert load(disk).dirs[0].checkpoints.recovery_points.offsets == {KEY: 1}


def test_unreadable_log_counts_as_used(disk: MemoryDisk) -> None:
    load(disk).create(*KEY, TOPIC_ID, SETTINGS, 1000)
    manager = load(disk := disk.after_kill())
    assert manager.is_unused(KEY)
    disk.before = Mock(side_effect=failure(errno.EIO))
    assert not manager.is_unused(KEY)


@pytest.mark.parametrize(
    "error", [failure(errno.EIO), StartError("old format"), KeyError("corrupt")], ids=repr
)
def test_log_that_fails_to_open_is_offline_until_it_is_reopened(
    disk: MemoryDisk, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    write_closed_log(disk)
    manager = load(disk)
    with monkeypatch.context() as patch:
        patch.setattr(Log, "open", Mock(side_effect=error))
        with pytest.raises(OSError, match=r"Input/output|old format|KeyError") as caught:
            manager.open_deferred(KEY, SETTINGS, 1000)
    assert manager.offline == {KEY: caught.value}
    assert manager.create(*KEY, TOPIC_ID, SETTINGS, 1000).log_end_offset == 1
    assert (manager.offline, manager.is_new(KEY)) == ({}, False)


def test_offline_log_that_was_removed_is_created_again(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    manager = start_log_manager(disk)
    manager.close_failed(KEY, failure(errno.EIO))
    disk.rename("/data/t-0", "/removed")
    manager.create(*KEY, TOPIC_ID, SETTINGS, 1000)
    assert (manager.offline, manager.is_new(KEY)) == ({}, True)


def test_failed_deletion_keeps_the_log_files(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    manager = load(disk)
    disk.renames_left = 0
    with pytest.raises(OSError, match="space"):
        manager.delete(*KEY, bytes(16))
    assert (manager.has_deleted, disk.size(SEGMENT)) == (False, len(BATCH))


def test_purge_removes_subdirectories_and_ignores_missing_logs(disk: MemoryDisk) -> None:
    disk.mkdir("/data/t-0.00-delete/backup")
    disk.mkdir("/data/t-1.00-delete")
    manager = load(disk)
    disk.rmdir("/data/t-1.00-delete")
    assert (manager.purge(), manager.has_deleted) == (1, False)
    assert not disk.exists("/data/t-0.00-delete")


@pytest.mark.parametrize("adopts", [False, True])
def test_copied_log_stays_suspect_until_it_is_adopted(disk: MemoryDisk, adopts: bool) -> None:
    write_closed_log(disk)
    disk.atomic_write("/data/t-0/partition.metadata", disk.read("/data/t-0/partition.metadata"))
    for is_suspect in (True, not adopts):
        manager = load(disk)
        manager.dirs[0].is_original = True
        manager.open_deferred(KEY, SETTINGS, 1000)
        assert (KEY in manager.suspect) == is_suspect
        if adopts:
            list(manager.adopt_copies())
        manager.close()


def test_adopted_log_keeps_its_topic_id_after_a_power_failure(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    disk.atomic_write("/data/t-0/partition.metadata", disk.read("/data/t-0/partition.metadata"))
    manager = load(disk)
    manager.dirs[0].is_original = False
    manager.open_deferred(KEY, SETTINGS, 1000)
    disk.sync_directory("/data/t-0")
    assert open_deferred(load(disk.after_crash(None)), KEY).topic_id == TOPIC_ID


def test_log_in_a_copied_directory_is_adopted_immediately(disk: MemoryDisk) -> None:
    write_closed_log(disk)
    disk.atomic_write("/data/t-0/partition.metadata", disk.read("/data/t-0/partition.metadata"))
    for is_original in (False, True):
        manager = load(disk)
        manager.dirs[0].is_original = is_original
        manager.open_deferred(KEY, SETTINGS, 1000)
        assert not manager.suspect
        manager.close()


def test_new_log_uses_its_preferred_directory(disk: MemoryDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(broker_logs, "MAX_PREFERRED_DIRS", 2)
    manager = start_log_manager(disk, "/one", "/two")
    for key in (("t", 0), ("t", 1), ("t", 2), ("not valid", 0)):
        manager.set_preferred_dir(key, manager.dirs[1])
    paths = [manager.create("t", index, None, SETTINGS, 1000).path for index in (1, 2, 0)]
    assert paths == ["/two/t-1", "/two/t-2", "/one/t-0"], "only the oldest preference is dropped"


def test_directory_count_is_recorded_in_every_directory(disk: MemoryDisk) -> None:
    directories = start_log_manager(disk, "/one", "/two").dirs
    assert log_incarnation.read_directory_count(disk, directories) == 1
    log_incarnation.write_directory_count(disk, directories)
    after = disk.after_crash()
    assert [log_incarnation.read_directory_count(after, [each]) for each in directories] == [2, 2]


def test_log_without_segments_is_missing_after_a_kill(disk: MemoryDisk) -> None:
    manager = load(disk)
    for index in range(2):
        manager.create("t", index, TOPIC_ID, SETTINGS, 1000)
    manager.checkpoint()
    disk.unlink(SEGMENT)
    directories = LogManager.open(disk := disk.after_kill(), ["/data"]).dirs
    found = log_incarnation.compare_with_last_run(
        disk, directories, log_incarnation.LastRun(), was_killed=True
    )
    assert found == ({("t", 1)}, {}, {KEY}, ())


@pytest.mark.parametrize("first", ["usable", "missing", "read-only"])
@pytest.mark.parametrize("second", ["usable", "missing", "read-only"])
def test_checkpoint_requires_that_any_directory_records_the_loss(disk, first, second, monkeypatch):
    states = {"/a": first, "/b": second}
    manager = start_log_manager(disk, *states)
    manager.has_unrecorded_loss = True
    write = disk.atomic_write

    def write_unless_read_only(path, *arguments, **options):
        if states[path[:2]] == "read-only":
            raise failure(errno.EROFS, path)
        write(path, *arguments, **options)

    monkeypatch.setattr(disk, "atomic_write", write_unless_read_only)
    for path, state in states.items():
        if state == "missing":
            disk.rename(path, path + "-moved")
    if "usable" in states.values():
        manager.checkpoint()
        for path in (path for path, state in states.items() if state == "usable"):
            assert b"unsure=true" in disk.after_crash().read(f"{path}/pykbroker.run")
    else:
        with pytest.raises(OSError, match=r"present|Read-only"):
            manager.checkpoint()
    assert manager.has_unrecorded_loss == ({*states.values()} != {"usable"})
