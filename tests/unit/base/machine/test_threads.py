"""Tests of the Threads implementations that run blocking work, and of Worker."""

from __future__ import annotations

import errno
import gc
import threading
import weakref
from contextlib import suppress

import pytest
import trio

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.gil_share import GilShare
from pykbroker.base.machine.threads import Threads, Worker, WorkerThreads
from pykbroker.base.machine.world import real_world
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.waiting import DEADLINE_S


async def check_threads(threads: Threads) -> None:
    assert await threads.run(divmod, 17, 5) == (3, 2)
    with pytest.raises(ZeroDivisionError):
        await threads.run(divmod, 1, 0, limiter=trio.CapacityLimiter(1))
    seen: list[int] = []
    threads.for_each(seen.append, range(20))
    assert sorted(seen) == list(range(20))
    assert await threads.run(threads.pause, 0) is None
    assert await threads.run(threads.pause, 0.001) is None
    done: list[int] = []
    with trio.CancelScope() as scope:
        scope.cancel()
        await threads.run(done.append, 1)
    assert done == ([] if scope.cancelled_caught else [1]), (
        "a cancellation is reported only if the work did not run"
    )


async def test_work_continues_if_its_pause_fails(monkeypatch) -> None:
    pauses_s = []

    def fail(seconds):
        pauses_s.append(seconds)
        raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(GilShare, "pause_s", lambda *arguments: 0.01)
    monkeypatch.setattr(system.time, "sleep", fail)
    threads = WorkerThreads()
    await threads.run(threads.share_gil)
    assert 0.01 in pauses_s


def test_worker_threads_meet_the_contract() -> None:
    trio.run(check_threads, WorkerThreads())


def test_work_runs_even_if_no_thread_can_be_started(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise RuntimeError("can't start new thread")

    async def check() -> None:
        threads = WorkerThreads()
        # Idle Trio threads from earlier tests may run the first jobs.
        monkeypatch.setattr("threading.Thread.start", refuse)
        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(check_threads, threads)

    trio.run(check)


def test_inline_threads_meet_the_contract() -> None:
    trio.run(check_threads, InlineThreads())


def test_inline_work_with_a_simulated_duration_runs_once_despite_cancellation() -> None:
    """The work runs partway through the duration."""
    done: list[float] = []

    async def check() -> None:
        threads = InlineThreads(lambda: 4.0)
        await threads.run(lambda: done.append(trio.current_time()))
        assert trio.current_time() == 4
        with trio.move_on_after(0.5):
            await threads.run(lambda: done.append(trio.current_time()))
        assert trio.current_time() == 8

    trio.run(check, clock=VirtualClock(io=False).for_trio)
    assert done == [1, 5]


async def test_worker_reports_results_in_order_on_the_loop_thread() -> None:
    poller = real_world().network.new_poller(SystemClock())
    worker = Worker(poller)
    main, seen = threading.get_ident(), []
    failure, all_reported = OSError("no disk"), trio.Event()

    def fail() -> None:
        raise failure

    def done(error: OSError | None) -> None:
        seen.append((error, threading.get_ident()))
        if len(seen) == 3:
            all_reported.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        for work in (threading.get_ident, fail, threading.get_ident):
            worker.start(work, done)
        with trio.fail_after(DEADLINE_S):
            await all_reported.wait()
        worker.start(fail, done)
        worker.close()
        nursery.cancel_scope.cancel()
    assert seen == [(None, main), (failure, main), (None, main), (failure, main)]


async def test_locals_of_failed_work_are_freed_without_garbage_collection() -> None:
    held = []

    def fail() -> None:
        batch = {"large"}
        held.append(weakref.ref(batch))
        raise ValueError("refused")

    gc.disable()
    try:
        with suppress(ValueError):
            await WorkerThreads().run(fail)
        assert [each() for each in held] == [None]
    finally:
        gc.enable()


def test_for_each_lets_many_calls_wait_at_once():
    """A shutdown syncs thousands of files, and only concurrent fsyncs share a journal commit."""
    barrier = threading.Barrier(32, timeout=DEADLINE_S)
    WorkerThreads().for_each(lambda _: barrier.wait(), range(barrier.parties))
    assert not barrier.broken
