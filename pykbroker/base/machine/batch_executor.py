"""Runs short blocking jobs in worker threads, several per thread switch.

Switching to a thread and back costs as much as such a job, and ten times as much on a busy machine. A burst of a
thousand jobs would take seconds if each had its own switch.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, TypeVar

import trio

from pykbroker.base.machine.threads import Threads

T = TypeVar("T")


class Job:
    """A function and its outcome. `wakeup` is set when it is done, or when its caller must run the next batch."""

    def __init__(self, work: Callable[[], Any]) -> None:
        self.work = work
        self.result: Any = None
        self.error: Exception | None = None
        self.is_taken = self.is_done = False
        self.wakeup = trio.Event()


class BatchExecutor:
    """Uses up to `max_threads` threads, each of which runs up to `batch_size` jobs at a time."""

    def __init__(self, threads: Threads, max_threads: int = 2, batch_size: int = 16) -> None:
        self._threads = threads
        self._batch_size = batch_size
        self._free_threads = max_threads
        self._limiter = trio.CapacityLimiter(max_threads)
        self._waiting: deque[Job] = deque()

    async def run(self, work: Callable[[], T]) -> T:
        """Call `work` in a worker thread and return its result. Jobs start in the order of their submission."""
        job = Job(work)
        self._waiting.append(job)
        try:
            while not job.is_done:
                if self._free_threads and not job.is_taken:
                    await self._run_batch()
                else:
                    await job.wakeup.wait()
                    job.wakeup = trio.Event()
        finally:
            if not job.is_taken:  # The caller was cancelled.
                self._waiting.remove(job)
                self._wake_next()
        if job.error is not None:
            raise job.error
        result: T = job.result
        return result

    async def _run_batch(self) -> None:
        """Run the next batch, which includes other callers' jobs and so must finish even if this caller is cancelled."""
        jobs = [self._waiting.popleft() for _ in range(min(self._batch_size, len(self._waiting)))]
        for each in jobs:
            each.is_taken = True
        self._free_threads -= 1
        try:
            with trio.CancelScope(shield=True):
                await self._threads.run(run_jobs, jobs, limiter=self._limiter)
        finally:
            self._free_threads += 1
            for each in jobs:
                each.is_done = True
                each.wakeup.set()
            self._wake_next()

    def _wake_next(self) -> None:
        if self._waiting and self._free_threads:
            self._waiting[0].wakeup.set()


def run_jobs(jobs: list[Job]) -> None:
    for each in jobs:
        try:
            each.result = each.work()
        except Exception as error:
            each.error = error
