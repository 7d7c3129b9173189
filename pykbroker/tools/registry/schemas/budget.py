"""Bound the work that one schema operation can cause."""

from __future__ import annotations

from time import thread_time

MAX_STEPS = 400_000
MAX_CPU_S = 10.0
STEPS_PER_CLOCK_READ = 64


class BudgetExceeded(Exception):
    pass


class Budget:
    """A limit on steps, which bounds memory, and on the calling thread's CPU time.

    Real schemas reach neither. The CPU limit covers steps whose cost depends on the input, such as matching a pattern.
    """

    def __init__(self) -> None:
        self._steps = 0
        self._next_clock_read = STEPS_PER_CLOCK_READ
        self._deadline_s = thread_time() + MAX_CPU_S

    def spend(self, steps: int = 1) -> None:
        """Raise BudgetExceeded if either limit is exceeded."""
        self._steps += steps
        if self._steps >= self._next_clock_read:
            self._next_clock_read = self._steps + STEPS_PER_CLOCK_READ
            if self._steps > MAX_STEPS or thread_time() > self._deadline_s:
                raise BudgetExceeded
