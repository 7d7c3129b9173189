"""DeleteShareGroupState (key 86): delete the share coordinator's state of share partitions (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.share_states import all_refused, ask_each, outcome
from pykbroker.core.share_state.commands import DropState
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
    rows = await ask_each(ctx, request, to_command, partition_result, ErrorCode, DeleteStateResult)
    return DeleteShareGroupStateResponse(results=rows)


def to_command(key: ShareKey, _partition: PartitionData) -> DropState:
    return DropState(key)


def partition_result(index: int, code: ErrorCode) -> PartitionResult:
    return PartitionResult(partition=index, **outcome(code))


def refuse(
    _ctx: Context, request: DeleteShareGroupStateRequest, error: ApiError
) -> DeleteShareGroupStateResponse:
    return DeleteShareGroupStateResponse(
        results=all_refused(request, PartitionResult, DeleteStateResult, error)
    )
