"""Consumer groups (KIP-848), in which the coordinator computes the assignment.

heartbeat.py          ConsumerGroupHeartbeat       group.py          the state of a group
target_assignment.py  target assignments           assignors.py      the uniform and range assignors
reconcile.py          reconciliation               patterns.py       regular expression subscriptions
migration.py          upgrade and downgrade        records.py        stored records
classic_members.py    classic protocol members     subscriptions.py  their subscriptions and assignments
"""

from __future__ import annotations

from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.classic.join import validate_join
from pykbroker.core.groups.commands import (
    CommandForGroup,
    GroupHeartbeatResult,
    Heartbeat,
    Join,
    JoinResult,
    Leave,
    LeaveResult,
    MemberTimedOut,
    RevokeAll,
    SessionExpired,
    Sync,
    SyncResult,
)
from pykbroker.core.groups.consumer import classic_members
from pykbroker.core.groups.consumer.commands import (
    ConsumerGroupDescription,
    ConsumerHeartbeat,
    DescribeConsumerGroup,
    DescribedConsumer,
    TopicsMatched,
)
from pykbroker.core.groups.consumer.group import ConsumerGroup, Draft, VolatileState
from pykbroker.core.groups.consumer.heartbeat import check_request, heartbeat, leave
from pykbroker.core.groups.consumer.migration import fence_members, upgrade
from pykbroker.core.groups.consumer.patterns import apply_matches
from pykbroker.core.groups.consumer.reconcile import owned_partitions
from pykbroker.core.groups.consumer.rules import ConsumerRules, ConsumerSettings
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group import Group
from pykbroker.core.groups.membership import JOIN_EPOCH
from pykbroker.core.groups.modern_manager import ModernGroupManager
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

Result = GroupHeartbeatResult | JoinResult | SyncResult | LeaveResult | ErrorCode


class ConsumerGroupManager(ModernGroupManager[ConsumerGroup, VolatileState, ConsumerRules, ConsumerSettings]):
    group_class = ConsumerGroup
    rules_class = ConsumerRules
    initial_volatile = VolatileState()
    read_commands = (DescribeConsumerGroup,)

    @staticmethod
    def handle(draft: Draft, command: CommandForGroup) -> Result | None:
        if isinstance(command, ConsumerHeartbeat):
            return heartbeat(draft, command) if command.epoch >= JOIN_EPOCH else leave(draft, command)
        if isinstance(command, Heartbeat):
            return classic_members.heartbeat(draft, command)
        if isinstance(command, Join):
            return classic_members.join(draft, command)
        if isinstance(command, Sync):
            return classic_members.sync(draft, command)
        if isinstance(command, Leave):
            return classic_members.leave(draft, command)
        if isinstance(command, RevokeAll):
            draft.update_volatile(revoking_ids=frozenset(draft.group.members))
            draft.bump_epoch()
            return ErrorCode.NONE
        if isinstance(command, TopicsMatched):
            apply_matches(draft, command)
        elif (
            isinstance(command, SessionExpired | MemberTimedOut)
            and (expired_id := draft.expired_member(command)) is not None
        ):
            fence_members(draft, [expired_id])
        return None

    def error_result(self, command: CommandForGroup, error: ApiError) -> Result:
        if isinstance(command, ConsumerHeartbeat):
            return GroupHeartbeatResult(error.code, error.message)
        if isinstance(command, Join):
            return JoinResult(error.code, command.member_id)
        if isinstance(command, Sync):
            return SyncResult(error.code)
        return LeaveResult(error.code) if isinstance(command, Leave) else error.code

    def validate(self, command: CommandForGroup) -> None:
        if isinstance(command, ConsumerHeartbeat):
            check_request(command, self.rules.assignors)
        elif isinstance(command, Join) and (error := validate_join(self.directory.rules, command)):
            raise ApiError(error)

    def creates_group(self, command: CommandForGroup) -> bool:
        return isinstance(command, ConsumerHeartbeat) and command.epoch == JOIN_EPOCH

    def convert_group(self, ctx: DecisionContext, other: Group) -> ConsumerGroup:
        if isinstance(other, ClassicGroup) and not other.is_empty:
            return upgrade(self.draft(ctx, ConsumerGroup(other.group_id, self.initial_volatile)), other)
        return super().convert_group(ctx, other)

    def read(self, group: ConsumerGroup | None, _command: CommandForGroup) -> ConsumerGroupDescription | None:
        if group is None:
            return None
        members = tuple(
            DescribedConsumer(
                member_id,
                metadata.instance_id,
                metadata.rack_id,
                current.epoch,
                metadata.client_id,
                metadata.client_host,
                metadata.topics,
                metadata.pattern,
                owned_partitions(current),
                group.target(member_id),
                metadata.classic is not None,
            )
            for member_id, (metadata, current) in group.members.items()
        )
        return ConsumerGroupDescription(
            group.state.value,
            group.epoch.epoch,
            group.target_epoch.epoch,
            group.preferred_assignor(self.rules.assignors[0]),
            members,
        )
