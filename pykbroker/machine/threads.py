"""Blocking work: whatever would hold up the event loop (fsync, recovery, compaction, deletion) is given to `Threads`.

The machine's own are Trio's worker threads. In a memory world the work is done where it stands (pykbroker.testing), so
that a run repeats exactly. So it is where the system grants no further thread: a broker at its limit of processes is slow
for a while, loses nothing, and stops cleanly.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from queue import SimpleQueue
from socket import socketpair
from threading import Lock
from typing import Generic, Protocol, TypeVar, TypeVarTuple

import trio

from pykbroker.machine.own_thread import OwnThread
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

Done = Callable[[OSError | None], None]

SIDE_BY_SIDE = 8  # fsyncs: from four on the disk answers them together, 7 times as fast as one by one


class Threads(Protocol):
    """Runs blocking functions off the loop."""

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        """Returns or raises what `work` does. It is not interrupted: who is cancelled waits for its end.

        limiter: bounds how much of its kind runs at once; None: Trio's own bound, shared by all.
        """

    async def run_apart(self, main: Callable[[], Awaitable[T]]) -> T:
        """Runs it on a loop of its own, so that it never waits for what is done on this one. Who is cancelled cancels it."""

    def worker(self, poller: ReadinessPoller) -> Worker | None:
        """A thread for short work, of whose end this poller hears. None: there is none, and `run` does as well."""

    def for_each(self, work: Callable[[T], object], items: Iterable[T]) -> None:
        """Calls `work` with each of them, maybe side by side, and blocks until all have ended. It must not raise."""

    def pause(self, seconds: float) -> None:
        """Called by the work itself: holds it back for so long. Raises `trio.Cancelled` if nobody waits for it any more."""


class WorkerThreads:
    """Trio's worker threads."""

    def __init__(self) -> None:
        self._has_complained = False

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        # Trio would carry a failure in a cycle of references. That keeps all that the work had in its hands, maybe many
        # megabytes of a refused batch, until the collector comes.
        results: list[T] = []
        failures: list[Exception] = []

        def begin() -> None:
            try:
                results.append(work(*arguments))
            except Exception as error:
                failures.append(error)

        try:
            await trio.to_thread.run_sync(begin, limiter=limiter)
        except RuntimeError as error:
            self._complain(error)
            begin()
        if failures:
            raise failures.pop()
        return results.pop()

    async def run_apart(self, main: Callable[[], Awaitable[T]]) -> T:
        apart = Apart(main)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(apart.end_with_this_loop)
            try:
                await trio.to_thread.run_sync(trio.run, apart.run, limiter=trio.CapacityLimiter(1))
            except RuntimeError as error:
                if apart.has_begun:
                    raise
                self._complain(error)
                return await main()
            finally:
                nursery.cancel_scope.cancel()
        await trio.lowlevel.checkpoint_if_cancelled()
        return apart.results.pop()

    def worker(self, poller: ReadinessPoller) -> Worker | None:
        try:
            return Worker(poller)
        except RuntimeError as error:
            self._complain(error)
            return None

    def for_each(self, work: Callable[[T], object], items: Iterable[T]) -> None:
        waiting = deque(items)

        def take() -> None:
            while True:
                try:
                    item = waiting.popleft()
                except IndexError:  # others have taken the last one
                    return
                work(item)

        helpers: list[OwnThread] = []
        try:
            for _ in range(min(SIDE_BY_SIDE, len(waiting)) - 1):
                helper = OwnThread(target=take, name="side by side")
                helper.start()
                helpers.append(helper)
        except RuntimeError as error:
            self._complain(error)
        take()
        for helper in helpers:
            helper.join()

    def _complain(self, error: RuntimeError) -> None:
        if not self._has_complained:
            self._has_complained = True
            logger.error(
                "the system grants no further thread (%s), and clients wait for what one would do: "
                "raise the limit of processes (ulimit -u, pids_limit of a container)",
                error,
            )

    def pause(self, seconds: float) -> None:
        if trio.lowlevel.in_trio_run():  # no thread was to be had
            return
        trio.from_thread.check_cancelled()
        if seconds > 0:
            trio.from_thread.run(trio.sleep, seconds)


class Apart(Generic[T]):
    """What runs on a loop of its own, in another thread. results: has one when it has ended by itself."""

    def __init__(self, main: Callable[[], Awaitable[T]]) -> None:
        self.results: list[T] = []
        self._main = main
        self._scope = trio.CancelScope()
        self._lock = Lock()
        self._token: trio.lowlevel.TrioToken | None = None
        self._is_over = False

    @property
    def has_begun(self) -> bool:
        return self._token is not None

    async def run(self) -> None:
        with self._lock:
            self._token = trio.lowlevel.current_trio_token()
            if self._is_over:
                self._scope.cancel()
        with self._scope:
            self.results.append(await self._main())

    async def end_with_this_loop(self) -> None:
        """Until cancelled; then the other one ends, too."""
        try:
            await trio.sleep_forever()
        finally:
            with self._lock:
                self._is_over = True
                if self._token is not None:
                    with suppress(trio.RunFinishedError):
                        self._token.run_sync_soon(self._scope.cancel)


class ReadinessPoller(Protocol):
    """What a Worker needs of one (machine/poller.py)."""

    def add(self, fd: int, on_ready: Callable[[bool], bool]) -> None: ...

    def remove(self, fd: int) -> None: ...


class Worker:
    """One thread for short blocking work, the end of which the loop hears of through a poller, like of a client's request.

    The way through Trio costs as much as a sync of the disk itself: 234 us of time and 153 of processor time for a function
    that does nothing, against 84 and 40 here (2 cores).
    """

    def __init__(self, poller: ReadinessPoller) -> None:
        self._jobs: SimpleQueue[tuple[Callable[[], None], Done] | None] = SimpleQueue()
        self._ended: deque[tuple[Done, OSError | None]] = deque()
        self._news, self._tell = socketpair()  # Windows cannot watch a pipe
        self._news.setblocking(False)
        self._tell.setblocking(False)
        self._thread = OwnThread(target=self._work, name="worker")
        self._thread.start()
        self._poller = poller
        poller.add(self._news.fileno(), self._hear)

    def start(self, work: Callable[[], None], done: Done) -> None:
        """Has `work` done in the thread, and then calls `done` on the loop with its OSError, if it raised one."""
        self._jobs.put((work, done))

    def close(self) -> None:
        """Returns when all work has ended, and whoever began it has been told."""
        self._jobs.put(None)
        self._thread.join()
        self._hear(False)
        self._poller.remove(self._news.fileno())
        self._news.close()
        self._tell.close()

    def _work(self) -> None:
        while (job := self._jobs.get()) is not None:
            work, done = job
            error = None
            try:
                work()
            except OSError as failure:
                error = failure
            self._ended.append((done, error))
            self._tell.send(b"\0")

    def _hear(self, ended: bool) -> bool:
        with suppress(BlockingIOError):
            self._news.recv(4096)
        while self._ended:
            done, error = self._ended.popleft()
            done(error)
        return False
