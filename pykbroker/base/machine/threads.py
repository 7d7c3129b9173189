"""Runs work that would block the event loop, such as fsync, recovery, compaction and deletion.

`WorkerThreads` uses Trio's worker threads. A simulation runs the work inline (pykbroker.testing), so that it is
deterministic. Work also runs inline when the system cannot start another thread: a broker at its process limit becomes
slow, but loses nothing and still stops cleanly.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from queue import SimpleQueue
from threading import Lock
from typing import Generic, Protocol, TypeVar, TypeVarTuple

import trio

from pykbroker.base.machine import system
from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.machine.gil_share import GilShare
from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

OnDone = Callable[[OSError | None], None]

# Concurrent fsyncs share their journal commits. On a slow disk, they take half as long with 32 threads as with 8.
MAX_PARALLEL_THREADS = 32


class Threads(Protocol):
    """Runs blocking functions outside the event loop."""

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        """Call `work` in a worker thread and return its result. A cancelled caller still waits until it has finished.

        `limiter` limits the concurrency of this kind of work. The default is Trio's shared limiter.
        """

    async def run_on_separate_loop(self, main: Callable[[], Awaitable[T]]) -> T:
        """Run `main` on a separate event loop, so that this loop never delays it. Cancelling the caller cancels it."""

    def worker(self, poller: ReadinessPoller, max_threads: int = 1) -> Worker | None:
        """Start a `Worker`, which reports completions through `poller`. On None, the caller must use `run`."""

    def for_each(self, work: Callable[[T], object], items: Iterable[T]) -> None:
        """Call `work` for each item, possibly in parallel, and block until all are done. `work` must not raise."""

    def pause(self, seconds: float) -> None:
        """Sleep inside blocking work. Raise `trio.Cancelled` if the task that waits for the work was cancelled."""

    def share_gil(self) -> None:
        """Sleep inside CPU-bound work if other threads need the GIL. Call it every few milliseconds."""


class WorkerThreads:
    """`Threads` implemented with Trio's worker threads."""

    def __init__(self) -> None:
        self._has_logged_limit = False
        self._gil_share = GilShare()

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        # Trio would pass an exception on in a reference cycle. That would keep the work's data, possibly many megabytes
        # of a rejected batch, alive until the next garbage collection.
        results: list[T] = []
        failures: list[Exception] = []

        def call() -> None:
            try:
                results.append(work(*arguments))
            except Exception as error:
                failures.append(error)

        try:
            await trio.to_thread.run_sync(call, limiter=limiter)
        except RuntimeError as error:
            self._log_thread_limit(error)
            call()
        if failures:
            raise failures.pop()
        return results.pop()

    async def run_on_separate_loop(self, main: Callable[[], Awaitable[T]]) -> T:
        other_loop = SeparateLoop(main)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(other_loop.forward_cancellation)
            try:
                await trio.to_thread.run_sync(trio.run, other_loop.run, limiter=trio.CapacityLimiter(1))
            except RuntimeError as error:
                if other_loop.has_started:
                    raise
                self._log_thread_limit(error)
                return await main()
            finally:
                nursery.cancel_scope.cancel()
        await trio.lowlevel.checkpoint_if_cancelled()
        return other_loop.results.pop()

    def worker(self, poller: ReadinessPoller, max_threads: int = 1) -> Worker | None:
        try:
            return Worker(poller, max_threads)
        except RuntimeError as error:
            self._log_thread_limit(error)
            return None

    def for_each(self, work: Callable[[T], object], items: Iterable[T]) -> None:
        pending = deque(items)

        def drain() -> None:
            while True:
                try:
                    item = pending.popleft()
                except IndexError:  # Another thread took the last item.
                    return
                work(item)

        helpers: list[DaemonThread] = []
        try:
            for _ in range(min(MAX_PARALLEL_THREADS, len(pending)) - 1):
                helper = DaemonThread(target=drain, name="parallel worker")
                helper.start()
                helpers.append(helper)
        except RuntimeError as error:
            self._log_thread_limit(error)
        drain()
        for helper in helpers:
            helper.join()

    def _log_thread_limit(self, error: RuntimeError) -> None:
        if not self._has_logged_limit:
            self._has_logged_limit = True
            logger.error(
                "Cannot start another thread (%s), so blocking work now delays clients; "
                "raise the process limit (ulimit -u, or the container's pids_limit)",
                error,
            )

    def pause(self, seconds: float) -> None:
        if trio.lowlevel.in_trio_run():  # The work runs inline, because no thread was available.
            return
        trio.from_thread.check_cancelled()
        if seconds > 0:
            trio.from_thread.run(trio.sleep, seconds)

    def share_gil(self) -> None:
        if trio.lowlevel.in_trio_run():
            return
        time = system.time
        if pause_s := self._gil_share.pause_s(time.thread_time(), time.process_time()):
            with suppress(OSError):  # It fails under libfaketime 0.9.10. The work needs no pause.
                time.sleep(pause_s)  # `pause` would add work to the event loop.


async def run_abandonable(work: Callable[[], T], limiter: trio.CapacityLimiter) -> T:
    """Call `work`, which waits for another host, in a real thread. A cancelled caller leaves it running.

    Raises:
        OSError: The system cannot start another thread. Unlike disk work, this work never runs inline.
    """
    try:
        return await trio.to_thread.run_sync(work, abandon_on_cancel=True, limiter=limiter)
    except RuntimeError as error:
        raise OSError(f"cannot start another thread: {error}") from error


class SeparateLoop(Generic[T]):
    """An async function that runs on its own event loop in another thread. `results` receives its return value."""

    def __init__(self, main: Callable[[], Awaitable[T]]) -> None:
        self.results: list[T] = []
        self._main = main
        self._scope = trio.CancelScope()
        self._lock = Lock()
        self._token: trio.lowlevel.TrioToken | None = None
        self._is_cancelled = False

    @property
    def has_started(self) -> bool:
        return self._token is not None

    async def run(self) -> None:
        with self._lock:
            self._token = trio.lowlevel.current_trio_token()
            if self._is_cancelled:
                self._scope.cancel()
        with self._scope:
            self.results.append(await self._main())

    async def forward_cancellation(self) -> None:
        """Wait until cancelled, and then cancel the other loop too."""
        try:
            await trio.sleep_forever()
        finally:
            with self._lock:
                self._is_cancelled = True
                if self._token is not None:
                    with suppress(trio.RunFinishedError):
                        self._token.run_sync_soon(self._scope.cancel)


class ReadinessPoller(Protocol):
    """The methods of a `Poller` that a `Worker` needs."""

    def add(self, fd: int, on_ready: Callable[[bool], bool]) -> None: ...

    def remove(self, fd: int) -> None: ...


class Worker:
    """Threads for short blocking jobs, whose completions reach the event loop through a poller, as requests do.

    One thread runs the jobs in order. Up to `max_threads` are started if jobs would otherwise wait.

    Trio's worker threads cost as much as an fsync: an empty function takes 234 us of wall time and 153 us of CPU time
    there, and 84 us and 40 us here (2 cores).
    """

    def __init__(self, poller: ReadinessPoller, max_threads: int = 1) -> None:
        self._max_threads = max_threads
        self._threads: list[DaemonThread] = []
        self._unfinished_count = 0
        self._jobs: SimpleQueue[tuple[Callable[[], None], OnDone] | None] = SimpleQueue()
        self._completed: deque[tuple[OnDone, OSError | None]] = deque()
        # Windows cannot poll a pipe.
        self._wakeup_receiver, self._wakeup_sender = system.socket.socketpair()
        self._wakeup_receiver.setblocking(False)
        self._wakeup_sender.setblocking(False)
        self._add_thread()
        self._poller = poller
        poller.add(self._wakeup_receiver.fileno(), self._run_callbacks)

    def start(self, work: Callable[[], None], done: OnDone) -> None:
        """Run `work` in a thread, and then call `done` on the event loop with its OSError or None."""
        self._jobs.put((work, done))
        self._unfinished_count += 1
        if len(self._threads) < min(self._unfinished_count, self._max_threads):
            with suppress(RuntimeError):  # At the process limit, the job waits for one of the other threads.
                self._add_thread()

    def _add_thread(self) -> None:
        thread = DaemonThread(target=self._run_jobs, name="worker")
        thread.start()
        self._threads.append(thread)

    def close(self) -> None:
        """Wait for all jobs, call their callbacks, and stop the threads."""
        for _ in self._threads:
            self._jobs.put(None)
        for thread in self._threads:
            thread.join()
        self._run_callbacks(False)
        self._poller.remove(self._wakeup_receiver.fileno())
        self._wakeup_receiver.close()
        self._wakeup_sender.close()

    def _run_jobs(self) -> None:
        while (job := self._jobs.get()) is not None:
            work, done = job
            error = None
            try:
                work()
            except OSError as failure:
                error = failure
            self._completed.append((done, error))
            self._wakeup_sender.send(b"\0")

    def _run_callbacks(self, ended: bool) -> bool:
        with suppress(BlockingIOError):
            self._wakeup_receiver.recv(4096)
        while self._completed:
            done, error = self._completed.popleft()
            self._unfinished_count -= 1
            done(error)
        return False
