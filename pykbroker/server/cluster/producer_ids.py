"""Allocation of producer IDs, which are unique for the lifetime of the cluster.

Brokers take blocks of 1000 IDs from the counter in /latest_producer_id_block, which has Kafka's JSON format. The write
is conditional on the version that was read, so one of two competing brokers retries. The rest of a block is lost at
shutdown; there are 2**63 IDs.

The counter can be lost or restored from a backup while the logs still know the earlier producers. A new producer that
reused an ID would have its batches dropped as duplicates. So the counter also follows the clock: there is one block for
each millisecond since 1970, and no new block starts below the current one. No store sustains 1000 blocks a second, so
every ID that was ever assigned is lower, including those in logs on other or absent brokers. IDs are now about 1.8e15,
and stay exact as JavaScript numbers (9e15) until the year 2255.

Kafka counterpart: ZkProducerIdManager.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from zk.errors import BadVersion, NodeExists, NoNode, ZkError
from zk.store import Store

logger = get_logger(__name__)

PATH = "/latest_producer_id_block"
BLOCK_SIZE = 1000
MAX_PRODUCER_ID = (1 << 63) - 1


class ProducerIdManager:
    """The producer ID allocator of one broker. `now_ms` is the wall clock."""

    def __init__(self, store: Store, broker_id: int, now_ms: Callable[[], int] = lambda: 0) -> None:
        self._store = store
        self._now_ms = now_ms
        self._broker_id = broker_id
        self._next = 0
        self._end = 0  # exclusive
        self._lock = trio.Lock()

    def next_nowait(self) -> int | None:
        """Return the next ID of the current block, or None if the block is used up."""
        if self._next >= self._end:
            return None
        self._next += 1
        return self._next - 1

    async def next(self) -> int:
        """Return the next ID, and allocate a new block if necessary.

        Raises:
            ApiError: COORDINATOR_NOT_AVAILABLE, which producers retry, if the store fails. UNKNOWN_SERVER_ERROR if no
                IDs are left.
        """
        async with self._lock:
            producer_id = self.next_nowait()
            if producer_id is None:
                try:
                    self._next, self._end = await self.allocate(self._broker_id)
                except (ZkError, OSError) as error:
                    raise ApiError(
                        ErrorCode.COORDINATOR_NOT_AVAILABLE,
                        f"Failed to allocate a block of producer IDs: {error}",
                    ) from error
                producer_id = self.next_nowait()
                assert producer_id is not None
            return producer_id

    async def allocate(self, broker_id: int) -> tuple[int, int]:
        """Allocate a block to a broker, and return its first ID and its exclusive end."""
        while True:
            try:
                data, stat = await self._store.get(PATH)
            except NoNode:
                with suppress(NodeExists):
                    await self._store.create(PATH, None)
                continue
            start = self._next_block_start(data)
            if start > MAX_PRODUCER_ID - BLOCK_SIZE:
                raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, "The cluster has exhausted all producer IDs.")
            try:
                await self._store.set(PATH, format_block(broker_id, start), stat.version)
            except BadVersion:
                continue
            return start, start + BLOCK_SIZE

    def _next_block_start(self, data: bytes | None) -> int:
        """Return the first ID of the next block, given the znode's data."""
        least = self._now_ms() * BLOCK_SIZE
        try:
            return max(_parse_block_end(data), least)
        except ValueError as error:
            if not least:
                raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error)) from error
            logger.warning("%s; overwriting it, and continuing with producer ID %d", error, least)
            return least


def format_block(broker_id: int, start: int) -> bytes:
    """Return the znode's data for the block that starts at `start`."""
    end = start + BLOCK_SIZE - 1
    return f'{{"version":1,"broker":{broker_id},"block_start":"{start}","block_end":"{end}"}}'.encode()


def _parse_block_end(data: bytes | None) -> int:
    """Return the first ID after the block in the znode, or 0 if it has none. Raise ValueError if it is malformed."""
    if not data:
        return 0
    try:
        end = int(json.loads(data)["block_end"])
    except (ValueError, KeyError, TypeError, OverflowError):
        end = -2
    if end < -1:
        raise ValueError(f"{PATH} contains {data!r}, which is not a block of producer IDs")
    return end + 1
