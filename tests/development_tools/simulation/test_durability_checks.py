"""Tests that the durability checks detect a disk that drops a sync, and that they leave a run unchanged."""

from __future__ import annotations

import math
import random
from dataclasses import replace
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from pykbroker.api.context import Context
from pykbroker.log.directories import move_switch
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.log import Log
from pykbroker.log.recovery import segment_reader
from pykbroker.testing.simulated.disk import Inode, MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.crash_images import Crash, crash_image
from tests.programs.simulation.flush_check import check_flushed
from tests.programs.simulation.log_durability import (
    LogDurabilityCheck,
    check_capped_checkpoints,
)
from tests.programs.simulation.plans import plan_of
from tests.programs.simulation.run_context import InvariantViolation
from tests.programs.simulation.runs import outcome
from tests.programs.simulation.small_limits import LIMITS, small_limits
from tests.programs.simulation.store_durability import StoreDurabilityCheck
from tests.support.clocks import CountingClock
from tests.support.log.log_directories import SETTINGS, TOPIC_ID, start_log_manager
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from wire.records.record import Record, build_batch

LOG_DIRS = ("/old", "/new")


@pytest.mark.parametrize(
    ("crash", "expected"),
    [
        (Crash.NOTHING, {"/old": b"a"}),
        (Crash.NAMES, {"/new": b"a"}),
        (Crash.WRITES, {"/old": b"ab"}),
        (Crash.EVERYTHING, {"/new": b"ab"}),
    ],
)
def test_crash_image_keeps_the_selected_unsynced_changes(crash: Crash, expected: dict[str, bytes]) -> None:
    disk = MemoryDisk.from_contents({"/old": b"a"})
    disk.open("/old").pwritev([b"b"], 1, 1)
    disk.rename("/old", "/new")
    with crash_image(disk, crash, random.Random(0)) as image:
        assert image.contents() == expected


@pytest.mark.parametrize(
    ("check", "message"),
    [
        (LogDurabilityCheck, r"u-0 on broker \d is not durable .* the log ends at offset"),
        (StoreDurabilityCheck, r"the metadata on zk is not durable"),
    ],
)
def test_check_detects_a_disk_that_ignores_fsync(
    monkeypatch: pytest.MonkeyPatch, check: type[LogDurabilityCheck | StoreDurabilityCheck], message: str
) -> None:
    async def main(world: MemoryWorld) -> None:
        async with Cluster.running(world, **UNLIMITED_RETENTION) as cluster:
            cluster.monitor.checks.append(check(cluster, 0, math.inf))
            await cluster.create_topic("u", settings={"flush.messages": "1"})
            await cluster.produce("u", b"flushed")
            await trio.sleep(10)
            monkeypatch.setattr(Inode, "fsync", lambda self: None)
            for number in range(5):
                await cluster.produce("u", b"not flushed")
                await cluster.create_topic(f"topic-{number}")
                await trio.sleep(1)

    world = MemoryWorld()
    with pytest.raises(InvariantViolation, match=message):
        world.run(main, world)


def checkpointed_log(disk: MemoryDisk) -> tuple[LogManager, Log]:
    """Return a log in /old with 8 records, whose checkpointed recovery point is 4."""
    manager = start_log_manager(disk, *LOG_DIRS)
    log = manager.create("t", 0, TOPIC_ID, SETTINGS, 1000)
    for offset in range(8):
        if offset == 4:
            log.flush()
            manager.checkpoint()
        log.append(build_batch([Record(0, 1000, b"k", b"v")]), 0, 1000)
    return manager, log


def move_log(manager: LogManager, log: Log, path: str) -> Log:
    destination = manager.dirs[LOG_DIRS.index(path)]
    unique = path.encode().ljust(16)
    move = move_switch.begin(manager, log, destination, unique, 1000)
    while move.step(1000):
        pass
    move.future_log.flush()
    moved = move_switch.replace(manager, move)
    manager.sync_names()
    return moved


def moved_and_restarted_log() -> tuple[LogManager, Log]:
    """Move a `checkpointed_log` to /new, and kill the broker before its next checkpoint."""
    disk = MemoryDisk()
    manager, log = checkpointed_log(disk)
    move_log(manager, log, "/new")

    manager = start_log_manager(disk.after_kill(), *LOG_DIRS)
    return manager, manager.logs["t", 0]


@pytest.mark.parametrize("moves_back", [False, True])
@pytest.mark.parametrize("end_offset", [3, 4, 6])
def test_truncation_check_accepts_a_flushed_entry_from_before_a_move(
    end_offset: int, moves_back: bool
) -> None:
    manager, log = moved_and_restarted_log()
    if moves_back:
        log = move_log(manager, log, "/old")
    log.truncate_to(end_offset)
    manager.checkpoint_truncation(log)

    assert manager.dirs[0].checkpoints.recovery_points.offsets["t", 0] > log.recovery_point
    check_capped_checkpoints(Mock(id=0, log_dirs=manager), log)


def test_truncation_check_detects_an_uncapped_entry_from_before_a_move() -> None:
    manager, log = moved_and_restarted_log()
    log.truncate_to(3)

    with pytest.raises(InvariantViolation, match="/old/recovery-point-offset-checkpoint still has offset 4"):
        check_capped_checkpoints(Mock(id=0, log_dirs=manager), log)


@pytest.mark.parametrize("path", LOG_DIRS)
def test_truncation_check_detects_an_entry_that_covers_unflushed_records(path: str) -> None:
    manager, log = checkpointed_log(MemoryDisk())
    log.truncate_to(6)
    directory = manager.dirs[LOG_DIRS.index(path)]
    directory.checkpoints.recovery_points.offsets["t", 0] = 5

    with pytest.raises(
        InvariantViolation, match=f"{path}/recovery-point-offset-checkpoint still has offset 5"
    ):
        check_capped_checkpoints(Mock(id=0, log_dirs=manager), log)


def shrunk_log(disk: MemoryDisk, *, syncs_copy: bool) -> Log:
    """Return a flushed `checkpointed_log` whose segment was replaced by a copy without the first record."""
    _, log = checkpointed_log(disk)
    log.flush()
    log.increment_log_start_offset(1)
    shrink = log.plan_shrink()
    shrink.copy()
    if syncs_copy:
        shrink.sync()
    assert log.shrink(shrink)
    return log


def test_flush_check_accepts_a_failed_append_to_a_shrunk_segment() -> None:
    disk = MemoryDisk()
    log = shrunk_log(disk, syncs_copy=True)
    disk.capacity = disk.used_bytes + 10
    with pytest.raises(OSError, match="No space left"):
        log.append(build_batch([Record(0, 1000, b"k", b"v")]), 0, 1000)

    assert disk.inode(log.segments.active.handle.path).unsynced
    check_flushed(Mock(log=log))


def test_flush_check_detects_a_shrunk_segment_with_unsynced_records() -> None:
    log = shrunk_log(MemoryDisk(), syncs_copy=False)

    with pytest.raises(InvariantViolation, match=r"the recovery point is 8, but .*01\.log is not synced"):
        check_flushed(Mock(log=log))


def test_checks_do_not_change_the_run() -> None:
    plan = plan_of(12, ["failing disk"], [], max_faults=1)
    unchecked, checked = (outcome(replace(plan, check_rate=rate)) for rate in (0, math.inf))
    assert (unchecked.failure, checked.failure) == (None, None)
    assert unchecked.run == checked.run


def test_small_limits_name_existing_constants() -> None:
    usual = segment_reader.SCAN_CHUNK_BYTES
    with small_limits(LIMITS):
        assert usual > segment_reader.SCAN_CHUNK_BYTES
    assert usual == segment_reader.SCAN_CHUNK_BYTES


@pytest.mark.parametrize("name", ["PREPARED_PER_STEP", "PARTITIONS_PER_STEP"])
async def test_small_fetch_steps_yield_although_no_time_passes(name) -> None:
    with small_limits([name]), trio.testing.assert_checkpoints():
        await Context(Mock(clock=CountingClock()), Mock()).yield_if_due()
