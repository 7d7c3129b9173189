"""Fail a run in which a busy loop keeps the virtual time from advancing.

The watchdog counts the CPU time of this process, so a busy machine cannot trigger it. It is a signal handler, which also
interrupts a loop that never yields. Windows has no such timer.
"""

from __future__ import annotations

import signal
import threading
import traceback
from collections.abc import Awaitable, Callable
from types import FrameType
from typing import TypeVar

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.run_context import InvariantViolation

T = TypeVar("T")

LIMIT_S = 10.0  # of CPU time at one virtual time. A whole run usually takes a few seconds.
TICK_S = 0.01


class BusyLoop(BaseException):
    """Interrupts the loop. It is no Exception, because a broker would log that and continue."""


class Watchdog:
    """The signal handler. `report` describes the first busy loop."""

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        self._virtual_time = -1.0
        self._stalled_s = 0.0
        self.report: str | None = None

    def tick(self, _signal: int, frame: FrameType | None) -> None:
        try:
            now = trio.current_time()
        except RuntimeError:  # Trio is not running.
            return
        if now != self._virtual_time:
            self._virtual_time = now
            self._stalled_s = 0.0
        self._stalled_s += TICK_S
        # Prefer a tick outside Trio's own code, because it shows the loop and leaves the scheduler intact.
        limit_s = 2 * self._limit_s if trio.lowlevel.currently_ki_protected() else self._limit_s
        if self._stalled_s < limit_s:
            return
        self._stalled_s = 0.0  # Another loop may keep the run from ending.
        if self.report is None:
            # The innermost frames can all be Trio's, so the report has the whole stack.
            stack = "".join(traceback.format_stack(frame)).rstrip()
            self.report = f"a busy loop keeps the virtual time at {now:.3f} s:\n{stack}"
        raise BusyLoop


def run_with_watchdog(
    world: MemoryWorld, main: Callable[..., Awaitable[T]], *arguments: object, limit_s: float = LIMIT_S
) -> T:
    """Run `main` in the world. Interrupt a busy loop, and raise InvariantViolation with its stack."""
    if not hasattr(signal, "setitimer") or threading.current_thread() is not threading.main_thread():
        return world.run(main, *arguments)

    async def main_with_timer() -> T:
        # Trio closes its wakeup socket before it unregisters it, so a signal at the end of a run would cause EBADF.
        signal.setitimer(signal.ITIMER_VIRTUAL, TICK_S, TICK_S)
        try:
            return await main(*arguments)
        finally:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)

    handler = Watchdog(limit_s)
    previous = signal.signal(signal.SIGVTALRM, handler.tick)
    try:
        return world.run(main_with_timer)
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)  # If Trio itself was interrupted, `main` has not ended.
        signal.signal(signal.SIGVTALRM, previous)
        if handler.report is not None:
            raise InvariantViolation(handler.report)
