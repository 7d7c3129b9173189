"""The Trio clock of simulations. It needs Trio's internals, so the fixtures must not import it."""

from __future__ import annotations

import math
from collections.abc import Callable

from trio._core._run import GLOBAL_RUN_CONTEXT

from pykbroker.testing.clock import SteppingClock

FOREVER_S = 1e9


class JumpingClock(SteppingClock):
    """A Trio clock that stands still while any task can run, and otherwise jumps to the next deadline.

    Trio's MockClock does the same, but it runs the loop twice per jump to poll real sockets, and reads the real time at
    every call. That would be a quarter of a simulation's work.

    `on_idle` is called before each jump, and must not raise.
    """

    rate = 0.0

    def __init__(self) -> None:
        self._now = 0.0
        self.on_idle: Callable[[], object] = lambda: None

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return self._now

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Jump to the deadline. Trio calls this when no task can run."""
        self.on_idle()
        if self._now < deadline < math.inf:
            runner = GLOBAL_RUN_CONTEXT.runner
            if runner.waiting_for_idle or runner.entry_queue.size():  # These must run before the jump.
                return FOREVER_S
            self._now = deadline
        return 0 if deadline <= self._now else FOREVER_S

    def jump(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("time can't go backwards")
        self._now += seconds
