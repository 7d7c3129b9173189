"""Tests of the system and virtual clocks, and of their agreement with Trio's clock."""

from __future__ import annotations

import sys
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from pykbroker.base.machine.clock import Clock, SystemClock, random_uuid
from pykbroker.testing.clock import START_MS, VirtualClock
from pykbroker.testing.unpatched import wall_clock_ns


async def check_clock(clock: Clock) -> None:
    """Check the Clock contract. Trio must be running on the same clock."""
    wall_ms = clock.now_ms()
    before_s, monotonic_ms, after_s = trio.current_time(), clock.monotonic_ms(), trio.current_time()
    assert wall_ms > 1_600_000_000_000
    for pause_s in (0.003, 0.02, 0.0007):
        due_ms = clock.monotonic_ms() + int(pause_s * 1000)
        await trio.sleep(pause_s)
        assert clock.monotonic_ms() >= due_ms
    # Trio's clock is read on both sides, so that a pause of this process cannot break the comparison.
    min_passed_s = trio.current_time() - after_s
    passed_ms = clock.monotonic_ms() - monotonic_ms
    max_passed_s = trio.current_time() - before_s
    assert passed_ms >= 23
    assert min_passed_s * 1000 - 50 < passed_ms < max_passed_s * 1000 + 50  # Windows has a coarse clock.
    assert clock.now_ms() >= wall_ms + 23
    assert [len(clock.random_bytes(count)) for count in (0, 1, 16)] == [0, 1, 16]
    assert clock.random_bytes(16) != clock.random_bytes(16)


def test_system_clock_meets_the_contract() -> None:
    trio.run(check_clock, SystemClock())


def test_virtual_clock_meets_the_contract_in_every_mode() -> None:
    for clock in (
        VirtualClock(),
        VirtualClock(io=False),
        VirtualClock(rate=1.0, jumps=False),
        VirtualClock(rate=100.0),
    ):
        trio.run(check_clock, clock, clock=clock.for_trio)


@pytest.mark.parametrize("io", [False, True])
def test_virtual_clock_skips_idle_time(io: bool) -> None:
    clock = VirtualClock(io=io)

    async def main() -> None:
        await trio.sleep(7 * 24 * 3600)
        assert clock.now_ms() == START_MS + 7 * 24 * 3600 * 1000
        clock.advance(3600)
        assert clock.monotonic_ms() == (7 * 24 + 1) * 3600 * 1000

    trio.run(main, clock=clock.for_trio)


@pytest.mark.parametrize("io", [False, True])
def test_virtual_clock_does_not_jump_while_a_task_is_runnable(io: bool) -> None:
    """This includes tasks in wait_all_tasks_blocked, and callbacks scheduled with run_sync_soon."""
    clock = VirtualClock(io=io)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep, 1)
            await trio.testing.wait_all_tasks_blocked()
            assert clock.monotonic_ms() == 0
            called = trio.Event()
            trio.lowlevel.current_trio_token().run_sync_soon(called.set)
            await called.wait()
            assert clock.monotonic_ms() == 0
        assert clock.monotonic_ms() == 1000

    trio.run(main, clock=clock.for_trio)
    assert clock.monotonic_ms() == 1000


def test_advancing_the_clock_wakes_sleeping_tasks() -> None:
    clock = VirtualClock(rate=1.0, jumps=False)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep, 24 * 3600)
            await trio.testing.wait_all_tasks_blocked()
            clock.advance(24 * 3600)

    trio.run(main, clock=clock.for_trio)


def test_random_values_are_reproducible_from_the_seed() -> None:
    one, same, other = (random_uuid(VirtualClock(seed=seed)) for seed in (1, 1, 2))
    assert one == same != other


def test_only_a_running_clock_follows_the_date_of_a_machine_that_has_slept(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delitem(sys.modules, "time_machine", raising=False)
    machine_ms = 5000
    monkeypatch.setattr("pykbroker.testing.clock.wall_clock_ns", lambda: machine_ms * 1_000_000)
    running = VirtualClock(machine_ms, rate=1.0, jumps=False)
    paused = VirtualClock(machine_ms)
    running.advance(60)
    machine_ms += 7_200_000
    assert running.now_ms() == machine_ms + 60_000
    assert running.monotonic_ms() < 7_200_000
    assert paused.now_ms() == 5000

    running.set(1000)
    machine_ms += 7
    assert running.now_ms() == 1007


@pytest.mark.parametrize("library", ["time_machine", "libfaketime"])
def test_running_clock_ignores_a_date_that_a_library_may_have_patched(
    monkeypatch: pytest.MonkeyPatch, library: str
) -> None:
    clock = VirtualClock(rate=1.0, jumps=False)
    monkeypatch.setitem(sys.modules, library, Mock())
    monkeypatch.setattr("pykbroker.testing.clock.wall_clock_ns", lambda: 0)
    clock.advance(60)
    assert clock.now_ms() >= START_MS + 60_000


def test_idle_time_machine_is_not_asked_for_the_real_time(monkeypatch: pytest.MonkeyPatch) -> None:
    time_machine = Mock()
    time_machine.escape_hatch.is_travelling.return_value = False
    monkeypatch.setitem(sys.modules, "time_machine", time_machine)
    wall_clock_ns()
    time_machine.escape_hatch.time.time_ns.assert_not_called()
