"""The state of a share group (KIP-932). Kafka counterpart: ShareGroup.

A share group has no committed offsets. The share coordinator stores its progress per partition (core/share_state).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.commands import CommitOffsets, DeleteGroup
from pykbroker.core.groups.group_types import SHARE
from pykbroker.core.groups.membership import NOTHING, GroupDraft, GroupEpoch, GroupReader, GroupState
from pykbroker.core.groups.records import PartRecord
from pykbroker.core.groups.share.records import STATES, Share, StateMap
from pykbroker.core.groups.subscribers import Assignment, SubscribedGroup, Subscriber
from pykbroker.core.groups.turn import Turn
from pykbroker.partition_ids import TopicIdPartition
from wire.errors import ErrorCode


class Places(NamedTuple):
    """The sorted assignable partitions of a subscription. `states` and `topics` are the cache key."""

    states: StateMap | None = None
    topics: tuple[str, ...] = ()
    all: Sequence[TopicIdPartition] = ()


class Volatile(NamedTuple):
    """The state of a share group that is not stored.

    Attributes:
        image: The metadata image that the group epoch reflects.
        requested_ms: When initialization was last requested, by topic ID.
        checked_states: The last `states` whose partitions were all found in the target assignment.
    """

    image: ClusterImage | None = None
    asked_ms: Mapping[bytes, int] = NOTHING
    checked: StateMap | None = None
    places: Places = Places()


class ShareGroup(SubscribedGroup[Assignment, Share]):
    group_type = SHARE
    keeps_offsets = False
    first_epoch = GroupEpoch(0)
    no_target = NOTHING
    no_current = Share()

    def __init__(self, group_id: str, volatile: Volatile) -> None:
        super().__init__(group_id, volatile)
        self.states = StateMap()

    def apply_other(self, _part: str, _name: str, stored: Any) -> None:
        self.states = stored or StateMap()

    def other_parts(self) -> Iterator[tuple[str, Any]]:
        yield STATES, ("",)

    @property
    def state(self) -> GroupState:
        """The state is Stable or Empty, because members never revoke partitions."""
        return GroupState.STABLE if self.members else GroupState.EMPTY

    def takes(self, command: type) -> bool:
        """Handle DeleteGroups too, because it must first delete the state of the partitions (states.py)."""
        return super().takes(command) or command is DeleteGroup

    def commit_error(self, _turn: Turn, _command: CommitOffsets, _image: ClusterImage) -> ErrorCode:
        return ErrorCode.GROUP_ID_NOT_FOUND

    def forget_topics(self, topic_ids: Collection[bytes]) -> Iterator[PartRecord]:
        """Drop the topics from `states`. The share coordinator deletes their state by itself."""
        remaining: Any = [
            {topic_id: each for topic_id, each in rows.items() if topic_id not in topic_ids}
            for rows in self.states
        ]
        if remaining != list(self.states):
            yield PartRecord(SHARE, STATES, self.group_id, "", StateMap(*remaining))


Draft = GroupDraft[ShareGroup]
Sharer = GroupReader[Subscriber, Share]
