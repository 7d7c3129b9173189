"""Limits a background thread's share of the GIL.

The event loop releases the GIL for every system call, and a thread that computes then keeps it for a whole switch
interval. A request takes several system calls, so the loop would serve only a small part of its usual rate. The thread
therefore sleeps between slices of its work, for a time that grows with the CPU time of the other threads.
"""

from __future__ import annotations

import threading

SLICE_S = 0.004  # CPU time between pauses
MIN_PAUSE_S = 0.0002  # shorter pauses are skipped
MAX_PAUSE_S = 0.1

MAX_PAUSE_PER_WORK = 1.3
"""The thread keeps about 40% of the time, however busy the others are."""

PAUSE_PER_OTHER_WORK = 4
"""A starved thread uses little CPU time, so a pause must be longer than that time. It then grows with each slice."""


class GilShare(threading.local):
    """Decides how long the calling thread pauses. Each thread has its own state."""

    def __init__(self) -> None:
        self._slice_start: tuple[float, float] | None = None

    def pause_s(self, thread_cpu_s: float, process_cpu_s: float) -> float:
        """Return how long to sleep now, given the total CPU times of this thread and of its process."""
        if self._slice_start is None:
            self._slice_start = thread_cpu_s, process_cpu_s
        thread_start_s, process_start_s = self._slice_start
        work_s = thread_cpu_s - thread_start_s
        if work_s < SLICE_S:
            return 0.0
        self._slice_start = thread_cpu_s, process_cpu_s
        other_work_s = process_cpu_s - process_start_s - work_s
        pause_s = min(other_work_s * PAUSE_PER_OTHER_WORK, work_s * MAX_PAUSE_PER_WORK, MAX_PAUSE_S)
        return pause_s if pause_s >= MIN_PAUSE_S else 0.0
