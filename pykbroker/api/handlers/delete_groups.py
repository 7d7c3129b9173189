"""DeleteGroups (key 42): delete empty groups and their committed offsets (KIP-229).

Versions: v2 is flexible. v3 adds an error message for GROUP_DELETION_FAILED (KIP-1331), which applies
only to streams groups.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.duplicate_names import distinct
from pykbroker.core.groups.commands import DeleteGroup
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.delete_groups import DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse


async def handle(ctx: Context, request: DeleteGroupsRequest) -> DeleteGroupsResponse:
    results = []
    turns = TimeSlice(ctx.broker.clock)
    for group_id in await ctx.maybe_offload(distinct, request.groups_names):
        await turns.yield_if_due()
        try:
            error = await ctx.broker.groups.submit(group_id, DeleteGroup(group_id))
        except ApiError as failure:
            error = failure.code
        results.append(result(group_id, error))
    return DeleteGroupsResponse(results=results)


def result(group_id: str, error: ErrorCode) -> DeletableGroupResult:
    return DeletableGroupResult(group_id=group_id, error_code=error)


def error_response(_ctx: Context, request: DeleteGroupsRequest, error: ApiError) -> DeleteGroupsResponse:
    return DeleteGroupsResponse(results=[result(group_id, error.code) for group_id in request.groups_names])
