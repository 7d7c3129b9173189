"""OffsetForLeaderEpoch (key 23): return where a leader epoch ends, to detect log divergence (KIP-101).

The result is the log's highest epoch that does not exceed the requested one, and the offset after that epoch's last
record. Both are -1 if the log has no such epoch.

Versions: v1 returns the epoch (KIP-279). v2 adds the current leader epoch (KIP-320). v3 adds a replica ID, which
matters only for the controller's log comparison. v4 is flexible.

Kafka counterpart: Partition.lastOffsetForLeaderEpoch.
"""

from __future__ import annotations

from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.metadata.stranded_clients import record_rejection
from pykbroker.api.partitions.partition_results import (
    PARTITION_ERRORS,
    Rows,
    build_rows,
    error_code_of,
    error_rows,
)
from pykbroker.core.controller.log_choice import ANY_REPLICA_ID
from pykbroker.errors import ApiError
from wire.messages.offset_for_leader_epoch import (
    EpochEndOffset,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
    OffsetForLeaderTopicResult,
)


@eager
async def handle(ctx: Context, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse:
    allow_follower = request.replica_id == ANY_REPLICA_ID
    steps = build_rows(request.topics, lambda topic: topic.partitions, partial(look_up, ctx, allow_follower))
    rows = await ctx.run_steps(steps)
    return await ctx.maybe_offload(build_response, rows)


def build_response(rows: Rows[OffsetForLeaderTopic, EpochEndOffset]) -> OffsetForLeaderEpochResponse:
    topics = [
        OffsetForLeaderTopicResult(topic=topic.topic, partitions=partitions) for topic, partitions in rows
    ]
    return OffsetForLeaderEpochResponse(topics=topics)


def look_up(
    ctx: Context, allow_follower: bool, topic: OffsetForLeaderTopic, requested: OffsetForLeaderPartition
) -> EpochEndOffset:
    try:
        partition = ctx.broker.replicas.partition(topic.topic, requested.partition)
        partition.check_leader(requested.current_leader_epoch, allow_follower)
        epoch, end_offset = partition.epoch_end_offset(requested.leader_epoch)
    except PARTITION_ERRORS as error:
        record_rejection(ctx, topic.topic, requested.partition)
        return error_row(error, topic, requested)
    return EpochEndOffset(partition=requested.partition, leader_epoch=epoch, end_offset=end_offset)


def error_row(
    error: ApiError | OSError, _topic: OffsetForLeaderTopic, requested: OffsetForLeaderPartition
) -> EpochEndOffset:
    return EpochEndOffset(partition=requested.partition, error_code=error_code_of(error))


def error_response(
    _ctx: Context, request: OffsetForLeaderEpochRequest, error: ApiError
) -> OffsetForLeaderEpochResponse:
    return build_response(error_rows(request.topics, lambda topic: topic.partitions, error_row, error))
