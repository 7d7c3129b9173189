"""Members of groups that use the consumer protocol (KIP-848), which join and reconcile through heartbeats.

member = Consumer(kafka, kafka.group(), topic)
member.join()
assert member.settle() == {topic.id: [0, 1]}
"""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.brokers import Topic, eventually
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.needs import Feature, Setting
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, TopicPartitions

CONSUMER_GROUPS = (Feature("group.version"),)  # Kafka 3.9 advertises the APIs even when they are disabled.
MIGRATION = (*CONSUMER_GROUPS, Setting("group.consumer.migration.policy", one_of=("bidirectional",)))

# Member epochs
JOIN = 0
LEAVE = -1
LEAVE_STATIC = -2


Partitions = dict[bytes, list[int]]


def partitions_of(assignment: Any) -> Partitions:
    return {bytes(row.topic_id): sorted(row.partitions) for row in assignment.topic_partitions}


class Consumer:
    """A group member. `owned` holds the partitions that it reports as its own."""

    def __init__(
        self,
        kafka: Kafka,
        group: str,
        *topics: Topic,
        instance: str | None = None,
        id: str | None = None,
        **fields: Any,
    ) -> None:
        self.kafka = kafka
        self.group = group
        self.instance = instance
        self.id = kafka.name("member") if id is None else id
        self.fields = {
            "rebalance_timeout_ms": 30_000,
            "subscribed_topic_names": [topic.name for topic in topics] if topics else None,
            "instance_id": instance,
        } | fields
        self.epoch = JOIN
        self.owned: Partitions = {}
        self.interval_ms = 0

    def heartbeat(self, **changes: Any) -> Any:
        """Send a minimal heartbeat with `changes`, and apply the response if it succeeds."""
        fields = {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch} | changes
        response = self.kafka.request(ConsumerGroupHeartbeatRequest(**fields))
        if response.error_code == 0 and response.member_epoch >= 0:
            self.id = response.member_id
            self.epoch = response.member_epoch
            self.interval_ms = response.heartbeat_interval_ms
            if response.assignment is not None:
                self.owned = partitions_of(response.assignment)
        return response

    def full_heartbeat(self, **changes: Any) -> Any:
        return self.heartbeat(**self.fields | {"topic_partitions": owned_rows(self.owned)} | changes)

    def join(self, **changes: Any) -> Any:
        self.epoch = JOIN
        self.owned = {}
        return self.full_heartbeat(**changes)

    def settle(self, until: Partitions | None = None, epoch: int = 1) -> Partitions:
        """Send heartbeats until the member has reached `epoch` and owns `until`, or by default a stable assignment."""

        def beat() -> Any:
            before = self.owned
            assert self.full_heartbeat().error_code == 0
            return self.epoch >= epoch and self.owned == (before if until is None else until)

        eventually(beat)
        return self.owned

    def leave(self, epoch: int = LEAVE) -> Any:
        return self.heartbeat(member_epoch=epoch, instance_id=self.instance)


def owned_rows(owned: Partitions) -> list[Any]:
    return [TopicPartitions(topic_id=topic_id, partitions=list(rows)) for topic_id, rows in owned.items()]


@setup_step("join a consumer group")
def joined(kafka: Kafka, *topics: Topic, group: str | None = None, **options: Any) -> Consumer:
    """Return the only member of a new group, once it owns all partitions of its topics."""
    member = Consumer(kafka, group or kafka.group(), *topics, **options)
    assert member.join().error_code == 0
    member.settle({topic.id: list(range(topic.partitions)) for topic in topics})
    return member


def described(kafka: Kafka, group: str) -> Any:
    (row,) = kafka.request(ConsumerGroupDescribeRequest(group_ids=[group])).groups
    return row
