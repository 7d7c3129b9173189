"""Heartbeat (key 12): keep a member's session in a classic group alive, and notify it of a rebalance.

Versions: v3 adds static membership (KIP-345). v4 is flexible.
"""

from __future__ import annotations

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.error_codes import told
from pykbroker.core.groups.commands import Heartbeat
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.heartbeat import HeartbeatRequest, HeartbeatResponse


def handle(ctx: Context, request: HeartbeatRequest) -> AtOnceOrLater[HeartbeatResponse]:
    command = Heartbeat(request.group_id, request.member_id, request.group_instance_id, request.generation_id)
    return ctx.ask(ctx.broker.groups, request.group_id, command, build_response)


def build_response(error: ErrorCode) -> HeartbeatResponse:
    return HeartbeatResponse(error_code=error)


def refuse(ctx: Context, _request: HeartbeatRequest, error: ApiError) -> HeartbeatResponse:
    """Map the code here too, so that a fault injected into all of a group's requests does not evict its members."""
    return HeartbeatResponse(error_code=told("Heartbeat", ctx.version, error.code))
