"""InitializeShareGroupState (key 83): create the share coordinator's state of share partitions (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_states import error_fields, error_topics, submit_per_partition
from pykbroker.core.share_state.commands import InitializeState
from pykbroker.core.share_state.records import ShareKey
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.initialize_share_group_state import (
    InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse,
    InitializeStateResult,
    PartitionData,
    PartitionResult,
)


async def handle(
    ctx: Context, request: InitializeShareGroupStateRequest
) -> InitializeShareGroupStateResponse:
    rows = await submit_per_partition(
        ctx, request, to_command, partition_result, ErrorCode, InitializeStateResult
    )
    return InitializeShareGroupStateResponse(results=rows)


def to_command(key: ShareKey, partition: PartitionData) -> InitializeState:
    return InitializeState(key, partition.state_epoch, partition.start_offset)


def partition_result(index: int, code: ErrorCode) -> PartitionResult:
    return PartitionResult(partition=index, **error_fields(code))


def error_response(
    _ctx: Context, request: InitializeShareGroupStateRequest, error: ApiError
) -> InitializeShareGroupStateResponse:
    return InitializeShareGroupStateResponse(
        results=error_topics(request, PartitionResult, InitializeStateResult, error)
    )
