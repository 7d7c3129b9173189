"""Heartbeat, LeaveGroup and session expiration for members of classic groups."""

from __future__ import annotations

from pykbroker.core.coordinator_machine import Decision
from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.classic.rebalance import (
    complete_join_if_ready,
    prepare_or_complete,
    remove_member,
)
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import (
    Heartbeat,
    Leave,
    LeaveResult,
    LeavingMember,
    MemberLeaveResult,
    SessionExpired,
)
from pykbroker.core.groups.decision_context import SESSION, DecisionContext
from pykbroker.core.groups.records import Record
from wire.errors import ErrorCode


def heartbeat(out: Decision[Record], group: ClassicGroup, command: Heartbeat) -> ErrorCode:
    """Validate the member and restart its session timer."""
    member = group.members.get(command.member_id)
    if member is None or command.instance_id is not None:
        error = group.validate_member(command.member_id, command.instance_id)
        if error is not ErrorCode.NONE:
            return error
        member = group.members[command.member_id]
    if command.generation != group.generation:
        return ErrorCode.ILLEGAL_GENERATION
    out.timers.append(member.session_timer)
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        return ErrorCode.REBALANCE_IN_PROGRESS
    return ErrorCode.NONE


def leave(ctx: DecisionContext, group: ClassicGroup, command: Leave) -> LeaveResult:
    """Remove each listed member, then start one rebalance for all of them."""
    results = tuple(
        MemberLeaveResult(member.member_id, member.instance_id, leave_one(ctx, group, member))
        for member in command.members
    )
    reasons = [
        f"member {member.member_id or member.instance_id} left ({member.reason or 'no reason given'})"
        for member, result in zip(command.members, results, strict=True)
        if result.error is ErrorCode.NONE
    ]
    if reasons and group.state is not ClassicGroupState.EMPTY:
        prepare_or_complete(ctx, group, "; ".join(reasons))
    return LeaveResult(ErrorCode.NONE, results)


def leave_one(ctx: DecisionContext, group: ClassicGroup, leaving: LeavingMember) -> ErrorCode:
    member_id = leaving.member_id
    if not member_id:
        # An admin client specifies only the instance ID.
        owner = group.static_ids.get(leaving.instance_id or "")
        if owner is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        member_id = owner
    elif member_id in group.pending_ids:
        ctx.out.cancel((SESSION, group.group_id, member_id))
    else:
        error = group.validate_member(member_id, leaving.instance_id)
        if error is not ErrorCode.NONE:
            return error
    remove_member(ctx, group, member_id)
    return ErrorCode.NONE


def session_expired(ctx: DecisionContext, group: ClassicGroup, command: SessionExpired) -> None:
    member = group.members.get(command.member_id)
    if member is None:
        if command.member_id in group.pending_ids:
            group.pending_ids.discard(command.member_id)
            complete_join_if_ready(ctx, group)
        return
    is_parked = member.join_ticket is not None or member.sync_ticket is not None
    if is_parked and not member.is_new:
        return  # It cannot heartbeat while its request is parked. The response restarts its session.
    remove_member(ctx, group, command.member_id)
    prepare_or_complete(ctx, group, f"the session of member {command.member_id} expired")
