"""An implementation of `Threads` that uses no threads."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from contextlib import nullcontext
from typing import TypeVar, TypeVarTuple

import trio

from pykbroker.base.machine.threads import ReadinessPoller, Worker

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


class InlineThreads:
    """Runs blocking work inline on the event loop. Nothing runs in parallel, so a run is deterministic.

    `takes_s` returns the virtual duration of the next job; by default, jobs take no time. The job runs partway through that
    duration and its caller resumes at the end, as with a real disk, so the job can miss events that happen in the meantime.
    """

    def __init__(self, takes_s: Callable[[], float] | None = None) -> None:
        self._takes_s = takes_s

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        takes_s = 0.0 if self._takes_s is None else self._takes_s()
        if not takes_s:
            await trio.lowlevel.checkpoint()
            return work(*arguments)
        await trio.lowlevel.checkpoint_if_cancelled()
        with trio.CancelScope(shield=True):
            async with limiter or nullcontext():
                await trio.sleep(takes_s / 4)
                try:
                    result = work(*arguments)
                finally:
                    await trio.sleep(takes_s * 3 / 4)
        return result

    async def run_on_separate_loop(self, main: Callable[[], Awaitable[T]]) -> T:
        return await main()

    def worker(self, poller: ReadinessPoller, max_threads: int = 1) -> Worker | None:
        """Return None, so that callers use `run`."""
        return None

    def for_each(self, work: Callable[[T], object], items: Iterable[T]) -> None:
        for item in items:
            work(item)

    def pause(self, seconds: float) -> None:
        """Do nothing, because virtual time cannot pass while the loop is blocked."""

    def share_gil(self) -> None:
        """Do nothing, because the work runs on the event loop."""
