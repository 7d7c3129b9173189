"""Classic groups, in which a member (the leader) computes the assignment.

join.py             JoinGroup                          group.py       the state of a group
rebalance.py        rebalance phases, SyncGroup        states.py      states and transitions
member_sessions.py  Heartbeat, LeaveGroup, timeouts    revocation.py  the rebalance that a test injects
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from pykbroker.core.coordinator_machine import Ticket
from pykbroker.core.groups.classic import rebalance
from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.classic.join import join, reject_join, validate_join
from pykbroker.core.groups.classic.member_sessions import heartbeat, leave, session_expired
from pykbroker.core.groups.classic.states import ClassicGroupState
from pykbroker.core.groups.commands import (
    CommandForGroup,
    DescribedMember,
    DescribeGroup,
    GroupDescription,
    GroupDowngraded,
    Heartbeat,
    InitialDelayExpired,
    Join,
    JoinExpired,
    JoinResult,
    Leave,
    LeaveResult,
    MemberLeaveResult,
    RevokeAll,
    SessionExpired,
    Sync,
    SyncExpired,
    SyncResult,
)
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group import Group, GroupManager
from pykbroker.core.groups.records import GroupRecord, PartRecord
from wire.errors import ErrorCode

TIMERS: Mapping[type, Callable[[DecisionContext, ClassicGroup, Any], None]] = {
    GroupDowngraded: rebalance.on_downgraded,
    SessionExpired: session_expired,
    JoinExpired: rebalance.join_expired,
    InitialDelayExpired: rebalance.initial_delay_expired,
    SyncExpired: rebalance.sync_expired,
}


class ClassicGroupManager(GroupManager):
    def _find(self, group_id: str) -> ClassicGroup | None:
        group = self.directory.by_id.get(group_id)
        return group if isinstance(group, ClassicGroup) else None

    def decide(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket | None) -> None:
        group = self._find(command.group_id)
        if isinstance(command, DescribeGroup):
            ctx.out.reply(ticket, None if group is None else describe(group))
        elif isinstance(command, Join):
            assert ticket is not None
            self._join(ctx, command, ticket)
        elif (on_timer := TIMERS.get(type(command))) is not None:
            if group is not None:  # The group may have been deleted since the timer started.
                on_timer(ctx, group, command)
        elif group is None or not command.group_id:
            ctx.out.reply(ticket, unknown_group_result(command))
        elif isinstance(command, Leave):
            ctx.out.reply(ticket, leave(ctx, group, command))
        elif isinstance(command, Sync):
            assert ticket is not None
            rebalance.sync(ctx, group, command, ticket)
        elif isinstance(command, RevokeAll):
            rebalance.revoke_all(ctx, group)
            ctx.out.reply(ticket, ErrorCode.NONE)

    def try_without_writing(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket) -> bool:
        group = self._find(command.group_id)
        if group is None or not isinstance(command, Heartbeat):
            return False
        ctx.out.reply(ticket, heartbeat(ctx.out, group, command))
        return True

    def _join(self, ctx: DecisionContext, command: Join, ticket: Ticket[JoinResult]) -> None:
        group_id = command.group_id
        other = self.directory.by_id.get(group_id)
        group = self._find(group_id)
        error = validate_join(ctx.rules, command)
        if error is ErrorCode.NONE and group is None:
            if other is not None and (other.members or not other.keeps_offsets):
                reject_join(ctx, ticket, ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
                return
            if command.member_id:
                error = ErrorCode.UNKNOWN_MEMBER_ID
        if error is not ErrorCode.NONE:
            reject_join(ctx, ticket, error, command.member_id)
        elif group is not None:
            join(ctx, group, command, ticket)
        else:
            if other is not None:
                ctx.out.records.extend(other.tombstones())  # The classic group inherits the offsets.
            group = self.directory.by_id[group_id] = ClassicGroup(group_id, ctx.now_ms)
            join(ctx, group, command, ticket)

    def replay(self, record: GroupRecord | PartRecord) -> ClassicGroup | None:
        group = self._find(record.group_id)
        stored = record.stored
        if stored is None:
            if group is not None:
                group.transition_to(ClassicGroupState.DEAD, group.state_timestamp_ms)
            return None
        if self.directory.is_loaded and group is not None and (group.members or not stored.members):
            group.apply_stored(stored)
            return group
        return ClassicGroup.from_stored(record.group_id, stored)

    def on_loaded(self, ctx: DecisionContext, group: Group) -> None:
        """Start the session timers, and rebalance if `group.max.size` was lowered below the group's size."""
        assert isinstance(group, ClassicGroup)
        ctx.out.timers.extend(member.session_timer for member in group.members.values())
        if len(group.members) > ctx.rules.max_size:
            reason = f"its {len(group.members)} members exceed group.max.size={ctx.rules.max_size}"
            rebalance.prepare_rebalance(ctx, group, reason)

    def parked(self) -> Iterator[Ticket]:
        for group in self.directory.by_id.values():
            if isinstance(group, ClassicGroup):
                yield from group.tickets()


def unknown_group_result(command: CommandForGroup) -> ErrorCode | SyncResult | LeaveResult:
    error = ErrorCode.UNKNOWN_MEMBER_ID if command.group_id else ErrorCode.INVALID_GROUP_ID
    if isinstance(command, Sync):
        return SyncResult(error)
    if not isinstance(command, Leave):
        return error
    if not command.group_id:
        return LeaveResult(error)
    results = tuple(MemberLeaveResult(each.member_id, each.instance_id, error) for each in command.members)
    return LeaveResult(ErrorCode.NONE, results)


def describe(group: ClassicGroup) -> GroupDescription:
    """Describe the group. The protocol and the member metadata are reported only while it is stable."""
    stable = group.state is ClassicGroupState.STABLE
    members = tuple(
        DescribedMember(
            member.member_id,
            member.instance_id,
            member.client_id,
            member.client_host,
            member.metadata(group.protocol_name) if stable else b"",
            member.assignment,
        )
        for member in group.members.values()
    )
    name = (group.protocol_name or "") if stable else ""
    return GroupDescription(group.group_id, group.state.value, group.protocol, name, members)
