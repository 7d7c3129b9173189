"""Short work is done by few threads, several pieces in one go, and nobody waits for ever."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.machine.batch_executor import BatchExecutor
from pykbroker.testing.threads import InlineThreads


class SlowThreads(InlineThreads):
    """Each way to a thread takes a second."""

    def __init__(self) -> None:
        self.ways = self.at_work = self.most_at_work = 0

    async def run(self, work: Callable[..., Any], *arguments: Any, limiter: Any = None) -> Any:  # type: ignore[override]
        await trio.lowlevel.checkpoint_if_cancelled()  # as Trio's
        self.ways += 1
        self.at_work += 1
        self.most_at_work = max(self.most_at_work, self.at_work)
        try:
            with trio.CancelScope(shield=True):
                await trio.sleep(1)
            return work(*arguments)
        finally:
            self.at_work -= 1


async def test_many_pieces_go_in_few_ways(autojump_clock: Any) -> None:
    threads = SlowThreads()
    together, done = BatchExecutor(threads, max_threads=2, batch_size=10), []

    async def one(number: int) -> None:
        assert await together.run(partial(str, number)) == str(number)
        done.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(100):
            nursery.start_soon(one, number)
    assert sorted(done) == list(range(100))
    assert threads.ways <= 20
    assert threads.most_at_work == 2
    assert trio.current_time() < 15


async def test_errors_and_those_who_do_not_wait(autojump_clock: Any) -> None:
    """Whoever is cancelled leaves the others their turn."""
    together, done = BatchExecutor(SlowThreads(), max_threads=1, batch_size=2), []

    async def one(number: int, patience_s: float) -> None:
        with trio.move_on_after(patience_s):
            if number % 7 == 3:
                with pytest.raises(ZeroDivisionError):
                    await together.run(lambda: 1 // 0)
            else:
                await together.run(partial(str, number))
            done.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(40):
            nursery.start_soon(one, number, 3.5 if number % 3 else 1000)
    assert {number for number in range(40) if number % 3 == 0} <= set(done)
    assert await together.run(lambda: 5) == 5


async def test_who_is_cancelled_on_his_way_to_the_thread_takes_the_work_of_others_there(
    autojump_clock: Any,
) -> None:
    together, got = BatchExecutor(SlowThreads(), max_threads=1, batch_size=2), []
    impatient = trio.CancelScope()

    async def first() -> None:
        await together.run(lambda: 1)
        impatient.cancel()  # when it has just become his turn

    async def second() -> None:
        with impatient:
            await together.run(lambda: 2)

    async def third() -> None:
        got.append(await together.run(lambda: 3))

    async with trio.open_nursery() as nursery:
        for each in (first, second, third):
            nursery.start_soon(each)
            await trio.testing.wait_all_tasks_blocked()
    assert got == [3]
