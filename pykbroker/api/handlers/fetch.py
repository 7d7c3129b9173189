"""Fetch (key 1): read record batches for consumers and followers, waiting until there are enough.

The handler opens the session, records a follower's progress, reads the partitions, and responds or waits.
api/fetching has these steps, and `must_respond` in its delayed.py lists the reasons to respond. In a fetch session,
the response omits unchanged partitions.

A follower reads up to the log end offset, and its fetch offset advances the high watermark. A fetch that has a replica ID,
but not that broker's epoch, is rejected. Replica ID -2 reads as a consumer does, but no empty batch is skipped for it.

Versions:

- v0 to v3 return message sets (message_sets.py). Up to v2 the size limit applies even to the first batch. v3 adds max_bytes.
- v4 adds record batches and the isolation level, and v5 the log start offset.
- v6 can return KAFKA_STORAGE_ERROR. Older clients get NOT_LEADER_OR_FOLLOWER, which they retry.
- v7 adds fetch sessions (KIP-227), v9 the leader epoch (KIP-320), and v10 zstd.
- v11 lets a consumer read from any replica, and may redirect it to one in its rack (KIP-392).
- v12 adds diverging epochs (KIP-595), v13 topic IDs (KIP-516), and v16 the current leader (KIP-951).

Kafka counterpart: ReplicaManager.fetchMessages and DelayedFetch.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.fetching.delayed import DelayedFetch, read_and_respond
from pykbroker.api.fetching.preparation import prepare_partitions
from pykbroker.api.fetching.reading import FetchPass
from pykbroker.api.fetching.request import FIRST_WITH_TOPIC_IDS, Fetch
from pykbroker.api.fetching.responses import respond
from pykbroker.api.fetching.rows import UNKNOWN_TOPIC_ERRORS, error_row, find_partition
from pykbroker.api.partitions.partition_results import LEADER_ERRORS, PARTITION_ERRORS
from pykbroker.core.fetch_sessions import requested_partitions
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData

PER_PARTITION_ERRORS = (*UNKNOWN_TOPIC_ERRORS, *LEADER_ERRORS, ErrorCode.TOPIC_AUTHORIZATION_FAILED)


@eager
async def handle(ctx: Context, request: FetchRequest) -> FetchResponse | DelayedFetch:
    requested = await ctx.maybe_offload(requested_partitions, request, ctx.version >= FIRST_WITH_TOPIC_IDS)
    fetch = Fetch(ctx, request)
    fetch.open_session(requested)
    if fetch.plan.error:
        return FetchResponse(error_code=int(fetch.plan.error))
    if fetch.replica_id >= 0 and not fetch.is_follower:
        return await reject_follower(fetch)

    # Record a follower's progress, and set aside the partitions that need no read.
    if fetch.is_follower or fetch.plan.session is not None:
        await prepare_partitions(fetch)
    return await read_and_respond(fetch)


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


@eager
async def reject_follower(fetch: Fetch) -> FetchResponse:
    """Fail every partition of a fetch whose replica ID lacks the right broker epoch."""
    ctx = fetch.ctx
    plan = fetch.plan
    if plan.session is not None:
        plan.session.activate_all()
    fetch_pass = FetchPass(fetch)
    fetch_pass.has_error = True
    for requested in plan.active_partitions():
        await ctx.yield_if_due()
        try:
            find_partition(ctx, requested)
            raise ApiError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"Broker {fetch.replica_id} is not a follower of this partition.",
            )
        except PARTITION_ERRORS as error:
            fetch_pass.responses.append((requested, error_row(ctx, requested, error)))
    return await respond(fetch_pass)
