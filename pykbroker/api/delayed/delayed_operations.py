"""Requests that wait for partitions: a Fetch for records, and a Produce for its replicas or its flush.

Starting a Trio task with a timeout, and waking it, costs more than such a request itself. So a handler returns a
`DelayedOperation`, which purgatory.py completes without a task of its own. A request that has a task anyway, or needs one
for a fault or a request quota, awaits `wait` instead.

Kafka counterpart: DelayedOperation.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from types import CoroutineType
from typing import Any, Generic, TypeVar

import trio

from pykbroker.server.partitions.waiters import RequestWaiter

T = TypeVar("T")


class DelayedOperation(ABC, Generic[T]):
    """A request that tries to complete whenever its waiter is woken, and must complete once `is_expired` is set.

    `deadline` is on Trio's clock, and `try_complete` may change it.
    """

    deadline: float
    waiter: RequestWaiter
    is_expired = False
    is_produce = False  # Only such a request can be pipelined (api/producing/produce_pipeline.py).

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

    async def wait(self) -> T:
        """Wait for the response in the current task."""
        self.watch(None)
        return await self.complete_in_task(None)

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
