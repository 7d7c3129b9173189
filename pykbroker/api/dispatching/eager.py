"""The driver that starts a handler in the poller's turn, and moves it to a task only if it has to wait.

A handler is one coroutine function. Starting a Trio task for it costs more than most requests do, so `start` runs the
coroutine at once, in the task that serves all connections. Most handlers then return without waiting. One that must wait
yields NEEDS_TASK first, and the connection continues it in a new task.

Until then, a coroutine must not use Trio: a wait would block every connection, and a cancel scope would stay open in the
wrong task. Two rules make sure of that:

1. A handler gets its task before its first statement, unless it is marked `@eager`. It may then await anything.
2. An `@eager` function awaits only other `@eager` functions, handlers, and the methods of `Context`. Each of those methods
   moves to a task before it waits, and `Context.run_in_task` does so for any other function.
   tests/repository/test_eager_functions.py checks this rule for every path, including the rare ones.

Other requests run between the move and the task's first step, so a move counts as a wait.

Example: a Heartbeat's coordinator is idle, so `Context.call_coordinator` has the result at once, and `start` returns the
response. The coordinator has no result for a JoinGroup until the other members have joined. So `start` returns a coroutine
that continues the handler from there.

Produce and Fetch wait so often that even their waits avoid a task: they return a `DelayedOperation`.
"""

from __future__ import annotations

import types
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from pykbroker.api.delayed.delayed_operations import DelayedOperation

if TYPE_CHECKING:
    from pykbroker.api.context import Context

T = TypeVar("T")
AsyncFunction = TypeVar("AsyncFunction", bound=Callable[..., Coroutine[Any, Any, Any]])

NEEDS_TASK = object()


def eager(function: AsyncFunction) -> AsyncFunction:
    """Mark a coroutine function that may start without a task."""
    function.is_eager = True  # type: ignore[attr-defined]
    return function


def is_eager(function: object) -> bool:
    """Return whether a function, a method or a `partial` of one is marked `@eager`."""
    return hasattr(function.func if isinstance(function, partial) else function, "is_eager")


def start(ctx: Context, coroutine: Coroutine[object, None, T]) -> T | Coroutine[object, None, Any]:
    """Run an eager coroutine, and return its result. If it needs a task, return a coroutine that finishes it there."""
    ctx.has_task = False
    try:
        reason = coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    finally:
        ctx.has_task = True

    if reason is not NEEDS_TASK:
        coroutine.close()  # This leaves its cancel scopes, which are in the poller's task.
        raise AssertionError(f"{coroutine!r} has used Trio without a task")
    return finish(coroutine)


async def finish(coroutine: Coroutine[object, None, Any]) -> Any:
    result = await resume(coroutine)
    return await result.wait() if isinstance(result, DelayedOperation) else result


@types.coroutine
def resume(coroutine: Coroutine[object, None, T]) -> Generator[object, None, T]:
    """Await a coroutine that has already started, which `await` itself refuses to do."""
    return (yield from coroutine.__await__())


@types.coroutine
def move_to_task() -> Generator[object, None, None]:
    """Return to `start`, and continue in `finish`."""
    yield NEEDS_TASK
