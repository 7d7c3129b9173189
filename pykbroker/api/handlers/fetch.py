"""Fetch (key 1): read record batches for consumers and followers, waiting until there are enough.

api/fetching has the steps. If fewer than min_bytes are available, the fetch waits for appends, at most for
max_wait_ms, and reads again. An error or a diverging epoch is returned at once. The exception is an unknown partition,
which a consumer would otherwise retry in a tight loop. In a fetch session, the response omits unchanged partitions.

A follower reads up to the log end offset, and its fetch offset advances the high watermark. A fetch that has a replica ID,
but not that broker's epoch, is rejected. Replica ID -2 reads as a consumer does, but no empty batch is skipped for it.

Versions:

- v0 to v3 return message sets (message_sets.py). Up to v2 the size limit applies even to the first batch. v3 adds
  max_bytes.
- v4 adds record batches and the isolation level, and v5 the log start offset.
- v6 can return KAFKA_STORAGE_ERROR. Older clients get NOT_LEADER_OR_FOLLOWER, which they retry.
- v7 adds fetch sessions (KIP-227), v9 the leader epoch (KIP-320), and v10 zstd.
- v11 lets a consumer read from any replica, and may redirect it to one in its rack (KIP-392).
- v12 adds diverging epochs (KIP-595), v13 topic IDs (KIP-516), and v16 the current leader (KIP-951).

Kafka counterpart: ReplicaManager.fetchMessages and DelayedFetch.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pykbroker.api.context import Context, MaybeAwaitable
from pykbroker.api.fetching.delayed import DelayedFetch
from pykbroker.api.fetching.passes import can_complete, read_at_once, read_in_chunks
from pykbroker.api.fetching.preparation import (
    FIRST_WITH_BROKER_EPOCH,
    PREPARED_PER_YIELD,
    begin_request,
    has_valid_broker_epoch,
    prepare,
    prepare_in_chunks,
)
from pykbroker.api.fetching.reading import (
    FIRST_WITH_TOPIC_IDS,
    UNKNOWN_TOPIC_ERRORS,
    FetchPass,
    error_row,
    find_partition,
)
from pykbroker.api.fetching.responses import respond, respond_offloaded
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.partitions import LEADER_ERRORS, PARTITION_ERRORS
from pykbroker.core.fetch_sessions import (
    FetchPlan,
    SessionKey,
    SessionPartition,
    requested_partitions,
    restore_sent,
)
from pykbroker.errors import ApiError
from pykbroker.machine.time_slice import TimeSlice
from pykbroker.server.partitions.cold_reads import LOAD_ROUNDS
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS, READ_ALL
from wire.errors import ErrorCode
from wire.messages.fetch import (
    FetchableTopicResponse,
    FetchRequest,
    FetchResponse,
    PartitionData,
)

PER_PARTITION_ERRORS = (*UNKNOWN_TOPIC_ERRORS, *LEADER_ERRORS, ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def handle(ctx: Context, request: FetchRequest) -> MaybeAwaitable[FetchResponse]:
    if ctx.is_large:
        return handle_large(ctx, request)
    return fetch(
        ctx,
        request,
        requested_partitions(request, ctx.version >= FIRST_WITH_TOPIC_IDS) if request.topics else {},
    )


async def handle_large(ctx: Context, request: FetchRequest) -> FetchResponse:
    requested_by_key = await ctx.run_in_thread(
        requested_partitions, request, ctx.version >= FIRST_WITH_TOPIC_IDS
    )
    return await maybe_await(fetch(ctx, request, requested_by_key))


def fetch(
    ctx: Context, request: FetchRequest, requested_by_key: Mapping[SessionKey, SessionPartition]
) -> MaybeAwaitable[FetchResponse]:
    broker = ctx.broker
    version = ctx.version
    if request.isolation_level not in ISOLATION_LEVELS:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"Unknown isolation level {request.isolation_level}; expected 0 or 1."
        )
    replica_id = request.replica_id if version < FIRST_WITH_BROKER_EPOCH else request.replica_state.replica_id
    is_follower = replica_id >= 0 and has_valid_broker_epoch(ctx, request)
    if ctx.quota_usage is not None:
        request = ctx.quota_usage.begin_fetch(request, is_follower)
    plan = broker.fetches.sessions.begin(
        request, requested_by_key, version >= FIRST_WITH_TOPIC_IDS, is_follower, broker.clock.monotonic_ms()
    )
    if plan.error:
        return FetchResponse(error_code=int(plan.error))
    isolation = request.isolation_level
    if replica_id >= 0:
        if not is_follower:
            return reject_follower(ctx, plan, replica_id)
        isolation = READ_ALL
        if ctx.follower_progress:
            restore_sent(plan.active_partitions(), ctx.follower_progress)
            ctx.follower_progress = None
    if is_follower or plan.session is not None:
        begin_request(ctx, request, plan, isolation)
        partitions = plan.active_partitions()
        if len(partitions) > PREPARED_PER_YIELD:
            return fetch_in_chunks(ctx, request, plan, isolation, unprepared=partitions)
        prepare(ctx, request, plan, isolation, partitions)
    fetch_pass = read_at_once(ctx, request, plan, isolation, skips_cold=True)
    if fetch_pass is None:
        return fetch_in_chunks(ctx, request, plan, isolation)
    if fetch_pass.cold:
        return load_and_fetch(ctx, request, plan, isolation, fetch_pass)
    if can_complete(ctx, request, fetch_pass):
        return respond(ctx, plan, fetch_pass)
    return DelayedFetch(ctx, request, plan, fetch_pass, isolation)


async def fetch_in_chunks(
    ctx: Context,
    request: FetchRequest,
    plan: FetchPlan,
    isolation: int,
    unprepared: Sequence[SessionPartition] = (),
) -> FetchResponse:
    await prepare_in_chunks(ctx, request, plan, isolation, unprepared)
    fetch_pass = await read_in_chunks(ctx, request, plan, isolation, skips_cold=True)
    return await load_and_fetch(ctx, request, plan, isolation, fetch_pass)


async def load_and_fetch(
    ctx: Context, request: FetchRequest, plan: FetchPlan, isolation: int, fetch_pass: FetchPass
) -> FetchResponse:
    """Load the cold data that `fetch_pass` has skipped, and read again. Then respond, or wait for more records."""
    rounds_left = LOAD_ROUNDS
    while fetch_pass.cold:
        fetch_pass.responses.clear()  # They would keep memory and files during the wait.
        is_loaded = await ctx.broker.replicas.options.cold_data.load(fetch_pass.cold)
        rounds_left -= 1
        skips_cold = is_loaded and rounds_left > 0
        fetch_pass = await read_in_chunks(ctx, request, plan, isolation, skips_cold)
    if can_complete(ctx, request, fetch_pass):
        return await respond_offloaded(ctx, plan, fetch_pass)
    return await DelayedFetch(ctx, request, plan, fetch_pass, isolation)


def error_response(ctx: Context, request: FetchRequest, error: ApiError) -> FetchResponse:
    """Build the response to a request that failed as a whole.

    An error about partitions is reported for each of them. Any other error is reported at the top level from v7 on, and
    for each partition up to v12.
    """
    code = int(error.code)
    per_partition = error.code in PER_PARTITION_ERRORS
    topics = [
        FetchableTopicResponse(
            topic=topic.topic,
            topic_id=topic.topic_id,
            partitions=[
                PartitionData(
                    partition_index=requested.partition,
                    error_code=code,
                    high_watermark=-1,
                    last_stable_offset=-1,
                    records=b"",
                )
                for requested in topic.partitions
            ],
        )
        for topic in (request.topics if per_partition or ctx.version < FIRST_WITH_TOPIC_IDS else ())
    ]
    return FetchResponse(error_code=0 if per_partition else code, responses=topics)


async def reject_follower(ctx: Context, plan: FetchPlan, replica_id: int) -> FetchResponse:
    """Fail every partition of a fetch whose replica ID lacks the right broker epoch."""
    fetch_pass = FetchPass()
    fetch_pass.respond_now = True
    turns = TimeSlice(ctx.broker.clock)
    if plan.session is not None:
        plan.session.activate_all()
    for requested in plan.active_partitions():
        await turns.yield_if_due()
        try:
            find_partition(ctx, requested)
            raise ApiError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, f"Broker {replica_id} is not a follower of this partition."
            )
        except PARTITION_ERRORS as error:
            fetch_pass.responses.append((requested, error_row(ctx, requested, error)))
    return await respond_offloaded(ctx, plan, fetch_pass)
