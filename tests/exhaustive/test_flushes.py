"""Every flush of a server's data is needed: without it, one of these scenarios loses something in a power cut.

A new flush therefore needs a scenario, and removing a needed one fails its scenario.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.directories import log_incarnation, metadata_copy, move_switch
from pykbroker.log.directories.log_dir import format_log_dir
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.offset_checkpoints import CheckpointJob
from pykbroker.log.log import Log
from pykbroker.log.segments.quarantine import Quarantine
from pykbroker.log.verification.marking import mark_log
from pykbroker.log.verification.verifier import LogVerifier
from pykbroker.server.partitions.failed_log_dirs import write_probe
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.mutation.flushes import FlushOmittingDisk, flush_calls
from tests.support.handlers.storage_broker import batch
from tests.support.log.compacting import compact
from tests.support.log.journaling import Journaling, values_after_start
from tests.support.log.log_directories import TOPIC_ID, start_log_manager
from tests.support.log.sample_log import BATCHES, failed_marker, file_data, fill
from tests.support.zk.standalone_server import run_inline
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from zk.database import Database
from zk.ensemble.directory_id import DirectoryId
from zk.ensemble.replica import Replica
from zk.errors import CorruptStore
from zk.operations import Create
from zk.storage import MEMBER_NAME, MEMBERSHIP_NAME

Scenario = Callable[[FlushOmittingDisk], None]
SCENARIOS: list[Scenario] = []
LAST_SEGMENT = f"/d/t-0/{18:020}.log"


def scenario(function: Scenario) -> Scenario:
    SCENARIOS.append(function)
    return function


def assert_durable(disk: MemoryDisk, part: str, crashed: MemoryDisk | None = None) -> None:
    """Assert that a power cut does not change the files whose path contains `part`."""
    before, after = (
        {path: data for path, data in each.contents().items() if part in path}
        for each in (disk, crashed or disk.after_crash())
    )
    assert before
    assert after == before


def filled_log(disk: MemoryDisk) -> tuple[LogManager, Log]:
    """Return a log manager and its flushed log, which has two batches in each of four segments."""
    manager = start_log_manager(disk, "/d")
    log = manager.create(
        "t", 0, TOPIC_ID, TopicSettings(segment_bytes=2 * len(BATCHES[0]), cleanup_policy=("compact",)), 1000
    )
    fill(log)
    log.flush()
    return manager, log


@scenario
def directory_keeps_its_identity(disk: FlushOmittingDisk) -> None:
    format_log_dir(disk, "/d", "abc")
    assert_durable(disk, "meta.properties")
    manager = start_log_manager(disk, "/d", "/e")
    assert_durable(disk, "meta.properties")
    log_incarnation.write_directory_count(disk, manager.dirs)
    assert_durable(disk, log_incarnation.RUN_FILE)
    metadata_copy.write(disk, ["/d"], metadata_copy.MetadataCopy(znodes={"/a": b"a"}))
    assert_durable(disk, metadata_copy.FILE_NAME)


@scenario
def loss_is_recorded_although_the_first_attempt_fails(disk: FlushOmittingDisk) -> None:
    manager = start_log_manager(disk, "/d")
    manager.has_unrecorded_loss = True

    def fail_directory_flush(operation: str) -> None:
        if operation == "open directory":
            raise OSError("too many open files")

    disk.before = fail_directory_flush
    with pytest.raises(OSError, match="too many"):
        manager.record_loss()
    disk.before = lambda _: None
    manager.record_loss()
    assert_durable(disk, log_incarnation.RUN_FILE)


@scenario
def flushed_and_compacted_records_survive(disk: FlushOmittingDisk) -> None:
    _, log = filled_log(disk)
    assert_durable(disk, ".log")
    assert compact(log, 2000)
    assert_durable(disk, ".log")


@scenario
def truncated_records_are_quarantined_and_do_not_return(disk: FlushOmittingDisk) -> None:
    _, log = filled_log(disk)
    Quarantine(log.files, log.path).prepare_copy(log.segments[0], 3)()
    assert_durable(disk, ".cut")
    log.truncate_to(3)
    assert sum(path.endswith(".log") for path in disk.after_crash().names) == 1


@scenario
def move_copies_the_quarantine_durably(disk: FlushOmittingDisk) -> None:
    manager, log = filled_log(disk)
    Quarantine(log.files, log.path).prepare_copy(log.segments[0], 3)()
    move = move_switch.begin(manager, log, manager.dirs[0], bytes(16), 1000)
    [file] = move.uncopied_quarantine()
    list(move.copy_quarantine(file))
    assert_durable(disk, f"{move.future_log.path}/{file.name}")


@scenario
def repair_keeps_the_old_segments_durably(disk: FlushOmittingDisk) -> None:
    manager, log = filled_log(disk)
    move = move_switch.begin_repair(manager, log, bytes(16), 1000)
    move.keeps_old_segments = True
    fill(move.future_log)
    move_switch.replace(manager, move)
    move_switch.quarantine_old_files(manager, move, bytes(16))
    assert_durable(disk, ".cut")


@scenario
def switch_that_a_startup_completes_is_durable(disk: FlushOmittingDisk) -> None:
    manager, log = filled_log(disk)
    manager.abandon()
    disk.rename(log.path, "/d/t-0.abcd-future")
    manager = start_log_manager(disk, "/d")
    move_switch.resume(manager, lambda topic_id: None)
    assert disk.after_crash().exists("/d/t-0")
    assert not disk.after_crash().exists("/d/t-0.abcd-future")


@scenario
def truncation_without_a_marker_is_durable(disk: FlushOmittingDisk) -> None:
    _, log = filled_log(disk)
    log.flush_state.recovery_point = 0  # Only the kernel has written the records back.
    disk.capacity = 0
    log.truncate_to(3)
    assert_durable(disk, ".log")


@scenario
def removed_log_does_not_return(disk: FlushOmittingDisk) -> None:
    manager, log = filled_log(disk)
    disk.rename(log.path, "/d/removed")
    manager.sync_names()
    assert not disk.after_crash().exists(log.path)


@scenario
def checkpoint_is_never_replaced_by_an_empty_file(disk: FlushOmittingDisk) -> None:
    manager, _ = filled_log(disk)
    manager.checkpoint()
    assert_durable(disk, "recovery-point", disk.after_crash_with_all_names())


@scenario
def recreated_log_does_not_keep_the_former_recovery_point(disk: FlushOmittingDisk) -> None:
    manager, _ = filled_log(disk)
    manager.checkpoint()
    manager.dirs[0].checkpoints.recovery_points.forget(("t", 0), lambda _: False)
    assert_durable(disk, "recovery-point")


@scenario
def recovery_point_that_a_checkpoint_has_removed_does_not_return(disk: FlushOmittingDisk) -> None:
    manager = start_log_manager(disk, "/d")
    points = manager.dirs[0].checkpoints.recovery_points
    key = ("t", 0)
    for later_checkpoints in ([], [{("other", 0): 1}]):
        points.raise_to({key: 5})
        for offsets in ({}, *later_checkpoints):
            job = CheckpointJob([(points, offsets)])
            job.run()
            job.end()
        points.forget(key, lambda _: False)
        assert b"t 0 5" not in disk.after_crash().read(points.path)


def start_after_crash(disk: MemoryDisk) -> int:
    return start_log_manager(disk.after_crash(), "/d").logs["t", 0].log_start_offset


@scenario
def deleted_records_do_not_return(disk: FlushOmittingDisk) -> None:
    manager, log = filled_log(disk)
    for offset in (6, 9):
        log.increment_log_start_offset(offset)
        job = manager.begin_log_start_sync()
        for step in (job.checkpoints.run, job.checkpoints.end, job.sync_directories, job.end):
            step()
        assert start_after_crash(disk) == log.flush_state.durable_log_start == offset
    manager.cap_checkpoints(("t", 0), 7)
    assert_durable(disk, "log-start", disk.after_crash_with_all_names())


@scenario
def shrunk_segment_is_complete(disk: FlushOmittingDisk) -> None:
    _, log = filled_log(disk)
    log.increment_log_start_offset(3)
    shrink = log.plan_shrink()
    shrink.copy()
    shrink.sync()
    assert log.shrink(shrink)
    assert_durable(disk, ".log", disk.after_crash_with_all_names())


@scenario
def clean_shutdown_lasts_until_the_next_start(disk: FlushOmittingDisk) -> None:
    start_log_manager(disk, "/d").close()
    assert_durable(disk, "cleanshutdown")
    start_log_manager(disk, "/d")
    assert not disk.after_crash().exists("/d/.kafka_cleanshutdown")


@scenario
def marker_outlasts_the_evidence_of_a_missing_segment(disk: FlushOmittingDisk) -> None:
    filled_log(disk)[0].close()
    disk.unlink(f"/d/t-0/{0:020}.log")
    start_log_manager(disk, "/d")
    assert_durable(disk, "pykbroker.damaged-0-5")


@scenario
def marker_of_verify_logs_is_durable(disk: FlushOmittingDisk) -> None:
    _, log = filled_log(disk)
    file_data(disk, f"{log.path}/{0:020}.log")[-1] ^= 1
    report = LogVerifier(disk, lambda size: None, lambda: None).verify(log.path)
    assert mark_log(disk, report)
    assert_durable(disk, "pykbroker.damaged-")


@scenario
def segment_that_recovery_rewrites_is_complete(disk: FlushOmittingDisk) -> None:
    filled_log(disk)[0].abandon()
    file_data(disk, LAST_SEGMENT).extend(failed_marker())
    start_log_manager(disk, "/d")
    assert_durable(disk, LAST_SEGMENT, disk.after_crash_with_all_names())


@scenario
def corrupt_tail_is_quarantined_before_it_is_removed(disk: FlushOmittingDisk) -> None:
    filled_log(disk)[0].abandon()
    file_data(disk, LAST_SEGMENT)[-1] ^= 1
    # A startup flushes only after this.
    Log.open(disk, "/d/t-0", "t", 0, TopicSettings(), 1000, recovery_point=18)
    assert_durable(disk, ".log.cut")


@scenario
def rebuilt_index_keeps_its_aborted_transactions(disk: FlushOmittingDisk) -> None:
    manager = start_log_manager(disk, "/d")
    log = manager.create("t", 0, TOPIC_ID, TopicSettings(segment_bytes=2 * len(BATCHES[0])), 1000)
    producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
    log.append(batch(timestamp=1000, attributes=TRANSACTIONAL_BIT, **producer), 0, 1000)
    log.append(build_marker(EndMarker(False, 0), 7, 0, 1000), 0, 1000, AppendOrigin.COORDINATOR)
    fill(log)
    manager.close()
    for path in [path for path in disk.names if path.endswith("index")]:
        disk.unlink(path)
    start_log_manager(disk, "/d")
    assert_durable(disk, ".txnindex", disk.after_crash_with_all_names())


@scenario
def rebuilt_time_index_survives_if_the_first_batch_has_no_timestamp(disk: FlushOmittingDisk) -> None:
    manager = start_log_manager(disk, "/d")
    log = manager.create("t", 0, TOPIC_ID, TopicSettings(), 1000)
    for timestamp in -1, 1000:
        log.append(batch(timestamp=timestamp), 0, 1000)
    log.roll_segment(2, 1000)
    fill(log)
    manager.close()
    for suffix in ".index", ".timeindex":
        disk.unlink(f"/d/t-0/{0:020}{suffix}")
    start_log_manager(disk, "/d")
    assert_durable(disk, f"{0:020}.timeindex", disk.after_crash_with_all_names())


@scenario
def directory_that_cannot_flush_is_not_writable(disk: FlushOmittingDisk) -> None:
    disk.mkdir("/d")
    disk.fsync_fails = True
    with suppress(OSError):
        write_probe(disk, "/d")
        raise AssertionError("the probe has succeeded")


def journaled_log(disk: MemoryDisk) -> tuple[Journaling, Log]:
    journaling = Journaling(start_log_manager(disk, "/d"))
    log = journaling.new_log("t")
    journaling.produce(log, b"a", b"b")
    return journaling, log


@scenario
def journal_is_allocated_before_its_first_round(disk: FlushOmittingDisk) -> None:
    Journaling(start_log_manager(disk, "/d"))
    assert_durable(disk, "pykbroker.journal-")


@scenario
def journaled_records_survive_also_after_their_replay(disk: FlushOmittingDisk) -> None:
    journaled_log(disk)[0].manager.abandon()
    assert values_after_start(disk.after_crash(), "/d") == {"t": [b"first", b"a", b"b"]}
    LogManager.open(disk, ["/d"])
    assert_durable(disk, ".log")


@scenario
def damaged_journal_is_not_forgotten(disk: FlushOmittingDisk) -> None:
    journaling, _ = journaled_log(disk)
    journaling.manager.abandon()
    file_data(disk, journaling.journal.path)[100] ^= 1
    LogManager.open(disk, ["/d"])
    assert_durable(disk, "recovery-point", disk.after_crash_with_all_names())


@scenario
def journal_releases_a_log_only_when_its_deletion_is_durable(disk: FlushOmittingDisk) -> None:
    journaling, log = journaled_log(disk)
    journaling.manager.delete("t", 0, bytes(16))
    assert journaling.checkpoint()
    assert not disk.after_crash().exists(log.path)


@scenario
def journal_releases_a_stray_log_only_when_it_is_flushed(disk: FlushOmittingDisk) -> None:
    journaling, _ = journaled_log(disk)
    [(_, stray_path)] = journaling.manager.set_aside("t", 0, bytes(16))
    assert journaling.checkpoint()
    assert_durable(disk, ".log")
    assert f"{stray_path}/{0:020}.log" in disk.synced_entries


def open_database(disk: MemoryDisk, **options: Any) -> Database:
    return Database.open("/zk", now_ms=lambda: 1, files=disk, run_blocking=run_inline, **options)


def write_znodes(database: Database, *paths: str) -> None:
    for path in paths:
        database.submit(Create(path, b""), 1)
    job = database.storage.unsynced()
    assert job is not None
    job.run()
    database.storage.synced(job)


@scenario
def metadata_survives(disk: FlushOmittingDisk) -> None:
    database = open_database(disk)
    write_znodes(database, "/a")
    assert "/a" in open_database(disk.after_crash()).tree.nodes
    database.storage.begin_snapshot()
    database.storage.write_snapshot(database.capture_snapshot())
    assert_durable(disk, "snapshot.")
    secret = database.storage.secret(lambda count: b"x" * count)
    assert open_database(disk.after_crash()).storage.secret(bytes) == secret


@scenario
def separate_log_directory_survives(disk: FlushOmittingDisk) -> None:
    database = open_database(disk, log_directory="/volume/log")
    assert_durable(disk, ".dataLogDir")
    write_znodes(database, "/a")
    database.storage.write_snapshot(database.capture_snapshot())
    files = {path for path in disk.names if "/log." in path or "/snapshot." in path}
    assert {"/volume/log", "/volume/log/version-2", *files} <= disk.synced_entries


@scenario
def voter_keeps_its_identity(disk: FlushOmittingDisk) -> None:
    disk.mkdir("/zk/version-2")
    DirectoryId(disk, "/zk", lambda _: "inode", bytes).record()
    assert_durable(disk, "/zk")
    disk.atomic_write(f"/zk/version-2/{MEMBER_NAME}", b"")
    open_database(disk, is_member=True).storage.mark_provisional()
    assert not disk.after_crash().exists(f"/zk/version-2/{MEMBER_NAME}")


@scenario
def voter_forgets_its_membership(disk: FlushOmittingDisk) -> None:
    storage = open_database(disk, is_member=True).storage
    disk.atomic_write(f"/zk/version-2/{MEMBERSHIP_NAME}", b"")
    storage.forget_membership()
    assert not disk.after_crash().exists(f"/zk/version-2/{MEMBERSHIP_NAME}")


@scenario
def voter_keeps_its_epoch_and_its_truncation(disk: FlushOmittingDisk) -> None:
    replica = Replica(disk, partial(open_database, disk))
    replica._write_epoch("acceptedEpoch", 1)
    assert_durable(disk, "acceptedEpoch")
    write_znodes(replica.database, "/a", "/b")
    kept = replica.last_zxid - 1
    replica.database.storage.begin_snapshot()
    write_znodes(replica.database, "/c")
    crashes = []
    disk.before = lambda _: crashes.append(MemoryDisk.from_contents(disk.after_crash().contents()))
    replica.truncate(kept)
    disk.before = lambda _: None
    assert open_database(disk.after_crash()).tree.zxid == kept
    for crashed in crashes:  # No moment has a gap in the history.
        nodes = open_database(crashed).tree.nodes
        assert "/b" in nodes or "/c" not in nodes


@scenario
def voter_loads_only_durable_files_after_a_failed_change(disk: FlushOmittingDisk) -> None:
    replica = Replica(disk, partial(open_database, disk))
    snapshot = replica.capture_snapshot()()

    def fail_directory_flush(operation: str) -> None:
        if operation == "open directory":
            raise OSError("too many open files")

    disk.before = fail_directory_flush
    with suppress(OSError):
        replica.install_snapshot(7, snapshot)
    disk.before = lambda _: None
    if replica.is_closed:
        replica.reopen()
    assert open_database(disk.after_crash()).tree.zxid == replica.last_zxid == 7


def fails_without(call: str, run: Scenario) -> bool:
    disk = FlushOmittingDisk()
    disk.omitted = call
    try:
        run(disk)
    except (AssertionError, CorruptStore):
        return True
    return False


@pytest.mark.parametrize("run", SCENARIOS)
def test_scenario_passes_with_all_flushes(run: Scenario) -> None:
    run(FlushOmittingDisk())


def test_a_scenario_fails_without_each_flush() -> None:
    calls = flush_calls().values()
    assert len(calls) > 30
    assert [call for call in calls if not any(fails_without(call, run) for run in SCENARIOS)] == []
