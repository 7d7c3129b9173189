"""One memory limit for all connections, covering partial requests and unsent responses. Kafka counterpart: MemoryPool.

A connection reports what it holds whenever it yields. That is usually nothing, because a request is handled as soon as
it is complete and its response is sent immediately. Memory fills up only when clients stall, and waiting for them would
let a few block everyone. So when the limit is exceeded, connections are closed until part of it is free again, in order
of bytes held times milliseconds held.

A few large buffers are also pooled between requests, because allocating memory costs as much as receiving into it.
"""

from __future__ import annotations

from typing import Protocol

from pykbroker.machine.clock import Clock

MAX_POOL_BYTES = 4 * 1024 * 1024  # the total size of the pooled buffers
MIN_POOLED_BYTES = 64 * 1024  # Smaller buffers are not pooled.
# A pooled buffer is reused only for a frame of at least this fraction (1/n) of its size.
MAX_OVERSIZE_FACTOR = 4
EVICTION_SHARE = 0.25  # The share of the limit to free at once, so that eviction does not run for every read.


class BudgetedConnection(Protocol):
    """The part of a connection that the budget uses."""

    def close(self, reason: str | None = None) -> None:
        """Close the connection, and call `MemoryBudget.release`."""


class MemoryBudget:
    """The bytes that connections hold (`total`) and their limit. A negative limit means unlimited."""

    def __init__(self, limit: int, clock: Clock) -> None:
        self.limit = limit
        self.total = 0
        self._now_ms = clock.monotonic_ms
        self._held: dict[BudgetedConnection, tuple[int, int]] = {}  # (bytes, since when it has held any)
        self._pool: list[bytearray] = []

    def hold(self, holder: BudgetedConnection, count: int) -> None:
        """Record that `holder` now holds `count` bytes. This may close it and other connections."""
        if count == 0:
            self.release(holder)
            return
        before, since_ms = self._held.get(holder) or (0, self._now_ms())
        self._held[holder] = count, since_ms
        self.total += count - before
        if self.total > self.limit >= 0:
            self._evict()

    def release(self, holder: BudgetedConnection) -> None:
        before, _ = self._held.pop(holder, (0, 0))
        self.total -= before

    def take_buffer(self, size: int) -> bytearray | None:
        """Return a pooled buffer for a frame of `size` bytes. Its length and content are arbitrary.

        Return None rather than a much larger buffer, because a slow client would hold all of it.
        """
        for index, buffer in enumerate(self._pool):
            if len(buffer) <= MAX_OVERSIZE_FACTOR * size:
                return self._pool.pop(index)
        return None

    def return_buffer(self, buffer: bytearray) -> None:
        """Return a buffer to the pool, unless a memoryview still refers to it."""
        if len(buffer) < MIN_POOLED_BYTES or len(buffer) + sum(map(len, self._pool)) > MAX_POOL_BYTES:
            return
        try:
            buffer.append(buffer.pop())
        except BufferError:
            return
        self._pool.append(buffer)

    def _evict(self) -> None:
        now_ms = self._now_ms()
        costs = [
            (count * (now_ms - since_ms + 1), holder) for holder, (count, since_ms) in self._held.items()
        ]
        costs.sort(key=lambda cost: cost[0], reverse=True)
        for _, holder in costs:
            if self.total <= self.limit * (1 - EVICTION_SHARE):
                return
            count, since_ms = self._held[holder]
            holder.close(
                f"requests and responses exceeded queued.max.request.bytes={self.limit}, and this connection"
                f" has held {count} bytes for {now_ms - since_ms} ms"
            )
