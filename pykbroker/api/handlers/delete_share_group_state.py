"""DeleteShareGroupState (key 86): delete the share coordinator's state of share partitions (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.sharing.share_states import error_fields, error_topics, submit_per_partition
from pykbroker.core.share_state.commands import DeleteState
from pykbroker.core.share_state.records import ShareKey
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.delete_share_group_state import (
    DeleteShareGroupStateRequest,
    DeleteShareGroupStateResponse,
    DeleteStateResult,
    PartitionData,
    PartitionResult,
)


async def handle(ctx: Context, request: DeleteShareGroupStateRequest) -> DeleteShareGroupStateResponse:
    rows = await submit_per_partition(
        ctx, request, to_command, partition_result, ErrorCode, DeleteStateResult
    )
    return DeleteShareGroupStateResponse(results=rows)


def to_command(key: ShareKey, _partition: PartitionData) -> DeleteState:
    return DeleteState(key)


def partition_result(index: int, code: ErrorCode) -> PartitionResult:
    return PartitionResult(partition=index, **error_fields(code))


def error_response(
    _ctx: Context, request: DeleteShareGroupStateRequest, error: ApiError
) -> DeleteShareGroupStateResponse:
    return DeleteShareGroupStateResponse(
        results=error_topics(request, PartitionResult, DeleteStateResult, error)
    )
