"""DescribeGroups (key 15): describe groups and their members.

An unknown group is reported as Dead: without an error up to v5, and with GROUP_ID_NOT_FOUND from v6 on (KIP-1043).

Versions: v3 adds authorized operations, v4 instance IDs, and v6 error messages. v5 is flexible.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.security.operations import OPERATIONS_OMITTED, group_operations
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.duplicate_names import limit_duplicates
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import DescribeGroup, GroupDescription
from pykbroker.errors import ApiError, shorten
from wire.errors import ErrorCode
from wire.messages.describe_groups import (
    DescribedGroup,
    DescribedGroupMember,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
)

FIRST_WITH_NOT_FOUND = 6


async def handle(ctx: Context, request: DescribeGroupsRequest) -> DescribeGroupsResponse:
    version = ctx.version
    operations = group_operations(ctx) if request.include_authorized_operations else OPERATIONS_OMITTED
    described = []
    turns = TimeSlice(ctx.broker.clock)
    for group_id in await ctx.maybe_offload(list, limit_duplicates(request.groups)):
        await turns.yield_if_due()
        try:
            description = await ctx.broker.groups.submit(group_id, DescribeGroup(group_id))
        except ApiError as error:
            described.append(error_row(version, group_id, error))
            continue
        if description is None:
            described.append(unknown_group_row(version, group_id, operations))
        else:
            described.append(group_row(description, operations))
    return DescribeGroupsResponse(groups=described)


def group_row(description: GroupDescription, operations: int) -> DescribedGroup:
    return DescribedGroup(
        error_code=0,
        group_id=description.group_id,
        group_state=description.state,
        protocol_type=description.protocol_type,
        protocol_data=description.protocol_name,
        members=[
            DescribedGroupMember(
                member_id=member.member_id,
                group_instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.metadata,
                member_assignment=member.assignment,
            )
            for member in description.members
        ],
        authorized_operations=operations,
    )


def unknown_group_row(version: int, group_id: str, operations: int) -> DescribedGroup:
    state = ClassicGroupState.DEAD.value
    if version < FIRST_WITH_NOT_FOUND:
        return DescribedGroup(group_id=group_id, group_state=state, authorized_operations=operations)
    return DescribedGroup(
        error_code=ErrorCode.GROUP_ID_NOT_FOUND,
        error_message=shorten(f"Group {group_id} not found."),
        group_id=group_id,
        group_state=state,
    )


def error_row(version: int, group_id: str, error: ApiError) -> DescribedGroup:
    message = error.message or error.code.meaning
    return DescribedGroup(
        error_code=error.code,
        error_message=message if version >= FIRST_WITH_NOT_FOUND else None,
        group_id=group_id,
    )


def error_response(ctx: Context, request: DescribeGroupsRequest, error: ApiError) -> DescribeGroupsResponse:
    return DescribeGroupsResponse(
        groups=[error_row(ctx.version, group_id, error) for group_id in request.groups]
    )
