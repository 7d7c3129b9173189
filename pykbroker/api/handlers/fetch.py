"""Fetch (key 1): read record batches for consumers and followers, waiting until there are enough.

The handler opens the session, records a follower's progress, reads the partitions, and responds or waits. api/fetching has
these steps, and `must_respond` in its delayed.py lists the reasons to respond. Most requests need no task, so a coroutine
takes over only at the first step that does. In a fetch session, the response omits unchanged partitions.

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
from pykbroker.api.fetching.delayed import read_rest_and_respond, respond_or_wait
from pykbroker.api.fetching.preparation import prepare_inline, prepare_rest
from pykbroker.api.fetching.reading import FetchPass
from pykbroker.api.fetching.request import FIRST_WITH_TOPIC_IDS, Fetch
from pykbroker.api.fetching.responses import respond
from pykbroker.api.fetching.rows import UNKNOWN_TOPIC_ERRORS, error_row, find_partition
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.partitions import LEADER_ERRORS, PARTITION_ERRORS
from pykbroker.core.fetch_sessions import SessionKey, SessionPartition, requested_partitions
from pykbroker.errors import ApiError
from pykbroker.machine.time_slice import TimeSlice
from wire.errors import ErrorCode
from wire.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData

PER_PARTITION_ERRORS = (*UNKNOWN_TOPIC_ERRORS, *LEADER_ERRORS, ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def handle(ctx: Context, request: FetchRequest) -> MaybeAwaitable[FetchResponse]:
    if ctx.is_large:
        return handle_large(ctx, request)
    requested = requested_partitions(request, ctx.version >= FIRST_WITH_TOPIC_IDS)
    return serve(Fetch(ctx, request), requested)


async def handle_large(ctx: Context, request: FetchRequest) -> FetchResponse:
    requested = await ctx.run_in_thread(requested_partitions, request, ctx.version >= FIRST_WITH_TOPIC_IDS)
    return await maybe_await(serve(Fetch(ctx, request), requested))


def serve(fetch: Fetch, requested: Mapping[SessionKey, SessionPartition]) -> MaybeAwaitable[FetchResponse]:
    fetch.open_session(requested)
    if fetch.plan.error:
        return FetchResponse(error_code=int(fetch.plan.error))
    if fetch.replica_id >= 0 and not fetch.is_follower:
        return reject_follower(fetch)

    # Record a follower's progress, and set aside the partitions that need no read.
    unprepared = prepare_inline(fetch)
    if unprepared:
        return prepare_rest_and_respond(fetch, unprepared)

    fetch_pass = FetchPass(fetch, skips_cold=True)
    is_done = fetch_pass.read_inline()
    if not is_done:
        return read_rest_and_respond(fetch_pass)

    return respond_or_wait(fetch_pass)


async def prepare_rest_and_respond(fetch: Fetch, unprepared: Sequence[SessionPartition]) -> FetchResponse:
    await prepare_rest(fetch, unprepared)
    return await read_rest_and_respond(FetchPass(fetch, skips_cold=True))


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


async def reject_follower(fetch: Fetch) -> FetchResponse:
    """Fail every partition of a fetch whose replica ID lacks the right broker epoch."""
    ctx = fetch.ctx
    plan = fetch.plan
    turns = TimeSlice(ctx.broker.clock)
    if plan.session is not None:
        plan.session.activate_all()
    fetch_pass = FetchPass(fetch)
    fetch_pass.has_error = True
    for requested in plan.active_partitions():
        await turns.yield_if_due()
        try:
            find_partition(ctx, requested)
            raise ApiError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"Broker {fetch.replica_id} is not a follower of this partition.",
            )
        except PARTITION_ERRORS as error:
            fetch_pass.responses.append((requested, error_row(ctx, requested, error)))
    return await maybe_await(respond(fetch_pass))
