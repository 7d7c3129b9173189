"""Read the active partitions of a Fetch once, and decide whether that is enough for a response."""

from __future__ import annotations

import trio

from pykbroker.api.context import Context
from pykbroker.api.fetching.message_sets import read_message_sets
from pykbroker.api.fetching.preparation import check_permissions, idle_partitions_of
from pykbroker.api.fetching.reading import (
    FIRST_WITH_BATCHES,
    FetchPass,
    read_partitions,
)
from pykbroker.core.fetch_sessions import (
    FetchPlan,
)
from wire.messages.fetch import (
    FetchRequest,
)

PARTITIONS_PER_YIELD = 50  # reading 1,000 partitions takes 10 ms


def begin_pass(ctx: Context, plan: FetchPlan, isolation: int, skips_cold: bool) -> FetchPass:
    fetch_pass = FetchPass(skips_cold)
    idle = idle_partitions_of(plan)
    if idle is not None and idle.partitions:
        check_permissions(ctx, idle, isolation)
        fetch_pass.idle_count = len(idle.partitions)
        fetch_pass.activations = idle.activations
    return fetch_pass


def read_at_once(
    ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int, skips_cold: bool = False
) -> FetchPass | None:
    """Read the partitions, or return None if that would keep the event loop too long."""
    fetch_pass = begin_pass(ctx, plan, isolation, skips_cold)
    partitions = plan.active_partitions()
    if len(partitions) > PARTITIONS_PER_YIELD or ctx.version < FIRST_WITH_BATCHES:
        return None
    if partitions:
        read_partitions(ctx, request, partitions, isolation, fetch_pass)
    return fetch_pass


async def read_in_chunks(
    ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int, skips_cold: bool = False
) -> FetchPass:
    """Read the partitions in chunks, letting other tasks run in between."""
    fetch_pass = begin_pass(ctx, plan, isolation, skips_cold)
    partitions = plan.active_partitions()
    if ctx.version < FIRST_WITH_BATCHES:
        return await read_message_sets(ctx, request, partitions)
    read_partitions(ctx, request, partitions[:PARTITIONS_PER_YIELD], isolation, fetch_pass)
    for at in range(PARTITIONS_PER_YIELD, len(partitions), PARTITIONS_PER_YIELD):
        await trio.lowlevel.checkpoint()
        read_partitions(ctx, request, partitions[at : at + PARTITIONS_PER_YIELD], isolation, fetch_pass)
    return fetch_pass


def can_complete(ctx: Context, request: FetchRequest, fetch_pass: FetchPass) -> bool:
    return (
        fetch_pass.available_bytes >= min(request.min_bytes, ctx.broker.fetches.max_bytes, request.max_bytes)
        or fetch_pass.respond_now
        or not (fetch_pass.watched or fetch_pass.idle_count)
        or request.max_wait_ms <= 0
    )
