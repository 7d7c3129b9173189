"""A Trio event loop in a background thread, on which other threads can run async functions."""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, TypeVar

import trio

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.errors import ApiError, StartError
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.patches import require_real_threads, suspend_patches
from pykbroker.testing.unpatched import getpid

T = TypeVar("T")


class LoopThread:
    """Runs `main(ready)` in a thread named `name`.

    The constructor returns when `main` calls `ready`, or raises the exception that ended `main` before that.
    """

    def __init__(
        self,
        main: Callable[[Callable[[], None]], Awaitable[None]],
        clock: VirtualClock,
        name: str = "pykbroker",
    ) -> None:
        self._main = main
        self._pid = getpid()
        self._clock = clock
        self._ready = threading.Event()
        self._token: trio.lowlevel.TrioToken | None = None
        self._nursery: trio.Nursery | None = None  # For calls from other threads, while `main` runs.
        self._failure: BaseException | None = None
        self._thread = DaemonThread(target=self._run, name=name)
        require_real_threads()
        with suspend_patches():
            self._thread.start()
            self._ready.wait()
        self._raise_failure()

    def call(
        self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: Any, timeout: float | None = None
    ) -> T:
        """Run `work(*arguments)` on the loop and return its result. `timeout` is in real seconds.

        Raises:
            trio.RunFinishedError: The loop has ended.
            TimeoutError: The work did not finish in time, and was cancelled.
        """
        __tracebackhide__ = True  # pytest then shows the test's line.
        self.check_process()
        future: Future[T] = Future()
        scope = trio.CancelScope()

        async def run() -> None:
            with scope:
                try:
                    future.set_result(await work(*arguments))
                except Exception as error:
                    future.set_exception(error)
                finally:
                    if not future.done():
                        future.set_exception(trio.RunFinishedError("the broker has stopped"))

        def spawn() -> None:
            if self._nursery is None:
                future.set_exception(trio.RunFinishedError("the broker has stopped"))
            else:
                self._nursery.start_soon(run)

        assert self._token is not None
        try:
            self._token.run_sync_soon(spawn)
        except trio.RunFinishedError:
            raise trio.RunFinishedError("the broker has stopped") from None
        try:
            return future.result(timeout)
        except ApiError as error:  # The traceback through the broker would not help a test's author.
            raise error.with_traceback(None) from None
        except TimeoutError:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(scope.cancel)
            raise

    @property
    def is_forked(self) -> bool:
        return getpid() != self._pid

    def check_process(self) -> None:
        """Raise RuntimeError in a forked process, which has a copy of the broker that no thread runs."""
        __tracebackhide__ = True
        if self.is_forked:
            raise RuntimeError(
                "this process was forked from the one that runs the broker; call the broker's methods there,"
                " and pass its bootstrap_servers to this process"
            )

    def freeze(self) -> Callable[[], None]:
        """Block the loop, as SIGSTOP blocks a process, until the returned function is called. Its clock keeps running."""
        frozen = threading.Event()
        thawed = threading.Event()

        def block() -> None:
            frozen.set()
            thawed.wait()

        assert self._token is not None
        self._token.run_sync_soon(block)
        frozen.wait()
        return thawed.set

    def stop(self, stop: Callable[[], object]) -> None:
        """Call `stop` on the loop, which must end `main`, and wait for the thread. Raise any exception that ended it."""
        if self._token is not None:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(stop)
        self.wait()
        self._raise_failure()

    @property
    def has_ended(self) -> bool:
        return not self._thread.is_alive()

    def wait(self) -> None:
        self._thread.join()

    def _run(self) -> None:
        try:
            trio.run(self._serve, clock=self._clock.for_trio)
        except BaseException as error:
            self._failure = error
        finally:
            self._ready.set()

    async def _serve(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            try:
                await self._main(self._ready.set)
            finally:
                self._nursery = None
                nursery.cancel_scope.cancel()

    def _raise_failure(self) -> None:
        failure, self._failure = self._failure, None
        if isinstance(failure, BaseExceptionGroup):
            raise first_start_error(failure) or failure
        if failure is not None:
            raise failure


def blocked_loop_hint() -> str:
    """Return a hint for a timeout message if the caller blocked its own event loop while it waited."""
    import asyncio  # Imported late, because it is slow to import and needed only after a timeout.  # noqa: PLC0415

    if trio.lowlevel.in_trio_run():
        return "; the call blocked this event loop: wait with trio.to_thread.run_sync"
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return ""
    return "; the call blocked this event loop: wait with asyncio.to_thread"


def first_start_error(group: BaseExceptionGroup[BaseException]) -> StartError | None:
    """Return the first StartError in a nested exception group."""
    for error in group.exceptions:
        candidate = first_start_error(error) if isinstance(error, BaseExceptionGroup) else error
        if isinstance(candidate, StartError):
            return candidate
    return None
