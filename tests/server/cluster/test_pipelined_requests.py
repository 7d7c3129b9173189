"""Many questions on their way at the same time."""

from __future__ import annotations

import pytest
import trio
from trio.testing import MockClock

from pykbroker.server.cluster.pipelined import map_concurrently


class Asked:
    """Answers after a second, and counts how many wait."""

    def __init__(self) -> None:
        self.waiting = self.most = self.begun = 0

    async def __call__(self, item: int) -> int:
        self.begun += 1
        self.waiting += 1
        self.most = max(self.most, self.waiting)
        await trio.sleep(1)
        self.waiting -= 1
        if item < 0:
            raise ValueError(item)
        return item * 2


async def test_answers_stand_in_the_order_of_the_questions(autojump_clock: MockClock) -> None:
    asked = Asked()
    items = list(range(100))
    assert await map_concurrently(items, asked, 10) == [item * 2 for item in items]
    assert asked.most == 10
    assert trio.current_time() == pytest.approx(10)


async def test_the_first_failure_ends_the_rest_and_is_raised_as_it_is(autojump_clock: MockClock) -> None:
    asked = Asked()
    with pytest.raises(ValueError, match="-1"):
        await map_concurrently([0, 1, -1, *range(100)], asked, 3)
    assert asked.begun <= 6


async def test_who_answers_at_once_is_asked_by_one_task_that_lets_others_go_on() -> None:
    turns = 0

    async def others() -> None:
        nonlocal turns
        while True:
            turns += 1
            await trio.lowlevel.checkpoint()

    async def answer(item: int) -> int:
        return item

    async with trio.open_nursery() as nursery:
        nursery.start_soon(others)
        assert await map_concurrently(range(1000), answer) == list(range(1000))
        nursery.cancel_scope.cancel()
    assert 5 < turns < 100
