"""Members of consumer, classic, share and streams groups with one interface, for the membership models."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any

from pykbroker_conformance.frame import (
    Kafka,
    Topic,
)
from pykbroker_conformance.frame.consumer_groups import Consumer, owned_rows
from pykbroker_conformance.frame.consumer_protocol import assigned_partitions, cooperative_subscription
from pykbroker_conformance.frame.groups import Member
from pykbroker_conformance.frame.histories import expect
from pykbroker_conformance.frame.share_groups import ShareMember
from pykbroker_conformance.frame.streams_groups import StreamsMember
from wire.errors import ErrorCode

Partitions = set[tuple[str, int]]
"""Topic names and partition numbers. A streams task has the name of its source topic."""


def flatten(by_topic: dict[str, list[int]]) -> Partitions:
    return {(name, index) for name, indexes in by_topic.items() for index in indexes}


class GroupClient(ABC):
    """A member. `in_use` has its partitions, and the revoked ones that it has not yet reported as released."""

    api: str
    member: Any

    def __init__(self, topics: list[Topic]) -> None:
        self.topics = topics
        self.in_use: Partitions = set()

    @property
    @abstractmethod
    def assigned(self) -> Partitions: ...

    @property
    def epoch(self) -> int:
        return int(self.member.epoch)

    @abstractmethod
    def report(self) -> None:
        """Release the revoked partitions, and send the subscription and the remaining partitions."""

    def join(self) -> None:
        self._check(self.member.join().error_code)

    def keep_alive(self) -> None:
        self._check(self.member.heartbeat().error_code)

    def leave(self) -> None:
        self._check(self.member.leave().error_code)

    def _check(self, code: int, api: str = "") -> None:
        expect(api or self.api, "the error", ErrorCode(code).name, "NONE")
        self.in_use |= self.assigned


class SubscribingClient(GroupClient):
    """A member that sends its topic names when they change, and receives topic IDs."""

    def __init__(self, member: Consumer | ShareMember, topics: list[Topic]) -> None:
        super().__init__(topics)
        self.member = member
        self._sent_topics = topics
        self._names = {topic.id: topic.name for topic in topics}

    def _by_name(self, by_id: dict[bytes, list[int]]) -> Partitions:
        return flatten({self._names.get(key, key.hex()): indexes for key, indexes in by_id.items()})

    def _report(self, **fields: Any) -> None:
        if self.topics != self._sent_topics:
            fields["subscribed_topic_names"] = [topic.name for topic in self.topics]
            self._names.update({topic.id: topic.name for topic in self.topics})
            self._sent_topics = self.topics
        self.in_use = self.assigned
        self._check(self.member.heartbeat(**fields).error_code)


class ConsumerClient(SubscribingClient):
    api = "ConsumerGroupHeartbeat"

    @property
    def assigned(self) -> Partitions:
        return self._by_name(self.member.owned)

    def report(self) -> None:
        self._report(topic_partitions=owned_rows(self.member.owned), instance_id=self.member.instance)


class ShareClient(SubscribingClient):
    api = "ShareGroupHeartbeat"

    @property
    def assigned(self) -> Partitions:
        return self._by_name(self.member.assigned)

    def report(self) -> None:
        self._report()


class StreamsClient(GroupClient):
    api = "StreamsGroupHeartbeat"

    def __init__(self, member: StreamsMember, topics: list[Topic]) -> None:
        super().__init__(topics)
        self.member = member

    @property
    def assigned(self) -> Partitions:
        return flatten(self.member.active)

    def report(self) -> None:
        self.in_use = self.assigned
        self._check(self.member.run().error_code)


class ClassicClient(GroupClient):
    """A cooperative classic consumer in a consumer group, where JoinGroup and SyncGroup do not wait for others."""

    api = "SyncGroup"

    def __init__(self, kafka: Kafka, group: str, topics: list[Topic], instance: str | None = None) -> None:
        super().__init__(topics)
        self.member = Member(
            kafka, group, instance=instance, session_timeout_ms=60_000, rebalance_timeout_ms=60_000
        )
        self._kafka = kafka
        self._owned: dict[str, list[int]] = {}
        self._sent_topics = topics

    @property
    def assigned(self) -> Partitions:
        return flatten(self._owned)

    @property
    def epoch(self) -> int:
        return int(self.member.generation)

    def join(self) -> None:
        self._sent_topics = self.topics
        self.in_use = self.assigned
        names = [topic.name for topic in self.topics]
        self.member.protocols = {"cooperative-sticky": cooperative_subscription(names, self._owned)}
        # The coordinator may have moved since the last join.
        with self._kafka.connection(about=self.member.leave_request()) as self.member.connection:
            self._check(self.member.join().error_code, "JoinGroup")
            response = self.member.sync()
        if response.error_code == 0:
            self._owned = assigned_partitions(response.assignment)
        if response.error_code != ErrorCode.REBALANCE_IN_PROGRESS:
            self._check(response.error_code)

    def report(self) -> None:
        if self._must_rejoin() or self.topics != self._sent_topics:
            self.join()

    def keep_alive(self) -> None:
        self._must_rejoin()

    def _must_rejoin(self) -> bool:
        code = self._kafka.request(self.member.heartbeat_request()).error_code
        if code == ErrorCode.REBALANCE_IN_PROGRESS:
            return True
        self._check(code, "Heartbeat")
        return False

    def leave(self) -> None:
        self._check(self._kafka.request(self.member.leave_request()).error_code, "LeaveGroup")
