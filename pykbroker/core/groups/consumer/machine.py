"""Consumer groups (KIP-848), in which the coordinator computes the assignment.

heartbeat.py          ConsumerGroupHeartbeat       group.py          the state of a group
target_assignment.py  target assignments           assignors.py      the uniform and range assignors
reconcile.py          reconciliation               patterns.py       regular expression subscriptions
migration.py          upgrade and downgrade        records.py        stored records
classic_members.py    classic protocol members     subscriptions.py  their subscriptions and assignments
"""

from __future__ import annotations

from typing import Any

from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.classic.join import request_error
from pykbroker.core.groups.commands import (
    Heartbeat,
    Join,
    JoinResult,
    Leave,
    LeaveResult,
    PartitionsResult,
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
from pykbroker.core.groups.consumer.group import ConsumerGroup, Draft, Volatile
from pykbroker.core.groups.consumer.heartbeat import check_request, heartbeat, leave
from pykbroker.core.groups.consumer.migration import fence, take_over
from pykbroker.core.groups.consumer.patterns import take_matches
from pykbroker.core.groups.consumer.reconcile import all_held
from pykbroker.core.groups.consumer.rules import ConsumerRules
from pykbroker.core.groups.decisions import DecidedGroups
from pykbroker.core.groups.group import Group
from pykbroker.core.groups.membership import JOINS
from pykbroker.core.groups.turn import Turn
from pykbroker.errors import ApiError


class ConsumerGroups(DecidedGroups):
    group_class = ConsumerGroup
    rules_class = ConsumerRules
    new = Volatile()
    reads = (DescribeConsumerGroup,)

    @staticmethod
    def change(draft: Draft, command: Any) -> Any:
        if isinstance(command, ConsumerHeartbeat):
            return heartbeat(draft, command) if command.epoch >= JOINS else leave(draft, command)
        if isinstance(command, Heartbeat):
            return classic_members.heartbeat(draft, command)
        if isinstance(command, Join):
            return classic_members.join(draft, command)
        if isinstance(command, Sync):
            return classic_members.sync(draft, command)
        if isinstance(command, Leave):
            return classic_members.leave(draft, command)
        if isinstance(command, TopicsMatched):
            take_matches(draft, command)
        elif (expired_id := draft.late_member(command)) is not None:
            fence(draft, [expired_id])
        return None

    def refused(self, command: Any, error: ApiError) -> Any:
        if isinstance(command, ConsumerHeartbeat):
            return PartitionsResult(error.code, error.message)
        if isinstance(command, Join):
            return JoinResult(error.code, command.member_id)
        if isinstance(command, Sync):
            return SyncResult(error.code)
        return LeaveResult(error.code) if isinstance(command, Leave) else error.code

    def check(self, command: Any) -> None:
        if isinstance(command, ConsumerHeartbeat):
            check_request(command, self.rules.assignors)
        elif isinstance(command, Join) and (error := request_error(self.directory.rules, command)):
            raise ApiError(error)

    def makes_group(self, command: Any) -> bool:
        return isinstance(command, ConsumerHeartbeat) and command.epoch == JOINS

    def take_over(self, ctx: Turn, other: Group) -> ConsumerGroup:
        if isinstance(other, ClassicGroup) and not other.is_empty:
            return take_over(self.draft(ctx, ConsumerGroup(other.group_id, self.new)), other)
        group = super().take_over(ctx, other)
        assert isinstance(group, ConsumerGroup)
        return group

    def read(self, group: ConsumerGroup | None, _command: Any) -> ConsumerGroupDescription | None:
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
                all_held(current),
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


GROUPS = ConsumerGroups
