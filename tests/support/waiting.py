"""Wait in real time. Tests on virtual time use `Cluster.wait_until` in world/cluster.py instead.

Pass `DEADLINE_S` or `DEADLINE_MS` to every call that takes a timeout which must not expire.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# The deadline exists only to end hangs. It is below pytest's timeout, so that a failure names its wait.
DEADLINE_S = 180
DEADLINE_MS = DEADLINE_S * 1000

MIN_PAUSE_S = 0.005
MAX_PAUSE_S = 0.2


def eventually(condition: Callable[[], T], *, what: str | Callable[[], str] = "the condition") -> T:
    """Poll `condition`, and return its first true result.

    Unlike the conformance suite's `eventually`, this lets an AssertionError end the wait, so
    `condition` can check invariants.

    Args:
        what: What the test waits for, for the failure message. A function is called only at the deadline.
    """
    __tracebackhide__ = True
    started = time.monotonic()
    while not (result := condition()):
        waited_s = time.monotonic() - started
        if waited_s >= DEADLINE_S:
            description = what() if callable(what) else what
            raise AssertionError(f"timed out after {DEADLINE_S} s waiting for {description}")
        # The pause grows, because each poll can take CPU time from the process that the test waits for.
        time.sleep(min(max(MIN_PAUSE_S, waited_s / 10), MAX_PAUSE_S))
    return result
