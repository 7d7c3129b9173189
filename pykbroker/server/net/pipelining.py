"""The limits for a connection's *pipelined* requests: those whose responses are still owed when the next one starts.

Only Produce requests are pipelined, and only they start while others are. Any other request waits until all responses
have left, so it sees the effects of the earlier ones, as it does in Kafka.

A pipelined request has given up its records and its buffer. What remains are its decoded fields, which take up to 30
times their encoded size. That size is limited for a request and for the broker. At a limit, the next request simply
waits for the earlier ones.

A connection has no fixed limit, because librdkafka sends one request per partition, and needs thousands of them under way
on a slow disk. Instead, it may hold as much as it leaves free for the others. So one busy connection gets half of the
broker's limit, or about 8,000 small requests, and three get a quarter each.
"""

from __future__ import annotations

from collections import deque

import trio

from pykbroker.base.machine.transport import Buffer
from pykbroker.server.net.frame_receiver import HEAD_BYTES
from pykbroker.server.net.memory_budget import ENCODED_PRODUCE_KEY, FREE_BYTES, MemoryBudget
from wire.framing import LENGTH_BYTES

MAX_BROKER_BYTES = 1024 * 1024
MIN_REQUEST_BYTES = 64  # A smaller request counts as this much, because its objects take as much memory.


class PipelinedRequests:
    """Counts the pipelined requests of one connection. `sizes` has the encoded size of each, oldest first."""

    __slots__ = ("_budget", "_emptied", "_total_bytes", "sizes")

    def __init__(self, budget: MemoryBudget) -> None:
        self.sizes: deque[int] = deque()
        self._budget = budget
        self._total_bytes = 0
        self._emptied: trio.Event | None = None

    def try_add(self, size: int) -> bool:
        """Count a request, and return True, unless it exceeds a limit."""
        budget = self._budget
        if size < MIN_REQUEST_BYTES:
            size = MIN_REQUEST_BYTES
        left_free = MAX_BROKER_BYTES - budget.pipelined_bytes - size
        if size > FREE_BYTES or self._total_bytes + size > left_free:
            return False
        self.sizes.append(size)
        self._total_bytes += size
        budget.pipelined_bytes += size
        return True

    def keep_newest(self, count: int) -> None:
        """Forget the oldest requests, so that `count` remain."""
        while len(self.sizes) > count:
            size = self.sizes.popleft()
            self._total_bytes -= size
            self._budget.pipelined_bytes -= size
        if not count and self._emptied is not None:
            self._emptied.set()
            self._emptied = None

    async def wait_until_empty(self) -> None:
        if self.sizes:
            self._emptied = self._emptied or trio.Event()
            await self._emptied.wait()


def may_start_behind_others(data: Buffer, at: int, size: int) -> bool:
    """Return whether the frame that begins in `data[at:size]` is a Produce request, or too short to tell yet."""
    return size - at < HEAD_BYTES or data[at + LENGTH_BYTES : at + HEAD_BYTES] == ENCODED_PRODUCE_KEY
