"""What a startup restores from the journal, and what it must leave alone."""

from __future__ import annotations

import errno
from dataclasses import replace
from unittest.mock import patch

import pytest

from pykbroker.log.directories import move_switch
from pykbroker.log.directories.log_discovery import find_logs
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.flushing.journal_link import read_marker
from pykbroker.log.journal import tails
from pykbroker.log.journal.rounds import BLOCK_BYTES
from pykbroker.testing.simulated.disk import failure
from tests.support.log.compacting import compact
from tests.support.log.journaling import Journaling, append, values_after_start, values_of
from tests.support.log.log_directories import SETTINGS, TOPIC_ID, recovered, start_log_manager
from tests.support.seeds import seeded_random

SEGMENT = f"/data/t-0/{0:020}.log"
UNIQUE = b"\xab" * 16


@pytest.fixture
def journaling(disk):
    return Journaling(start_log_manager(disk, "/data", "/other"))


@pytest.fixture
def log(journaling):
    """A log whose values `a` and `b` are durable only in the journal."""
    log = journaling.new_log("t")
    journaling.produce(log, b"a", b"b")
    return log


def journal_files(disk):
    return sorted(path for path in disk.names if "journal" in path)


def errors(caplog):
    return [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]


def test_one_sync_makes_the_tails_of_all_logs_durable(disk, journaling):
    logs = [journaling.new_log(topic) for topic in "abc"]
    for log in logs:
        append(log, b"x", log.topic.encode())
    before = disk.fsyncs
    journaling.write_round(*logs)
    assert disk.fsyncs == before + 1
    assert [(log.recovery_point, log.flushed_offset) for log in logs] == [(1, 3)] * 3

    crashed = disk.after_crash()
    assert values_after_start(crashed) == {topic: [b"first", b"x", topic.encode()] for topic in "abc"}
    assert not journal_files(crashed)


def test_replay_keeps_the_records_after_its_entries(disk, log):
    append(log, b"flushed")
    log.flush()
    assert values_after_start(disk.after_crash()) == {"t": [b"first", b"a", b"b", b"flushed"]}


def test_replay_rewrites_bytes_that_only_look_intact(disk, log):
    disk.fsync_fails = True
    with pytest.raises(OSError, match="Input/output"):
        log.flush()
    disk.fsync_fails = False
    restarted = disk.after_kill()
    LogManager.open(restarted, ["/data"])
    restarted.sync_directory("/data")
    assert not [path for path in restarted.names if "pykbroker.journal" in path]
    assert values_after_start(restarted.after_crash()) == {"t": [b"first", b"a", b"b"]}


@pytest.mark.parametrize("crash", ["after_kill", "after_crash"])
@pytest.mark.parametrize(("offset", "kept"), [(2, [b"first", b"a"]), (1, [b"first"]), (0, [])])
def test_truncated_records_are_neither_revived_nor_written_over_new_ones(disk, log, crash, offset, kept):
    log.truncate_to(offset)
    assert values_after_start(disk.after_kill()) == {"t": kept}
    log.flush()
    append(log, b"a new and longer record")
    log.flush()
    assert values_after_start(getattr(disk, crash)()) == {"t": [*kept, b"a new and longer record"]}


def test_records_before_an_unflushed_truncation_survive(disk, log):
    log.truncate_to(2)
    disk.sync_directory("/data")
    assert values_after_start(disk.after_crash()) == {"t": [b"first", b"a"]}


def test_round_that_ends_after_a_truncation_commits_nothing(log):
    append(log, b"c")
    link, entry = tails.take_tail(log)
    log.truncate_to(2)
    tails.commit_tail(log, link, entry)
    assert log.flushed_offset == 2


def test_recreated_topic_gets_no_records_of_the_deleted_one(disk, journaling, log, caplog):
    journaling.manager.delete("t", 0, UNIQUE)
    journaling.manager.set_preferred_dir(("t", 0), journaling.manager.dirs[0])
    new = journaling.manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    append(new, b"again")
    new.flush()
    assert values_after_start(disk.after_crash()) == {"t": [b"again"]}
    assert not errors(caplog)


@pytest.mark.parametrize("destination", [0, 1], ids=["repair", "move"])
def test_copy_of_a_log_gets_no_entries_of_the_original(disk, journaling, log, destination, caplog):
    manager = journaling.manager
    move = move_switch.begin(manager, log, manager.dirs[destination], UNIQUE, 1000)
    append(move.future_log, b"1", b"2", b"3")
    move.future_log.flush()
    move_switch.replace(manager, move)
    manager.sync_names()
    assert values_after_start(disk.after_crash(), "/data", "/other") == {"t": [b"1", b"2", b"3"]}
    assert not errors(caplog)


def test_compacted_segment_is_not_overwritten(disk, journaling):
    log = journaling.new_log("t", replace(SETTINGS, cleanup_policy=("compact",)))
    journaling.produce(log, b"a", b"b")
    log.roll_segment(3, 1000)
    assert compact(log, 2000)
    assert values_after_start(disk.after_crash()) == {"t": [b"b"]}


def test_first_segment_is_copied_only_after_its_flush_and_then_not_overwritten(disk, log):
    log.increment_log_start_offset(2)
    for is_flushed in False, True:
        shrink = log.plan_shrink()
        shrink.copy()
        shrink.sync()
        assert log.shrink(shrink) == is_flushed
        log.flush()
    assert values_after_start(disk.after_crash()) == {"t": [b"b"]}


def test_deleted_segment_is_not_created_again(disk, log):
    log.roll_segment(3, 1000)
    append(log, b"c")
    log.increment_log_start_offset(3)
    log.flush()
    assert values_after_start(disk.after_crash()) == {"t": [b"c"]}


def test_segment_is_journaled_only_after_a_flush_has_covered_its_name(journaling, log):
    log.roll_segment(3, 1000)
    append(log, b"c")
    while not tails.tail_size(log):
        journaling.flush(log)
        append(log, b"d")
    assert log.recovery_point > 3
    assert not log.flush_state.directory_changed


def test_log_that_was_set_aside_is_restored(disk, journaling, log):
    [(_, stray_path)] = journaling.manager.set_aside("t", 0, UNIQUE)
    journaling.manager.sync_names()
    crashed = disk.after_crash()
    LogManager.open(crashed, ["/data"])
    assert crashed.read(f"{stray_path}/{0:020}.log") == disk.read(f"{stray_path}/{0:020}.log")


def test_metadata_recovery_finds_the_journaled_records(disk, log):
    crashed = disk.after_crash()
    LogManager.open(crashed, ["/data"])
    assert find_logs(crashed, ["/data"])["t", TOPIC_ID][0].extent.end_offset == 3


def test_torn_last_round_is_no_loss(disk, journaling, log, caplog):
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[BLOCK_BYTES + 100] ^= 1
    assert values_after_start(crashed) == {"t": [b"first", b"a"]}
    assert not errors(caplog)


def test_rounds_of_an_earlier_lap_are_no_damage(disk, journaling, log, caplog):
    expected = [b"first", b"a", b"b"]
    for number in range(40):
        if number % 3 == 0:
            assert journaling.checkpoint()
        expected.append(bytes(number * 250))
        journaling.produce(log, expected[-1])
        assert values_after_start(disk.after_crash()) == {"t": expected}
    assert not errors(caplog)


def test_failed_log_keeps_its_entries_until_it_is_reopened(disk, journaling, log):
    other = journaling.new_log("u")
    log.fail(failure(errno.EIO))
    journaling.manager.close_failed(("t", 0), log.failure)
    append(other, b"x")
    while journaling.fits(other):
        journaling.write_round(other)
        assert not journaling.checkpoint()
        append(other, b"x")
    assert values_after_start(disk.after_crash())["t"] == [b"first", b"a", b"b"]

    recovered(journaling.manager, journaling.manager.create, "t", 0, TOPIC_ID, SETTINGS, 1000)
    assert journaling.checkpoint()
    assert journaling.fits(other)
    assert values_after_start(disk.after_crash())["t"] == [b"first", b"a", b"b"]


def test_damaged_round_is_reported_and_the_later_records_are_kept(disk, journaling, log, caplog):
    journaling.produce(log, b"c")
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[BLOCK_BYTES + 100] ^= 1
    LogManager.open(crashed, ["/data"]).abandon()
    assert "has 1 damaged write" in errors(caplog)[0]

    log = start_log_manager(crashed).logs["t", 0]
    assert journal_files(crashed) == [journaling.journal.path + ".kept"]
    assert (log.log_end_offset, log.damage.offsets) == (4, range(2, 3))
    assert log.read(3, 1000, 4).endswith(b"c\0")


def test_entries_after_lost_flushed_bytes_are_reported(disk, journaling, log, caplog):
    crashed = disk.after_crash()
    crashed.inode(SEGMENT).data.clear()
    assert values_after_start(crashed) == {"t": []}
    assert "lost acknowledged records between offsets 1 and 2" in errors(caplog)[0]
    assert journal_files(crashed) == [journaling.journal.path + ".kept"]


def open_with_another_program(disk):
    for path in [path for path in disk.names if path.endswith(".cleaned")]:
        disk.unlink(path)


def test_log_that_another_program_has_opened_is_not_written(disk, journaling, log, caplog):
    crashed = disk.after_crash()
    open_with_another_program(crashed)
    assert values_after_start(crashed) == {"t": [b"first"]}
    [error] = errors(caplog)
    assert "between offsets 1 and 2" in error
    assert "another program" in error
    assert journal_files(crashed) == [journaling.journal.path + ".kept"]


def test_another_program_is_no_loss_if_the_log_has_all_entries(disk, log, caplog):
    killed = disk.after_kill()
    open_with_another_program(killed)
    assert values_after_start(killed) == {"t": [b"first", b"a", b"b"]}
    assert not errors(caplog)
    assert not journal_files(killed)


def test_replay_survives_a_second_crash_at_each_step(disk, log):
    crashed = disk.after_crash()
    images = []

    def capture(_):
        images.append(crashed.after_crash())
        images.append(crashed.after_kill())
        images[-1].before = lambda _: None
        images[-1].sync_directory("/")
        images[-1] = images[-1].after_crash()

    crashed.before = capture
    start_log_manager(crashed)
    assert len(images) > 20
    for image in images:
        image.before = lambda _: None
        assert values_after_start(image) == {"t": [b"first", b"a", b"b"]}


def test_full_disk_keeps_the_journal_and_only_its_logs_offline(disk, journaling, log, caplog):
    other = journaling.new_log("u")
    journaling.produce(other, b"truncated later")
    other.flush()
    crashed = disk.after_crash()
    crashed.capacity = crashed.used_bytes
    manager = start_log_manager(crashed)
    assert [*manager.logs] == [("u", 0)]
    assert "cannot replay the journal: No space" in str(manager.offline["t", 0])
    assert crashed.exists(journaling.journal.path)

    crashed.capacity = None
    caplog.clear()
    manager.logs["u", 0].truncate_to(1)
    assert values_after_start(crashed.after_kill()) == {"t": [b"first", b"a", b"b"], "u": [b"first"]}
    assert values_of(recovered(manager, manager.create, "t", 0, TOPIC_ID, SETTINGS, 1000))[1:] == [b"a", b"b"]
    assert not manager.close()
    assert not journal_files(crashed)
    assert not errors(caplog)


def test_unreadable_journal_keeps_its_logs_offline(disk, journaling, log, monkeypatch):
    crashed = disk.after_crash()
    open_file = crashed.open

    def fail_for_journal(path, **options):
        if path == journaling.journal.path:
            raise failure(errno.EIO, path)
        return open_file(path, **options)

    monkeypatch.setattr(crashed, "open", fail_for_journal)
    manager = start_log_manager(crashed)
    assert [*manager.offline] == [("t", 0)]
    manager.close()
    assert not crashed.exists("/data/.kafka_cleanshutdown")
    assert values_after_start(crashed.after_kill()) == {"t": [b"first", b"a", b"b"]}


def test_clean_shutdown_leaves_no_journal_and_no_marker(disk, journaling, log):
    assert read_marker(disk, log.path)
    assert not journaling.manager.close()
    crashed = disk.after_crash()
    assert not journal_files(crashed)
    assert crashed.exists("/data/.kafka_cleanshutdown")
    assert values_after_start(crashed) == {"t": [b"first", b"a", b"b"]}


def test_shutdown_with_a_failed_log_keeps_the_journal(disk, journaling, log):
    log.fail(failure(errno.EIO))
    assert journaling.manager.close()
    assert values_after_start(disk.after_crash()) == {"t": [b"first", b"a", b"b"]}


def test_journal_is_not_forgotten_while_its_directory_is_missing(disk, journaling, log):
    assert journaling.checkpoint()
    journals = journaling.manager.dirs[0].journals
    disk.rename("/data", "/away")
    with pytest.raises(FileNotFoundError):
        journals.remove_current()
    assert journals.current is journaling.journal


def test_link_is_replayed_from_all_journals(disk, journaling, log):
    Journaling(journaling.manager).produce(log, b"c")
    assert values_after_start(disk.after_crash()) == {"t": [b"first", b"a", b"b", b"c"]}


@pytest.mark.parametrize("is_full", [False, True])
def test_log_that_was_moved_by_hand_after_the_crash_is_restored(disk, log, is_full):
    crashed = disk.after_crash()
    crashed.rename("/data/t-0", "/other/t-0")
    if is_full:
        crashed.capacity = crashed.used_bytes
        assert [*start_log_manager(crashed, "/data", "/other").offline] == [("t", 0)]
        crashed = crashed.after_kill()
        crashed.capacity = None
    assert values_after_start(crashed, "/data", "/other") == {"t": [b"first", b"a", b"b"]}


def test_intact_log_opens_on_a_full_copy_on_write_disk(disk, log):
    def reject_writes(operation):
        if operation == "write":
            raise failure(errno.ENOSPC)

    log.flush()
    crashed = disk.after_crash()
    crashed.before = reject_writes
    assert values_after_start(crashed) == {"t": [b"first", b"a", b"b"]}


def test_failed_log_that_is_set_aside_keeps_its_entries(disk, journaling, log):
    log.fail(failure(errno.EIO))
    journaling.manager.close_failed(("t", 0), log.failure)
    [(_, stray_path)] = journaling.manager.set_aside("t", 0, UNIQUE)
    assert not journaling.checkpoint()
    crashed = disk.after_crash()
    LogManager.open(crashed, ["/data"])
    assert crashed.read(f"{stray_path}/{0:020}.log") == disk.read(f"{stray_path}/{0:020}.log")


def test_marker_without_live_entries_is_removed_after_a_crash(disk, journaling, log):
    assert journaling.checkpoint()
    killed = disk.after_kill()
    start_log_manager(killed)
    assert not journal_files(killed)


def test_damaged_journal_on_a_full_disk_keeps_the_later_records(disk, journaling, log, caplog):
    journaling.produce(log, b"c")
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[BLOCK_BYTES + 100] ^= 1
    crashed.capacity = crashed.used_bytes
    manager = start_log_manager(crashed)
    assert "has 1 damaged write" in errors(caplog)[0]

    crashed.capacity = None
    log = recovered(manager, manager.create, "t", 0, TOPIC_ID, SETTINGS, 1000)
    assert (log.log_end_offset, log.damage.offsets) == (4, range(2, 3))


def test_damage_names_a_log_whose_only_entry_it_has_hit(disk, journaling, log, caplog):
    journaling.produce(journaling.new_log("quiet"), b"lost")
    journaling.produce(log, b"c")
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[2 * BLOCK_BYTES + 100] ^= 1
    LogManager.open(crashed, ["/data"])
    assert errors(caplog)[0].endswith("may have lost acknowledged ones: quiet-0, t-0")


def test_power_cut_after_a_truncation_of_flushed_records_reports_no_loss(disk, journaling, log, caplog):
    assert journaling.checkpoint()
    journaling.produce(log, b"c")
    log.truncate_to(1)
    for seed in range(20):
        values_after_start(disk.after_crash(seeded_random(seed)))
    assert not errors(caplog)


def test_offline_log_that_is_moved_while_the_broker_runs_is_restored(disk, log):
    crashed = disk.after_crash()
    crashed.capacity = crashed.used_bytes
    manager = start_log_manager(crashed, "/data", "/other")
    crashed.capacity = None
    crashed.rename("/data/t-0", "/other/t-0")
    log = recovered(manager, manager.create, "t", 0, TOPIC_ID, SETTINGS, 1000)
    assert values_of(log) == [b"first", b"a", b"b"]


def test_moved_log_keeps_the_records_after_a_damaged_round_through_a_restart(disk, journaling, log):
    journaling.produce(log, b"c")
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[BLOCK_BYTES + 100] ^= 1
    crashed.rename("/data/t-0", "/other/t-0")
    LogManager.open(crashed, ["/data", "/other"]).abandon()
    log = start_log_manager(crashed, "/data", "/other").logs["t", 0]
    assert (log.log_end_offset, log.damage.offsets) == (4, range(2, 3))


def test_replay_succeeds_on_a_disk_that_is_too_full_for_a_rename(disk, log):
    crashed = disk.after_crash()
    crashed.renames_left = 0
    assert values_after_start(crashed) == {"t": [b"first", b"a", b"b"]}
    assert not journal_files(crashed)


def test_flushed_log_is_truncated_on_a_disk_that_is_too_full_for_a_rename(disk, log):
    log.flush()
    disk.renames_left = 0
    log.truncate_to(2)
    assert values_after_start(disk.after_kill()) == {"t": [b"first", b"a"]}


def test_log_with_a_hole_keeps_its_later_records_through_restarts_on_a_full_disk(disk, journaling, log):
    journaling.produce(log, b"c")
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[BLOCK_BYTES + 100] ^= 1
    crashed.renames_left = 0
    assert [*start_log_manager(crashed).offline] == [("t", 0)]
    log = start_log_manager(crashed.after_kill()).logs["t", 0]
    assert (log.log_end_offset, log.damage.offsets) == (4, range(2, 3))


@pytest.mark.parametrize(
    ("method", "prefix"), [("open", "/data/pykbroker.journal"), ("listdir", "/other/t-0")]
)
def test_moved_log_is_restored_after_a_startup_with_a_read_error(disk, log, monkeypatch, method, prefix):
    crashed = disk.after_crash()
    crashed.rename("/data/t-0", "/other/t-0")
    call = getattr(crashed, method)

    def fail_for_prefix(path, **options):
        if path.startswith(prefix):
            raise failure(errno.EIO, path)
        return call(path, **options)

    with monkeypatch.context() as patch:
        patch.setattr(crashed, method, fail_for_prefix)
        assert [*start_log_manager(crashed, "/data", "/other").offline] == [("t", 0)]
    assert values_after_start(crashed.after_kill(), "/data", "/other") == {"t": [b"first", b"a", b"b"]}


def damage_second_round(disk, journaling, log):
    journaling.produce(log, b"c")
    crashed = disk.after_crash()
    crashed.inode(journaling.journal.path).data[BLOCK_BYTES + 100] ^= 1
    return crashed


def test_log_with_a_hole_stays_offline_until_its_recovery_point_is_checkpointed(disk, journaling, log):
    crashed = damage_second_round(disk, journaling, log)
    with patch.object(crashed, "atomic_write", side_effect=failure(errno.ENOSPC)):
        assert [*start_log_manager(crashed).offline] == [("t", 0)]
    log = start_log_manager(crashed.after_kill()).logs["t", 0]
    assert (log.log_end_offset, log.damage.offsets) == (4, range(2, 3))


def test_late_replay_of_a_damaged_journal_keeps_the_later_records_through_a_kill(disk, journaling, log):
    crashed = damage_second_round(disk, journaling, log)
    with patch("pykbroker.log.journal.replay.read_journals", side_effect=failure(errno.EIO)):
        manager = start_log_manager(crashed)
    assert recovered(manager, manager.create, "t", 0, TOPIC_ID, SETTINGS, 1000).log_end_offset == 4
    log = start_log_manager(crashed.after_kill()).logs["t", 0]
    assert (log.log_end_offset, log.damage.offsets) == (4, range(2, 3))
