"""Tests of moving a log to another log directory (KIP-113), under concurrent changes, disk errors and crashes."""

from __future__ import annotations

import errno
from contextlib import suppress
from dataclasses import replace
from itertools import chain, count, repeat
from unittest.mock import Mock

import pytest

from pykbroker.api.handlers.describe_log_dirs import build_response
from pykbroker.log.directories import move_copy, move_switch
from pykbroker.log.directories.disk_usage import measure, snapshot_log_dirs
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.move_copy import LogMove
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk, failure
from tests.support.log.log_contents import key_values
from tests.support.log.log_directories import SETTINGS, TOPIC_ID, open_deferred_logs, start_log_manager
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.messages.describe_log_dirs import DescribeLogDirsResult
from wire.records.record import Record, build_batch

PATHS = ("/one", "/two")
UNIQUE = b"\xab" * 16
LONG_NAME = "t" * 249  # The name of its future log is shortened.


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(move_copy, "CHUNK_BYTES", 300)
    monkeypatch.setattr(move_copy, "LARGE_BATCH_BYTES", 400)


def append(log: Log, size: int = 20) -> None:
    value = b"%d/%d" % (log.truncations, log.log_end_offset) + bytes(size)
    log.append(build_batch([Record(0, 1000, b"k", value)] * 2), 0, 1000)


def begin_move(disk: MemoryDisk, topic: str = "t") -> tuple[LogManager, LogMove]:
    """Create a flushed log in /one, and start moving it to /two."""
    manager = start_log_manager(disk, *PATHS)
    log = manager.create(topic, 0, TOPIC_ID, replace(SETTINGS, segment_bytes=2_000), 1000)
    for _ in range(5):
        append(log)
    log.flush()
    move = move_switch.begin(manager, log, manager.dirs[1], UNIQUE, 1000)
    move.sync_topic_id()
    return manager, move


def copy_step(move: LogMove) -> int:
    size = move.step(1000)
    if move.large_batch is not None:
        move.write_large_batch()
        move.append_large_batch(1000)
    return size


def catch_up(move: LogMove) -> None:
    while copy_step(move):
        pass
    move.future_log.flush()
    assert move.lag == 0


def restart(disk: MemoryDisk, topic: str = "t") -> tuple[LogManager, list[str]]:
    """Start as the broker does. Return the manager and the destinations of the unfinished moves."""
    manager = LogManager.open(disk, PATHS)
    manager.load()
    unfinished = move_switch.resume(manager, {TOPIC_ID: topic}.get)
    open_deferred_logs(manager)
    manager.purge()
    return manager, [each.path for each in unfinished.values()]


def log_directories(disk: MemoryDisk) -> list[str]:
    return [f"{path}/{name}" for path in PATHS for name, is_directory in disk.listdir(path) if is_directory]


@pytest.mark.parametrize("seed", range(20))
def test_moved_log_includes_concurrent_appends_truncations_and_deletions(disk: MemoryDisk, seed: int) -> None:
    rng = seeded_random(seed)
    manager, move = begin_move(disk)
    log = move.log
    for action in rng.choices(("append", "copy", "truncate", "delete"), (6, 6, 1, 1), k=40):
        offset = rng.randint(log.log_start_offset, log.log_end_offset)
        if action == "append":
            append(log, rng.choice((20, 20, 300)))
        elif action == "copy":
            copy_step(move)
        elif action == "truncate":
            log.truncate_to(offset)
        else:
            log.increment_log_start_offset(offset)
    catch_up(move)
    expected = log.log_start_offset, log.log_end_offset, log.truncations, key_values(log)
    new = move_switch.replace(manager, move)
    assert (new.log_start_offset, new.log_end_offset, new.truncations, key_values(new)) == expected
    assert [each.logs for each in manager.dirs] == [{}, {("t", 0): new}] == [{}, manager.logs]
    assert (new.topic_id, manager.moves, manager.purge()) == (TOPIC_ID, {}, 1)
    assert log_directories(disk) == ["/two/t-0"]


@pytest.mark.parametrize("topic", ["t", LONG_NAME], ids=["short name", "long name"])
def test_crash_at_any_step_of_the_switch_leaves_one_complete_log(disk: MemoryDisk, topic: str) -> None:
    manager, move = begin_move(disk, topic)
    catch_up(move)
    expected, rng, crashed = key_values(move.log), seeded_random(0), list[MemoryDisk]()
    disk.before = lambda kind: crashed.extend((disk.after_kill(), disk.after_crash(rng)))
    move_switch.replace(manager, move)
    outcomes = set()
    for each in crashed:
        each.before = lambda kind: None
        restarted, unfinished = restart(each, topic)
        log = restarted.logs[topic, 0]
        assert key_values(log) == expected
        assert log_directories(each) == [log.path]
        outcomes.add((log.path[:4], *unfinished))
    assert outcomes == {("/one", "/two"), ("/two",)}


@pytest.mark.parametrize("keeps_failing", [False, True])
def test_disk_error_at_any_step_of_the_switch_loses_no_record(keeps_failing: bool) -> None:
    pending_rollbacks = 0
    for failing_call in count():
        disk, calls = MemoryDisk(), count()
        manager, move = begin_move(disk)
        catch_up(move)
        log, expected = move.log, key_values(move.log)

        def inject(kind: str, calls: count[int] = calls, first: int = failing_call) -> None:
            if (call := next(calls)) == first or (keeps_failing and call > first):
                raise failure(errno.EIO)

        disk.before = inject
        with suppress(OSError):
            log = move_switch.replace(manager, move)
        if move.renamed_path is not None:
            move_switch.roll_back(manager, move)
        disk.before = lambda kind: None
        assert key_values(restart(disk.after_kill())[0].logs["t", 0]) == expected
        if move.renamed_path is not None:
            pending_rollbacks += 1
            with pytest.raises(OSError, match="cannot restore the log's name"):
                append(log)
            move_switch.roll_back(manager, move)
        if manager.moves:
            move_switch.cancel(manager, move)
        append(log)
        manager.purge()
        assert log_directories(disk) == [log.path]
        assert key_values(restart(disk.after_kill())[0].logs["t", 0])[:-2] == expected
        if next(calls) <= failing_call:
            break
    assert log.path == "/two/t-0"
    assert (pending_rollbacks > 0) == keeps_failing


def test_cancel_keeps_the_future_log_while_it_is_the_only_copy(disk: MemoryDisk) -> None:
    manager, move = begin_move(disk)
    catch_up(move)
    expected = key_values(move.log)
    disk.renames_left = 1
    with pytest.raises(OSError, match="space"):
        move_switch.replace(manager, move)
    disk.renames_left = None
    move_switch.cancel(manager, move)
    manager.purge()
    assert key_values(restart(disk.after_kill())[0].logs["t", 0]) == expected


def test_unidentified_future_log_is_deleted_only_if_it_is_empty(disk: MemoryDisk) -> None:
    manager, move = begin_move(disk, LONG_NAME)
    disk.unlink(f"{move.future_log.path}/partition.metadata")
    disk.mkdir("/two/other-future")
    empty = disk.after_kill()
    catch_up(move)
    move_switch.interrupt(manager, move)
    for each, is_kept in ((empty, False), (disk.after_kill(), True)):
        assert restart(each, LONG_NAME)[1] == []
        assert each.exists(move.future_log.path) == is_kept
        assert each.exists("/two/other-future")


def test_move_to_an_unmounted_directory_is_rejected(disk: MemoryDisk) -> None:
    manager = start_log_manager(disk, *PATHS)
    log = manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    disk.rename("/two", "/away")
    with pytest.raises(OSError, match="unmounted"):
        move_switch.begin(manager, log, manager.dirs[1], UNIQUE, 1000)
    assert not disk.exists("/two")


def test_move_that_fails_at_any_step_of_its_start_leaves_no_future_log(disk: MemoryDisk) -> None:
    manager = start_log_manager(disk, *PATHS)
    log = manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    names = sorted(disk.listdir("/two"))
    for failing_call in count():
        disk.before = Mock(side_effect=chain(repeat(None, failing_call), repeat(failure(errno.ENOSPC))))
        with suppress(OSError):
            move_switch.begin(manager, log, manager.dirs[1], UNIQUE, 1000)
            break
        disk.before = Mock()
        manager.purge()
        assert sorted(disk.listdir("/two")) == names
        assert not manager.moves
    assert failing_call > 2
    assert not manager.pending_deletion


def test_disk_usage_covers_open_deferred_and_future_logs(disk: MemoryDisk) -> None:
    manager, move = begin_move(disk)
    copy_step(move)
    size, copied = move.log.size_bytes, move.future_log.size_bytes
    assert 0 < copied < size
    one, two = (measure(disk, each, None) for each in snapshot_log_dirs(manager))
    assert (one.sizes, one.future_logs) == ({("t", 0): size}, {})
    assert (two.sizes, two.future_logs) == ({}, {("t", 0): (copied, 10 - move.future_log.log_end_offset)})

    disk = disk.after_kill()
    manager = LogManager.open(disk, PATHS)
    manager.load()
    snapshots = snapshot_log_dirs(manager)
    assert [measure(disk, each, None).sizes for each in snapshots] == [{("t", 0): size}, {}]
    assert measure(disk, snapshots[0], {("other", 0)}).sizes == {}
    manager.delete("t", 0, UNIQUE)
    assert measure(disk, snapshots[0], None).sizes == {("t", 0): 0}
    disk.before = Mock(side_effect=failure(errno.EIO))
    assert measure(disk, snapshots[0], None).error is disk.before.side_effect


def test_unreadable_directory_is_described_with_an_error_and_unknown_sizes(
    disk: MemoryDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Clients recognize an unknown total or usable size by the field's default value (KIP-827)."""
    manager, _ = begin_move(disk)
    monkeypatch.setattr(disk, "space", Mock(side_effect=[failure(errno.EIO), (1000, 400)]))
    one, two = build_response(disk, snapshot_log_dirs(manager), None).results
    assert one == DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir="/one")
    assert (two.error_code, two.total_bytes, two.usable_bytes) == (ErrorCode.NONE, 1000, 400)


def test_flush_after_the_switch_makes_the_switch_durable(disk: MemoryDisk) -> None:
    manager, move = begin_move(disk)
    catch_up(move)
    log = move_switch.replace(manager, move)
    append(log)

    log.flush()

    assert key_values(restart(disk.after_crash())[0].logs["t", 0]) == key_values(log)


def test_recovery_point_after_the_switch_holds_if_a_power_cut_undoes_it(disk: MemoryDisk) -> None:
    manager, move = begin_move(disk)
    append(move.log)
    catch_up(move)

    log = move_switch.replace(manager, move)

    assert restart(disk.after_crash())[0].logs["t", 0].log_end_offset >= log.recovery_point > 0


def test_moved_log_keeps_its_start_offset_if_compaction_removed_the_first_records(disk: MemoryDisk) -> None:
    manager = start_log_manager(disk, *PATHS)
    log = manager.create("t", 0, TOPIC_ID, replace(SETTINGS, cleanup_policy=("compact",)), 1000)
    log.append_as_follower(build_batch([Record(0, 1000, b"k", b"v")], base_offset=5, leader_epoch=0), 1000)
    move = move_switch.begin(manager, log, manager.dirs[1], UNIQUE, 1000)
    catch_up(move)

    moved = move_switch.replace(manager, move)

    assert (moved.log_start_offset, moved.log_end_offset) == (0, 6)


def test_cancelled_copy_does_not_replace_the_log_after_a_crash_in_a_later_switch(disk: MemoryDisk) -> None:
    manager, cancelled = begin_move(disk)
    move_switch.cancel(manager, cancelled)
    move = move_switch.begin(manager, cancelled.log, manager.dirs[1], b"\xcd" * 16, 1000)
    catch_up(move)
    expected = key_values(move.log)
    disk.rename(move.log.path, "/one/t-0.00-delete")

    restarted, _ = restart(disk.after_kill())

    assert key_values(restarted.logs["t", 0]) == expected


@pytest.mark.parametrize("topic", ["t", LONG_NAME], ids=["short name", "long name"])
def test_crash_at_any_step_of_a_repairs_switch_keeps_the_log_and_its_old_files(
    disk: MemoryDisk, topic: str
) -> None:
    manager, cancelled = begin_move(disk, topic)
    move_switch.cancel(manager, cancelled)
    log = cancelled.log
    expected = key_values(log)
    move = move_switch.begin_repair(manager, log, UNIQUE, 1000)
    move.sync_topic_id()
    catch_up(move)
    move.keeps_old_segments = True
    log.damage.add(range(2), "a test says so")
    disk.atomic_write(f"{log.path}/{0:020}.log.cut", b"the last copy")
    old_segment = disk.inode(log.segments[0].handle.path).number
    rng = seeded_random(0)
    crashed: list[MemoryDisk] = []
    disk.before = lambda kind: crashed.extend((disk.after_kill(), disk.after_crash(rng)))

    move_switch.replace(manager, move)
    move_switch.quarantine_old_files(manager, move, UNIQUE)
    manager.purge()

    for each in crashed:
        each.before = lambda kind: None
        restarted, unfinished = restart(each, topic)
        log = restarted.logs[topic, 0]
        assert (key_values(log), unfinished) == (expected, [])
        is_old_log = each.inode(log.segments[0].handle.path).number == old_segment
        assert bool(log.damage.offsets) == is_old_log
        assert old_segment in [inode.number for inode in each.names.values()]
        assert b"the last copy" in each.contents().values()
