"""The state of a share group (KIP-932). Kafka counterpart: ShareGroup.

A share group has no committed offsets. The share coordinator stores its progress per partition (core/share_state).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.commands import CommitOffsets, DeleteGroup
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group_types import SHARE
from pykbroker.core.groups.membership import GroupDraft, GroupState, Value
from pykbroker.core.groups.part_formats import EMPTY_MAP
from pykbroker.core.groups.records import PartRecord
from pykbroker.core.groups.share.records import STATES, ShareAssignment, StatePartitionMetadata
from pykbroker.core.groups.share.rules import ShareRules, ShareSettings
from pykbroker.core.groups.subscribers import SubscribedGroup
from wire.errors import ErrorCode


class AssignablePartitions(NamedTuple):
    """The sorted assignable partitions of a subscription. `states` and `topics` are the cache key."""

    states: StatePartitionMetadata | None = None
    topics: tuple[str, ...] = ()
    partitions: Sequence[TopicIdPartition] = ()


class Volatile(NamedTuple):
    """The state of a share group that is not stored.

    Attributes:
        image: The metadata image that the group epoch reflects.
        requested_ms: When initialization was last requested, by topic ID.
        first_partition_counts: The partition count of each newly subscribed topic, until all of those partitions are
            initialized. A new coordinator takes the rest for added partitions, which may deliver more but skips nothing.
        checked_states: The last `states` whose partitions were all found in the target assignment.
    """

    image: ClusterImage | None = None
    requested_ms: Mapping[bytes, int] = EMPTY_MAP
    first_partition_counts: Mapping[bytes, int] = EMPTY_MAP
    checked_states: StatePartitionMetadata | None = None
    assignable: AssignablePartitions = AssignablePartitions()


class ShareGroup(SubscribedGroup[ShareAssignment, Volatile]):
    group_type = SHARE
    keeps_offsets = False
    no_current = ShareAssignment()

    def __init__(self, group_id: str, volatile: Volatile) -> None:
        super().__init__(group_id, volatile)
        self.states = StatePartitionMetadata()

    def apply_extra_part(self, _part: str, _name: str, stored: StatePartitionMetadata | None) -> None:
        self.states = stored or StatePartitionMetadata()

    def extra_parts(self) -> Iterator[tuple[str, Iterable[str]]]:
        yield STATES, ("",)

    @property
    def state(self) -> GroupState:
        """The state is Stable or Empty, because members never revoke partitions."""
        return GroupState.STABLE if self.members else GroupState.EMPTY

    def handles(self, command: type) -> bool:
        """Handle DeleteGroups too, because it must first delete the state of the partitions (states.py)."""
        return super().handles(command) or command is DeleteGroup

    def validate_offset_commit(
        self, _turn: DecisionContext, _command: CommitOffsets, _image: ClusterImage
    ) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def on_topics_deleted(self, topic_ids: Collection[bytes]) -> Iterator[PartRecord]:
        """Drop the topics from `states`. The share coordinator deletes their state by itself."""

        def without_deleted(rows: Mapping[bytes, Value]) -> Mapping[bytes, Value]:
            return {topic_id: each for topic_id, each in rows.items() if topic_id not in topic_ids}

        initializing, initialized, deleting = self.states
        remaining = without_deleted(initializing), without_deleted(initialized), without_deleted(deleting)
        if remaining != self.states:
            yield PartRecord(SHARE, STATES, self.group_id, "", StatePartitionMetadata(*remaining))


Draft = GroupDraft[ShareGroup, Volatile, ShareRules, ShareSettings]
