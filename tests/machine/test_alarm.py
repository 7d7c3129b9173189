"""Trio's loop calls an alarm when it is due, in one run after another."""

from __future__ import annotations

import pytest
import trio

from pykbroker.testing.alarm import Alarm
from pykbroker.testing.clock import VirtualClock


def test_it_rings_once_at_the_earliest_time() -> None:
    clock, rang = VirtualClock(io=False), list[float]()
    alarm = Alarm(lambda: rang.append(trio.current_time()))

    async def main() -> None:
        for time in (7.0, 5.0, 5.0, 6.0):
            alarm.schedule(time)
        await trio.sleep(10)
        alarm.schedule(7.0)  # as before, and past by now
        await trio.sleep(10)

    trio.run(main, clock=clock.for_trio)
    assert rang == [pytest.approx(5.0), pytest.approx(10.0)]


def test_a_run_that_ended_before_leaves_nothing_behind() -> None:
    clock, rang = VirtualClock(io=False), list[float]()
    alarm = Alarm(lambda: rang.append(trio.current_time()))

    async def main(time: float) -> None:
        alarm.schedule(time)
        await trio.sleep(1)

    trio.run(main, 2.0, clock=clock.for_trio)
    assert not rang
    trio.run(main, 1.5, clock=clock.for_trio)
    assert rang == [pytest.approx(1.5)]


def test_a_task_that_gives_up_at_the_same_time_does_so_first() -> None:
    """Whatever lies before the other in memory; so a run repeats."""

    async def main() -> None:
        for time in range(1, 20):
            rung = trio.Event()
            alarm = Alarm(rung.set)
            alarm.schedule(time)
            with trio.move_on_at(time) as patience:
                await rung.wait()
            assert patience.cancelled_caught

    trio.run(main, clock=VirtualClock(io=False).for_trio)
