"""Models of the groups whose coordinator assigns the partitions (KIP-848, KIP-932 and KIP-1071).

The assignor is free in its choice, so the models check these invariants:

1. The group describes exactly its members, with the epochs that they received.
2. No two members use a partition at the same time, except in a share group.
3. If all members keep reporting, every subscribed partition is assigned, and only to subscribers.
4. Members with the same subscription then have nearly the same number of partitions.
"""

from __future__ import annotations

from abc import abstractmethod
from collections import Counter
from random import Random
from typing import Any

from pykbroker_conformance.cases.behaviour.histories.group_clients import (
    ClassicClient,
    ConsumerClient,
    GroupClient,
    Partitions,
    ShareClient,
    StreamsClient,
    flatten,
)
from pykbroker_conformance.frame import (
    Kafka,
    Topic,
    consumer_groups,
    eventually,
    make,
    share_groups,
    streams_groups,
)
from pykbroker_conformance.frame.group_settings import undelayed_group
from pykbroker_conformance.frame.histories import Model, Step, expect
from wire.messages.streams_group_heartbeat import Topology

ANCHOR = 0  # This member never leaves, so that the group keeps its type.
STATIC = 3  # This member has an instance ID.


def partitions_of(topics: list[Topic]) -> Partitions:
    return {(topic.name, index) for topic in topics for index in range(topic.partitions)}


class Membership(Model):
    describe_api: str
    max_imbalance = 1

    def __init__(self, kafka: Kafka, group: str) -> None:
        super().__init__(kafka)
        self.group = group
        self.topics = [kafka.topic(count, replicas=min(3, len(kafka.nodes))) for count in (3, 2)]
        self.clients: dict[int, GroupClient] = {}
        self.report(ANCHOR)

    @abstractmethod
    def new_client(self, member: int, topics: list[Topic]) -> GroupClient: ...

    @abstractmethod
    def described(self) -> Any: ...

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        member = {"member": rng.randrange(4)}
        steps = [
            Step("report", member),
            Step("keep_alive", member),
            Step("subscribe", member | {"topics": rng.choice(([0], [1], [0, 1]))}),
            Step("leave", {"member": rng.randint(1, 3)}),
            Step("restart_static_member", {}),
            Step("settle", {}),
        ]
        return rng.choices(steps, weights=(7, 3, 2, 2, 1, 2))[0]

    # --- steps

    def report(self, member: int) -> None:
        """Send a heartbeat that confirms the last assignment, or join the group."""
        if member in self.clients:
            self.clients[member].report()
        else:
            self.clients[member] = self.new_client(member, self.topics)
            self.clients[member].join()

    def keep_alive(self, member: int) -> None:
        if member in self.clients:
            self.clients[member].keep_alive()

    def subscribe(self, member: int, topics: list[int]) -> None:
        if member in self.clients:
            self.clients[member].topics = [self.topics[number] for number in topics]
        self.report(member)

    def leave(self, member: int) -> None:
        if member in self.clients:
            self.clients.pop(member).leave()

    def restart_static_member(self) -> None:
        self.leave(STATIC)
        self.report(STATIC)

    def settle(self) -> None:
        conflicts: Partitions = set()

        def has_settled() -> bool:
            for client in self.clients.values():
                client.report()
                conflicts.update(self.conflicts())
            self.check_assignment()
            return True

        eventually(has_settled, self.settle_timeout_s, every_s=0.002)
        self._expect("the set of partitions with two owners", conflicts, set())

    def finish(self) -> None:
        self.settle()
        for member in self.clients:
            self.subscribe(member, [0, 1])
        self.settle()

    # --- state

    def conflicts(self) -> Partitions:
        users = Counter(partition for client in self.clients.values() for partition in client.in_use)
        return {partition for partition, count in users.items() if count > 1}

    def check_state(self) -> None:
        self._expect("the set of partitions with two owners", self.conflicts(), set())
        epochs = {row.member_id: row.member_epoch for row in self.described().members}
        received = {client.member.id: client.epoch for client in self.clients.values()}
        expect(self.describe_api, "the epoch of", epochs, received)

    def check_assignment(self) -> None:
        clients = list(self.clients.values())
        group = self.described()
        expect(self.describe_api, "the state", group.group_state, "Stable")
        self._expect("the set of member epochs", {client.epoch for client in clients}, {group.group_epoch})
        shown = {row.member_id: self.partitions_in(row.assignment) for row in group.members}
        expect(
            self.describe_api,
            "the assignment of",
            shown,
            {client.member.id: client.assigned for client in clients},
        )
        subscribed = partitions_of([topic for client in clients for topic in client.topics])
        self._expect("the set of assigned partitions", set().union(*shown.values()), subscribed)
        for client in clients:
            unwanted = client.assigned - partitions_of(client.topics)
            self._expect("the set of partitions outside the subscription", unwanted, set())
        if all(client.topics == clients[0].topics for client in clients):
            sizes = [len(client.assigned) for client in clients]
            self._expect(f"whether {sizes} is balanced", max(sizes) - min(sizes) <= self.max_imbalance, True)

    def partitions_in(self, assignment: Any) -> Partitions:
        return flatten({row.topic_name: row.partitions for row in assignment.topic_partitions})

    def _expect(self, what: str, actual: object, expected: object) -> None:
        expect(self.clients[ANCHOR].api, what, actual, expected)

    def close(self) -> None:
        """Do nothing, because the cleanup removes groups with their members."""


class UniformConsumers(Membership):
    describe_api = "ConsumerGroupDescribe"
    assignor = "uniform"

    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka, undelayed_group(kafka, "consumer"))

    def new_client(self, member: int, topics: list[Topic]) -> GroupClient:
        consumer = consumer_groups.Consumer(
            self.kafka,
            self.group,
            *topics,
            instance="static" if member == STATIC else None,
            server_assignor=self.assignor,
            rack_id=f"rack-{member}",
            rebalance_timeout_ms=300_000,
        )
        return ConsumerClient(consumer, topics)

    def described(self) -> Any:
        return consumer_groups.described(self.kafka, self.group)

    def restart_static_member(self) -> None:
        """Replace the static member of a stable group, which must get the same partitions."""
        self.report(STATIC)
        self.settle()
        former = self.clients[STATIC]
        if isinstance(former, ConsumerClient):
            self._expect("the error", former.member.leave(consumer_groups.LEAVE_STATIC).error_code, 0)
        successor = self.clients[STATIC] = self.new_client(STATIC, former.topics)
        successor.join()
        self._expect("the static member's assignment", successor.assigned, former.assigned)


class RangeConsumers(UniformConsumers):
    assignor = "range"
    max_imbalance = 2  # It balances each topic separately.


class MixedConsumers(UniformConsumers):
    """A group during an online migration: two of its members use the classic protocol."""

    def new_client(self, member: int, topics: list[Topic]) -> GroupClient:
        if member < 2:
            return super().new_client(member, topics)
        return ClassicClient(self.kafka, self.group, topics, "static" if member == STATIC else None)


class ShareMembers(Membership):
    describe_api = "ShareGroupDescribe"
    max_imbalance = 5  # KIP-932 promises no balance.

    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka, undelayed_group(kafka, "share"))

    def new_client(self, member: int, topics: list[Topic]) -> GroupClient:
        return ShareClient(share_groups.ShareMember(self.kafka, self.group, *topics), topics)

    def described(self) -> Any:
        return share_groups.described(self.kafka, self.group)

    def conflicts(self) -> Partitions:
        return set()


class StreamsMembers(Membership):
    """An application with a stateful and a stateless subtopology, one standby replica, and one member per process."""

    describe_api = "StreamsGroupDescribe"
    max_imbalance = 2  # The sticky assignor only limits the largest share.

    def __init__(self, kafka: Kafka) -> None:
        self.changelog = kafka.topic(3, replicas=min(3, len(kafka.nodes)))
        super().__init__(kafka, undelayed_group(kafka, "streams", num_standby_replicas=1))
        self.settle()

    def new_client(self, member: int, topics: list[Topic]) -> GroupClient:
        stateful, stateless = (
            {"subtopology_id": topic.name, "source_topics": [topic.name]} for topic in topics
        )
        changelog = {"name": self.changelog.name, "topic_configs": [{"key": "retention.ms", "value": "-1"}]}
        topology = make(
            Topology, {"subtopologies": [stateful | {"state_changelog_topics": [changelog]}, stateless]}
        )
        # Kafka 4.4 rejects a member with an endpoint until its coordinator knows the source topics.
        fields = {} if member == ANCHOR else streams_groups.process_fields(member)
        fields["rebalance_timeout_ms"] = 300_000
        return StreamsClient(streams_groups.StreamsMember(self.kafka, self.group, topology, **fields), topics)

    def described(self) -> Any:
        return streams_groups.described(self.kafka, self.group)

    def subscribe(self, member: int, topics: list[int]) -> None:
        """Only report, because the topology decides the topics."""
        self.report(member)

    def partitions_in(self, assignment: Any) -> Partitions:
        return flatten(streams_groups.tasks_of(assignment.active_tasks))

    def check_assignment(self) -> None:
        super().check_assignment()
        standbys: list[tuple[str, int]] = []
        for client in self.clients.values():
            standby = flatten(client.member.standby)
            self._expect("the set of a member's tasks with two roles", standby & client.assigned, set())
            standbys += standby
        stateful = partitions_of(self.topics[:1]) if len(self.clients) > 1 else set()
        self._expect("the list of standby tasks", sorted(standbys), sorted(stateful))
