"""Classic members that send unusual metadata, or whose group changes during their rebalance."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import (
    Kafka,
    Setting,
    case,
    consumer_groups,
    make,
)
from pykbroker_conformance.frame.consumer_groups import MIGRATION, Consumer
from pykbroker_conformance.frame.group_settings import undelayed_group
from pykbroker_conformance.frame.groups import (
    Member,
    committed,
    joined,
    stable,
    subscription,
)
from pykbroker_conformance.frame.messages import error_codes
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.leave_group import LeaveGroupRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_delete import OffsetDeleteRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.sync_group import SyncGroupRequest

GROUP_APIS = (JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, DescribeGroupsRequest)

member_case = partial(
    case, versions="latest", feature="classic groups", why="GroupMetadataManager", also=GROUP_APIS
)
migration_case = partial(
    case,
    versions="latest",
    why="GroupMetadataManager",
    feature="consumer groups",
    needs=MIGRATION,
    also=(*GROUP_APIS, ConsumerGroupHeartbeatRequest),
)


@migration_case(JoinGroupRequest)
def test_malformed_subscription_in_a_consumer_group(kafka: Kafka) -> None:
    """A classic member with a malformed subscription cannot join a consumer group."""
    consumer = consumer_groups.joined(kafka, kafka.topic())
    classic = Member(kafka, consumer.group, instance="classic", protocols={"range": b"\0\0\0"})
    assert classic.join().error_code != 0
    assert [row.member_id for row in consumer_groups.described(kafka, consumer.group).members] == [
        consumer.id
    ]


@migration_case(SyncGroupRequest)
def test_classic_member_syncs_after_a_new_target(kafka: Kafka) -> None:
    """If a consumer joins between a classic member's JoinGroup and SyncGroup, that member must join again."""
    topic = kafka.topic()
    group = undelayed_group(kafka, "consumer")
    consumer_groups.joined(kafka, topic, group=group)
    classic = Member(kafka, group, protocols={"range": subscription(topic.name)})
    assert classic.join().error_code == 0
    late = Consumer(kafka, group, topic)
    assert late.join().error_code == 0
    late.settle(epoch=consumer_groups.described(kafka, group).group_epoch)
    assert classic.sync().error_code == ErrorCode.REBALANCE_IN_PROGRESS


@migration_case(ConsumerGroupHeartbeatRequest)
def test_upgrade_before_the_first_assignment(kafka: Kafka) -> None:
    """A classic group can be upgraded while its member still waits for its first assignment."""
    topic = kafka.topic()
    (classic,) = joined(kafka, protocols={"range": subscription(topic.name)})
    consumer = Consumer(kafka, classic.group, topic)
    assert consumer.join().error_code == 0
    members = consumer_groups.described(kafka, classic.group).members
    assert {row.member_id for row in members} == {classic.id, consumer.id}


@pytest.mark.parametrize("metadata", [b"\0\0\0\0\0\x09", b"\0\0\0\0\0\x01\0\x09a"], ids=["count", "name"])
@member_case(
    OffsetDeleteRequest,
    why="KIP-496; ClassicGroup.isSubscribedToTopic",
    line="4.x",
    also=(*GROUP_APIS, OffsetCommitRequest, OffsetFetchRequest),
)
def test_truncated_subscription_protects_offsets(kafka: Kafka, metadata: bytes) -> None:
    """A consumer whose subscription is truncated counts as subscribed to every topic."""
    topic = kafka.topic()
    (member,) = stable(kafka, protocols={"range": metadata})
    assert member.commit(topic, 7) == 0
    topics = [{"name": topic.name, "partitions": [{"partition_index": 0}]}]
    response = kafka.request(make(OffsetDeleteRequest, {"group_id": member.group, "topics": topics}))
    assert error_codes(response) == {ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC}
    assert committed(kafka, member.group, topic).committed_offset == 7


@member_case(
    SyncGroupRequest,
    needs=(
        Setting("message.max.bytes", at_most=2_000_000),
        Setting("offsets.topic.compression.codec", one_of=("0",)),
    ),
)
def test_assignment_is_too_large_to_store(kafka: Kafka) -> None:
    """An assignment that exceeds the message size of the offsets topic fails, and starts a rebalance."""
    (leader,) = joined(kafka)
    assert leader.sync({leader.id: bytes(2_100_000)}).error_code != 0
    assert leader.notices_rebalance()


@member_case(LeaveGroupRequest, versions="3")
def test_member_is_removed_while_it_joins(kafka: Kafka) -> None:
    """If an administrator removes a member whose JoinGroup is waiting, that request returns UNKNOWN_MEMBER_ID."""
    (leader,) = stable(kafka)
    joining = Member(kafka, leader.group, instance="joining")
    joining.send_join()
    assert leader.notices_rebalance()
    request = make(
        LeaveGroupRequest, {"group_id": leader.group, "members": [{"group_instance_id": "joining"}]}
    )
    assert not error_codes(kafka.request(request))
    assert joining.receive_join().error_code == ErrorCode.UNKNOWN_MEMBER_ID
