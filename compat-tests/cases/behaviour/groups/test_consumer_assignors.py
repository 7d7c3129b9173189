"""What the assignors of consumer groups promise beyond a valid assignment (KIP-848)."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    Kafka,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import GROUP_CONFIG, override
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, Consumer, joined
from pykbroker_conformance.frame.group_settings import undelayed_group
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest

assignor_case = partial(
    case, ConsumerGroupHeartbeatRequest, versions="latest", feature="consumer groups", needs=CONSUMER_GROUPS
)


@assignor_case(why="KIP-848; UniformHeterogeneousAssignmentBuilder")
def test_balance_with_different_subscriptions(kafka: Kafka) -> None:
    """The uniform assignor moves a partition of a shared topic if that evens out the members' loads."""
    shared, own = (kafka.topic() for _ in range(2))
    first = joined(kafka, shared, own, group=undelayed_group(kafka, "consumer"), server_assignor="uniform")
    second = Consumer(kafka, first.group, shared, server_assignor="uniform")
    assert second.join().error_code == 0
    eventually(lambda: (first.settle(), second.settle()) == ({own.id: [0]}, {shared.id: [0]}))


@assignor_case(why="KIP-345; RangeAssignor.sortMemberIds")
def test_ranges_follow_the_instance_ids(kafka: Kafka) -> None:
    """The range assignor orders static members by instance ID, so that their ranges do not depend on member IDs."""
    topic = kafka.topic(2)
    new_member = partial(Consumer, kafka, undelayed_group(kafka, "consumer"), topic, server_assignor="range")
    members = new_member(id="a", instance="second"), new_member(id="b", instance="first")
    assert [member.join().error_code for member in members] == [0, 0]
    eventually(lambda: [member.settle() for member in members] == [{topic.id: [1]}, {topic.id: [0]}])


@assignor_case(
    why="KIP-1263; CurrentAssignmentBuilder",
    needs=(*CONSUMER_GROUPS, Setting("group.consumer.max.assignment.interval.ms", at_least=15_000)),
)
def test_unsubscribed_topic_is_revoked_at_once(kafka: Kafka) -> None:
    """A member loses a topic in the response to its new subscription, even during the assignment interval."""
    kept, dropped = (kafka.topic() for _ in range(2))
    member = joined(kafka, kept, dropped, group=undelayed_group(kafka, "consumer"))
    override(kafka, GROUP_CONFIG, member.group, {"consumer.assignment.interval.ms": 15_000})
    assert member.full_heartbeat(subscribed_topic_names=[kept.name]).error_code == 0
    assert member.owned == {kept.id: [0]}
