"""Tests of running a coroutine on a separate Trio loop in another thread."""

from __future__ import annotations

import threading
import time

import pytest
import trio
import trio.lowlevel

from pykbroker.base.machine.threads import WorkerThreads


async def test_separate_loop_runs_while_the_caller_loop_is_blocked() -> None:
    ticks = 0

    async def tick() -> threading.Thread:
        nonlocal ticks
        while ticks < 20:
            ticks += 1
            await trio.lowlevel.checkpoint()
        return threading.current_thread()

    async with trio.open_nursery() as nursery:
        found: list[threading.Thread] = []

        async def keep() -> None:
            found.append(await WorkerThreads().run_on_separate_loop(tick))

        nursery.start_soon(keep)
        while not ticks:  # noqa: ASYNC110 - another loop sets it
            await trio.sleep(0.001)
        while ticks < 20:  # Block this loop.
            time.sleep(0.001)  # noqa: ASYNC251
    assert found[0] is not threading.current_thread()


async def test_cancelled_caller_waits_for_the_separate_loop_to_end() -> None:
    started, ended = threading.Event(), []

    async def run_forever() -> None:
        try:
            started.set()
            await trio.sleep_forever()
        finally:
            ended.append(True)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(WorkerThreads().run_on_separate_loop, run_forever)
        while not started.is_set():  # noqa: ASYNC110 - another loop sets it
            await trio.sleep(0.001)
        nursery.cancel_scope.cancel()
    assert ended


async def test_exception_propagates_to_the_caller() -> None:
    async def fail() -> None:
        raise ValueError("here")

    with pytest.raises(ExceptionGroup) as caught:
        await WorkerThreads().run_on_separate_loop(fail)
    assert caught.group_contains(ValueError, match="here")
