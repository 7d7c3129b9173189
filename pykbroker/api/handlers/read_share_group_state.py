"""ReadShareGroupState (key 84): a partition leader loads the delivery state of share partitions (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_states import error_fields, error_topics, submit_per_partition
from pykbroker.core.share_state.commands import ReadResult, ReadState
from pykbroker.core.share_state.records import ShareKey
from pykbroker.errors import ApiError
from wire.messages.read_share_group_state import (
    PartitionData,
    PartitionResult,
    ReadShareGroupStateRequest,
    ReadShareGroupStateResponse,
    ReadStateResult,
    StateBatch,
)


async def handle(ctx: Context, request: ReadShareGroupStateRequest) -> ReadShareGroupStateResponse:
    rows = await submit_per_partition(ctx, request, to_command, partition_result, ReadResult, ReadStateResult)
    return ReadShareGroupStateResponse(results=rows)


def to_command(key: ShareKey, partition: PartitionData) -> ReadState:
    return ReadState(key, partition.leader_epoch)


def partition_result(index: int, result: ReadResult) -> PartitionResult:
    return PartitionResult(
        partition=index,
        state_epoch=result.epoch,
        start_offset=result.start_offset,
        state_batches=[
            StateBatch(first_offset=first, last_offset=last, delivery_state=state, delivery_count=count)
            for first, last, state, count in result.batches
        ],
        **error_fields(result.error),
    )


def error_response(
    _ctx: Context, request: ReadShareGroupStateRequest, error: ApiError
) -> ReadShareGroupStateResponse:
    return ReadShareGroupStateResponse(results=error_topics(request, PartitionResult, ReadStateResult, error))
