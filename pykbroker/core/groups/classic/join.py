"""JoinGroup for classic groups. Kafka counterpart: GroupMetadataManager.classicGroupJoin.

The checks run in Kafka's order: group ID, session timeout, existence of the group, group size, protocols, member ID.
"""

from __future__ import annotations

from pykbroker.core.coordinator_machine import Ticket, Timer
from pykbroker.core.groups.classic.group import ClassicGroup, ClassicMember
from pykbroker.core.groups.classic.rebalance import (
    complete_join_if_ready,
    join_result,
    joined_members,
    prepare_or_complete,
    prepare_rebalance,
    remove_member,
    reply_to_join,
    reply_to_sync,
)
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import Join, JoinProtocol, JoinResult, SyncResult
from pykbroker.core.groups.decision_context import DecisionContext, session_timer
from pykbroker.core.groups.records import GroupRecord
from pykbroker.core.groups.rules import GroupRules
from wire.errors import ErrorCode

# A member ID starts with the client ID or instance ID, truncated so that the ID fits into a response.
MAX_MEMBER_ID_PREFIX = 255


def validate_join(rules: GroupRules, command: Join) -> ErrorCode:
    """Run the checks that do not depend on the group's state."""
    if not command.group_id:
        return ErrorCode.INVALID_GROUP_ID
    if not rules.min_session_timeout_ms <= command.session_timeout_ms <= rules.max_session_timeout_ms:
        return ErrorCode.INVALID_SESSION_TIMEOUT
    return ErrorCode.NONE


def join(ctx: DecisionContext, group: ClassicGroup, command: Join, ticket: Ticket[JoinResult]) -> None:
    member_id = command.member_id
    if not accepts_member(ctx, group, member_id):
        remove_member(ctx, group, member_id)
        reject_join(ctx, ticket, ErrorCode.GROUP_MAX_SIZE_REACHED)
        # Kafka makes the other members wait for the rebalance timeout, although all of them may have joined.
        complete_join_if_ready(ctx, group)
    elif not group.supports_protocols(command.protocol_type, command.protocols):
        reject_join(ctx, ticket, ErrorCode.INCONSISTENT_GROUP_PROTOCOL, member_id)
    elif not member_id:
        join_new(ctx, group, command, ticket)
    elif member_id in group.pending_ids and command.instance_id is None:
        add_member(ctx, group, command, member_id, ticket)
    else:
        join_known(ctx, group, command, ticket)


def reject_join(
    ctx: DecisionContext, ticket: Ticket[JoinResult], error: ErrorCode, member_id: str = ""
) -> None:
    ctx.out.reply(ticket, JoinResult(error, member_id))


def accepts_member(ctx: DecisionContext, group: ClassicGroup, member_id: str) -> bool:
    """Return whether `group.max.size` admits the member (KIP-389).

    During the join phase only members that have rejoined count, so a lowered limit evicts the last ones to rejoin.
    """
    limit = ctx.rules.max_size
    if group.state is ClassicGroupState.EMPTY:
        return True
    member = group.members.get(member_id)
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        return group.joining_count < limit or (member is not None and member.join_ticket is not None)
    return len(group.members) < limit or member is not None


def join_new(ctx: DecisionContext, group: ClassicGroup, command: Join, ticket: Ticket[JoinResult]) -> None:
    member_id = new_member_id(command)
    if command.instance_id is not None:
        old_id = group.static_ids.get(command.instance_id)
        if old_id is not None:
            replace_static(ctx, group, command, old_id, member_id, ticket)
        else:
            add_member(ctx, group, command, member_id, ticket)
    elif command.requires_known_id:
        # The client must rejoin with its ID, so lost responses cannot fill the group with ghost members (KIP-394).
        group.pending_ids.add(member_id)
        ctx.out.timers.append(session_timer(group.group_id, member_id, command.session_timeout_ms))
        reject_join(ctx, ticket, ErrorCode.MEMBER_ID_REQUIRED, member_id)
    else:
        add_member(ctx, group, command, member_id, ticket)


def new_member_id(command: Join) -> str:
    prefix = command.instance_id or command.client_id
    return f"{prefix[:MAX_MEMBER_ID_PREFIX]}-{command.fresh_uuid}"


def add_member(
    ctx: DecisionContext, group: ClassicGroup, command: Join, member_id: str, ticket: Ticket[JoinResult]
) -> None:
    """Add a new member and park its JoinGroup."""
    member = ClassicMember(
        group.group_id,
        member_id,
        command.instance_id,
        command.client_id,
        command.client_host,
        command.rebalance_timeout_ms,
        command.session_timeout_ms,
        unique_protocols(command.protocols),
    )
    member.is_new = True
    if (
        group.state is ClassicGroupState.PREPARING_REBALANCE
        and group.previous_state is ClassicGroupState.EMPTY
    ):
        group.new_member_added = True
    group.add(member, command.protocol_type)
    group.park_join(member, ticket)
    timer = member.session_timer
    ctx.out.timers.append(Timer(timer.key, ctx.rules.new_member_join_timeout_ms, timer.command))
    prepare_or_complete(ctx, group, f"member {member_id} joined ({command.reason or 'no reason given'})")


def join_known(ctx: DecisionContext, group: ClassicGroup, command: Join, ticket: Ticket[JoinResult]) -> None:
    """Handle a rejoin: return the current generation if nothing has changed, and otherwise rebalance."""
    error = group.validate_member(command.member_id, command.instance_id)
    if error is not ErrorCode.NONE:
        reject_join(ctx, ticket, error, command.member_id)
        return
    member = group.members[command.member_id]
    unchanged = member.protocols == command.protocols
    if group.state is ClassicGroupState.COMPLETING_REBALANCE and unchanged:
        # The member missed the first response.
        ctx.out.reply(ticket, join_result(group, member))
    elif group.state is ClassicGroupState.STABLE and unchanged and group.leader != member.member_id:
        ctx.out.reply(ticket, join_result(group, member))
    else:
        # A leader rejoins to request a rebalance, for example because the topic metadata has changed.
        update_member(ctx, group, member, command, ticket)
        reason = f"member {member.member_id} rejoined ({command.reason or 'no reason given'})"
        prepare_or_complete(ctx, group, reason)


def update_member(
    ctx: DecisionContext,
    group: ClassicGroup,
    member: ClassicMember,
    command: Join,
    ticket: Ticket[JoinResult],
) -> None:
    """Update a rejoining member's protocols and timeouts, and park its JoinGroup.

    An earlier JoinGroup that is still parked came from an abandoned connection. Kafka never responds to it.
    """
    reply_to_join(ctx, group, member, JoinResult(ErrorCode.REBALANCE_IN_PROGRESS, member.member_id))
    group.update_protocols(member, unique_protocols(command.protocols))
    member.rebalance_timeout_ms = command.rebalance_timeout_ms
    member.set_session_timeout(group.group_id, command.session_timeout_ms)
    group.park_join(member, ticket)


def replace_static(
    ctx: DecisionContext,
    group: ClassicGroup,
    command: Join,
    old_id: str,
    new_id: str,
    ticket: Ticket[JoinResult],
) -> None:
    """Replace a restarted static member, and fence its old member ID (KIP-345)."""
    member = group.members[old_id]
    old_leader = group.leader or ""
    reply_to_join(ctx, group, member, JoinResult(ErrorCode.FENCED_INSTANCE_ID, old_id))
    reply_to_sync(ctx, member, SyncResult(ErrorCode.FENCED_INSTANCE_ID))
    ctx.out.cancel(member.session_timer.key)
    group.replace_member_id(member, new_id)
    update_member(ctx, group, member, command, ticket)
    ctx.out.timers.append(member.session_timer)
    if group.state is ClassicGroupState.STABLE:
        record = ctx.encode_if_fits(GroupRecord(group.group_id, group.to_stored()))
        if group.select_protocol() == group.protocol_name and record is not None:
            ctx.out.records.append(record)
            reply_without_rebalance(ctx, group, member, command, old_leader)
        else:
            prepare_rebalance(
                ctx, group, f"static member {new_id} rejoined with another protocol or oversized metadata"
            )
    elif group.state is ClassicGroupState.COMPLETING_REBALANCE:
        # The leader may already be computing an assignment for the old member ID.
        prepare_rebalance(ctx, group, f"static member {new_id} rejoined during the sync phase")
    else:
        complete_join_if_ready(ctx, group)


def reply_without_rebalance(
    ctx: DecisionContext, group: ClassicGroup, member: ClassicMember, command: Join, old_leader: str
) -> None:
    """Respond to a restarted static member without a rebalance.

    From v9, the response makes a leader skip the assignment (KIP-814). Older clients get the old member ID as the leader,
    so that the member acts as a follower and assigns nothing.
    """
    is_leader = group.leader == member.member_id
    can_skip = command.supports_skip_assignment
    result = JoinResult(
        member_id=member.member_id,
        generation=group.generation,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol_name,
        leader=(group.leader or "") if can_skip else old_leader,
        members=joined_members(group) if can_skip and is_leader else (),
        skip_assignment=can_skip and is_leader,
    )
    reply_to_join(ctx, group, member, result)


def unique_protocols(protocols: tuple[JoinProtocol, ...]) -> tuple[JoinProtocol, ...]:
    """Remove duplicate protocol names, which would count as the support of another member."""
    names: dict[str, JoinProtocol] = {}
    for protocol in protocols:
        names.setdefault(protocol.name, protocol)
    return protocols if len(names) == len(protocols) else tuple(names.values())
