"""Online migration between consumer groups and classic groups (KIP-848)."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import (
    Kafka,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, MIGRATION, Consumer, joined
from pykbroker_conformance.frame.consumer_protocol import (
    assigned_partitions,
    assignment,
    cooperative_subscription,
)
from pykbroker_conformance.frame.group_settings import undelayed_group
from pykbroker_conformance.frame.groups import Member, commit, described, lasting_group, subscription
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.join_group import JoinGroupRequest

POLICY = "group.consumer.migration.policy"
CASE: dict[str, Any] = {
    "versions": "5+",
    "feature": "consumer groups",
    "why": "KIP-848; GroupMetadataManager.classicGroupJoinToConsumerGroup",
    "also": (ConsumerGroupHeartbeatRequest, DescribeGroupsRequest),
}
DOWNGRADES = (*CONSUMER_GROUPS, Setting(POLICY, one_of=("bidirectional", "downgrade")))


@case(JoinGroupRequest, needs=CONSUMER_GROUPS, **CASE)
def test_join_with_another_protocol_type(kafka: Kafka) -> None:
    """A JoinGroup request of another protocol type returns INCONSISTENT_GROUP_PROTOCOL and no member ID."""
    group = joined(kafka, kafka.topic()).group
    response = kafka.request(Member(kafka, group, id="known", protocol_type="connect").join_request())
    assert (response.error_code, response.member_id) == (ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "")


@case(
    JoinGroupRequest,
    needs=(*CONSUMER_GROUPS, Setting(POLICY, one_of=("disabled",))),
    profile="restricted",
    **CASE,
)
def test_join_with_migration_disabled(kafka: Kafka) -> None:
    """If migration is disabled, a classic member cannot join a consumer group."""
    group = joined(kafka, kafka.topic()).group
    assert (
        kafka.request(Member(kafka, group).join_request()).error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    )


@case(JoinGroupRequest, needs=DOWNGRADES, **CASE)
def test_downgrade_with_a_stale_assignment(kafka: Kafka) -> None:
    """If a classic static member with a new subscription replaces the last consumer member, the group rebalances."""
    first, second = kafka.topic(), kafka.topic()
    consumer = joined(kafka, first, instance="replaced")
    protocols = {"range": subscription(first.name, second.name)}
    other = Member(kafka, consumer.group, instance="other", protocols={"range": subscription(first.name)})
    assert other.join().error_code == 0
    assert consumer.leave(-2).error_code == 0
    assert Member(kafka, consumer.group, instance="replaced", protocols=protocols).join().error_code == 0
    eventually(lambda: described(kafka, consumer.group).group_state == "PreparingRebalance")


migration_case = partial(case, **CASE | {"versions": "latest", "needs": MIGRATION})


@migration_case(ConsumerGroupHeartbeatRequest, why="KIP-848; ConsumerGroup.fromClassicGroup")
def test_upgrade_and_downgrade_keep_the_assignment(kafka: Kafka) -> None:
    """A classic member keeps its partitions during an upgrade, and leads the group again after the downgrade."""
    topic = kafka.topic(2)
    group = undelayed_group(kafka, "consumer")
    assert commit(kafka, group, topic) == 0
    assert joined(kafka, topic, group=group).leave().error_code == 0  # The coordinator now knows the topic.
    classic = Member(kafka, group, protocols={"range": cooperative_subscription([topic.name], {})})
    assert classic.join().error_code == 0
    assert (
        classic.sync({classic.id: assignment({topic.name: [0, 1], kafka.name("deleted"): [0]})}).error_code
        == 0
    )
    consumer = Consumer(kafka, group, topic)
    assert (consumer.join().error_code, consumer.settle()) == (0, {})
    classic.notices_rebalance()
    assert classic.join().error_code == 0
    (kept,) = assigned_partitions(classic.sync().assignment)[topic.name]
    consumer.settle({topic.id: [1 - kept]})
    assert consumer.leave().error_code == 0
    classic.notices_rebalance()
    assert classic.join().leader == classic.id


@migration_case(JoinGroupRequest)
def test_errors_of_a_classic_member(kafka: Kafka) -> None:
    """A consumer group checks the IDs, the generation and the protocol of a classic member as a classic group does."""
    topic = kafka.topic()
    consumer = joined(kafka, topic, group=undelayed_group(kafka, "consumer"))
    new_member = partial(Member, kafka, consumer.group, protocols={"range": subscription(topic.name)})
    member = new_member(instance="static")
    assert member.join().error_code == 0
    assert member.sync(protocol_name="other").error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert member.sync().error_code == 0
    assert member.heartbeat(generation_id=member.generation + 1) == ErrorCode.ILLEGAL_GENERATION
    assert new_member(id=consumer.id).heartbeat(generation_id=consumer.epoch) == ErrorCode.UNKNOWN_MEMBER_ID
    assert new_member(id="other", instance="static").join().error_code == ErrorCode.FENCED_INSTANCE_ID
    assert new_member(id="other").leave() == ErrorCode.UNKNOWN_MEMBER_ID
    assert (
        kafka.request(new_member(session_timeout_ms=1).join_request()).error_code
        == ErrorCode.INVALID_SESSION_TIMEOUT
    )
    assert member.heartbeat() == 0


@migration_case(JoinGroupRequest)
def test_downgrade_without_a_rebalance(kafka: Kafka) -> None:
    """If a classic static member with the same subscription replaces the last consumer member, it gets its partitions."""
    topic = kafka.topic(2)
    consumer = joined(kafka, topic, instance="replaced")
    assert consumer.leave(-2).error_code == 0
    member = Member(kafka, consumer.group, instance="replaced", protocols={"range": subscription(topic.name)})
    assert member.join().error_code == 0
    assert assigned_partitions(member.sync().assignment) == {topic.name: [0, 1]}
    assert described(kafka, consumer.group).group_state == "Stable"


@migration_case(JoinGroupRequest)
def test_classic_member_that_does_not_sync(kafka: Kafka) -> None:
    """A consumer group removes a classic member that sends no SyncGroup within its rebalance timeout."""
    member = Member(kafka, joined(kafka, kafka.topic()).group, rebalance_timeout_ms=100)
    assert member.join().error_code == 0
    eventually(lambda: member.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID)


@migration_case(JoinGroupRequest, needs=(*MIGRATION, Setting("group.consumer.max.size", at_most=20)))
def test_classic_member_in_a_full_group(kafka: Kafka) -> None:
    """A full consumer group returns GROUP_MAX_SIZE_REACHED to a new classic member, but lets a known one rejoin."""
    topic = kafka.topic()
    group = kafka.group()
    for _ in range(kafka.broker_info.number("group.consumer.max.size") - 1):
        assert Consumer(kafka, group, topic).join().error_code == 0
    last = Member(kafka, group)
    assert last.join().error_code == 0
    assert kafka.request(Member(kafka, group).join_request()).error_code == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert last.join().error_code == 0


@migration_case(ConsumerGroupHeartbeatRequest, why="KIP-848; GroupMetadataManager.convertToConsumerGroup")
def test_upgrade_during_a_rebalance(kafka: Kafka) -> None:
    """An upgrade ends a waiting JoinGroup with REBALANCE_IN_PROGRESS, and the member can then join the consumer group."""
    leader = Member(kafka, lasting_group(kafka))
    assert leader.join().error_code == 0
    assert leader.sync({leader.id: assignment({})}).error_code == 0
    waiting = Member(kafka, leader.group)
    waiting.send_join()
    leader.notices_rebalance()
    assert Consumer(kafka, leader.group, kafka.topic()).join().error_code == 0
    assert waiting.receive_join().error_code == ErrorCode.REBALANCE_IN_PROGRESS
    assert waiting.join().error_code == 0
