"""Tests of BatchExecutor, which runs many short jobs per thread handoff."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.base.machine.batch_executor import BatchExecutor
from pykbroker.testing.simulated.threads import InlineThreads


class SlowThreads(InlineThreads):
    """Threads for which each handoff takes one second."""

    def __init__(self) -> None:
        self.handoffs = self.running = self.max_running = 0

    async def run(self, work: Callable[..., Any], *arguments: Any, limiter: Any = None) -> Any:
        await trio.lowlevel.checkpoint_if_cancelled()  # Trio's to_thread.run_sync does this too.
        self.handoffs += 1
        self.running += 1
        self.max_running = max(self.max_running, self.running)
        try:
            with trio.CancelScope(shield=True):
                await trio.sleep(1)
            return work(*arguments)
        finally:
            self.running -= 1


async def test_many_jobs_share_few_thread_handoffs(autojump_clock: Any) -> None:
    threads = SlowThreads()
    executor, done = BatchExecutor(threads, max_threads=2, batch_size=10), []

    async def submit(number: int) -> None:
        assert await executor.run(partial(str, number)) == str(number)
        done.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(100):
            nursery.start_soon(submit, number)
    assert sorted(done) == list(range(100))
    assert threads.handoffs <= 20
    assert threads.max_running == 2
    assert trio.current_time() < 15


async def test_failed_and_cancelled_jobs_do_not_block_the_others(autojump_clock: Any) -> None:
    executor, done = BatchExecutor(SlowThreads(), max_threads=1, batch_size=2), []

    async def submit(number: int, timeout_s: float) -> None:
        with trio.move_on_after(timeout_s):
            if number % 7 == 3:
                with pytest.raises(ZeroDivisionError):
                    await executor.run(lambda: 1 // 0)
            else:
                await executor.run(partial(str, number))
            done.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(40):
            nursery.start_soon(submit, number, 3.5 if number % 3 else 1000)
    assert {number for number in range(40) if number % 3 == 0} <= set(done)
    assert await executor.run(lambda: 5) == 5


async def test_cancelled_caller_still_runs_the_jobs_of_its_batch(
    autojump_clock: Any,
) -> None:
    executor, results = BatchExecutor(SlowThreads(), max_threads=1, batch_size=2), []
    second_scope = trio.CancelScope()

    async def first() -> None:
        await executor.run(lambda: 1)
        second_scope.cancel()  # The second caller is about to hand off the next batch.

    async def second() -> None:
        with second_scope:
            await executor.run(lambda: 2)

    async def third() -> None:
        results.append(await executor.run(lambda: 3))

    async with trio.open_nursery() as nursery:
        for each in (first, second, third):
            nursery.start_soon(each)
            await trio.testing.wait_all_tasks_blocked()
    assert results == [3]
