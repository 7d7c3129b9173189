"""Before a Fetch reads: record a follower's fetch offsets, and set aside the idle partitions of a session.

Any client can send a replica ID. The request counts as a follower's only if it also has that broker's epoch, which clients
are never sent.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio

from pykbroker.api.context import Context
from pykbroker.api.fetching.reading import (
    FIRST_WITH_FOLLOWER_READS,
    find_partition,
    read_authorizer,
)
from pykbroker.api.partitions import PARTITION_ERRORS
from pykbroker.core.fetch_sessions import (
    FetchPlan,
    SessionPartition,
)
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.idle_partitions import IdlePartitions, Reader
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.partitions.roles import Role
from wire.messages.fetch import (
    FetchRequest,
    ReplicaState,
)

FIRST_WITH_BROKER_EPOCH = 15
PREPARED_PER_YIELD = 200
ROLES_FOR_FOLLOWERS = (Role.LEADER, Role.SUSPENDED)
ROLES_FOR_CONSUMERS = (Role.LEADER, Role.FOLLOWER)
ROLES_FOR_OLD_CONSUMERS = (Role.LEADER,)


def has_valid_broker_epoch(ctx: Context, request: FetchRequest) -> bool:
    """Return whether the request has the broker epoch of its replica ID, which proves that it is a follower's (KIP-903)."""
    if ctx.version < FIRST_WITH_BROKER_EPOCH:
        return False
    state = request.replica_state
    broker = ctx.broker.metadata.image.brokers.get(state.replica_id)
    return broker is not None and broker.epoch == state.replica_epoch


def idle_partitions_of(plan: FetchPlan) -> IdlePartitions | None:
    """Return the idle partitions of the request's session, unless it has none, or a later request has taken it over."""
    session = plan.session
    if session is None or session.epoch != plan.expected_epoch:
        return None
    return session.idle  # type: ignore[return-value]  # `begin_request` has set it.


def begin_request(ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int) -> None:
    """Report the request to the idle partitions of its session, which may activate some."""
    if plan.session is None or not ctx.skips_idle_partitions:
        return
    roles: tuple[Role, ...] = ROLES_FOR_CONSUMERS
    if isolation == READ_ALL:
        roles = ROLES_FOR_FOLLOWERS
    elif ctx.version < FIRST_WITH_FOLLOWER_READS:
        roles = ROLES_FOR_OLD_CONSUMERS
    reader = Reader(isolation, roles, request.replica_state.replica_id, request.replica_state.replica_epoch)
    now_ms = ctx.broker.clock.monotonic_ms()
    idle = idle_partitions_of(plan)
    if idle is None:
        idle = IdlePartitions(plan.session, reader, now_ms)
        plan.session.idle = idle
    idle.begin_request(reader, now_ms)
    check_permissions(ctx, idle, isolation)


def check_permissions(ctx: Context, idle: IdlePartitions, isolation: int) -> None:
    """Activate all partitions of a consumer whose permissions may have changed."""
    authorizer = ctx.broker.client_authorizer
    if authorizer is not None and isolation != READ_ALL:
        idle.update_permissions(authorizer.identify_permissions(ctx.connection))


def prepare(
    ctx: Context,
    request: FetchRequest,
    plan: FetchPlan,
    isolation: int,
    partitions: Sequence[SessionPartition],
) -> None:
    """Prepare some of the active partitions. Errors are left for the read to report."""
    idle = idle_partitions_of(plan)
    if isolation == READ_ALL:
        prepare_for_follower(ctx, request.replica_state, partitions, idle)
    elif idle is not None:
        prepare_for_consumer(ctx, isolation, partitions, idle)


async def prepare_in_chunks(
    ctx: Context,
    request: FetchRequest,
    plan: FetchPlan,
    isolation: int,
    partitions: Sequence[SessionPartition],
) -> None:
    for at in range(0, len(partitions), PREPARED_PER_YIELD):
        has_restarted = isolation == READ_ALL and not has_valid_broker_epoch(ctx, request)
        if has_restarted or plan.is_superseded:
            return
        prepare(ctx, request, plan, isolation, partitions[at : at + PREPARED_PER_YIELD])
        await trio.lowlevel.checkpoint()


def prepare_for_consumer(
    ctx: Context, isolation: int, partitions: Sequence[SessionPartition], idle: IdlePartitions
) -> None:
    for requested in partitions:
        if not requested.is_reported:
            continue
        try:
            partition = find_partition(ctx, requested)
        except PARTITION_ERRORS:
            continue
        if idle.is_unchanged(requested, partition):
            may_read = read_authorizer(ctx, isolation)
            if may_read is None or may_read(partition.topic):
                idle.add(requested, partition)


def prepare_for_follower(
    ctx: Context, state: ReplicaState, partitions: Sequence[SessionPartition], idle: IdlePartitions | None
) -> None:
    """Record the follower's fetch offsets as its log end offsets."""
    for requested in partitions:
        try:
            partition = find_partition(ctx, requested)
            if requested.current_leader_epoch != partition.leader_epoch or partition.followers is None:
                continue
            if record_follower_fetch(
                partition,
                state.replica_id,
                requested.fetch_offset,
                requested.log_start_offset,
                state.replica_epoch,
                max(NO_EPOCH, requested.last_fetched_epoch),
                requested.sent_high_watermark,
            ):
                ctx.broker.follower_caught_up(partition)
        except PARTITION_ERRORS:
            continue
        if idle is not None and requested.is_reported and idle.is_unchanged(requested, partition):
            follower = partition.followers.followers[state.replica_id]
            is_recorded = follower.idle is None and follower.fetched_ms >= idle.fetched_ms
            log_end = partition.log_end_offset
            if not is_recorded or follower.log_end_offset != log_end:
                continue
            is_committed = partition.high_watermark == log_end
            # A follower outside the ISR stops counting without any event, so each fetch must check for that.
            if is_committed or not partition.followers.waits_outside_isr(log_end, follower.fetched_ms):
                idle.add(requested, partition, follower)
