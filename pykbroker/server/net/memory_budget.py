"""The memory limit of all connections (`queued.max.request.bytes`), and each connection's account of what it holds.

A connection usually holds nothing, because a request is handled as soon as it is complete and its response is sent
immediately. What remains is charged to one of three pools (memory_pool.py):

    produce      Produce requests that are incomplete or not yet in the log
    requests     all other requests that are incomplete or being processed
    responses    responses that the peer has not read yet

The pools are separate so that slow uploads cannot delay replication or groups, and slow readers cannot delay writes. The
pool for other requests is also the smallest, because decoding multiplies their size, while records are not decoded.

A request waits for its pool before its buffer grows. A response's size is unknown until it exists, so while that pool is
crowded, requests wait before they are processed, unless their response is known to be small. A request of up to FREE_BYTES
is never charged, so heartbeats, fetches and small writes continue under any pressure.

Invariant: the pools have an order, first the pool of the request and then the pool for responses. A connection may wait for
the second while it holds memory of the first, but holds no memory for responses while it waits for any pool. Otherwise the
holders of two pools could wait for each other, and none would be evicted, because a waiting connection is not stalled.

A few large buffers are also kept between requests, because allocating memory costs as much as receiving into it.
"""

from __future__ import annotations

import math
import struct
from typing import Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.transport import Buffer
from pykbroker.server.net.memory_pool import MemoryPool
from pykbroker.server.net.stalls import STALL_MS
from wire import api_keys
from wire.framing import LENGTH_BYTES

FREE_BYTES = 4 * 1024
# These are shares of the limit.
PRODUCE_SHARE = 3 / 4
REQUESTS_SHARE = 1 / 32  # A decoded request can take 30 times its size.
RESPONSES_SHARE = 1 / 2
MIN_REQUESTS_BYTES = 32 * 1024 * 1024  # unless Produce requests leave less
ASSUMED_RESPONSE_BYTES = 2 * 1024 * 1024  # reserved while a request is processed under pressure
SLOWEST_TRANSFER_MS = 300_000
"""A peer makes progress if it would transfer all that it holds in this time, librdkafka's highest `socket.timeout.ms`."""

MAX_SPARE_BYTES = 4 * 1024 * 1024  # the total size of the buffers that are kept for reuse
MIN_SPARE_BYTES = 64 * 1024  # Smaller buffers are not kept.
# A spare buffer is reused only for a frame of at least this fraction (1/n) of its size.
MAX_OVERSIZE_FACTOR = 4

KEY_AND_VERSION = struct.Struct(">hh")  # A request begins with these.
ENCODED_PRODUCE_KEY = api_keys.PRODUCE.to_bytes(2)
SMALL_RESPONSES = {
    api_keys.PRODUCE: 0,
    api_keys.FETCH: 4,  # Its records then stay in their files. Older versions convert them in memory.
    api_keys.SHARE_FETCH: 0,  # So do these.
    api_keys.SHARE_ACKNOWLEDGE: 0,
    api_keys.LIST_OFFSETS: 0,
    api_keys.OFFSET_FOR_LEADER_EPOCH: 0,
    api_keys.LEADER_AND_ISR: 0,
    api_keys.STOP_REPLICA: 0,
    api_keys.UPDATE_METADATA: 0,
    api_keys.CONTROLLED_SHUTDOWN: 0,
    api_keys.ALTER_PARTITION: 0,
    api_keys.OFFSET_COMMIT: 0,
    api_keys.FIND_COORDINATOR: 0,
    api_keys.HEARTBEAT: 0,
    api_keys.LEAVE_GROUP: 0,
    api_keys.CONSUMER_GROUP_HEARTBEAT: 0,
    api_keys.SHARE_GROUP_HEARTBEAT: 0,
    api_keys.STREAMS_GROUP_HEARTBEAT: 0,
    api_keys.INIT_PRODUCER_ID: 0,
    api_keys.ADD_PARTITIONS_TO_TXN: 0,
    api_keys.ADD_OFFSETS_TO_TXN: 0,
    api_keys.END_TXN: 0,
    api_keys.WRITE_TXN_MARKERS: 0,
    api_keys.TXN_OFFSET_COMMIT: 0,
    api_keys.SASL_HANDSHAKE: 0,
    api_keys.API_VERSIONS: 0,
    api_keys.SASL_AUTHENTICATE: 0,
}
"""The API keys whose responses are hardly larger than their requests, each with the first version for which that holds."""


class MemoryBudget:
    """The pools of a set of connections. A negative limit means unlimited, and any other needs `run`.

    Args:
        limit_name: What the log lines call the limit.
    """

    def __init__(self, limit: int, clock: Clock, limit_name: str = "queued.max.request.bytes") -> None:
        size = math.inf if limit < 0 else limit
        name = f"({limit_name}={limit})"
        self.produce = MemoryPool(f"Produce requests {name}", size * PRODUCE_SHARE, clock, adds_reserve=True)
        min_requests_bytes = min(MIN_REQUESTS_BYTES, size * (1 - PRODUCE_SHARE))
        self.requests = MemoryPool(f"requests {name}", max(size * REQUESTS_SHARE, min_requests_bytes), clock)
        self.responses = MemoryPool(f"responses {name}", size * RESPONSES_SHARE, clock)
        self.pipelined_bytes = 0  # See pipelining.py.
        self._spare: list[bytearray] = []

    @property
    def total(self) -> int:
        return self.produce.total + self.requests.total + self.responses.total

    async def run(self) -> None:
        """Evict stalled connections while others need memory, until cancelled."""
        async with trio.open_nursery() as nursery:
            for pool in self.produce, self.requests, self.responses:
                nursery.start_soon(pool.run)

    def take_buffer(self, size: int) -> bytearray | None:
        """Return a spare buffer for a frame of `size` bytes. Its length and content are arbitrary.

        Return None rather than a much larger buffer, because a slow client would hold all of it.
        """
        for index, buffer in enumerate(self._spare):
            if len(buffer) <= MAX_OVERSIZE_FACTOR * size:
                return self._spare.pop(index)
        return None

    def return_buffer(self, buffer: bytearray) -> None:
        """Keep a buffer for reuse, unless a memoryview still refers to it."""
        if len(buffer) < MIN_SPARE_BYTES or len(buffer) + sum(map(len, self._spare)) > MAX_SPARE_BYTES:
            return
        try:
            buffer.append(buffer.pop())  # A bytearray cannot be resized while it has a view.
        except BufferError:
            return
        self._spare.append(buffer)


class AccountOwner(Protocol):
    """The part of a connection that its account uses."""

    @property
    def is_waiting_for_peer(self) -> bool: ...

    def reschedule(self) -> None: ...

    def evict(self, reason: str) -> None: ...


class MemoryAccount:
    """What one connection holds, and whether its peer makes progress. It is the `Holder` in each pool.

    Attributes:
        request_pool: The pool of the current request, or None if that is not charged.
        response_bytes: What is charged for responses.
        is_queued: The connection waits for memory, and does nothing until it is rescheduled.
    """

    __slots__ = (
        "_now_ms",
        "_owner",
        "_progress_ms",
        "budget",
        "is_queued",
        "request_pool",
        "response_bytes",
    )

    def __init__(self, owner: AccountOwner, budget: MemoryBudget, clock: Clock) -> None:
        self.budget = budget
        self.request_pool: MemoryPool | None = None
        self.response_bytes = 0
        self.is_queued = False
        self._owner = owner
        self._now_ms = clock.monotonic_ms
        self._progress_ms = 0.0  # the time up to which the peer has kept the slowest pace

    def charge_request(self, data: Buffer, start: int) -> MemoryPool:
        """Return the pool of the current request, which begins at `data[start]`. The caller charges its bytes."""
        if self.request_pool is None:
            is_produce = data[start : start + 2] == ENCODED_PRODUCE_KEY
            self.request_pool = self.budget.produce if is_produce else self.budget.requests
            if not self.response_bytes:
                self._progress_ms = self._now_ms()
        return self.request_pool

    def may_grow(self, frame: Buffer, size: int, final_size: int) -> bool:
        """Return whether the buffer of an incomplete frame may grow to `size` bytes. If not, the connection waits."""
        # All earlier responses are sent, but their reservation may remain. The order of the pools forbids waiting with it.
        self.hold_responses(0)
        pool = self.charge_request(frame, LENGTH_BYTES)
        self.is_queued = not pool.acquire(self, size, final_size)
        return not self.is_queued

    def release_request(self) -> None:
        pool = self.request_pool
        self.request_pool = None
        if pool is not None:
            self._progress_ms = self._now_ms()
            pool.hold(self, 0)

    def shrink_request(self, size: int) -> None:
        """Charge only `size` bytes for the current request."""
        if size <= FREE_BYTES:
            self.release_request()
        elif self.request_pool is not None:
            self.request_pool.hold(self, size)

    def may_respond(self, data: Buffer, start: int, end: int) -> bool:
        """Return whether the request `data[start:end]` may be processed although the response pool is crowded."""
        if end - start < KEY_AND_VERSION.size:
            return True  # It is invalid.
        key, version = KEY_AND_VERSION.unpack_from(data, start)
        if version >= SMALL_RESPONSES.get(key, math.inf):
            return True
        if self.response_bytes == ASSUMED_RESPONSE_BYTES:  # It has waited, and the pool has granted this.
            return True
        self.hold_responses(0)
        self.response_bytes = size = ASSUMED_RESPONSE_BYTES
        self._progress_ms = self._now_ms()
        self.is_queued = not self.budget.responses.acquire(self, size, size)
        return not self.is_queued

    def hold_responses(self, size: int) -> None:
        if size <= FREE_BYTES:
            size = 0
        if size != self.response_bytes:
            if not self.response_bytes:
                self._progress_ms = self._now_ms()
            self.response_bytes = size
            self.budget.responses.hold(self, size)

    def record_transfer(self, count: int) -> None:
        """Record that the peer has sent or read `count` bytes."""
        held = self.response_bytes + (self.request_pool.held_by(self) if self.request_pool else 0)
        if held:
            now_ms = self._now_ms()
            # A long pause is forgiven as soon as a short one.
            since_ms = max(self._progress_ms, now_ms - STALL_MS)
            self._progress_ms = min(now_ms, since_ms + SLOWEST_TRANSFER_MS * count / held)

    def release_all(self) -> None:
        """Release everything, and stop waiting."""
        pool = self.request_pool
        self.request_pool = None
        self.response_bytes = 0
        self.is_queued = False
        self.budget.responses.forget(self)
        if pool is not None:
            pool.forget(self)

    def resume(self) -> None:
        self.is_queued = False
        self._progress_ms = self._now_ms()
        self._owner.reschedule()

    def stalled_ms(self, now_ms: int) -> float:
        if self.is_queued or not self._owner.is_waiting_for_peer:
            return 0
        return now_ms - self._progress_ms

    def evict(self, reason: str) -> None:
        self._owner.evict(reason)
