"""A clock that tests control, with reproducible randomness.

Trio's deadlines and the broker's clock must advance together, so a `VirtualClock`
provides both: `trio.run(..., clock=clock.for_trio)`.

`TestClock` is the view from a test's thread. When its `advance` returns, everything that became due has finished. A
single jump would not achieve that, because timers start other timers: the retention of a group's offsets begins only
after its last session has timed out. So time advances in growing steps, and after each step the broker runs until all
of its tasks wait. That can be detected only because a test broker has no worker threads.
"""

from __future__ import annotations

import math
import random
import sys
from abc import abstractmethod
from collections.abc import Callable
from copy import copy
from datetime import UTC, datetime, timedelta
from importlib import import_module
from typing import TYPE_CHECKING, Any

import trio

from pykbroker.base.machine.clock import SystemClock
from pykbroker.testing.unpatched import time, wall_clock_ns

if TYPE_CHECKING:
    from trio.testing import MockClock


START_MS = 1_700_000_000_000  # 2023-11-14. The record timestamps in tests are close to it.
FIRST_STEP_S = 1.0
MAX_STEP_FRACTION = 1 / 8  # As a fraction of the entire jump.
STEP_GROWTH = 4


class SteppingClock(trio.abc.Clock):
    """A Trio clock that can be advanced, like Trio's MockClock. `rate` is in virtual seconds per real second."""

    rate: float

    @abstractmethod
    def jump(self, seconds: float) -> None: ...


class RunningClock(SteppingClock):
    """A Trio clock that runs in real time, and can jump forward. Unlike Trio's MockClock, it ignores a frozen time."""

    rate = 1.0

    def __init__(self) -> None:
        self._offset = -time.perf_counter()
        self._jumped_s = 0.0
        self._counter_to_date_ns = wall_clock_ns() - time.perf_counter_ns()

    def date_ms(self) -> int:
        """Return the machine's date plus all jumps. Unlike `current_time`, it continues while the machine sleeps."""
        counter_ns = time.perf_counter_ns()
        # These libraries replace the date in C, for all threads, and not all of their versions offer the real one.
        may_be_patched = "time_machine" in sys.modules or "libfaketime" in sys.modules
        if not may_be_patched:
            self._counter_to_date_ns = wall_clock_ns() - counter_ns
        return (counter_ns + self._counter_to_date_ns) // 1_000_000 + round(self._jumped_s * 1000)

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return self._offset + time.perf_counter()

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - self.current_time()

    def jump(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("time can't go backwards")
        self._offset += seconds
        self._jumped_s += seconds


class VirtualClock:
    """A `Clock` that stands still, runs or jumps.

    Args:
        start_ms: The initial wall-clock time.
        rate: Virtual seconds per real second.
        jumps: Jump to the next deadline whenever all tasks wait, so that a simulated day takes only as long as its work.
        io: Tasks may wait for real sockets. Jumps are cheaper without it.

    Attributes:
        work_step_ns: How far `work_ns` advances per call while time stands still.
    """

    work_step_ns = 0

    def __init__(
        self,
        start_ms: int = START_MS,
        *,
        rate: float = 0.0,
        jumps: bool = True,
        seed: int | str | None = 0,
        io: bool = True,
    ) -> None:
        if rate == 1 and not jumps:
            self.for_trio: SteppingClock | MockClock = RunningClock()
        elif jumps and not rate and not io:
            # It needs Trio's private modules, so an import contract forbids an import statement here.
            self.for_trio = import_module("pykbroker.testing.simulated.jumping_clock").JumpingClock()
        else:
            from trio.testing import MockClock  # noqa: PLC0415

            self.for_trio = MockClock(rate, 0.0 if jumps else math.inf)
        self.set(start_ms)
        self._rng = random.Random(seed)
        self._worked_ns = 0

    def monotonic_ms(self) -> int:
        # Round to microseconds first, so that a deadline of 0.3 s is due at 300 ms and not at 299.99999.
        return round(self.for_trio.current_time() * 1_000_000) // 1000

    def now_ms(self) -> int:
        return self._date_offset_ms + self._date_source_ms()

    def _date_source_ms(self) -> int:
        if type(self.for_trio) is RunningClock:
            return self.for_trio.date_ms()
        return self.monotonic_ms()

    def work_ns(self) -> int:
        if self.for_trio.rate:
            return time.perf_counter_ns()
        self._worked_ns += self.work_step_ns
        return self._worked_ns

    def random_bytes(self, count: int) -> bytes:
        return self._rng.randbytes(count)

    def with_seed(self, seed: int | str) -> VirtualClock:
        """Return a clock that shares this one's time but has its own random sequence."""
        other = copy(self)
        other._rng = random.Random(seed)
        return other

    def advance(self, seconds: float) -> None:
        """Advance the time without waiting for what becomes due. Call it in Trio's thread."""
        self.for_trio.jump(seconds)

    def set(self, now_ms: int) -> None:
        """Set the wall clock without moving any deadline."""
        self._date_offset_ms = now_ms - self._date_source_ms()

    async def advance_settled(
        self, seconds: float, before: Callable[[float], object] = lambda _seconds: None
    ) -> None:
        """Advance the time in steps, and wait for everything that becomes due.

        `before` is called with each step's length.
        """
        from trio.testing import wait_all_tasks_blocked  # Some versions of Trio import pytest here (0.2 s).  # noqa: PLC0415

        end = self.for_trio.current_time() + seconds
        step = FIRST_STEP_S
        max_step = max(MAX_STEP_FRACTION * seconds, FIRST_STEP_S)
        while (remaining := end - self.for_trio.current_time()) > 0:
            await wait_all_tasks_blocked()
            jump = min(step, remaining)
            before(jump)
            self.advance(jump)
            step = min(STEP_GROWTH * step, max_step)
        await wait_all_tasks_blocked()


class TestClock:
    """The clock of a test broker: `broker.clock`. It runs in real time, plus what `advance` has added."""

    __test__ = False  # Keeps pytest from collecting it.

    def __init__(
        self,
        virtual: VirtualClock,
        call: Callable[..., Any],
        before: Callable[[float], object],
        after: Callable[[], object] = lambda: None,
    ) -> None:
        self._after = after
        self.virtual = virtual
        self._call = call
        self._before = before
        self.is_advanced = False

    def now(self) -> datetime:
        """Return the broker's time, in UTC."""
        return datetime.fromtimestamp(self.virtual.now_ms() / 1000, UTC)

    def advance(self, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0) -> None:
        """Jump forward, and return when everything that became due has finished.

        That includes retention, compaction, the expiry of delegation tokens and unused offsets, and the session and
        transaction timeouts of clients that have disconnected. Connected clients notice nothing: they keep their group
        membership and their open transactions. Use `faults.expire_session` and `faults.expire_transaction` to end those.

        Clients still stamp their records with the real time, so later records are already old when they arrive. If one
        of them expires early for that reason, this issues a `KafkaTestWarning`.
        """
        __tracebackhide__ = True
        duration = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        if duration < timedelta():
            raise ValueError("the clock can only advance; give a duration that is not negative")
        self._call(self.virtual.advance_settled, duration.total_seconds(), self._before)
        self.is_advanced = True
        self._after()

    def reset(self) -> None:
        """Set the broker's wall clock back to the machine's time."""
        self.virtual.set(SystemClock().now_ms())
        self.is_advanced = False
