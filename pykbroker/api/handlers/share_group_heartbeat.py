"""ShareGroupHeartbeat (key 76): join or leave a share group, stay in it, and receive an assignment (KIP-932)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.groups.group_heartbeats import has_many_topics, heartbeat_response
from pykbroker.api.sharing.share_requests import check_member_id, check_share_groups_enabled
from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.share.commands import ShareHeartbeat
from pykbroker.errors import ApiError
from wire.messages.share_group_heartbeat import (
    Assignment,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
    TopicPartitions,
)


@eager
async def handle(ctx: Context, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse:
    check_share_groups_enabled(ctx)
    check_member_id(request.member_id)
    command = ShareHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        epoch=request.member_epoch,
        client_id=ctx.client_id or "",
        client_host="/" + ctx.connection.peer_host,  # Java's InetAddress format
        rack_id=request.rack_id,
        topics=request.subscribed_topic_names,
        may_wait=ctx.broker.config.behavior.assigns_in_first_share_heartbeat,
    )
    result = await ctx.call_coordinator(ctx.broker.groups, request.group_id, command)
    return await ctx.maybe_offload(build_response, result, is_large=has_many_topics(result))


def build_response(result: GroupHeartbeatResult) -> ShareGroupHeartbeatResponse:
    return heartbeat_response(ShareGroupHeartbeatResponse, Assignment, TopicPartitions, result)


def error_response(
    _ctx: Context, _request: ShareGroupHeartbeatRequest, error: ApiError
) -> ShareGroupHeartbeatResponse:
    return build_response(GroupHeartbeatResult(error.code, error.message or error.code.meaning))
