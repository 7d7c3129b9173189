"""A loop in another thread ends with the one that began it."""

from __future__ import annotations

import threading
import time

import pytest
import trio
import trio.lowlevel

from pykbroker.machine.threads import WorkerThreads


async def test_it_goes_on_while_this_loop_computes_and_gives_its_result() -> None:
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
        while not ticks:  # noqa: ASYNC110 - it is another loop's
            await trio.sleep(0.001)
        while ticks < 20:  # this loop does nothing else
            time.sleep(0.001)  # noqa: ASYNC251
    assert found[0] is not threading.current_thread()


async def test_who_is_cancelled_waits_until_it_has_ended() -> None:
    begun, ended = threading.Event(), []

    async def last() -> None:
        try:
            begun.set()
            await trio.sleep_forever()
        finally:
            ended.append(True)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(WorkerThreads().run_on_separate_loop, last)
        while not begun.is_set():  # noqa: ASYNC110 - it is another loop's
            await trio.sleep(0.001)
        nursery.cancel_scope.cancel()
    assert ended


async def test_its_errors_come_here() -> None:
    async def fail() -> None:
        raise ValueError("here")

    with pytest.raises(ExceptionGroup) as caught:
        await WorkerThreads().run_on_separate_loop(fail)
    assert caught.group_contains(ValueError, match="here")
