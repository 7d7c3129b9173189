"""A Fetch that waits for more bytes. Kafka counterpart: DelayedFetch."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import TypeVar

import trio

from pykbroker.api.context import Context
from pykbroker.api.delayed_operations import DelayedOperation
from pykbroker.api.fetching.passes import can_complete, read_at_once, read_in_chunks
from pykbroker.api.fetching.preparation import idle_partitions_of
from pykbroker.api.fetching.reading import (
    FetchPass,
)
from pykbroker.api.fetching.responses import respond, respond_offloaded
from pykbroker.core.fetch_sessions import (
    FetchPlan,
)
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.partitions.waiters import FetchWaiter
from wire.messages.fetch import (
    FetchRequest,
    FetchResponse,
)

T = TypeVar("T")


class WaitingFetch(DelayedOperation[T]):
    """A request that can respond at any time."""

    ctx: Context

    def watch_connection(self) -> None:
        """Wake up when the connection ends or expires the request. Call this last, because `rearm` would undo a wakeup."""
        # Wake up through the queue, because thousands of clients may disconnect at once.
        self.ctx.connection.when_ended(self.waiter.wake)
        self.ctx.connection.when_evicted(self.expire)


class DelayedFetch(WaitingFetch[FetchResponse]):
    """A fetch that responds when there are enough bytes, when max_wait_ms has passed, or when the client closes its side."""

    def __init__(
        self, ctx: Context, request: FetchRequest, plan: FetchPlan, fetch_pass: FetchPass, isolation: int
    ) -> None:
        self.ctx = ctx
        self.request = request
        self.plan = plan
        self.isolation = isolation
        self._first_pass = fetch_pass
        self._min_bytes = min(request.min_bytes, ctx.broker.fetches.max_bytes, request.max_bytes)

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        fetch_pass = self._first_pass
        del self._first_pass
        self._last_deadline = trio.current_time() + self.request.max_wait_ms / 1000
        self.deadline = self._last_deadline
        self.waiter = FetchWaiter((), 1, self.ctx.broker.fetches.wakeup_queue, self.isolation, on_resume)
        self._wait_again(fetch_pass)
        self.watch_connection()

    def _wait_again(self, fetch_pass: FetchPass) -> None:
        # Other connections may have run since the read began.
        has_changed = False
        for partition, version in fetch_pass.watched:
            self.waiter.add(partition)
            has_changed |= partition.log.version != version
        idle = idle_partitions_of(self.plan)
        if fetch_pass.idle_count:
            if idle is None:  # The session was evicted or taken over.
                has_changed = True
            else:
                idle.waiter = self.waiter
                has_changed |= idle.activations != fetch_pass.activations
        self.waiter.rearm(self._min_bytes - fetch_pass.available_bytes)
        is_quiet = idle is not None and not (fetch_pass.responses or idle.in_doubt)
        normal_wait_ms = self.ctx.broker.fetches.follower_wait_ms
        if self.isolation == READ_ALL and not is_quiet and self.request.max_wait_ms > normal_wait_ms:
            # An idle follower requests a long wait, which applies only while none of its partitions changes.
            self.deadline = min(self._last_deadline, trio.current_time() + normal_wait_ms / 1000)
        if has_changed:
            self.waiter.wake()

    def try_complete(self) -> FetchResponse | Coroutine[object, None, FetchResponse | None] | None:
        fetch_pass = read_at_once(self.ctx, self.request, self.plan, self.isolation)
        if fetch_pass is None:
            return self._try_in_chunks()
        return respond(self.ctx, self.plan, fetch_pass) if self._ends_with(fetch_pass) else None

    async def _try_in_chunks(self) -> FetchResponse | None:
        fetch_pass = await read_in_chunks(self.ctx, self.request, self.plan, self.isolation)
        if not self._ends_with(fetch_pass):
            return None
        self.waiter.close()
        return await respond_offloaded(self.ctx, self.plan, fetch_pass)

    def _ends_with(self, fetch_pass: FetchPass) -> bool:
        if (
            self.is_expired
            or self.ctx.connection.ended
            or can_complete(self.ctx, self.request, fetch_pass)
            or self.waiter.has_closed_partition()
        ):
            return True
        self._wait_again(fetch_pass)
        return False
