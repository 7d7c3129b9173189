"""Streams groups (KIP-1071), whose members run the tasks of a Kafka Streams application.

heartbeat.py  StreamsGroupHeartbeat            topology.py   topologies and internal topics
target.py     group epoch, target assignment   endpoints.py  interactive query endpoints
assignor.py   the sticky assignor              group.py      the state of a group
reconcile.py  reconciliation                   records.py    stored records
"""

from __future__ import annotations

from typing import Any

from pykbroker.core.groups.decisions import DecidedGroups
from pykbroker.core.groups.membership import JOINS
from pykbroker.core.groups.streams.assignor import STICKY
from pykbroker.core.groups.streams.commands import (
    DescribedInstance,
    DescribeStreamsGroup,
    FirstAssignmentDue,
    StreamsGroupDescription,
    StreamsHeartbeat,
    StreamsHeartbeatResult,
    TopologyDescribed,
)
from pykbroker.core.groups.streams.group import Draft, StreamsGroup, Volatile
from pykbroker.core.groups.streams.heartbeat import fence, heartbeat, leave
from pykbroker.core.groups.streams.rules import StreamsRules
from pykbroker.core.groups.streams.target import renew_target
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


class StreamsGroups(DecidedGroups):
    group_class = StreamsGroup
    rules_class = StreamsRules
    new = Volatile()
    reads = (DescribeStreamsGroup,)

    @staticmethod
    def change(draft: Draft, command: Any) -> StreamsHeartbeatResult | None:
        if isinstance(command, StreamsHeartbeat):
            return heartbeat(draft, command) if command.epoch >= JOINS else leave(draft, command)
        if isinstance(command, TopologyDescribed):
            return take_description(draft, command)
        if isinstance(command, FirstAssignmentDue):
            draft.note(is_delayed=False)
            if draft.group.members and draft.volatile.configured is not None:
                renew_target(draft, draft.volatile.configured, was_empty=False)
        elif (expired_id := draft.late_member(command)) is not None:
            fence(draft, expired_id)
        return None

    def refused(self, _command: Any, error: ApiError) -> StreamsHeartbeatResult:
        return StreamsHeartbeatResult(error.code, error.message)

    def makes_group(self, command: Any) -> bool:
        return isinstance(command, StreamsHeartbeat) and command.epoch == JOINS

    def read(self, group: StreamsGroup | None, _command: Any) -> StreamsGroupDescription | None:
        if group is None:
            return None
        volatile = group.volatile
        configured = volatile.configured
        members = tuple(
            DescribedInstance(
                member_id,
                current.epoch,
                instance,
                current.assigned,
                group.target(member_id),
                volatile.offsets.get(member_id, {}),
                volatile.end_offsets.get(member_id, {}),
            )
            for member_id, (instance, current) in group.members.items()
        )
        return StreamsGroupDescription(
            group.state.value,
            group.epoch.epoch,
            group.target_epoch.epoch,
            STICKY,
            group.topology,
            {} if configured is None or configured.problem else configured.partitions,
            members,
            volatile.description,
        )


def take_description(draft: Draft, command: TopologyDescribed) -> StreamsHeartbeatResult:
    """Keep a member's topology description in memory (KIP-1331)."""
    draft.identified(command.member_id, None)
    topology = draft.group.topology
    if topology is None or command.epoch != topology.epoch:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"{command.epoch} is not the group's topology epoch")
    draft.note(description=command.description)
    return StreamsHeartbeatResult()


GROUPS = StreamsGroups
