"""The phases of a classic rebalance. Kafka counterpart: the classic group methods of GroupMetadataManager.

1. `prepare` fails the parked SyncGroup requests and waits for JoinGroup requests. The wait is the initial delay if the
   group was empty, and otherwise the largest rebalance timeout of its members.
2. `complete_join` runs when all members have joined or the wait ends. It removes dynamic members that did not join,
   replaces a leader that did not, increments the generation, and sends the JoinGroup responses.
3. `sync` parks each member's SyncGroup request.
4. `complete_sync` stores the leader's assignment and sends the SyncGroup responses.

A group becomes Stable or Empty only when its record is applied.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.core.coordinator_machine import Ticket, Timer
from pykbroker.core.groups.classic.group import ClassicGroup, ClassicMember
from pykbroker.core.groups.classic.revocation import without_owners
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import (
    GroupDowngraded,
    InitialDelayExpired,
    JoinedMember,
    JoinExpired,
    JoinResult,
    Sync,
    SyncExpired,
    SyncResult,
)
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.records import GroupRecord, StoredGroup
from wire.errors import ErrorCode

CAN_REBALANCE = (ClassicGroupState.EMPTY, ClassicGroupState.STABLE, ClassicGroupState.COMPLETING_REBALANCE)


def prepare_or_complete(ctx: DecisionContext, group: ClassicGroup, reason: str) -> None:
    """Start a rebalance, or complete the join phase of the current one if all members have joined."""
    if group.state in CAN_REBALANCE:
        prepare_rebalance(ctx, group, reason)
    else:
        complete_join_if_ready(ctx, group)


def prepare_rebalance(ctx: DecisionContext, group: ClassicGroup, reason: str) -> None:
    out = ctx.out
    if group.state is ClassicGroupState.COMPLETING_REBALANCE:
        fail_sync_requests(ctx, group, ErrorCode.REBALANCE_IN_PROGRESS)
    group.unsynced_ids.clear()
    out.cancel(group.sync_key)
    initial = group.state is ClassicGroupState.EMPTY
    group.transition_to(ClassicGroupState.PREPARING_REBALANCE, ctx.now_ms)
    out.log_messages.append(
        f"Preparing to rebalance group {group.group_id} from generation {group.generation}: {reason}"
    )
    if initial:
        delay_ms = ctx.rules.initial_rebalance_delay_ms
        remaining_ms = max(group.rebalance_timeout_ms - delay_ms, 0)
        group.new_member_added = False
        out.timers.append(
            Timer(group.join_key, delay_ms, InitialDelayExpired(group.group_id, delay_ms, remaining_ms))
        )
    elif group.all_joined:
        complete_join(ctx, group)
    else:
        wait_for_joins(ctx, group)


def revoke_all(ctx: DecisionContext, group: ClassicGroup) -> None:
    if group.members:
        group.revokes_all = True
        prepare_or_complete(ctx, group, "a test has requested it")


def on_downgraded(ctx: DecisionContext, group: ClassicGroup, _command: GroupDowngraded) -> None:
    """Rebalance a downgraded group to redistribute the partitions of the member that left."""
    if group.state is ClassicGroupState.STABLE:
        prepare_rebalance(ctx, group, "the last consumer protocol member left")


def wait_for_joins(ctx: DecisionContext, group: ClassicGroup) -> None:
    expired = JoinExpired(group.group_id)
    ctx.out.timers.append(Timer(group.join_key, group.rebalance_timeout_ms, expired))


def fail_sync_requests(ctx: DecisionContext, group: ClassicGroup, error: ErrorCode) -> None:
    """Clear all assignments, and fail the parked SyncGroup requests."""
    for member in group.members.values():
        member.assignment = b""
        reply_to_sync(ctx, member, SyncResult(error))


def initial_delay_expired(ctx: DecisionContext, group: ClassicGroup, command: InitialDelayExpired) -> None:
    """Extend the delay while new members keep joining, up to the rebalance timeout in total (KIP-134)."""
    if group.state is not ClassicGroupState.PREPARING_REBALANCE:
        return
    if not group.new_member_added or command.remaining_ms == 0:
        complete_join(ctx, group)
        return
    group.new_member_added = False
    delay_ms = min(ctx.rules.initial_rebalance_delay_ms, command.remaining_ms)
    remaining_ms = max(command.remaining_ms - command.delay_ms, 0)
    extended = InitialDelayExpired(group.group_id, delay_ms, remaining_ms)
    ctx.out.timers.append(Timer(group.join_key, delay_ms, extended))


def join_expired(ctx: DecisionContext, group: ClassicGroup, _command: JoinExpired) -> None:
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        complete_join(ctx, group)


def complete_join_if_ready(ctx: DecisionContext, group: ClassicGroup) -> None:
    """Complete the join phase if all members have joined. A group that was empty waits for its initial delay."""
    if (
        group.state is ClassicGroupState.PREPARING_REBALANCE
        and group.previous_state is not ClassicGroupState.EMPTY
        and group.all_joined
    ):
        complete_join(ctx, group)


def complete_join(ctx: DecisionContext, group: ClassicGroup) -> None:
    """End the join phase. The group must be in PreparingRebalance."""
    out = ctx.out
    out.cancel(group.join_key)
    late = [m for m in group.members.values() if m.join_ticket is None and m.instance_id is None]
    for member in late:
        remove_member(ctx, group, member.member_id)
    if late:
        out.log_messages.append(
            f"Removed {len(late)} members from group {group.group_id}: they did not rejoin within the rebalance timeout"
        )
    if not group.members:
        become_empty(ctx, group)
    elif elect_leader(group):
        start_next_generation(ctx, group)
    else:
        # Only static members remain, and none has rejoined. Keep waiting until their sessions expire.
        wait_for_joins(ctx, group)


def elect_leader(group: ClassicGroup) -> bool:
    """Keep the leader if it has rejoined, or elect the first member that has. Return False if none has."""
    leader = group.members.get(group.leader or "")
    if leader is not None and leader.join_ticket is not None:
        return True
    for member in group.members.values():
        if member.join_ticket is not None:
            group.leader = member.member_id
            return True
    return False


def become_empty(ctx: DecisionContext, group: ClassicGroup) -> None:
    """Write the record that makes the group Empty."""
    stored = StoredGroup(group.protocol_type or "", group.next_generation, None, None, ctx.now_ms)
    ctx.out.records.append(GroupRecord(group.group_id, stored))
    ctx.out.log_messages.append(f"Group {group.group_id} is empty at generation {stored.generation}")


def start_next_generation(ctx: DecisionContext, group: ClassicGroup) -> None:
    out = ctx.out
    group.generation = group.next_generation
    group.protocol_name = group.select_protocol()
    group.subscribed_topics = group.compute_subscribed_topics()
    group.transition_to(ClassicGroupState.COMPLETING_REBALANCE, ctx.now_ms)
    group.unsynced_ids = set(group.members)
    out.log_messages.append(
        f"Group {group.group_id} started generation {group.generation} with {len(group.members)} members"
    )
    for member in group.members.values():
        reply_to_join(ctx, group, member, join_result(group, member))
        member.is_new = False
        out.timers.append(member.session_timer)
    expired = SyncExpired(group.group_id, group.generation)
    out.timers.append(Timer(group.sync_key, group.rebalance_timeout_ms, expired))


def join_result(group: ClassicGroup, member: ClassicMember) -> JoinResult:
    """Return the JoinGroup response for the current generation."""
    return JoinResult(
        member_id=member.member_id,
        generation=group.generation,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol_name,
        leader=group.leader or "",
        members=joined_members(group) if group.leader == member.member_id else (),
    )


def joined_members(group: ClassicGroup) -> tuple[JoinedMember, ...]:
    return tuple(
        JoinedMember(member.member_id, member.instance_id, member.metadata(group.protocol_name))
        for member in group.members.values()
    )


def sync(ctx: DecisionContext, group: ClassicGroup, command: Sync, ticket: Ticket[SyncResult]) -> None:
    error = validate_sync(group, command)
    if error is not ErrorCode.NONE:
        ctx.out.reply(ticket, SyncResult(error))
        return
    member = group.members[command.member_id]
    group.unsynced_ids.discard(command.member_id)
    if not group.unsynced_ids:
        ctx.out.cancel(group.sync_key)
    if group.state is ClassicGroupState.STABLE:
        result = SyncResult(ErrorCode.NONE, group.protocol_type, group.protocol_name, member.assignment)
        ctx.out.reply(ticket, result)
        return
    # An earlier SyncGroup that is still parked came from a connection that the client has abandoned.
    reply_to_sync(ctx, member, SyncResult(ErrorCode.REBALANCE_IN_PROGRESS))
    member.sync_ticket = ticket
    if group.leader == command.member_id:
        complete_sync(ctx, group, command.assignments)


def validate_sync(group: ClassicGroup, command: Sync) -> ErrorCode:
    error = group.validate_member(command.member_id, command.instance_id)
    if error is not ErrorCode.NONE:
        return error
    if command.generation != group.generation:
        return ErrorCode.ILLEGAL_GENERATION
    if is_protocol_mismatch(command.protocol_type, group.protocol_type) or is_protocol_mismatch(
        command.protocol_name, group.protocol_name
    ):
        return ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    if group.state is ClassicGroupState.PREPARING_REBALANCE:
        return ErrorCode.REBALANCE_IN_PROGRESS
    return ErrorCode.NONE


def is_protocol_mismatch(requested: str | None, actual: str | None) -> bool:
    """Return whether the client names a protocol other than the group's (KIP-559)."""
    return requested is not None and actual is not None and requested != actual


def complete_sync(ctx: DecisionContext, group: ClassicGroup, assignments: Mapping[str, bytes]) -> None:
    """Store the leader's assignment and send the SyncGroup responses."""
    if group.revokes_all:
        group.revokes_all = False
        assignments = without_owners(group, assignments)
    stored = group.to_stored(assignments)
    record = ctx.encode_if_fits(GroupRecord(group.group_id, stored))
    if record is None:
        fail_sync_requests(ctx, group, ErrorCode.UNKNOWN_SERVER_ERROR)
        prepare_rebalance(ctx, group, "the leader's assignment is larger than max.message.bytes")
        return
    ctx.out.records.append(record)
    for stored_member in stored.members:
        member = group.members[stored_member.member_id]
        result = SyncResult(
            ErrorCode.NONE, group.protocol_type, group.protocol_name, stored_member.assignment
        )
        reply_to_sync(ctx, member, result)


def sync_expired(ctx: DecisionContext, group: ClassicGroup, command: SyncExpired) -> None:
    """Remove members that joined but never sent SyncGroup, so that they do not block the others (KAFKA-13435)."""
    if command.generation != group.generation or not group.unsynced_ids:
        return
    if group.state not in (ClassicGroupState.COMPLETING_REBALANCE, ClassicGroupState.STABLE):
        return
    late = sorted(group.unsynced_ids)
    for member_id in late:
        remove_member(ctx, group, member_id)
    prepare_rebalance(ctx, group, f"{len(late)} members did not send SyncGroup within the rebalance timeout")


# --- parked requests --------------------------------------------------------------------------------------------------


def reply_to_join(
    ctx: DecisionContext, group: ClassicGroup, member: ClassicMember, result: JoinResult
) -> None:
    if member.join_ticket is not None:
        ctx.out.reply(member.join_ticket, result)
        group.park_join(member, None)


def reply_to_sync(ctx: DecisionContext, member: ClassicMember, result: SyncResult) -> None:
    """Reply to a parked SyncGroup and restart the session, because the member could not heartbeat while it waited."""
    if member.sync_ticket is not None:
        ctx.out.reply(member.sync_ticket, result)
        member.sync_ticket = None
        ctx.out.timers.append(member.session_timer)


def remove_member(ctx: DecisionContext, group: ClassicGroup, member_id: str) -> None:
    """Remove a member, and fail its parked requests with UNKNOWN_MEMBER_ID so that it rejoins as a new member.

    Kafka never responds to the SyncGroup of a removed member.
    """
    member = group.members.get(member_id)
    if member is not None:
        reply_to_join(ctx, group, member, JoinResult(ErrorCode.UNKNOWN_MEMBER_ID))
        reply_to_sync(ctx, member, SyncResult(ErrorCode.UNKNOWN_MEMBER_ID))
        ctx.out.cancel(member.session_timer.key)
    group.remove(member_id)
