"""The state of a consumer group (KIP-848). Kafka counterpart: ConsumerGroup."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.commands import CommitOffsets, Heartbeat, Join, Leave, Sync, ValidateOffsetFetch
from pykbroker.core.groups.consumer.records import (
    PARTITION_METADATA,
    PATTERN,
    CurrentAssignment,
    MatchedTopics,
)
from pykbroker.core.groups.consumer.rules import ConsumerRules, ConsumerSettings
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.group_types import CONSUMER
from pykbroker.core.groups.membership import GroupDraft, GroupMember, set_or_delete
from pykbroker.core.groups.part_formats import EMPTY_MAP, Assignment, Subscriber
from pykbroker.core.groups.subscribers import SubscribedGroup, adjust_count
from wire.errors import ErrorCode

OWNER_CHUNK_SIZE = 32  # The owner index is copied on write in chunks of this many partitions.

Consumer = GroupMember[Subscriber, CurrentAssignment]


class VolatileState(NamedTuple):
    """The state of a consumer group that is not stored.

    Attributes:
        image: The metadata image that the group epoch reflects.
        matched_image: The image against which the regular expressions were last matched.
        is_matching: A `MatchTopics` effect is in flight.
        rejoining_ids: The classic members that must rejoin and whose rebalance timeout is running.
        revoking_ids: The members that must revoke all of their partitions at their next heartbeat (`RevokeAll`).
    """

    image: ClusterImage | None = None
    matched_image: ClusterImage | None = None
    is_matching: bool = False
    rejoining_ids: frozenset[str] = frozenset()
    revoking_ids: frozenset[str] = frozenset()


class ConsumerGroup(SubscribedGroup[CurrentAssignment, VolatileState]):
    """A consumer group. `patterns`, `assignors` and `protocol_counts` count the members that use each value."""

    group_type = CONSUMER
    no_current = CurrentAssignment()

    def __init__(self, group_id: str, volatile: VolatileState) -> None:
        super().__init__(group_id, volatile)
        self.matched: dict[str, MatchedTopics] = {}
        self.has_partition_metadata = False
        self._owners: dict[tuple[bytes, int], dict[int, str]] = {}  # Keyed by topic ID and chunk.
        self.patterns: dict[str, int] = {}
        self.assignors: dict[str, int] = {}
        self.protocol_counts: dict[str, int] = {}
        self.classic_count = 0

    # --- records -----------------------------------------------------------------------------------------------------

    def apply_extra_part(self, part: str, name: str, stored: MatchedTopics | bool | None) -> None:
        if part == PATTERN:
            assert not isinstance(stored, bool)
            set_or_delete(self.matched, name, stored)
        else:
            self.has_partition_metadata = stored is not None

    def extra_parts(self) -> Iterator[tuple[str, Iterable[str]]]:
        yield PATTERN, self.matched
        if self.has_partition_metadata:
            yield PARTITION_METADATA, ("",)

    def count_member(self, metadata: Subscriber, step: int) -> None:
        super().count_member(metadata, step)
        if metadata.pattern:
            adjust_count(self.patterns, metadata.pattern, step)
        if metadata.assignor is not None:
            adjust_count(self.assignors, metadata.assignor, step)
        if metadata.classic is not None:
            self.classic_count += step
            for protocol in metadata.classic.protocols:
                adjust_count(self.protocol_counts, protocol.name, step)

    def on_member_changed(self, member_id: str, old: Consumer | None, new: Consumer | None) -> None:
        """Update the owner index. If the records of two members claim a partition, the later one owns it."""
        super().on_member_changed(member_id, old, new)
        before, after = (self.no_current if each is None else each.current for each in (old, new))
        if before.assigned is after.assigned and before.revoking is after.revoking:
            return
        owners = self._owners
        owned_now = set(all_partitions(after))
        copied: set[tuple[bytes, int]] = set()  # The chunks that this call has copied.

        def writable_chunk(topic_id: bytes, partition: int) -> dict[int, str]:
            chunk = topic_id, partition // OWNER_CHUNK_SIZE
            if chunk not in copied:
                copied.add(chunk)
                owners[chunk] = dict(owners.get(chunk, EMPTY_MAP))
            return owners[chunk]

        for key in all_partitions(before):
            if key not in owned_now and self.owner(*key) == member_id:
                del writable_chunk(*key)[key[1]]
        for key in owned_now:
            if self.owner(*key) != member_id:
                writable_chunk(*key)[key[1]] = member_id
        for chunk in copied:
            if not owners[chunk]:
                del owners[chunk]

    # --- queries -----------------------------------------------------------------------------------------------------

    def owner(self, topic_id: bytes, partition: int) -> str | None:
        """Return the member that has the partition assigned or pending revocation."""
        return self._owners.get((topic_id, partition // OWNER_CHUNK_SIZE), EMPTY_MAP).get(partition)

    def handles(self, command: type) -> bool:
        """Handle classic protocol requests too, as long as the group has members."""
        return super().handles(command) or (bool(self.members) and command in (Join, Sync, Heartbeat, Leave))

    def owns_only_assigned(self, current: CurrentAssignment, owned: Assignment | None) -> bool:
        return owned is not None and all(
            partitions <= current.assigned.get(topic_id, EMPTY_MAP).keys()
            for topic_id, partitions in owned.items()
        )

    def is_replaceable(self, member: Consumer) -> bool:
        return member.metadata.classic is not None or super().is_replaceable(member)

    def subscribed_topics(self) -> set[str]:
        return super().subscribed_topics().union(*map(self.topics_of_pattern, self.patterns))

    def subscription_key(self) -> tuple[object, ...]:
        return (*super().subscription_key(), self.patterns.keys(), self.matched)

    def topics_of(self, metadata: Subscriber) -> Iterable[str]:
        if not metadata.pattern:
            return metadata.topics
        return self.topics_of_pattern(metadata.pattern).union(metadata.topics)

    def topics_of_pattern(self, pattern: str) -> frozenset[str]:
        matched = self.matched.get(pattern)
        return frozenset() if matched is None else matched.topics

    def preferred_assignor(self, default: str) -> str:
        """Return the assignor that most members request. The earliest one wins a tie."""
        return max(self.assignors, key=self.assignors.__getitem__, default=default)

    def is_subscribed_to(self, topic: str) -> bool:
        return super().is_subscribed_to(topic) or any(
            topic in self.topics_of_pattern(pattern) for pattern in self.patterns
        )

    # --- offsets -----------------------------------------------------------------------------------------------------

    def validate_offset_commit(
        self, _turn: DecisionContext, command: CommitOffsets, image: ClusterImage
    ) -> ErrorCode:
        epoch = command.generation
        if epoch < 0 and (not self.members or command.is_anonymous_transactional):
            return ErrorCode.NONE
        member = self.members.get(command.member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        metadata, current = member
        if metadata.classic is None and not command.supports_member_epochs:
            return ErrorCode.UNSUPPORTED_VERSION
        if epoch == current.epoch:
            return ErrorCode.NONE
        if 0 <= epoch < current.epoch and has_owned_since_epoch(current, command, image):
            return ErrorCode.NONE
        return ErrorCode.STALE_MEMBER_EPOCH if metadata.classic is None else ErrorCode.ILLEGAL_GENERATION

    def validate_offset_fetch(self, command: ValidateOffsetFetch) -> ErrorCode:
        member = self.members.get(command.member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if command.epoch == member.current.epoch:
            return ErrorCode.NONE
        is_classic = member.metadata.classic is not None
        return ErrorCode.ILLEGAL_GENERATION if is_classic else ErrorCode.STALE_MEMBER_EPOCH


def has_owned_since_epoch(current: CurrentAssignment, command: CommitOffsets, image: ClusterImage) -> bool:
    """Return whether the member has owned all committed partitions since the stale epoch in its request (KIP-1251)."""
    for offset in command.offsets:
        topic = image.topics.get(offset.topic)
        if topic is None:
            return False
        for held in (current.assigned, current.revoking):
            since = held.get(topic.topic_id, EMPTY_MAP).get(offset.partition)
            if since is not None and since <= command.generation:
                break
        else:
            return False
    return True


def all_partitions(current: CurrentAssignment) -> Iterator[tuple[bytes, int]]:
    """Yield the partitions that are assigned or pending revocation."""
    for held in (current.assigned, current.revoking):
        for topic_id, partitions in held.items():
            for partition in partitions:
                yield topic_id, partition


Draft = GroupDraft[ConsumerGroup, VolatileState, ConsumerRules, ConsumerSettings]


def delete_unused_patterns(draft: Draft, patterns: Iterable[str]) -> None:
    """Delete the resolved topics of those expressions that no member uses any more."""
    for pattern in patterns:
        if pattern in draft.group.matched and pattern not in draft.group.patterns:
            draft.write(PATTERN, None, pattern)
