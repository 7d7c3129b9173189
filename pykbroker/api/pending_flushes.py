"""Let a request that depends on the high watermark wait for the flushes that have begun.

A write with `acks=1` is acknowledged before its flush, and a transaction before that of its markers. On a single broker,
only that flush commits them. A client that then asks for the end offset, or deletes up to it, must still find its own
writes, as it does on a single Kafka broker. The same wait covers the records that a broker flushes after a crash.

A Fetch needs none of this, because it waits for records anyway.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from pykbroker.api.context import Context, Handler, HandlerResult
from pykbroker.api.eager import eager
from pykbroker.api.long_requests import Steps, run_cooperatively
from pykbroker.api.recovering_logs import is_from_follower, partitions_of
from pykbroker.server.partitions.partition import Partition
from wire.schema import WireStruct

FLUSH_AWAITING_APIS = ("ListOffsets", "DeleteRecords")
MAX_WAIT_S = 2.0  # After that, the handler uses the high watermark as it is.


@eager
async def handle_after_flushes(handle: Handler, ctx: Context, request: WireStruct) -> HandlerResult:
    """Call the handler once the records that its partitions have now are flushed, or the wait has ended."""
    if not ctx.broker.replicas.flusher.is_idle and not is_from_follower(request):
        await ctx.run_in_task(wait_for_flushes, ctx, request)
    return await handle(ctx, request)


async def wait_for_flushes(ctx: Context, request: WireStruct) -> None:
    ends = await run_cooperatively(ctx.broker.clock, find_unflushed_ends(ctx, request))
    with trio.move_on_after(MAX_WAIT_S):
        for partition, end_offset in ends.items():
            # After an error the records are not committed, and the partition has reported it.
            with suppress(OSError):
                await partition.wait_flushed(end_offset)


def find_unflushed_ends(ctx: Context, request: WireStruct) -> Steps[dict[Partition, int]]:
    ends = {}
    for key in partitions_of(ctx, request):
        partition = ctx.broker.replicas.get(*key)
        if partition is not None and partition.needs_flush:
            ends[partition] = partition.log_end_offset
        yield
    return ends
