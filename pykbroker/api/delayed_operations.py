"""Requests that wait for partitions: a Fetch for records, and a Produce for its replicas.

Starting a Trio task with a timeout, and waking it, costs more than such a request itself. So a handler returns a
`DelayedOperation`, which a `DelayedResponder` completes from the poller's turn, without a task switch. An operation can
also be awaited like a coroutine, which is what faults and request quotas do.

Kafka counterpart: DelayedOperation.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Generator
from types import CoroutineType
from typing import Any, Generic, TypeVar

import trio

from pykbroker.server.net.connection import Connection, ResponseFrame
from pykbroker.server.partitions.waiters import FetchWaiter

T = TypeVar("T")


class DelayedOperation(ABC, Generic[T]):
    """A request that tries to complete whenever its waiter is woken, and must complete once `is_expired` is set.

    `deadline` is on Trio's clock, and `try_complete` may change it.
    """

    deadline: float
    waiter: FetchWaiter
    is_expired = False

    @abstractmethod
    def watch(self, on_resume: Callable[[], None] | None) -> None:
        """Create `waiter`, and wake it if a partition has changed since the handler ran."""

    @abstractmethod
    def try_complete(self) -> T | Coroutine[object, None, T | None] | None:
        """Return the response, or rearm the waiter and return None. If that needs a task, return its coroutine."""

    def finish(self) -> None:
        """Stop waiting, because `try_complete` has returned the response."""
        self.waiter.close()

    def expire(self) -> None:
        self.is_expired = True
        self.waiter.wake()  # Wake up through the queue, because thousands of requests may time out at once.

    def __await__(self) -> Generator[object, None, T]:
        self.watch(None)
        return self.complete_in_task(None).__await__()

    async def complete_in_task(self, attempt: Any) -> T:
        """Wait for the response. `attempt` is the last result of `try_complete`."""
        self.waiter.on_resume = None
        try:
            while True:
                response: T | None = await attempt if isinstance(attempt, CoroutineType) else attempt
                if response is not None:
                    return response
                with trio.move_on_at(self.deadline) as scope:
                    await self.waiter.wait()
                if scope.cancelled_caught:
                    self.expire()
                    await self.waiter.wait()
                attempt = self.try_complete()
        finally:
            self.waiter.close()


class DelayedResponder:
    """Completes the delayed operations of one connection, which has at most one at a time.

    One task sleeps until the first operation's deadline, and then until that of the current one. So a busy connection wakes
    it once per timeout, and not once per request. The task also takes over when the poller is not running.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._operation: DelayedOperation[Any] | None = None
        self._encoders: Any = None
        self._is_resumed = False  # The task must try to complete the operation.
        self._has_task = False
        self._sleep = trio.CancelScope()
        self._sleeps_until = 0.0

    def start(
        self,
        operation: DelayedOperation[T],
        encode: Callable[[T], ResponseFrame | None],
        encode_later: Callable[[Awaitable[T]], Awaitable[ResponseFrame | None]],
    ) -> None:
        """Send the operation's response when it is complete. `encode_later` also turns an exception into a response."""
        operation.watch(self._resume)
        self._operation = operation
        self._encoders = (encode, encode_later)
        if not self._has_task:
            self._has_task = True
            self._connection.spawn(self._run)
        elif operation.deadline < self._sleeps_until:
            self._sleep.cancel()

    def connection_closed(self) -> None:
        """Let the task end now if it has no operation."""
        self._sleep.cancel()

    def _resume(self) -> None:
        # The caller is in the middle of an append or a role change, so the operation runs afterwards.
        if not self._connection.call_soon(self._try_complete):
            self._is_resumed = True
            self._sleep.cancel()

    def _try_complete(self, _ended: bool = False) -> bool:
        operation = self._operation
        connection = self._connection
        if operation is None:  # The broker is stopping.
            return False
        encode, encode_later = self._encoders
        try:
            result: Any = operation.try_complete()
            if result is None:
                if operation.deadline < self._sleeps_until:
                    self._sleep.cancel()
                return False
            if not isinstance(result, CoroutineType):
                result = encode(result)
        except Exception as error:
            result = raise_later(error)
        self._operation = self._encoders = None
        if connection.closed:
            self._sleep.cancel()
        if isinstance(result, CoroutineType):
            connection.spawn(connection.await_response, encode_later(operation.complete_in_task(result)))
        else:
            operation.finish()
            # These refer to the request, whose buffer is about to be reused.
            del operation, encode, encode_later
            connection.complete(result)
        return False

    async def _run(self) -> None:
        try:
            while self._operation is not None:
                if self._is_resumed:
                    self._is_resumed = False
                    self._try_complete()
                elif self._operation.deadline <= trio.current_time():
                    self._operation.expire()
                if self._operation is not None:
                    self._sleeps_until = (
                        float("inf") if self._operation.is_expired else self._operation.deadline
                    )
                    with trio.CancelScope(deadline=self._sleeps_until) as self._sleep:
                        if self._is_resumed:
                            self._sleep.cancel()
                        await trio.sleep_forever()
        except Exception:
            self._connection.close_after_bug()
        finally:
            self._has_task = False
            if self._operation is not None:
                self._operation.waiter.close()
                self._operation = self._encoders = None


async def raise_later(error: Exception) -> None:
    raise error
