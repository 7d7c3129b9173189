"""Groups whose members subscribe to topics: consumer and share groups.

A hash of the topics that a group reads (their ids, numbers of partitions, and the racks of their replicas) is kept beside
its epoch, so that a new coordinator sees whether something has changed since.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from hashlib import blake2b
from typing import Any, NamedTuple, Protocol, TypeVar

from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.groups.commands import JoinProtocol, PartitionsResult
from pykbroker.core.groups.membership import (
    Current,
    GroupDraft,
    GroupReader,
    MemberGroup,
    Target,
)

HASH_BYTES = 8  # an int64

Assignment = Mapping[bytes, frozenset[int]]
"""Topic id -> partitions."""
Name = TypeVar("Name")


class ClassicJoin(NamedTuple):
    """Of a member that speaks the classic protocol."""

    session_timeout_ms: int
    protocols: tuple[JoinProtocol, ...]


class Subscriber(NamedTuple):
    """What a member says of itself. topics: sorted. pattern: a regular expression, "" for none. Members of share groups have
    no more than a rack, a client and topics.
    """

    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()
    pattern: str = ""
    rebalance_timeout_ms: int = -1
    assignor: str | None = None
    classic: ClassicJoin | None = None


class Told(Protocol):
    """Of a heartbeat; None is for what has not changed."""

    @property
    def epoch(self) -> int: ...
    @property
    def rack_id(self) -> str | None: ...
    @property
    def client_id(self) -> str: ...
    @property
    def client_host(self) -> str: ...
    @property
    def topics(self) -> Any: ...


def updated(old: Subscriber, command: Told) -> Subscriber:
    """What the member says now, and what it said before of the rest."""
    return old._replace(
        rack_id=old.rack_id if command.rack_id is None else command.rack_id,
        client_id=command.client_id,
        client_host=command.client_host,
        topics=old.topics if command.topics is None else tuple(sorted(set(command.topics))),
    )


class SubscribedGroup(MemberGroup[Subscriber, Target, Current]):
    """subscriptions: how many members have each."""

    no_metadata = Subscriber()

    def __init__(self, group_id: str, volatile: Any) -> None:
        super().__init__(group_id, volatile)
        self.subscriptions: dict[tuple[str, ...], int] = {}

    def member_changed(
        self,
        member_id: str,
        old: GroupReader[Subscriber, Current] | None,
        new: GroupReader[Subscriber, Current] | None,
    ) -> None:
        if old is None or new is None or old.metadata is not new.metadata:
            for member, step in ((old, -1), (new, 1)):
                if member is not None:
                    self.count(member.metadata, step)

    def count(self, metadata: Subscriber, step: int) -> None:
        count(self.subscriptions, metadata.topics, step)

    def topics_of(self, metadata: Subscriber) -> Iterable[str]:
        """What a member reads."""
        return metadata.topics

    def subscribed_topics(self) -> set[str]:
        """What any member reads."""
        return {topic for names in self.subscriptions for topic in names}

    def wanted(self) -> tuple[Any, ...]:
        """From what that follows, to be compared with what it was before."""
        return (self.subscriptions.keys(),)

    def is_subscribed_to(self, topic: str) -> bool:
        return any(topic in names for names in self.subscriptions)


def count(counts: dict[Name, int], name: Name, step: int) -> None:
    number = counts.get(name, 0) + step
    if number:
        counts[name] = number
    else:
        del counts[name]


# --- the group's epoch ------------------------------------------------------------------------------------------------


def renew_epoch(draft: GroupDraft[Any], has_changed: bool) -> None:
    """has_changed: what members want. The next epoch begins for that reason, or because of the topics. Raises: Later."""
    group, image, seen = draft.group, draft.image, draft.volatile.image
    metadata_hash = group.epoch.metadata_hash
    has_other_topics = seen is None or seen.topics is not image.topics or seen.brokers is not image.brokers
    if has_other_topics or group.wanted() != draft.before.wanted():
        topics = group.subscribed_topics()
        draft.looks_at(len(topics))
        metadata_hash = hash_of(image, topics)
    if seen is not image:
        draft.note(image=image)
    if has_changed or metadata_hash != group.epoch.metadata_hash:
        draft.begin_epoch(metadata_hash=metadata_hash)


def fence(draft: GroupDraft[Any], member_id: str) -> None:
    """The member is out. The others get what it had with the next target assignment. Raises: Later."""
    draft.remove(member_id)
    renew_epoch(draft, has_changed=True)


def hash_of(image: ClusterImage, topics: Iterable[str]) -> int:
    """0 if none of them exists."""
    found = sorted(topic for topic in topics if topic in image.topics)
    if not found:
        return 0
    racks = {broker.id: broker.rack for broker in image.brokers.values() if broker.rack is not None}
    digest = blake2b(digest_size=HASH_BYTES)
    for name in found:
        topic = image.topics[name]
        digest.update(topic.topic_id + len(topic.partitions).to_bytes(4, "big"))
        if racks:
            digest.update(racks_of(topic, racks))
    return int.from_bytes(digest.digest(), "big", signed=True) or 1


def racks_of(topic: TopicImage, racks: dict[int, str]) -> bytes:
    rows = (
        sorted({racks[replica] for replica in each.replicas if replica in racks}) for each in topic.partitions
    )
    return repr(list(rows)).encode()


# --- partitions -------------------------------------------------------------------------------------------------------


class ReadTopics:
    """Ids of the topics that a member reads. To ask about few takes little, however many there are."""

    def __init__(self, draft: GroupDraft[Any], metadata: Subscriber) -> None:
        self._names = frozenset(draft.group.topics_of(metadata))
        self._name_of = draft.image.topic_names.get

    def __contains__(self, topic_id: Any) -> bool:
        return self._name_of(topic_id) in self._names


class TopicIds:
    """What members read, of what exists. Most members of a group read the same, which is looked for once.

    sizes: partitions of each topic that was asked for.
    """

    def __init__(self, draft: GroupDraft[Any]) -> None:
        self._group, self._existing = draft.group, draft.image.topics
        self._found: dict[tuple[tuple[str, ...], str], frozenset[bytes]] = {}
        self.sizes: dict[bytes, int] = {}

    def of(self, member_id: str) -> frozenset[bytes]:
        metadata: Subscriber = self._group.members[member_id].metadata
        key = metadata.topics, metadata.pattern
        found = self._found.get(key)
        if found is None:
            names = self._group.topics_of(metadata)
            topics = [self._existing[name] for name in names if name in self._existing]
            self.sizes.update((topic.topic_id, len(topic.partitions)) for topic in topics)
            found = self._found[key] = frozenset(topic.topic_id for topic in topics)
        return found

    def readers(self) -> int:
        """How many an assignor looks at: each member once if all read the same, and else once for each of its topics."""
        wanted = [self.of(member_id) for member_id in self._group.members]
        return len(wanted) if len(set(wanted)) <= 1 else sum(map(len, wanted))


def heard(
    draft: GroupDraft[Any], member_id: str, current: Any, before: Any, is_whole: bool
) -> PartitionsResult:
    """What a member hears that has `current` now, and had `before`. is_whole: also of what has not changed."""
    return PartitionsResult(
        member_id=member_id,
        epoch=current.epoch,
        heartbeat_interval_ms=draft.settings.heartbeat_interval_ms,
        assignment=current.assigned if is_whole or current.assigned != before.assigned else None,
    )
