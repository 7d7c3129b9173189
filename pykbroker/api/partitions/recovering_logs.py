"""Let a client's request wait while a worker thread recovers one of its logs.

A log is opened at its first use, and may turn out to need recovery then, for example if its index files are missing. So a
request that names an unopened log opens it and waits before its handler runs. The wait ends after half of the request's
timeout, so that the client gets the response before it gives up. The handler then reports the retriable
KAFKA_STORAGE_ERROR for that partition.

A wait also delays the request's other partitions, and the connection's later requests. A producer that times out on those
would write duplicates, and a consumer could not read its other topics. So their APIs wait only briefly, and only for a
recovery that the request itself has started. Those clients retry the error. Requests of followers never wait.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import trio

from pykbroker.api.context import Context, Handler, HandlerResult
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.dispatching.long_requests import Steps, run_cooperatively
from pykbroker.api.security.named_resources import indexes_of, topic_of, topics_of, with_field
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.errors import ApiError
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
DEFAULT_TIMEOUT_MS = 30_000  # the usual request timeout of clients
ADMIN_APIS = ("DeleteRecords", "DescribeProducers")
BRIEF_WAIT_MS = 2_000


@eager
async def handle_after_recovery(
    handle: Handler, api_name: str, ctx: Context, request: WireStruct
) -> HandlerResult:
    """Call the handler once the request's logs are recovered, or the wait has ended."""
    if ctx.broker.replicas.logs.unopened and may_have_to_wait(ctx, request):
        request = await ctx.run_in_task(wait_for_recovery, api_name, ctx, request)
    return await handle(ctx, request)


def may_have_to_wait(ctx: Context, request: WireStruct) -> bool:
    if is_from_follower(request):
        return False
    unopened = ctx.broker.replicas.logs.unopened
    # A large request is searched in steps instead, by `open_logs`.
    return ctx.is_large or any(key in unopened for key in partitions_of(ctx, request))


def is_unopened(ctx: Context, topic: str | bytes, index: int) -> bool:
    """Return whether a cache must leave the request to the handler. `topic` is a name or an ID."""
    unopened = ctx.broker.replicas.logs.unopened
    if not unopened:
        return False
    name = topic if isinstance(topic, str) else ctx.broker.metadata.image.topic_names.get(topic)
    return (name, index) in unopened


def is_from_follower(request: Any) -> bool:
    replica_state = getattr(request, "replica_state", None)
    if replica_state is not None and replica_state.replica_id >= 0:
        return True
    return getattr(request, "replica_id", -1) >= 0


def partitions_of(ctx: Context, request: WireStruct) -> Iterator[TopicPartition]:
    for row in topics_of(request):
        topic = topic_of(row, ctx.broker.metadata.image.topic_names)
        for index in indexes_of(row):
            yield topic, index


async def wait_for_recovery(api_name: str, ctx: Context, request: WireStruct) -> WireStruct:
    """Open the request's logs and wait for them. Return the request, with the rest of its timeout."""
    began = trio.current_time()
    timeout_field = TIMEOUT_FIELDS[api_name]
    timeout_ms = DEFAULT_TIMEOUT_MS if timeout_field is None else getattr(request, timeout_field)
    wait_ms = timeout_ms / 2
    is_admin_request = api_name in ADMIN_APIS
    if not is_admin_request:
        wait_ms = min(wait_ms, BRIEF_WAIT_MS)

    steps = open_logs(ctx, request, includes_earlier=is_admin_request)
    recovering = await run_cooperatively(ctx.broker.clock, steps)
    if recovering:
        with trio.move_on_at(began + wait_ms / 1000):
            await ctx.broker.replicas.logs.wait_recovered(recovering)
        if timeout_field is not None:  # The handler may wait only for the rest of the time.
            waited_ms = round((trio.current_time() - began) * 1000)
            request = with_field(request, timeout_field, max(0, timeout_ms - waited_ms))
    return request


def open_logs(ctx: Context, request: WireStruct, includes_earlier: bool) -> Steps[list[TopicPartition]]:
    """Open the request's unopened logs, and return those that need recovery.

    Args:
        includes_earlier: Also return the logs whose recovery had already started.
    """
    replicas = ctx.broker.replicas
    recovering = []
    for key in partitions_of(ctx, request):
        if replicas.logs.is_recovering(key):
            if includes_earlier:
                recovering.append(key)
        elif key in replicas.logs.unopened:
            with suppress(ApiError):  # The handler reports it.
                replicas.partition(*key)
            if replicas.logs.is_recovering(key):
                recovering.append(key)
        yield
    return recovering
