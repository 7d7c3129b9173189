"""SyncGroup (key 14): the leader of a classic group sends the assignments, and each member waits for its own.

Versions: v3 adds static membership (KIP-345). v4 is flexible. v5 requires the protocol type and name (KIP-559).

Kafka counterpart: GroupMetadataManager.classicGroupSync.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.core.groups.commands import Sync, SyncResult
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse

FIRST_WITH_PROTOCOL_NAME = 5


@eager
async def handle(ctx: Context, request: SyncGroupRequest) -> SyncGroupResponse:
    if ctx.version >= FIRST_WITH_PROTOCOL_NAME and (
        request.protocol_type is None or request.protocol_name is None
    ):
        return build_response(SyncResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
    require_group_id(request.group_id)

    assignments = await ctx.maybe_offload(by_member, request.assignments)
    command = Sync(
        group_id=request.group_id,
        member_id=request.member_id,
        instance_id=request.group_instance_id,
        generation=request.generation_id,
        protocol_type=request.protocol_type,
        protocol_name=request.protocol_name,
        assignments=assignments,
    )
    ctx.connection.release_request()  # It waits for the group's leader.
    result = await ctx.call_coordinator(ctx.broker.groups, request.group_id, command)
    return build_response(result)


def by_member(assignments: Iterable[SyncGroupRequestAssignment]) -> dict[str, bytes]:
    return {each.member_id: bytes(each.assignment) for each in assignments}


def build_response(result: SyncResult) -> SyncGroupResponse:
    return SyncGroupResponse(
        error_code=result.error,
        protocol_type=result.protocol_type,
        protocol_name=result.protocol_name,
        assignment=result.assignment,
    )


def error_response(_ctx: Context, _request: SyncGroupRequest, error: ApiError) -> SyncGroupResponse:
    return build_response(SyncResult(error.code))
