"""WriteShareGroupState (key 85): a partition leader stores the delivery state of share partitions (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_states import error_fields, error_topics, submit_per_partition
from pykbroker.core.share_state.commands import WriteState
from pykbroker.core.share_state.records import ShareKey, StateBatch
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.write_share_group_state import (
    PartitionData,
    PartitionResult,
    WriteShareGroupStateRequest,
    WriteShareGroupStateResponse,
    WriteStateResult,
)


async def handle(ctx: Context, request: WriteShareGroupStateRequest) -> WriteShareGroupStateResponse:
    rows = await submit_per_partition(ctx, request, to_command, partition_result, ErrorCode, WriteStateResult)
    return WriteShareGroupStateResponse(results=rows)


def to_command(key: ShareKey, partition: PartitionData) -> WriteState:
    batches = tuple(
        StateBatch(each.first_offset, each.last_offset, each.delivery_state, each.delivery_count)
        for each in partition.state_batches
    )
    return WriteState(
        key,
        partition.state_epoch,
        partition.leader_epoch,
        partition.start_offset,
        partition.delivery_complete_count,
        batches,
    )


def partition_result(index: int, code: ErrorCode) -> PartitionResult:
    return PartitionResult(partition=index, **error_fields(code))


def error_response(
    _ctx: Context, request: WriteShareGroupStateRequest, error: ApiError
) -> WriteShareGroupStateResponse:
    return WriteShareGroupStateResponse(
        results=error_topics(request, PartitionResult, WriteStateResult, error)
    )
