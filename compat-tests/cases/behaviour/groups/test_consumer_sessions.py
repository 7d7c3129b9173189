"""Consumer groups (KIP-848): session and rebalance timeouts, group configs and member removal."""

from __future__ import annotations

import time
from typing import Any

from pykbroker_conformance.frame import Kafka, Setting, case, eventually
from pykbroker_conformance.frame.consumer_groups import (
    CONSUMER_GROUPS,
    LEAVE_STATIC,
    Consumer,
    described,
    joined,
)
from pykbroker_conformance.frame.groups import Member, configure_group, lasting_group, subscription
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from wire.errors import ErrorCode
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.leave_group import LeaveGroupRequest, MemberIdentity

CASE: dict[str, Any] = {
    "versions": "latest",
    "feature": "consumer groups",
    "why": "KIP-848: group.consumer.session.timeout.ms",
    "also": (ConsumerGroupDescribeRequest, IncrementalAlterConfigsRequest),
    "needs": (
        *CONSUMER_GROUPS,
        Setting("group.consumer.min.session.timeout.ms", at_most=1000),
        Setting("group.consumer.min.heartbeat.interval.ms", at_most=500),
    ),
}


def group_of(kafka: Kafka, **settings: int) -> str:
    """Return a new group ID with config overrides; `session_timeout_ms` sets consumer.session.timeout.ms."""
    group = kafka.group()
    configure_group(kafka, group, "consumer", settings)
    return group


@case(ConsumerGroupHeartbeatRequest, **CASE)
def test_the_interval_of_a_group(kafka: Kafka) -> None:
    """Heartbeat responses return the group's consumer.heartbeat.interval.ms override."""
    topic, group = kafka.topic(), group_of(kafka, heartbeat_interval_ms=700)
    member = Consumer(kafka, group, topic)
    member.join()
    assert eventually(lambda: member.heartbeat().heartbeat_interval_ms == 700)


@case(
    LeaveGroupRequest,
    versions="3+",
    feature="consumer groups",
    why="GroupMetadataManager.classicGroupLeaveToConsumerGroup; Admin.removeMembersFromConsumerGroup",
    also=(ConsumerGroupHeartbeatRequest,),
    needs=CONSUMER_GROUPS,
)
def test_leave_group_removes_a_consumer_member(kafka: Kafka) -> None:
    """LeaveGroup also removes a consumer protocol member, whose next heartbeat then returns UNKNOWN_MEMBER_ID."""
    member = joined(kafka, kafka.topic(), group=lasting_group(kafka))
    identity = MemberIdentity(member_id=member.id)
    (left,) = kafka.request(LeaveGroupRequest(group_id=member.group, members=[identity])).members
    assert left.error_code == 0
    assert member.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(ConsumerGroupHeartbeatRequest, **CASE)
def test_a_session_expires(kafka: Kafka) -> None:
    """A member that sends no heartbeat within the session timeout is removed, and the other members get its partitions."""
    topic, group = (
        kafka.topic(partitions=2),
        group_of(kafka, heartbeat_interval_ms=300, session_timeout_ms=SHORT_TIMEOUT_MS),
    )
    first = joined(kafka, topic, group=group)
    assert eventually(lambda: first.heartbeat().heartbeat_interval_ms == 300)  # the configs are applied
    second = Consumer(kafka, group, topic)
    second.join()
    first.settle(epoch=second.epoch)
    assert first.settle({topic.id: [0, 1]}) == {topic.id: [0, 1]}
    assert second.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(ConsumerGroupHeartbeatRequest, **CASE)
def test_static_member_expires_after_temporary_leave(kafka: Kafka) -> None:
    """A static member that left with epoch -2 is removed if it does not rejoin within the session timeout."""
    topic = kafka.topic()
    group = group_of(kafka, heartbeat_interval_ms=300, session_timeout_ms=SHORT_TIMEOUT_MS)
    member = joined(kafka, topic, group=group, instance=kafka.name("instance"))
    assert eventually(lambda: member.heartbeat().heartbeat_interval_ms == 300)  # the configs are applied
    member.leave(LEAVE_STATIC)
    assert len(described(kafka, group).members) == 1
    assert eventually(lambda: described(kafka, group).members == [])


@case(ConsumerGroupHeartbeatRequest, **CASE)
def test_member_that_does_not_revoke_is_removed(kafka: Kafka) -> None:
    """A member that does not revoke a partition within its rebalance timeout is removed, even if it sends heartbeats."""
    topic, group = kafka.topic(partitions=2), kafka.group()
    first = joined(kafka, topic, group=group, rebalance_timeout_ms=500)
    second = Consumer(kafka, group, topic)
    second.join()

    def is_removed() -> bool:
        return bool(first.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID)

    assert eventually(is_removed)
    assert second.settle({topic.id: [0, 1]}) == {topic.id: [0, 1]}


@case(
    ConsumerGroupHeartbeatRequest,
    versions="latest",
    feature="consumer groups",
    why="KIP-848; GroupMetadataManager.maybeReconcile; twmb/franz-go@81a04667",
    needs=CONSUMER_GROUPS,
    slow=True,
)
def test_each_revocation_has_its_own_timeout(kafka: Kafka) -> None:
    """The rebalance timeout starts again if a member completes one revocation and immediately gets another."""
    topic, group, timeout_s = kafka.topic(partitions=6), kafka.group(), 6
    first = joined(kafka, topic, group=group, rebalance_timeout_ms=timeout_s * 1000)
    Consumer(kafka, group, topic).join()
    eventually(lambda: first.heartbeat().error_code == 0 and len(first.owned[topic.id]) == 3)
    third = Consumer(kafka, group, topic)
    third.join()
    third.settle(epoch=first.epoch + 2)
    assert kafka.connection().silent(1.5)  # This much of the first timeout elapses.
    revoked = time.monotonic()
    assert first.full_heartbeat().error_code == 0
    assert len(first.owned[topic.id]) == 2
    eventually(lambda: first.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID, 30)
    assert time.monotonic() - revoked > timeout_s - 0.2


@case(
    ConsumerGroupHeartbeatRequest,
    versions="latest",
    feature="consumer groups",
    why="KIP-848; CurrentAssignmentBuilder; twmb/franz-go@6754bede",
    needs=CONSUMER_GROUPS,
)
def test_epoch_advances_before_partitions_are_released(kafka: Kafka) -> None:
    """A member with nothing to revoke gets the new epoch while another member still owns its future partitions."""
    topic, other, group = kafka.topic(partitions=4), kafka.topic(), kafka.group()
    joined(kafka, topic, group=group)
    second = joined(kafka, other, group=group)
    epoch = second.epoch
    second.fields["subscribed_topic_names"] = [topic.name, other.name]
    assert second.settle(epoch=epoch + 1) == {other.id: [0]}


@case(
    HeartbeatRequest,
    versions="latest",
    feature="consumer groups",
    why="KIP-1263; KAFKA-20272",
    also=(JoinGroupRequest, ConsumerGroupHeartbeatRequest, IncrementalAlterConfigsRequest),
    needs=(*CONSUMER_GROUPS, Setting("group.consumer.max.assignment.interval.ms", at_least=15_000)),
)
def test_classic_member_during_the_assignment_interval(kafka: Kafka) -> None:
    """A classic member of a consumer group is not told to rejoin while the next assignment is still delayed."""
    topic = kafka.topic()
    group = group_of(kafka, assignment_interval_ms=15_000, heartbeat_interval_ms=7_000)
    first = joined(kafka, topic, group=group)
    assert eventually(lambda: first.heartbeat().heartbeat_interval_ms == 7_000)  # The settings apply.
    classic = Member(kafka, group, protocols={"range": subscription(topic.name)})
    assert classic.join().error_code == classic.sync().error_code == 0
    assert classic.heartbeat() == 0
