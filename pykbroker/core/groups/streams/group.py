"""The state of a streams group (KIP-1071). Kafka counterpart: StreamsGroup."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.commands import CommitOffsets, ValidateOffsetFetch
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group_types import STREAMS
from pykbroker.core.groups.membership import GroupDraft, GroupMember, GroupState, ModernGroup
from pykbroker.core.groups.part_formats import EMPTY_MAP
from pykbroker.core.groups.records import PartRecord
from pykbroker.core.groups.streams.commands import TaskOffsets
from pykbroker.core.groups.streams.records import (
    TOPOLOGY,
    AssignedTasks,
    CurrentTasks,
    StreamsGroupEpoch,
    StreamsMemberMetadata,
    Task,
    Tasks,
)
from pykbroker.core.groups.streams.rules import StreamsRules, StreamsSettings
from pykbroker.core.groups.streams.topology import ConfiguredTopology, Topology
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages.streams_group_topology_description_update import TopologyDescription

StreamsThread = GroupMember[StreamsMemberMetadata, CurrentTasks]


class Volatile(NamedTuple):
    """The state of a streams group that is not stored.

    Attributes:
        image: The metadata image that the group epoch reflects.
        topics_hash: The metadata hash for which `configured` was computed.
        shut_down_by: The member that requested the shutdown of the application.
        endpoint_epoch: Incremented when an endpoint or its partitions change.
        offsets, end_offsets: The task offsets that each member has reported.
        confirmed_tasks: The last assignment that each member has reported as its own, or None if it has missed one.
        is_delayed: The initial rebalance delay is running.
        next_description_request_ms: When the topology description may be requested again.
        revoking_ids: The members that must revoke all of their tasks at their next heartbeat (`RevokeAll`).
    """

    image: ClusterImage | None = None
    configured: ConfiguredTopology | None = None
    topics_hash: int = 0
    shut_down_by: str | None = None
    endpoint_epoch: int = 0
    offsets: Mapping[str, TaskOffsets] = EMPTY_MAP
    end_offsets: Mapping[str, TaskOffsets] = EMPTY_MAP
    confirmed_tasks: Mapping[str, AssignedTasks | None] = EMPTY_MAP
    is_delayed: bool = False
    description: TopologyDescription | None = None
    next_description_request_ms: int = 0
    revoking_ids: frozenset[str] = frozenset()


class StreamsGroup(ModernGroup[StreamsMemberMetadata, Tasks, CurrentTasks, Volatile]):
    """A streams group. `task_owners` has the members with a task in any role, including pending revocation."""

    group_type = STREAMS
    epoch: StreamsGroupEpoch
    first_epoch = StreamsGroupEpoch(1)
    no_metadata = StreamsMemberMetadata()
    no_target = Tasks()
    no_current = CurrentTasks()

    def __init__(self, group_id: str, volatile: Volatile) -> None:
        super().__init__(group_id, volatile)
        self.topology: Topology | None = None
        self.subtopology_by_topic: Mapping[str, str] = {}
        self.task_owners: dict[Task, frozenset[str]] = {}

    # --- records -----------------------------------------------------------------------------------------------------

    def apply_extra_part(self, _part: str, _name: str, stored: Topology | None) -> None:
        self.topology = stored
        self.subtopology_by_topic = MappingProxyType(
            {} if self.topology is None else self.topology.subtopology_by_topic()
        )

    def tombstones(self) -> Iterator[PartRecord]:
        yield from super().tombstones()
        yield PartRecord(STREAMS, TOPOLOGY, self.group_id, "", None)

    def on_member_changed(self, member_id: str, old: StreamsThread | None, new: StreamsThread | None) -> None:
        before, after = (set() if each is None else all_tasks(each.current) for each in (old, new))
        for task in before - after:
            others = self.task_owners[task] - {member_id}
            if others:
                self.task_owners[task] = others
            else:
                del self.task_owners[task]
        for task in after - before:
            self.task_owners[task] = self.task_owners.get(task, frozenset()) | {member_id}

    # --- queries -----------------------------------------------------------------------------------------------------

    @property
    def state(self) -> GroupState:
        if self.members and (self.topology is None or self.topology.epoch != self.epoch.valid_topology):
            return GroupState.NOT_READY
        return super().state

    def owns_only_assigned(self, current: CurrentTasks, owned: Tasks | None) -> bool:
        assigned = current.assigned
        return (
            owned is not None
            and owned.active <= assigned.active.keys()
            and owned.standby <= assigned.standby
            and owned.warmup <= assigned.warmup
        )

    def consumed_topics(self) -> list[str]:
        return list(self.subtopology_by_topic) if self.members else []

    def is_subscribed_to(self, topic: str) -> bool:
        return bool(self.members) and topic in self.subtopology_by_topic

    # --- offsets -----------------------------------------------------------------------------------------------------

    def validate_offset_commit(
        self, _turn: DecisionContext, command: CommitOffsets, _image: ClusterImage
    ) -> ErrorCode:
        epoch = command.generation
        member_id = command.member_id
        if epoch < 0 and (not self.members or command.is_anonymous_transactional):
            return ErrorCode.NONE
        member = self.members.get(member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if command.producer is None and not command.supports_member_epochs:
            return ErrorCode.UNSUPPORTED_VERSION
        current = member.current
        if epoch == current.epoch or (
            epoch < current.epoch and self._has_owned_since_epoch(current, command)
        ):
            return ErrorCode.NONE
        return ErrorCode.STALE_MEMBER_EPOCH

    def _has_owned_since_epoch(self, current: CurrentTasks, command: CommitOffsets) -> bool:
        """Return whether the member has run the tasks of all committed partitions since its stale epoch (KIP-1251)."""
        for offset in command.offsets:
            task = self.subtopology_by_topic.get(offset.topic, ""), offset.partition
            since = current.assigned.active.get(task, current.revoking.active.get(task))
            if since is None or since > command.generation:
                return False
        return True

    def validate_offset_fetch(self, command: ValidateOffsetFetch) -> ErrorCode:
        member = self.members.get(command.member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        return ErrorCode.NONE if command.epoch == member.current.epoch else ErrorCode.STALE_MEMBER_EPOCH


def all_tasks(current: CurrentTasks) -> set[Task]:
    """Return the tasks that are assigned or pending revocation, in any role."""
    return set().union(*current.assigned, *current.revoking)


Draft = GroupDraft[StreamsGroup, Volatile, StreamsRules, StreamsSettings]
