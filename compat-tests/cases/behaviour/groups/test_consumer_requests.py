"""ConsumerGroupHeartbeat (KIP-848): request validation and fencing."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, Setting, Topic, case
from pykbroker_conformance.frame.consumer_groups import (
    CONSUMER_GROUPS,
    LEAVE,
    LEAVE_STATIC,
    Consumer,
    described,
    joined,
)
from wire.errors import ErrorCode
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, TopicPartitions

CASE: dict[str, Any] = {
    "feature": "consumer groups",
    "also": (ConsumerGroupDescribeRequest,),
    "needs": CONSUMER_GROUPS,
}
VALIDATION = "KIP-848; GroupMetadataManager.throwIfConsumerGroupHeartbeatRequestIsInvalid"
ANY = Topic("any", bytes(16), 1)
INVALID = ErrorCode.INVALID_REQUEST


@case(ConsumerGroupHeartbeatRequest, why=VALIDATION, **CASE)
@pytest.mark.parametrize(
    "wrong",
    [
        {"rebalance_timeout_ms": -1},
        {"subscribed_topic_names": None},
        {"topic_partitions": None},
        {"topic_partitions": [TopicPartitions(topic_id=b"1" * 16, partitions=[0])]},
        {"group_id": ""},
        {"instance_id": ""},
        {"rack_id": ""},
        {"member_epoch": -3},
    ],
    ids=[
        "no timeout",
        "no topics",
        "nothing owned is not said",
        "owns",
        "group",
        "instance",
        "rack",
        "epoch",
    ],
)
def test_incomplete_first_heartbeat(kafka: Kafka, wrong: dict[str, Any]) -> None:
    """A joining heartbeat returns INVALID_REQUEST unless it has a rebalance timeout, a subscription and an empty list
    of owned partitions. So does an empty group, instance or rack ID, or an epoch below -2.
    """
    response = Consumer(kafka, kafka.group(), ANY).join(**wrong)
    assert response.error_code == INVALID
    assert response.error_message
    assert (response.member_id, response.member_epoch, response.assignment) == (None, 0, None)


@case(ConsumerGroupHeartbeatRequest, why=VALIDATION, **CASE)
@pytest.mark.parametrize("epoch", [1, LEAVE])
def test_member_id_is_required_after_joining(kafka: Kafka, epoch: int) -> None:
    """An empty member ID returns INVALID_REQUEST in any heartbeat after the first, including one that leaves the group."""
    member = Consumer(kafka, kafka.group(), id="", instance="i")
    assert member.heartbeat(member_epoch=epoch, instance_id="i").error_code == INVALID


@case(
    ConsumerGroupHeartbeatRequest,
    versions="0",
    why="KIP-848: in v0 the broker generates the member ID",
    **CASE,
)
def test_broker_generates_the_member_id(kafka: Kafka) -> None:
    """In v0, the broker generates a 22-character member ID for a member that joins without one."""
    response = Consumer(kafka, kafka.group(), ANY, id="").join()
    assert response.error_code == 0
    assert len(response.member_id) == 22


@case(ConsumerGroupHeartbeatRequest, versions="1+", why="KIP-1082", **CASE)
def test_client_generates_the_member_id(kafka: Kafka) -> None:
    """From v1, the client generates the member ID. Any string is accepted, but an empty one returns INVALID_REQUEST."""
    group = kafka.group()
    assert Consumer(kafka, group, ANY, id="").join().error_code == INVALID
    response = Consumer(kafka, group, ANY, id="my own").join()
    assert (response.error_code, response.member_id) == (0, "my own")


@case(ConsumerGroupHeartbeatRequest, why=VALIDATION, **CASE)
def test_temporary_leave_requires_an_instance_id(kafka: Kafka) -> None:
    """Epoch -2 (a static member leaves temporarily) returns INVALID_REQUEST without an instance ID."""
    member = joined(kafka, kafka.topic())
    assert member.leave(LEAVE_STATIC).error_code == INVALID


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: group.consumer.assignors", **CASE)
def test_an_unknown_assignor(kafka: Kafka) -> None:
    """An unknown server assignor returns UNSUPPORTED_ASSIGNOR, and the error message lists the supported assignors."""
    response = Consumer(kafka, kafka.group(), ANY, server_assignor="mine").join()
    assert response.error_code == ErrorCode.UNSUPPORTED_ASSIGNOR
    assert "uniform" in response.error_message


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: group.consumer.assignors", **CASE)
@pytest.mark.parametrize("assignor", ["uniform", "range"])
def test_known_assignors(kafka: Kafka, assignor: str) -> None:
    """The broker supports the uniform and range assignors, and the group uses the one that its member requests."""
    member = Consumer(kafka, kafka.group(), kafka.topic(), server_assignor=assignor)
    assert member.join().error_code == 0
    assert described(kafka, member.group).assignor_name == assignor


@case(ConsumerGroupHeartbeatRequest, why="GroupMetadataManager.getOrMaybeCreateConsumerGroup", **CASE)
@pytest.mark.parametrize("epoch", [1, LEAVE])
def test_an_unknown_group(kafka: Kafka, epoch: int) -> None:
    """An unknown group returns GROUP_ID_NOT_FOUND unless the member is joining with epoch 0."""
    response = Consumer(kafka, kafka.group()).heartbeat(member_epoch=epoch)
    assert response.error_code == ErrorCode.GROUP_ID_NOT_FOUND


@case(ConsumerGroupHeartbeatRequest, why="ConsumerGroup.getOrMaybeCreateMember", **CASE)
@pytest.mark.parametrize("epoch", [1, LEAVE])
def test_an_unknown_member(kafka: Kafka, epoch: int) -> None:
    """An unknown member returns UNKNOWN_MEMBER_ID unless it is joining with epoch 0."""
    member = joined(kafka, kafka.topic())
    stranger = Consumer(kafka, member.group, id="stranger")
    assert stranger.heartbeat(member_epoch=epoch).error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(ConsumerGroupHeartbeatRequest, why="throwIfConsumerGroupMemberEpochIsInvalid", **CASE)
def test_future_epoch(kafka: Kafka) -> None:
    """An epoch above the member's current epoch returns FENCED_MEMBER_EPOCH."""
    member = joined(kafka, kafka.topic())
    response = member.heartbeat(member_epoch=member.epoch + 1)
    assert response.error_code == ErrorCode.FENCED_MEMBER_EPOCH
    assert member.heartbeat().error_code == 0


@case(ConsumerGroupHeartbeatRequest, why="throwIfConsumerGroupMemberEpochIsInvalid", **CASE)
def test_previous_epoch_after_a_lost_response(kafka: Kafka) -> None:
    """The previous epoch is accepted if the member owns only partitions that are still assigned to it, because it may
    have missed a response. Otherwise it returns FENCED_MEMBER_EPOCH.
    """
    topic = kafka.topic(partitions=2)
    member = joined(kafka, topic)
    before, owned = member.epoch, member.owned
    Consumer(kafka, member.group, topic).join()
    member.settle(epoch=before + 1)
    rows = [TopicPartitions(topic_id=topic.id, partitions=member.owned[topic.id])]
    assert member.heartbeat(member_epoch=before, topic_partitions=rows).error_code == 0
    rows = [TopicPartitions(topic_id=topic.id, partitions=owned[topic.id])]
    response = member.heartbeat(member_epoch=before, topic_partitions=rows)
    assert response.error_code == ErrorCode.FENCED_MEMBER_EPOCH


@case(ConsumerGroupHeartbeatRequest, why="throwIfConsumerGroupMemberEpochIsInvalid", **CASE)
def test_the_epoch_before_without_a_list(kafka: Kafka) -> None:
    """The previous epoch returns FENCED_MEMBER_EPOCH if the heartbeat has no list of owned partitions."""
    first = kafka.topic()
    member = joined(kafka, first)
    before = member.epoch
    member.fields["subscribed_topic_names"] = [first.name, kafka.topic().name]
    member.settle(epoch=before + 1)
    response = member.heartbeat(member_epoch=before, topic_partitions=None)
    assert response.error_code == ErrorCode.FENCED_MEMBER_EPOCH


@case(
    ConsumerGroupHeartbeatRequest,
    versions="latest",
    why="group.consumer.max.size",
    **CASE | {"needs": (*CONSUMER_GROUPS, Setting("group.consumer.max.size", at_most=32))},
)
def test_a_full_group(kafka: Kafka) -> None:
    """At group.consumer.max.size members, a new one gets GROUP_MAX_SIZE_REACHED, but the others can rejoin."""
    topic, group = kafka.topic(), kafka.group()
    members = [
        Consumer(kafka, group, topic)
        for _ in range(int(kafka.broker_info.setting("group.consumer.max.size") or 0))
    ]
    assert [member.join().error_code for member in members] == [0] * len(members)
    assert Consumer(kafka, group, topic).join().error_code == ErrorCode.GROUP_MAX_SIZE_REACHED
    assert members[0].join().error_code == 0
