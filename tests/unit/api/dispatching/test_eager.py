"""The driver that starts a handler without a task, and the rule that gives all other handlers one."""

from collections.abc import Awaitable
from unittest.mock import Mock

import pytest
import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import with_task_unless_eager
from pykbroker.api.dispatching.eager import eager, start


@pytest.fixture
def ctx():
    return Context(Mock(), Mock())


def test_handler_that_does_not_wait_returns_without_an_event_loop(ctx):
    @eager
    async def handle(ctx, request):
        return await ctx.maybe_offload(str.upper, request)

    assert start(ctx, with_task_unless_eager(handle)(ctx, "done")) == "DONE"


async def test_handler_runs_at_once_up_to_its_first_wait_and_continues_in_the_task(ctx):
    tasks = []

    @eager
    async def handle(ctx):
        tasks.append(trio.lowlevel.current_task().name)
        for _ in range(2):
            await ctx.run_in_task(trio.lowlevel.checkpoint)
            tasks.append(trio.lowlevel.current_task().name)

    rest = start(ctx, handle(ctx))
    assert tasks == [trio.lowlevel.current_task().name]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(lambda: rest, name="request")
    assert tasks[1:] == ["request", "request"]


async def test_unmarked_handler_does_nothing_before_it_has_a_task(ctx):
    seen = []

    async def handle(_ctx, request):
        seen.append(request)
        with trio.move_on_after(0):
            await trio.sleep_forever()
        return "response"

    rest = start(ctx, with_task_unless_eager(handle)(ctx, "request"))
    assert isinstance(rest, Awaitable)
    assert seen == []
    assert await rest == "response"


async def test_cancellation_reaches_a_handler_that_has_moved(ctx):
    ended = []

    async def handle(ctx):
        try:
            await ctx.run_in_task(trio.sleep_forever)
        finally:
            ended.append(True)

    rest = start(ctx, handle(ctx))
    with trio.move_on_after(0):
        await rest
    assert ended == [True]


async def test_wait_without_a_task_is_reported_and_leaves_no_cancel_scope_open(ctx):
    async def handle():
        with trio.move_on_after(0):
            await trio.lowlevel.cancel_shielded_checkpoint()

    with pytest.raises(AssertionError, match="has used Trio without a task"):
        start(ctx, handle())
    assert ctx.has_task
    assert trio.current_effective_deadline() == float("inf")
