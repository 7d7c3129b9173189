"""Let a request that depends on the high watermark wait for the flush of the records that precede it.

A write with `acks=1` is acknowledged before its flush, and a transaction before that of its markers. On a single broker,
only that flush commits them. A client that then asks for the end offset, or deletes up to it, must still find its own
writes, as it does on a single Kafka broker. The same wait covers the records that a broker flushes after a crash.

A request waits for each log's end as of its arrival, so later writes cannot prolong the wait. If that flush fails or takes
too long, the high watermark omits acknowledged records, and the handler must not present it as the end. The handler
returns a retriable error for that partition instead.

A Fetch needs none of this, because it waits for records anyway. So the committed records of a failed disk stay readable.

Example: a log ends at 3,000 and is flushed up to 484 when ListOffsets arrives. If the flush reaches 3,000 in time, the
response has the high watermark, whatever was appended meanwhile. Otherwise it has an error, and never the offset 484.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.server.partitions.partition import Partition

# The connection's later requests wait too. In some clients those include heartbeats, with a session of 10 s.
DEFAULT_WAIT_MS = 5_000
MIN_WAIT_MS = 2_000  # A timeout of 0 only means that the client does not wait for other brokers.
MAX_WAIT_MS = 15_000  # A request's timeout may exceed the 30 s after which clients close the connection.


def flush_wait_ms(timeout_ms: int | None) -> float:
    """Return how long a request with this timeout waits, so that its client gets the response before it gives up."""
    if timeout_ms is None:
        return DEFAULT_WAIT_MS
    return min(max(timeout_ms / 2, MIN_WAIT_MS), MAX_WAIT_MS)


@eager
async def wait_for_flushes(
    ctx: Context, ends: Mapping[Partition, int], timeout_ms: int | None
) -> Collection[Partition]:
    """Wait until each partition is flushed up to its offset in `ends`. Return those for which that has not happened."""
    if not ends:
        return ()
    return await ctx.run_in_task(find_unflushed_after, flush_wait_ms(timeout_ms), ends)


async def find_unflushed_after(wait_ms: float, ends: Mapping[Partition, int]) -> set[Partition]:
    with trio.move_on_after(wait_ms / 1000):
        for partition, end_offset in ends.items():
            try:
                await partition.wait_flushed(end_offset)
            except OSError:
                continue  # The partition has reported the error, and its records stay unflushed.

    return {
        partition
        for partition, end_offset in ends.items()
        if partition.needs_flush and partition.log.flushed_offset < end_offset
    }
