"""Tools that keep an expensive request from blocking the event loop.

A request of a few kilobytes can name thousands of resources, and a small one can ask for all of them. There are two
remedies:

- Work that reads only immutable data (the request, a metadata image, settings) runs in a worker thread. Examples are
  parsing a large request, and building or encoding a large response.
- Work that must stay on the event loop is written as `Steps`, a generator that yields wherever other tasks may run. It
  then runs in slices of a millisecond.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import suppress
from contextvars import ContextVar
from time import thread_time_ns
from typing import TypeVar, TypeVarTuple

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads, WorkerThreads
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.errors import ApiError, DecompressionLimitError

T = TypeVar("T")
MessageT = TypeVar("MessageT")
Arguments = TypeVarTuple("Arguments")

Steps = Generator[None, None, T]

MAX_THREADS = 8
"""Each thread can block the event loop for one GIL switch interval (process.SWITCH_INTERVAL_S)."""

MAX_PARALLEL_DECOMPRESSED_BYTES = 8 * 1024 * 1024
"""Batches that decompress to more than this are processed one at a time."""

ON_THREAD_CPU_TIME: ContextVar[Callable[[int], None] | None] = ContextVar("worked", default=None)
"""A callback that receives the nanoseconds of CPU time that worker threads spend on the current task's request."""

FREE_CHUNK_SIZE = 100  # list elements


class RequestThreads:
    """The worker threads for one broker's requests."""

    def __init__(self, threads: Threads | None = None) -> None:
        self._threads = threads or WorkerThreads()
        self._limiter = trio.CapacityLimiter(MAX_THREADS)
        self._large_decompression = trio.Lock()

    async def run(self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Run `work` in a worker thread and return its result. `work` may read only data that does not change."""
        on_cpu_time = ON_THREAD_CPU_TIME.get()
        if on_cpu_time is not None:
            return await self._threads.run(run_timed, on_cpu_time, work, *arguments, limiter=self._limiter)
        return await self._threads.run(work, *arguments, limiter=self._limiter)

    async def run_decompression(self, work: Callable[[int], T], limit: int) -> T:
        """Like `run`, for work that decompresses at most the bytes it is given, or raises DecompressionLimitError.

        The size is unknown beforehand, so the first attempt has a low limit. Only one request at a time gets the full
        `limit`. That bounds the memory, and leaves the other threads to other clients.
        """
        with suppress(DecompressionLimitError):
            return await self.run(run_releasing_frames, work, min(limit, MAX_PARALLEL_DECOMPRESSED_BYTES))
        async with self._large_decompression:
            return await self.run(run_releasing_frames, work, limit)

    async def free(self, message: list[MessageT]) -> None:
        """Run `free` in a worker thread. It finishes even if the connection's task is cancelled."""
        with trio.CancelScope(shield=True):
            await self.run(free, message)


def run_timed(
    on_cpu_time: Callable[[int], None], work: Callable[[*Arguments], T], *arguments: *Arguments
) -> T:
    if trio.lowlevel.in_trio_run():  # no thread was available, so this runs on the event loop
        return work(*arguments)
    begin = thread_time_ns()
    try:
        return work(*arguments)
    finally:
        on_cpu_time(thread_time_ns() - begin)


def run_releasing_frames(work: Callable[[int], T], limit: int) -> T:
    """Call `work`, and raise its ApiError without the traceback and the context.

    Their frames hold the decompressed records, and the error can live until the next garbage collection.
    """
    try:
        return work(limit)
    except ApiError as error:
        error.__traceback__ = error.__context__ = None
        raise


def free(message: list[MessageT]) -> None:
    """Free a large request or response piece by piece. The list `message` holds the only reference to it.

    Freeing 200,000 entries at once would hold the GIL for 30 ms.
    """
    parts: list[list[object]] = []
    collect_chunks(message[0], parts)
    message.clear()
    while parts:
        parts.pop()


def collect_chunks(message: object, parts: list[list[object]]) -> None:
    """Append slices of the message's long lists to `parts`, which keeps their elements alive."""
    for name in getattr(message, "__slots__", ()):
        value = getattr(message, name)
        if value.__class__ is not list:
            continue
        if len(value) > FREE_CHUNK_SIZE:
            parts += [value[at : at + FREE_CHUNK_SIZE] for at in range(0, len(value), FREE_CHUNK_SIZE)]
        else:
            for element in value:
                if hasattr(element, "__slots__"):
                    collect_chunks(element, parts)


async def run_cooperatively(clock: Clock, steps: Steps[T]) -> T:
    """Run the steps and return their result, letting other tasks run after each millisecond."""
    turns = TimeSlice(clock)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
        await turns.yield_if_due()


def run_inline(steps: Steps[T]) -> T:
    """Run the steps without yielding to the event loop, and return their result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


def use_and_free(use: Callable[[MessageT], T], only_reference: list[MessageT]) -> T:
    """Call `use` with a large message, the list's only element, and then free the message piece by piece."""
    try:
        return use(only_reference[0])
    finally:
        free(only_reference)
