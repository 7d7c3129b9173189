"""Measure how long the event loop works on requests, without the time in which they wait."""

from __future__ import annotations

from collections.abc import Awaitable, Generator
from typing import Any, Protocol

from pykbroker.base.machine.clock import Clock
from pykbroker.server.net.connection import ResponseFrame


class Stopwatch(Protocol):
    def resume(self) -> None: ...
    def suspend(self) -> None: ...


class RequestCost:
    """The number of requests of one type, and the event loop's time for them."""

    def __init__(self, clock: Clock) -> None:
        self.count = 0
        self.ns = 0
        self._work_ns = clock.work_ns
        self._resumed_ns = 0

    def resume(self) -> None:
        self._resumed_ns = self._work_ns()

    def suspend(self) -> None:
        self.ns += self._work_ns() - self._resumed_ns


class TimedAwaitable:
    """Await a request's coroutine, timing each of its steps but not the waits between them."""

    def __init__(self, waiting: Awaitable[ResponseFrame | None], cost: Stopwatch) -> None:
        self._waiting = waiting
        self._cost = cost

    def __await__(self) -> Generator[object, object, ResponseFrame | None]:
        steps: Any = self._waiting.__await__()
        resume = steps.send
        value = None
        while True:
            self._cost.resume()
            try:
                trap = resume(value)
            except StopIteration as end:
                frame: ResponseFrame | None = end.value
                return frame
            finally:
                self._cost.suspend()
            try:
                value = yield trap
                resume = steps.send
            except BaseException as error:  # such as a cancellation, which is forwarded to the coroutine
                resume = steps.throw
                value = error
