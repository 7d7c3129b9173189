"""The future result of a request to a coordinator shard."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

import trio

from pykbroker.core.coordinator_machine import CommandWithResult, Ticket
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

Result = TypeVar("Result")

# How long a request waits for a loading shard before it gets COORDINATOR_LOAD_IN_PROGRESS. Most logs load faster, and
# some clients do not retry, such as librdkafka's admin client.
LOAD_TIMEOUT_S = 2.0
MARKER_FLUSH_TIMEOUT_S = 1.0  # After that, the request gets CONCURRENT_TRANSACTIONS.


class PendingResult(Generic[Result]):
    """The result of a request, which may be complete already. `abandon` is called when the caller stops waiting."""

    __slots__ = ("_abandon", "_error", "_event", "_result", "_ticket", "command", "is_done")

    def __init__(self, abandon: Callable[[Ticket], None], ticket: Ticket, command: object) -> None:
        self.command = command
        self._abandon = abandon
        self._ticket = ticket
        self._event: trio.Event | None = None
        self._result: Result | None = None
        self._error: ApiError | None = None
        self.is_done = False

    @property
    def result(self) -> Result:
        """The result. A failed request raises ApiError with NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE."""
        assert self.is_done
        if self._error is not None:
            raise self._error
        return self._result  # type: ignore[return-value]

    async def wait(self) -> Result:
        """Wait for `result`. If the caller is cancelled, the machine's reply is discarded."""
        if not self.is_done:
            self._event = trio.Event()
            try:
                await self._event.wait()
            finally:
                self._abandon(self._ticket)
        return self.result

    def complete(self, result: Result | None, error: ApiError | None = None) -> None:
        self._result = result
        self._error = error
        self.is_done = True
        if self._event is not None:
            self._event.set()


class LoadingShard(Protocol):
    """The part of `Shard` that `PendingLoad` uses."""

    name: str
    loading_ended: trio.Event

    @property
    def is_loading(self) -> bool: ...
    def post(self, command: CommandWithResult[Result]) -> PendingResult[Result] | PendingLoad[Result]: ...


class PendingLoad(Generic[Result]):
    """The result of a request that arrived during loading. `wait` submits the command once the shard is loaded."""

    __slots__ = ("_command", "_shard")
    is_done = False

    def __init__(self, shard: LoadingShard, command: CommandWithResult[Result]) -> None:
        self._shard = shard
        self._command = command

    @property
    def result(self) -> Result:
        raise AssertionError("the result is not available yet")

    async def wait(self) -> Result:
        """Wait for the shard and then for the result. Raise COORDINATOR_LOAD_IN_PROGRESS if loading takes too long."""
        if self._shard.is_loading:
            with trio.move_on_after(LOAD_TIMEOUT_S):
                await self._shard.loading_ended.wait()
        if self._shard.is_loading:
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, f"{self._shard.name} is being loaded")
        pending = self._shard.post(self._command)
        return pending.result if pending.is_done else await pending.wait()


class PendingFlush(PendingLoad[Result]):
    """The result of a request that first waits until `flushed` is set, or for MARKER_FLUSH_TIMEOUT_S."""

    __slots__ = ("_flushed",)

    def __init__(self, shard: LoadingShard, command: CommandWithResult[Result], flushed: trio.Event) -> None:
        super().__init__(shard, command)
        self._flushed = flushed

    async def wait(self) -> Result:
        with trio.move_on_after(MARKER_FLUSH_TIMEOUT_S):
            await self._flushed.wait()
        return await super().wait()
