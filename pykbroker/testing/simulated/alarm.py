"""A timer callback that Trio's event loop runs directly.

A sleeping task costs several loop iterations per event, and a simulated network has thousands of events per second.
Trio keeps the deadlines of its cancel scopes in one heap, and cancels each scope when it is due. An `Alarm` registers
itself in that heap as if it were a cancel scope.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any

from trio._core._run import GLOBAL_RUN_CONTEXT


class Alarm:
    """Runs `call` outside any task, so `call` must not raise."""

    __slots__ = ("_call", "_deadlines", "_registered_deadline")

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call
        self._deadlines: Any = None  # The heap of the Trio run in which the alarm is set.
        self._registered_deadline = math.inf  # Trio reads this attribute.

    def schedule(self, time: float) -> None:
        """Schedule the call for `time`, unless it is already scheduled earlier."""
        # Just after tasks with the same deadline, because Trio would break the tie by memory address.
        deadline = math.nextafter(time, math.inf)
        deadlines: Any = GLOBAL_RUN_CONTEXT.runner.deadlines
        if deadlines is self._deadlines:
            if deadline >= self._registered_deadline:
                return
            deadlines.remove(self._registered_deadline, self)
        self._deadlines = deadlines
        self._registered_deadline = deadline
        deadlines.add(deadline, self)

    def cancel(self, _reason: object = None) -> None:
        """Fire the alarm. Trio's loop calls this at the deadline."""
        self._deadlines.remove(self._registered_deadline, self)
        self._deadlines = None
        self._registered_deadline = math.inf
        self._call()

    _cancel = cancel  # Later versions of Trio call this name.
