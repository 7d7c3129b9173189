"""The logic shared by consumer and share groups, whose members subscribe to topics.

The *metadata hash* covers the IDs, partition counts and replica racks of the subscribed topics. It is stored with the
group epoch, so that a new coordinator can detect changes (KIP-1101).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from itertools import groupby
from typing import Protocol, TypeVar

from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.consumer.records import CurrentAssignment
from pykbroker.core.groups.membership import Current, DraftOf, GroupMember, ModernGroup, VolatileT
from pykbroker.core.groups.part_formats import EMPTY_MAP, Assignment, GroupEpoch, Subscriber
from pykbroker.core.groups.share.records import ShareAssignment

HASH_BYTES = 8  # The size of an int64.
NAMES_PER_SORT = 10_000  # One call of `sorted` holds the GIL, for about 2 ms with this many.

Name = TypeVar("Name")


class SubscriberHeartbeat(Protocol):
    """The heartbeat fields that consumer and share groups have in common. None means unchanged."""

    @property
    def epoch(self) -> int: ...
    @property
    def rack_id(self) -> str | None: ...
    @property
    def client_id(self) -> str: ...
    @property
    def client_host(self) -> str: ...
    @property
    def topics(self) -> Sequence[str] | None: ...


def updated_subscriber(old: Subscriber, command: SubscriberHeartbeat) -> Subscriber:
    """Merge the fields of a heartbeat into the member's metadata."""
    return old._replace(
        rack_id=old.rack_id if command.rack_id is None else command.rack_id,
        client_id=command.client_id,
        client_host=command.client_host,
        topics=old.topics if command.topics is None else sorted_unique(command.topics),
    )


def sorted_unique(names: Sequence[str]) -> tuple[str, ...]:
    slices = [sorted(names[at : at + NAMES_PER_SORT]) for at in range(0, len(names), NAMES_PER_SORT)]
    return tuple(name for name, _ in groupby(heapq.merge(*slices)))


class SubscribedGroup(ModernGroup[Subscriber, Assignment, Current, VolatileT]):
    """A group whose members subscribe to topics. `subscriptions` counts the members with each topic list."""

    epoch: GroupEpoch
    no_metadata = Subscriber()
    no_target = EMPTY_MAP

    def __init__(self, group_id: str, volatile: VolatileT) -> None:
        super().__init__(group_id, volatile)
        self.subscriptions: dict[tuple[str, ...], int] = {}

    def on_member_changed(
        self,
        member_id: str,
        old: GroupMember[Subscriber, Current] | None,
        new: GroupMember[Subscriber, Current] | None,
    ) -> None:
        if old is None or new is None or old.metadata is not new.metadata:
            for member, step in ((old, -1), (new, 1)):
                if member is not None:
                    self.count_member(member.metadata, step)

    def count_member(self, metadata: Subscriber, step: int) -> None:
        adjust_count(self.subscriptions, metadata.topics, step)

    def topics_of(self, metadata: Subscriber) -> Iterable[str]:
        """Return the topics that a member subscribes to."""
        return metadata.topics

    def subscribed_topics(self) -> set[str]:
        return {topic for names in self.subscriptions for topic in names}

    def subscription_key(self) -> tuple[object, ...]:
        """Return a cheap value that changes whenever `subscribed_topics` may have changed."""
        return (self.subscriptions.keys(),)

    def consumed_topics(self) -> set[str]:
        return self.subscribed_topics()

    def is_subscribed_to(self, topic: str) -> bool:
        return any(topic in names for names in self.subscriptions)


SubscribedDraft = DraftOf[SubscribedGroup[Current, VolatileT], VolatileT]


def adjust_count(counts: dict[Name, int], name: Name, step: int) -> None:
    number = counts.get(name, 0) + step
    if number:
        counts[name] = number
    else:
        del counts[name]


# --- the group epoch --------------------------------------------------------------------------------------------------


def maybe_bump_epoch(draft: SubscribedDraft[Current, VolatileT], has_changed: bool) -> None:
    """Bump the group epoch if the caller reports a change, or if the metadata hash has changed."""
    group = draft.group
    image = draft.image
    last_image = draft.volatile.image
    metadata_hash = group.epoch.metadata_hash
    has_new_metadata = (
        last_image is None or last_image.topics is not image.topics or last_image.brokers is not image.brokers
    )
    if has_new_metadata or group.subscription_key() != draft.before.subscription_key():
        topics = group.subscribed_topics()
        draft.offload_if_large(len(topics))
        metadata_hash = compute_metadata_hash(image, topics)
    if last_image is not image:
        draft.update_volatile(image=image)
    if has_changed or metadata_hash != group.epoch.metadata_hash:
        draft.bump_epoch(metadata_hash=metadata_hash)


def fence_member(draft: SubscribedDraft[Current, VolatileT], member_id: str) -> None:
    """Remove the member. The next target assignment redistributes its partitions."""
    draft.remove(member_id)
    maybe_bump_epoch(draft, has_changed=True)


def compute_metadata_hash(image: ClusterImage, topics: Iterable[str]) -> int:
    """Return the metadata hash of the topics, or 0 if none of them exists."""
    existing = sorted(topic for topic in topics if topic in image.topics)
    if not existing:
        return 0
    racks = {broker.id: broker.rack for broker in image.brokers.values() if broker.rack is not None}
    digest = blake2b(digest_size=HASH_BYTES)
    for name in existing:
        topic = image.topics[name]
        digest.update(topic.topic_id + len(topic.partitions).to_bytes(4, "big"))
        if racks:
            digest.update(encode_racks(topic, racks))
    return int.from_bytes(digest.digest(), "big", signed=True) or 1


def encode_racks(topic: TopicImage, racks: dict[int, str]) -> bytes:
    rows = (
        sorted({racks[replica] for replica in each.replicas if replica in racks}) for each in topic.partitions
    )
    return repr(list(rows)).encode()


# --- partitions -------------------------------------------------------------------------------------------------------


class SubscribedTopicIds:
    """The IDs of a member's subscribed topics. They are resolved lazily, so a few lookups are cheap."""

    def __init__(self, draft: SubscribedDraft[Current, VolatileT], metadata: Subscriber) -> None:
        self._names = frozenset(draft.group.topics_of(metadata))
        self._name_of = draft.image.topic_names.get

    def __contains__(self, topic_id: object) -> bool:
        return isinstance(topic_id, bytes) and self._name_of(topic_id) in self._names


class SubscriptionResolver:
    """Resolves subscriptions to the IDs of existing topics, with a cache because most members have the same one.

    `sizes` collects the partition count of each resolved topic.
    """

    def __init__(self, draft: SubscribedDraft[Current, VolatileT]) -> None:
        self._group = draft.group
        self._existing = draft.image.topics
        self._cache: dict[tuple[tuple[str, ...], str], frozenset[bytes]] = {}
        self.sizes: dict[bytes, int] = {}

    def topic_ids_of(self, member_id: str) -> frozenset[bytes]:
        metadata = self._group.members[member_id].metadata
        key = metadata.topics, metadata.pattern
        topic_ids = self._cache.get(key)
        if topic_ids is None:
            names = self._group.topics_of(metadata)
            topics = [self._existing[name] for name in names if name in self._existing]
            self.sizes.update((topic.topic_id, len(topic.partitions)) for topic in topics)
            topic_ids = self._cache[key] = frozenset(topic.topic_id for topic in topics)
        return topic_ids

    def assignor_cost(self) -> int:
        """Estimate the assignor's work: one unit per member if all subscribe alike, otherwise one per member and topic."""
        subscriptions = [self.topic_ids_of(member_id) for member_id in self._group.members]
        return len(subscriptions) if len(set(subscriptions)) <= 1 else sum(map(len, subscriptions))


def heartbeat_result(
    draft: SubscribedDraft[Current, VolatileT],
    member_id: str,
    current: CurrentAssignment | ShareAssignment,
    before: CurrentAssignment | ShareAssignment,
    is_full_request: bool,
) -> GroupHeartbeatResult:
    """Build a heartbeat response. It includes the assignment if that has changed or the request was a full one."""
    return GroupHeartbeatResult(
        member_id=member_id,
        epoch=current.epoch,
        heartbeat_interval_ms=draft.settings.heartbeat_interval_ms,
        assignment=current.assigned if is_full_request or current.assigned != before.assigned else None,
    )
