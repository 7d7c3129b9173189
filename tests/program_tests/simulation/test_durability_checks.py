"""Tests that the durability checks detect a disk that drops a sync, and that they leave a run unchanged."""

from __future__ import annotations

import math
import random
from dataclasses import replace

import pytest
import trio
import trio.testing

from pykbroker.api.fetching import preparation, reading
from pykbroker.log.recovery import segment_reader
from pykbroker.testing.simulated.disk import Inode, MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.crash_images import Crash, crash_image
from tests.programs.simulation.log_durability import LogDurabilityCheck
from tests.programs.simulation.plans import plan_of
from tests.programs.simulation.run_context import InvariantViolation
from tests.programs.simulation.runs import outcome
from tests.programs.simulation.small_limits import LIMITS, small_limits
from tests.programs.simulation.store_durability import StoreDurabilityCheck
from tests.support.clocks import CountingClock
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster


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


@pytest.mark.parametrize(
    ("name", "module"), [("PREPARED_PER_STEP", preparation), ("PARTITIONS_PER_STEP", reading)]
)
async def test_small_fetch_steps_yield_although_no_time_passes(name, module) -> None:
    with small_limits([name]), trio.testing.assert_checkpoints():
        await module.TimeSlice(CountingClock()).yield_if_due()
