"""Tests of the simulation's watchdog for busy loops."""

from __future__ import annotations

import signal
import time
from contextlib import suppress
from functools import partial

import pytest
import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation import simulation
from tests.programs.simulation.plans import plan_of
from tests.programs.simulation.run_context import InvariantViolation
from tests.programs.simulation.runs import outcome
from tests.programs.simulation.watchdog import run_with_watchdog

pytestmark = pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="needs POSIX signals")


async def loop_that_never_yields() -> None:
    while True:
        with suppress(Exception):
            sum(range(100))


async def loop_that_yields() -> None:
    while True:
        sum(range(100_000))
        await trio.lowlevel.checkpoint()


async def loop_in_nested_calls() -> None:
    async def descend(depth: int) -> None:
        if depth:
            await descend(depth - 1)
        await loop_that_never_yields()

    await descend(10)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("loop", [loop_that_never_yields, loop_that_yields, loop_in_nested_calls])
def test_watchdog_names_the_loop(loop) -> None:
    with pytest.raises(InvariantViolation, match=f"in {loop.__name__}"):
        run_with_watchdog(MemoryWorld(), loop, limit_s=0.5)


@pytest.mark.slower
def test_watchdog_counts_only_cpu_time_without_progress() -> None:
    async def main() -> None:
        time.sleep(1)  # noqa: ASYNC251 - like a process that gets no CPU
        until = time.process_time() + 1
        while time.process_time() < until:  # noqa: ASYNC110
            await trio.sleep(1)

    run_with_watchdog(MemoryWorld(), main, limit_s=0.5)


def test_timer_stops_before_trio_closes_its_wakeup_socket() -> None:
    intervals = []

    class AtTheEnd(trio.abc.Instrument):
        def after_run(self) -> None:
            intervals.append(signal.getitimer(signal.ITIMER_VIRTUAL)[1])

    async def main() -> None:
        trio.lowlevel.add_instrument(AtTheEnd())

    run_with_watchdog(MemoryWorld(), main)
    assert intervals == [0]


def test_busy_loop_fails_the_seed(monkeypatch) -> None:
    monkeypatch.setattr(simulation, "run_with_watchdog", partial(run_with_watchdog, limit_s=0.5))
    monkeypatch.setattr(simulation.Simulation, "_main", lambda *_: loop_that_yields())
    line = str(outcome(plan_of(7, ["power cut"], [*simulation.CLIENTS])))
    assert line.startswith("seed 7 FAILED")
    assert "in loop_that_yields" in line
