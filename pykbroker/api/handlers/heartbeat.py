"""Heartbeat (key 12): keep a member's session in a classic group alive, and notify it of a rebalance.

Versions: v3 adds static membership (KIP-345). v4 is flexible.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_code
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.core.groups.commands import Heartbeat
from pykbroker.errors import ApiError
from wire.messages.heartbeat import HeartbeatRequest, HeartbeatResponse


@eager
async def handle(ctx: Context, request: HeartbeatRequest) -> HeartbeatResponse:
    require_group_id(request.group_id)
    command = Heartbeat(request.group_id, request.member_id, request.group_instance_id, request.generation_id)
    code = await ctx.call_coordinator(ctx.broker.groups, request.group_id, command)
    return HeartbeatResponse(error_code=code)


def error_response(ctx: Context, _request: HeartbeatRequest, error: ApiError) -> HeartbeatResponse:
    """Map the code here too, so that a fault injected into all of a group's requests does not evict its members."""
    return HeartbeatResponse(error_code=client_code("Heartbeat", ctx.version, error.code))
