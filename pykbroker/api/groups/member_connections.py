"""The request hooks that report joins and members' connections to server/coordinators/disconnected_members.py."""

from __future__ import annotations

from typing import Any

from pykbroker.api.context import Context, HandlerResult
from pykbroker.api.dispatching.bound_apis import BoundApi, Hooks
from pykbroker.api.dispatching.eager import eager

JOINING_APIS = ("JoinGroup", "ConsumerGroupHeartbeat")
MEMBER_APIS = (*JOINING_APIS, "SyncGroup", "Heartbeat", "OffsetCommit")


def track_member_connections(bound: BoundApi) -> Hooks:
    name = bound.api.name
    if name not in MEMBER_APIS:
        return Hooks()
    handle = bound.handle

    @eager
    async def track_and_handle(ctx: Context, request: Any) -> HandlerResult:
        members = ctx.broker.groups.disconnected_members
        if request.member_id:
            members.track(request.group_id, request.member_id, ctx.connection)
        is_join = name == "JoinGroup" or (name == "ConsumerGroupHeartbeat" and request.member_epoch == 0)
        if is_join:
            members.before_join(request.group_id)
        return await handle(ctx, request)

    return Hooks(track_and_handle, on_response=track_assigned_id if name in JOINING_APIS else None)


def track_assigned_id(ctx: Context, request: Any, response: Any) -> None:
    """Track a member whose ID the coordinator chose, because it may be killed before it sends that ID."""
    if not request.member_id and response is not None and response.member_id:
        ctx.broker.groups.disconnected_members.track(request.group_id, response.member_id, ctx.connection)
