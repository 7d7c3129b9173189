"""Complete and expire the delayed operations of all connections. Kafka counterpart: DelayedOperationPurgatory.

An operation that a request has woken completes in the poller's turn. One task is the timer of all operations, and completes
those that are woken at any other time. It ends when it wakes up and finds no operation, so an idle broker does not tick.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from types import CoroutineType
from typing import Any

import trio

from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.quotas.request_costs import RequestCost
from pykbroker.base.machine.deadlines import Deadlines
from pykbroker.server.net.connection import Connection, ResponseFrame


@dataclass(slots=True)
class DelayedRequest:
    """An operation, and how to respond with its result.

    Attributes:
        encode_later: Also turns an exception into a response.
        send: Receives the result of `encode`.
    """

    connection: Connection
    operation: DelayedOperation[Any]
    encode: Callable[[Any], ResponseFrame | None]
    encode_later: Callable[[Awaitable[Any]], Awaitable[ResponseFrame | None]]
    send: Callable[[ResponseFrame | None], None]
    cost: RequestCost | None = None


class Purgatory:
    """The delayed requests of a broker. A connection has at most one."""

    def __init__(self) -> None:
        self._requests: dict[Connection, DelayedRequest] = {}
        self._deadlines: Deadlines[Connection] = Deadlines()
        self._resumed: list[Connection] = []  # The task must try to complete their requests.
        self._has_task = False
        self._sleep = trio.CancelScope()
        self._sleeps_until = -math.inf  # This is the value while the task is not asleep.

    def add(self, request: DelayedRequest) -> None:
        """Send the request's response when its operation is complete."""
        connection = request.connection
        request.operation.watch(partial(self._resume, connection))
        self._requests[connection] = request
        self._set_deadline(connection, request.operation.deadline)
        if not self._has_task:
            connection.spawn(self._run)
            self._has_task = True

    def _set_deadline(self, connection: Connection, deadline: float) -> None:
        self._deadlines.add(connection, deadline, trio.current_time())
        if deadline < self._sleeps_until:
            self._sleeps_until = deadline
            self._sleep.deadline = deadline

    def _resume(self, connection: Connection) -> None:
        # The caller is in the middle of an append or a role change, so the operation runs afterwards.
        if not connection.poller.call_soon(partial(self._try_complete, connection)):
            self._resumed.append(connection)
            if len(self._resumed) == 1:
                self._sleep.cancel()

    def _try_complete(self, connection: Connection, _ended: bool = False) -> bool:
        request = self._requests.get(connection)
        if request is None:  # The broker is stopping.
            return False
        self._deadlines.discard(connection)
        operation = request.operation
        if request.cost is not None:
            request.cost.resume()
        try:
            result: Any = operation.try_complete()
            if result is None:
                self._set_deadline(connection, operation.deadline)
                return False
            if not isinstance(result, CoroutineType):
                result = request.encode(result)
        except Exception as error:
            result = raise_later(error)
        finally:
            if request.cost is not None:
                request.cost.suspend()
        del self._requests[connection]
        if isinstance(result, CoroutineType):
            response = request.encode_later(operation.complete_in_task(result))
            connection.spawn(connection.await_response, response)
        else:
            operation.finish()
            send = request.send
            # These refer to the request's buffer, which is about to be reused.
            del request, operation
            send(result)
        return False

    async def _run(self) -> None:
        try:
            while True:
                for connection in self._deadlines.pop_due(trio.current_time()):
                    self._call_guarded(self._expire, connection)
                resumed = self._resumed
                self._resumed = []
                for connection in resumed:
                    self._call_guarded(self._try_complete, connection)
                if not self._requests:
                    return
                await self._wait_for_work()
        finally:
            self._has_task = False
            for connection in list(self._requests):
                self._drop(connection)

    async def _wait_for_work(self) -> None:
        if self._resumed:
            await trio.lowlevel.checkpoint()
            return
        self._sleeps_until = self._deadlines.next_due()
        with trio.CancelScope(deadline=self._sleeps_until) as self._sleep:
            await trio.sleep_forever()
        self._sleeps_until = -math.inf

    def _expire(self, connection: Connection) -> None:
        self._requests[connection].operation.expire()

    def _call_guarded(self, step: Callable[[Connection], object], connection: Connection) -> None:
        """Take a step for one connection. A bug in it must not end the task of all."""
        try:
            step(connection)
        except Exception:
            self._drop(connection)
            connection.close_after_bug()

    def _drop(self, connection: Connection) -> None:
        self._deadlines.discard(connection)
        request = self._requests.pop(connection, None)
        if request is not None:
            request.operation.waiter.close()


async def raise_later(error: Exception) -> None:
    raise error
