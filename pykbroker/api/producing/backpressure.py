"""Slow down the producers that write faster than a disk flushes.

While a log directory's backlog is above its bound (server/partitions/flush_backlog.py), a Produce request that adds to it
waits for the flush of its own batches. It is not pipelined, so its connection reads nothing meanwhile. That delays the
response to `acks=1`, stops a producer with `acks=0`, and keeps one with `acks=all` from sending ever more. Followers and
coordinators send no Produce requests, so they never wait here.

The wait is only a delay, and never changes the response. It also ends if the flush fails or is no longer required, if the
leadership or the log is lost, and after MAX_DELAY_S.

One load can keep the backlog at its bound for hours. librdkafka sends one request per partition, so even a light producer
would then fall behind if each of its requests waited for a flush. Each wait therefore earns the connection an *allowance*
of bytes that it may write above the bound without waiting again.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from pykbroker.api.producing.acks import delay_response
from pykbroker.api.producing.appender import Appender
from pykbroker.api.producing.responses import build_response
from wire.messages.produce import ProduceResponse

ALLOWANCE_BYTES = 256 * 1024
# A client whose request times out writes it again, and the connection may also carry heartbeats.
MAX_DELAY_S = 5.0


async def respond_after_backlog(appender: Appender) -> ProduceResponse | None:
    """Wait for the flushes of `appender.backlogged`, and then for whatever `acks` requires. This needs a task."""
    ctx = appender.ctx
    ctx.connection.release_buffer(ctx.request_bytes - appender.record_bytes)
    with trio.move_on_after(MAX_DELAY_S):
        for partition, end_offset in appender.backlogged:
            with suppress(OSError):  # If `acks` requires this flush, the next step reports its failure.
                await partition.wait_flushed(end_offset)
    ctx.client.backlog_allowance_bytes = ALLOWANCE_BYTES

    if not appender.pending:
        return build_response(appender)
    operation = delay_response(appender)
    return None if operation is None else await operation.wait()
