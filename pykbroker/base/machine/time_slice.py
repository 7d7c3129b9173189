"""Cooperative time slicing for long computations on the event loop.

A long loop awaits `TimeSlice.yield_if_due` between short steps, so that sockets are polled and other tasks run once per
millisecond. That alone is not enough when many tasks are busy at once. For example, after the broker was paused, the
timers of fifty coordinator shards are due together, and Trio runs every ready task before it polls the sockets again.
Such tasks share one `TimeSlice`: when its millisecond is over they queue up, and one of them continues per iteration of
the event loop.
"""

from __future__ import annotations

import trio

from pykbroker.base.machine.clock import Clock


class TimeSlice:
    """One millisecond of work per event loop iteration, for one task or shared by several."""

    def __init__(self, clock: Clock) -> None:
        self._now_ms = clock.monotonic_ms
        self._started_ms = clock.monotonic_ms()
        self._queue: trio.Lock | None = None  # A FIFO lock, whose next owner runs in the next iteration.

    async def yield_if_due(self) -> None:
        """Yield to other tasks if the millisecond is over or tasks are already queued."""
        queue = self._queue
        if self._now_ms() != self._started_ms or (queue is not None and queue.locked()):
            if queue is None:
                queue = self._queue = trio.Lock()
            async with queue:
                self._started_ms = self._now_ms()
