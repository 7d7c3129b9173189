"""Let a client's request wait while a worker thread recovers one of its logs.

A log is opened at its first use, and may turn out to need recovery then, for example if its index files are missing. So a
request that names an unopened log opens it and waits before its handler runs. If the request's timeout passes first, the
handler reports the retriable KAFKA_STORAGE_ERROR for that partition.

Requests of followers do not wait, because that would delay the replication of their other partitions.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import trio

from pykbroker.api.context import Context, Handler, MaybeAwaitable
from pykbroker.api.long_requests import Steps, maybe_await, run_cooperatively
from pykbroker.api.named_resources import named_partitions, with_field
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicPartition
from wire.schema import WireStruct

TIMEOUT_FIELDS = {
    "Produce": "timeout_ms",
    "Fetch": "max_wait_ms",
    "ShareFetch": "max_wait_ms",
    "DeleteRecords": "timeout_ms",
    "ListOffsets": None,  # Only the newest versions have a timeout, and it is meant for tiered storage.
    "OffsetForLeaderEpoch": None,
    "DescribeProducers": None,
}
"""The APIs that use logs, each with the request field that limits its wait."""
DEFAULT_TIMEOUT_MS = 20_000  # less than the request timeout of clients


def handle_after_recovery(
    handle: Handler, timeout_field: str | None, ctx: Context, request: WireStruct
) -> MaybeAwaitable[WireStruct | None]:
    """Call the handler once the request's logs are recovered, or its timeout has passed."""
    unopened = ctx.broker.replicas.logs.unopened
    if not unopened or is_from_follower(request):
        return handle(ctx, request)
    # A large request is searched in steps instead.
    if not ctx.is_large and not any(key in unopened for key in partitions_of(ctx, request)):
        return handle(ctx, request)
    return wait_and_handle(handle, timeout_field, ctx, request)


def is_from_follower(request: Any) -> bool:
    replica_state = getattr(request, "replica_state", None)
    if replica_state is not None and replica_state.replica_id >= 0:
        return True
    return getattr(request, "replica_id", -1) >= 0


def partitions_of(ctx: Context, request: WireStruct) -> Iterator[TopicPartition]:
    for topic, index in named_partitions(request, ctx.broker.metadata.image.topic_names):
        if index is not None:
            yield topic, index


async def wait_and_handle(
    handle: Handler, timeout_field: str | None, ctx: Context, request: WireStruct
) -> WireStruct | None:
    timeout_ms = DEFAULT_TIMEOUT_MS if timeout_field is None else getattr(request, timeout_field)
    deadline = trio.current_time() + timeout_ms / 1000
    recovering = await run_cooperatively(ctx.broker.clock, open_logs(ctx, request))
    if recovering:
        with trio.move_on_at(deadline):
            await ctx.broker.replicas.logs.wait_recovered(recovering)
        if timeout_field is not None:  # The handler may wait only for the rest of the time.
            remaining_ms = max(0, round((deadline - trio.current_time()) * 1000))
            request = with_field(request, timeout_field, remaining_ms)
    return await maybe_await(handle(ctx, request))


def open_logs(ctx: Context, request: WireStruct) -> Steps[list[TopicPartition]]:
    """Open the request's unopened logs, and return those that are being recovered."""
    replicas = ctx.broker.replicas
    recovering = []
    for key in partitions_of(ctx, request):
        if key in replicas.logs.unopened:
            with suppress(ApiError):  # The handler reports it.
                replicas.partition(*key)
            if replicas.logs.is_recovering(key):
                recovering.append(key)
        yield
    return recovering
