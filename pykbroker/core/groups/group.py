"""The interfaces through which machine.py and offsets.py use every group type.

A `Group` holds the state of one group. A `GroupManager` decides the commands for all groups of one type, and changes
durable state only through records. Kafka counterparts: Group, GroupMetadataManager.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import Enum
from typing import ClassVar

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Ticket
from pykbroker.core.groups.commands import CommandForGroup, CommitOffsets, ValidateOffsetFetch
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.records import GroupRecord, PartRecord, Record
from pykbroker.core.groups.rules import GroupRules
from wire.errors import ErrorCode


class Group(ABC):
    """A group of any type. If `keeps_offsets` is set, the group commits offsets and expires with them."""

    group_type: ClassVar[str]
    keeps_offsets: ClassVar[bool] = True
    group_id: str
    members: Mapping[str, object]

    @property
    @abstractmethod
    def state(self) -> Enum:
        """The group's state, whose value is the name that clients see."""

    @property
    def protocol(self) -> str:
        """The protocol type that ListGroups reports."""
        return self.group_type

    @property
    def has_unknown_subscriptions(self) -> bool:
        """Whether the coordinator cannot know which topics the members consume."""
        return False

    @property
    def retention_start_ms(self) -> int:
        """The time from which offset retention counts, or -1 if it counts from each offset's commit."""
        return -1

    @property
    def is_discardable(self) -> bool:
        """Whether the group has no record, no members and no pending members, so that it needs no tombstone."""
        return False

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def can_expire(self) -> bool:
        """Whether the group has no members and expects none."""
        return self.is_empty

    def handles(self, _command: type) -> bool:
        """Return whether this group's manager handles the command, overriding the default routing."""
        return False

    @abstractmethod
    def validate_offset_commit(
        self, ctx: DecisionContext, command: CommitOffsets, image: ClusterImage
    ) -> ErrorCode:
        """Return the error that rejects the commit, or NONE."""

    def validate_offset_fetch(self, _command: ValidateOffsetFetch) -> ErrorCode:
        """Return the error that rejects the member's OffsetFetch, or NONE."""
        return ErrorCode.NONE

    @abstractmethod
    def is_subscribed_to(self, topic: str) -> bool: ...

    def consumed_topics(self) -> Collection[str]:
        """Return the topics that the members are known to subscribe to."""
        return ()

    def uses_offsets_of(self, topic: str) -> bool:
        """Return whether the topic's offsets are in use and must not expire."""
        return self.is_subscribed_to(topic)

    def on_topics_deleted(self, _topic_ids: Collection[bytes]) -> Iterable[Record]:
        """Return the records that remove the deleted topics from the group's state."""
        return ()

    @abstractmethod
    def tombstones(self) -> Iterator[Record]:
        """Yield the records that delete the group."""


class GroupTable:
    """The groups of one coordinator shard.

    Attributes:
        image: The current metadata image, or None before the first one arrives.
        is_loaded: The log has been replayed, so all further records come from this coordinator.
    """

    def __init__(self, rules: GroupRules) -> None:
        self.rules = rules
        self.by_id: dict[str, Group] = {}
        self.image: ClusterImage | None = None
        self.is_loaded = False


class GroupManager(ABC):
    """The logic for all groups of one type."""

    def __init__(self, directory: GroupTable) -> None:
        self.directory = directory

    @abstractmethod
    def decide(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket | None) -> None:
        """Decide a command that is routed to this type."""

    @abstractmethod
    def try_without_writing(self, ctx: DecisionContext, command: CommandForGroup, ticket: Ticket) -> bool:
        """Decide a heartbeat if it needs no record, effect or wait, and return whether it did.

        Otherwise no state has changed, and the caller must discard the decision.
        """

    @abstractmethod
    def replay(self, record: GroupRecord | PartRecord) -> Group | None:
        """Apply a record of this type, and return its group or None if there is none afterwards."""

    @abstractmethod
    def on_loaded(self, ctx: DecisionContext, group: Group) -> None:
        """Start the timers of a group after the coordinator has loaded it."""

    @abstractmethod
    def parked(self) -> Iterator[Ticket]:
        """Yield the tickets of the requests that await a response."""
