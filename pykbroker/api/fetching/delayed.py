"""Decide when a Fetch responds, and wait until then. Kafka counterpart: DelayedFetch."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

import trio

from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.dispatching.eager import eager, start
from pykbroker.api.fetching.reading import FetchPass, Findings
from pykbroker.api.fetching.request import Fetch
from pykbroker.api.fetching.responses import respond
from pykbroker.server.partitions.cold_reads import LOAD_ROUNDS
from pykbroker.server.partitions.waiters import RequestWaiter
from wire.messages.fetch import FetchResponse

T = TypeVar("T")


def must_respond(fetch: Fetch, found: Findings, waiting: WaitingFetch[Any] | None = None) -> bool:
    """Return whether a fetch responds with what it has just read. `waiting` is None at its first read."""
    has_reason = (
        # There are min_bytes, counting the batches that did not fit into the response.
        found.available_bytes >= fetch.min_bytes
        # The request does not want to wait.
        or fetch.max_wait_ms <= 0
        # No partition exists that could get more records.
        or not found.has_partitions
        # A partition has failed. For a consumer, an unknown partition and `FlushPending` do not count.
        or found.has_error
        # The fetcher must truncate its log (KIP-595).
        or found.has_diverged
        # The consumer should read from a replica in its rack (KIP-392).
        or found.has_redirect
        # Records come from before the active segment. A read stops at the end of a segment, so waiting would add nothing.
        or found.has_older_segment
        # A follower needs a new high watermark or log start offset (`are_offsets_urgent`).
        or found.has_urgent_offsets
    )
    if has_reason or waiting is None:
        return has_reason
    return (
        # The wait has timed out, or the connection has cut it short.
        waiting.is_expired
        # The client has closed its side of the connection.
        or fetch.ctx.connection.ended
        # A replica was closed, and one that replaces it would not wake this fetch.
        or waiting.waiter.has_closed_partition()
    )


@eager
async def read_and_respond(fetch: Fetch) -> FetchResponse | DelayedFetch:
    """Read a fetch for the first time, and respond or delay it. A pass that skips cold data is repeated after the load."""
    ctx = fetch.ctx
    fetch_pass = FetchPass(fetch, skips_cold=True)
    await fetch_pass.read_all()

    rounds_left = LOAD_ROUNDS
    while fetch_pass.cold:
        fetch_pass.responses.clear()  # They would keep memory and files during the wait.
        fetch_pass.unchecked.clear()
        is_loaded = await ctx.run_in_task(ctx.broker.replicas.options.cold_data.load, fetch_pass.cold)
        rounds_left -= 1
        fetch_pass = FetchPass(fetch, skips_cold=is_loaded and rounds_left > 0)
        await fetch_pass.read_all()

    if must_respond(fetch, fetch_pass):
        return await respond(fetch_pass)
    return DelayedFetch(fetch_pass)


class WaitingFetch(DelayedOperation[T]):
    """A request that can respond at any time."""

    fetch: Fetch

    def start_timer(self) -> None:
        self.deadline = trio.current_time() + self.fetch.max_wait_ms / 1000

    def watch_connection(self) -> None:
        """Wake up when the connection ends or expires the request. Call this last, because `rearm` would undo a wakeup."""
        # Wake up through the queue, because thousands of clients may disconnect at once.
        self.fetch.ctx.connection.when_ended(self.waiter.wake)
        self.fetch.ctx.connection.when_evicted(self.expire)


class DelayedFetch(WaitingFetch[FetchResponse]):
    """A fetch that reads again whenever it is woken, until it `must_respond`."""

    def __init__(self, first_pass: FetchPass) -> None:
        self.fetch = first_pass.fetch
        self._first_pass = first_pass

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        fetch_pass = self._first_pass
        del self._first_pass
        self.start_timer()
        self._last_deadline = self.deadline
        wakeup_queue = self.fetch.ctx.broker.fetches.wakeup_queue
        self.waiter = RequestWaiter((), 1, wakeup_queue, self.fetch.isolation, on_resume)
        self._wait_again(fetch_pass)
        self.watch_connection()

    def _wait_again(self, fetch_pass: FetchPass) -> None:
        fetch = self.fetch
        # Other connections may have run since the read began.
        has_changed = False
        for partition, version in fetch_pass.watched:
            self.waiter.add(partition)
            has_changed |= partition.log.version != version
        idle = fetch.idle_partitions()
        if fetch_pass.idle_count:
            if idle is None:  # The session was evicted or taken over.
                has_changed = True
            else:
                idle.waiter = self.waiter
                has_changed |= idle.activations != fetch_pass.activations
        self.waiter.rearm(fetch.min_bytes - fetch_pass.available_bytes)
        is_quiet = idle is not None and not (fetch_pass.responses or idle.in_doubt)
        normal_wait_ms = fetch.ctx.broker.fetches.follower_wait_ms
        if fetch.is_follower and not is_quiet and fetch.max_wait_ms > normal_wait_ms:
            # An idle follower requests a long wait, which applies only while none of its partitions changes.
            self.deadline = min(self._last_deadline, trio.current_time() + normal_wait_ms / 1000)
        if has_changed:
            self.waiter.wake()

    def try_complete(self) -> FetchResponse | Coroutine[object, None, FetchResponse | None] | None:
        return start(self.fetch.ctx, self._read_again())

    @eager
    async def _read_again(self) -> FetchResponse | None:
        fetch_pass = FetchPass(self.fetch)
        await fetch_pass.read_all()
        if not must_respond(self.fetch, fetch_pass, self):
            self._wait_again(fetch_pass)
            return None
        self.waiter.close()  # The next woken fetch must not wait for a worker thread.
        return await respond(fetch_pass)
