"""LeaveGroup (key 13): remove members from a group, at their own request or an administrator's.

Versions: up to v2 the request has one member, whose error is the top-level error. v3 takes several members with an error for
each, and can identify static members by instance ID alone (KIP-345). v4 is flexible. v5 adds the reason (KIP-800).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.groups.commands import Leave, LeaveResult, LeavingMember, MemberLeaveResult
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse, MemberResponse

FIRST_BATCHED = 3


MEMBERS_PER_COMMAND = 1000  # the coordinator handles other requests between two commands


async def handle(ctx: Context, request: LeaveGroupRequest) -> LeaveGroupResponse:
    require_group_id(request.group_id)
    version = ctx.version
    groups = ctx.broker.groups
    members = await ctx.maybe_offload(leaving_members, version, request)
    results: list[MemberLeaveResult] = []
    turns = TimeSlice(ctx.broker.clock)
    for start in range(0, max(len(members), 1), MEMBERS_PER_COMMAND):
        command = Leave(request.group_id, members[start : start + MEMBERS_PER_COMMAND])
        result = await groups.submit(request.group_id, command)
        if result.error:
            return build_response(version, result)
        results += result.members
        await turns.yield_if_due()
    return await ctx.maybe_offload(build_response, version, LeaveResult(ErrorCode.NONE, tuple(results)))


def leaving_members(version: int, request: LeaveGroupRequest) -> tuple[LeavingMember, ...]:
    if version < FIRST_BATCHED:
        return (LeavingMember(request.member_id),)
    return tuple(
        LeavingMember(each.member_id, each.group_instance_id, each.reason) for each in request.members
    )


def build_response(version: int, result: LeaveResult) -> LeaveGroupResponse:
    if version < FIRST_BATCHED:
        error = result.error or next((each.error for each in result.members if each.error), result.error)
        return LeaveGroupResponse(error_code=error)
    return LeaveGroupResponse(
        error_code=result.error,
        members=[
            MemberResponse(
                member_id=member.member_id, group_instance_id=member.instance_id, error_code=member.error
            )
            for member in result.members
        ],
    )


def error_response(ctx: Context, _request: LeaveGroupRequest, error: ApiError) -> LeaveGroupResponse:
    return build_response(ctx.version, LeaveResult(error.code))
