"""Streams groups (KIP-1071), whose members run the tasks of a Kafka Streams application.

heartbeat.py  StreamsGroupHeartbeat            topology.py   topologies and internal topics
target.py     group epoch, target assignment   endpoints.py  interactive query endpoints
assignor.py   the sticky assignor              group.py      the state of a group
reconcile.py  reconciliation                   records.py    stored records
"""

from __future__ import annotations

from pykbroker.core.groups.commands import CommandForGroup, MemberTimedOut, RevokeAll, SessionExpired
from pykbroker.core.groups.membership import JOIN_EPOCH
from pykbroker.core.groups.modern_manager import ModernGroupManager
from pykbroker.core.groups.streams.assignor import STICKY
from pykbroker.core.groups.streams.commands import (
    DescribedStreamsMember,
    DescribeStreamsGroup,
    FirstAssignmentDue,
    StreamsGroupDescription,
    StreamsHeartbeat,
    StreamsHeartbeatResult,
    UpdateTopologyDescription,
)
from pykbroker.core.groups.streams.group import Draft, StreamsGroup, Volatile
from pykbroker.core.groups.streams.heartbeat import fence_member, heartbeat, leave
from pykbroker.core.groups.streams.rules import StreamsRules, StreamsSettings
from pykbroker.core.groups.streams.target import maybe_update_target
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


class StreamsGroupManager(ModernGroupManager[StreamsGroup, Volatile, StreamsRules, StreamsSettings]):
    group_class = StreamsGroup
    rules_class = StreamsRules
    initial_volatile = Volatile()
    read_commands = (DescribeStreamsGroup,)

    @staticmethod
    def handle(draft: Draft, command: CommandForGroup) -> StreamsHeartbeatResult | ErrorCode | None:
        if isinstance(command, StreamsHeartbeat):
            return heartbeat(draft, command) if command.epoch >= JOIN_EPOCH else leave(draft, command)
        if isinstance(command, UpdateTopologyDescription):
            return update_description(draft, command)
        if isinstance(command, RevokeAll):
            draft.update_volatile(revoking_ids=frozenset(draft.group.members))
            draft.bump_epoch()
            return ErrorCode.NONE
        if isinstance(command, FirstAssignmentDue):
            draft.update_volatile(is_delayed=False)
            if draft.group.members and draft.volatile.configured is not None:
                maybe_update_target(draft, draft.volatile.configured, was_empty=False)
        elif (
            isinstance(command, SessionExpired | MemberTimedOut)
            and (expired_id := draft.expired_member(command)) is not None
        ):
            fence_member(draft, expired_id)
        return None

    def error_result(self, _command: CommandForGroup, error: ApiError) -> StreamsHeartbeatResult:
        return StreamsHeartbeatResult(error.code, error.message)

    def creates_group(self, command: CommandForGroup) -> bool:
        return isinstance(command, StreamsHeartbeat) and command.epoch == JOIN_EPOCH

    def read(self, group: StreamsGroup | None, _command: CommandForGroup) -> StreamsGroupDescription | None:
        if group is None:
            return None
        volatile = group.volatile
        configured = volatile.configured
        members = tuple(
            DescribedStreamsMember(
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


def update_description(draft: Draft, command: UpdateTopologyDescription) -> StreamsHeartbeatResult:
    """Keep a member's topology description in memory (KIP-1331)."""
    draft.get_member(command.member_id, None)
    topology = draft.group.topology
    if topology is None or command.epoch != topology.epoch:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"{command.epoch} is not the group's topology epoch")
    draft.update_volatile(description=command.description)
    return StreamsHeartbeatResult()
