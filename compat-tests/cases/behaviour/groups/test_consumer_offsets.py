"""Consumer groups (KIP-848): member epochs in OffsetCommit and OffsetFetch, and migration from and to classic groups."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, Setting, case, eventually
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, Consumer, described, joined
from pykbroker_conformance.frame.groups import (
    Member,
    commit,
    committed,
    emptied,
    fetched,
    lasting_group,
    stable,
    subscription,
)
from pykbroker_conformance.frame.groups import described as classic_view
from wire.errors import ErrorCode
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest

NEW: dict[str, Any] = {
    "feature": "consumer groups",
    "also": (ConsumerGroupHeartbeatRequest, ConsumerGroupDescribeRequest),
    "needs": CONSUMER_GROUPS,
}
COMMIT = "KIP-848; ConsumerGroup.validateOffsetCommit"
MOVES = NEW | {
    "needs": (*CONSUMER_GROUPS, Setting("group.consumer.migration.policy", one_of=("bidirectional",)))
}


def code(member: Consumer, topic: Any, offset: int = 1, **changes: Any) -> int:
    fields = {"member_id": member.id, "generation_id_or_member_epoch": member.epoch} | changes
    return commit(member.kafka, member.group, topic, offset, **fields)


@case(OffsetCommitRequest, versions="9+", why=COMMIT, **NEW)
def test_commit_of_a_member(kafka: Kafka) -> None:
    """A consumer group member commits offsets with its member ID and member epoch, from v9 on."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    assert code(member, topic, 5) == 0
    assert committed(kafka, member.group, topic).committed_offset == 5


@case(OffsetCommitRequest, versions="2-8", why=COMMIT, **NEW)
def test_old_versions_cannot_commit(kafka: Kafka) -> None:
    """Before v9, a commit by a consumer group member returns UNSUPPORTED_VERSION, because those versions lack its errors."""
    topic = kafka.topic()
    assert code(joined(kafka, topic), topic) == ErrorCode.UNSUPPORTED_VERSION


@case(OffsetCommitRequest, versions="9+", why=COMMIT, **NEW)
def test_commit_with_a_future_epoch(kafka: Kafka) -> None:
    """A commit with an epoch above the member's current epoch returns STALE_MEMBER_EPOCH."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    assert code(member, topic, generation_id_or_member_epoch=member.epoch + 1) == ErrorCode.STALE_MEMBER_EPOCH


@case(OffsetCommitRequest, versions="9+", why=COMMIT, **NEW)
def test_commit_of_an_unknown_member(kafka: Kafka) -> None:
    """A commit to a non-empty consumer group returns UNKNOWN_MEMBER_ID if the member ID is unknown or empty."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    assert code(member, topic, member_id="stranger") == ErrorCode.UNKNOWN_MEMBER_ID
    outsider = commit(kafka, member.group, topic)
    assert outsider == ErrorCode.UNKNOWN_MEMBER_ID


@case(OffsetCommitRequest, versions="9+", why=COMMIT, **NEW)
def test_commit_to_a_group_without_members(kafka: Kafka) -> None:
    """An empty consumer group accepts commits without a member ID and epoch, which is how admin tools reset offsets."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    assert code(member, topic, 5) == 0
    member.leave()
    assert commit(kafka, member.group, topic, 2) == 0
    assert committed(kafka, member.group, topic).committed_offset == 2


@case(OffsetFetchRequest, versions="9+", why="ConsumerGroup.validateOffsetFetch", **NEW)
def test_fetch_of_a_member(kafka: Kafka) -> None:
    """OffsetFetch v9 and later returns a consumer group's offsets with a valid member ID and epoch, or without them."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    assert code(member, topic, 5) == 0
    for who in ({"member_id": member.id, "member_epoch": member.epoch}, {}):
        group_code, (row,) = fetched(kafka, member.group, {topic: [0]}, **who)
        assert (group_code, row.partitions[0].committed_offset) == (0, 5)


@case(OffsetFetchRequest, versions="9+", why="ConsumerGroup.validateOffsetFetch", **NEW)
def test_fetch_with_another_epoch(kafka: Kafka) -> None:
    """OffsetFetch with the wrong member epoch returns STALE_MEMBER_EPOCH for the group and no offsets."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    response = fetched(kafka, member.group, {topic: [0]}, member_id=member.id, member_epoch=member.epoch + 1)
    assert response == (ErrorCode.STALE_MEMBER_EPOCH, [])


@case(OffsetFetchRequest, versions="9+", why="ConsumerGroup.validateOffsetFetch", **NEW)
def test_fetch_of_an_unknown_member(kafka: Kafka) -> None:
    """OffsetFetch with an unknown member ID returns UNKNOWN_MEMBER_ID for the group and no offsets."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    response = fetched(kafka, member.group, {topic: [0]}, member_id="stranger", member_epoch=member.epoch)
    assert response == (ErrorCode.UNKNOWN_MEMBER_ID, [])


# --- migration between the classic and consumer protocols


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: upgrade", **NEW)
def test_an_empty_classic_group_is_taken_over(kafka: Kafka) -> None:
    """An empty classic group becomes a consumer group with its offsets when a member joins with the consumer protocol."""
    topic, group = kafka.topic(), emptied(kafka)
    commit(kafka, group, topic, 7)
    member = Consumer(kafka, group, topic)
    assert member.join().error_code == 0
    assert described(kafka, group).error_code == 0
    assert committed(kafka, group, topic).committed_offset == 7


@case(JoinGroupRequest, versions="latest", why="KIP-848: downgrade", **NEW)
def test_an_empty_consumer_group_is_taken_over(kafka: Kafka) -> None:
    """An empty consumer group becomes a classic group when a classic member joins. Its offsets are kept."""
    topic = kafka.topic()
    new = joined(kafka, topic)
    assert code(new, topic, 7) == 0
    new.leave()
    (member,) = stable(kafka, group=new.group)
    assert classic_view(kafka, new.group).group_state == "Stable"
    assert committed(kafka, member.group, topic).committed_offset == 7


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: online upgrade; group.consumer.migration.policy", **MOVES)
def test_a_new_member_joins_classic_ones(kafka: Kafka) -> None:
    """A consumer protocol member that joins a live classic group converts it to a consumer group with both members."""
    topic = kafka.topic()
    (classic,) = joined_classic(kafka, topic.name)
    new = Consumer(kafka, classic.group, topic)
    assert new.join().error_code == 0
    rows = {row.member_id: row for row in described(kafka, classic.group).members}
    assert set(rows) == {classic.id, new.id}


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: online upgrade", **MOVES)
def test_a_classic_member_in_a_consumer_group(kafka: Kafka) -> None:
    """A classic member can join a consumer group with JoinGroup and SyncGroup, and then gets a share of the partitions."""
    topic = kafka.topic(partitions=2)
    new = joined(kafka, topic)
    classic = Member(kafka, new.group, protocols={"range": subscription(topic.name)})
    response = classic.join()
    assert (response.error_code, response.protocol_name, response.leader) == (0, "range", "")
    synced = classic.sync()
    assert synced.error_code == 0
    assert eventually(lambda: new.settle() and len(new.owned[topic.id]) == 1)


@case(ConsumerGroupHeartbeatRequest, why="ConsumerGroup.fromClassicGroup", **MOVES)
@pytest.mark.parametrize(
    "assignment", [bytes(6) + b"\0\0\0\5tasks", b"\0\0\1"], ids=["user-data", "malformed"]
)
def test_classic_assignment_that_cannot_be_converted(kafka: Kafka, assignment: bytes) -> None:
    """Joining a classic group whose assignment has user data or is malformed returns GROUP_ID_NOT_FOUND."""
    topic = kafka.topic()
    classic = Member(kafka, lasting_group(kafka), protocols={"custom": subscription(topic.name)})
    classic.join()
    assert classic.sync({classic.id: assignment}).error_code == 0
    assert Consumer(kafka, classic.group, topic).join().error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert classic.heartbeat() == 0


@case(OffsetCommitRequest, versions="latest", why=f"KIP-1251; {COMMIT}", **MOVES)
def test_classic_member_commits_with_an_earlier_generation(kafka: Kafka) -> None:
    """A classic member of a consumer group can commit with an earlier generation for a partition that it still owns."""
    own, other = kafka.topic(), kafka.topic()
    new = joined(kafka, other)
    classic = Member(kafka, new.group, protocols={"range": subscription(own.name)})

    def generation_with_partition() -> int:
        """Rejoin, because the coordinator may assign nothing until its assignment interval has passed."""
        generation: int = classic.join().generation_id
        return generation if own.name.encode() in classic.sync().assignment else 0

    earlier = eventually(generation_with_partition)
    assert Consumer(kafka, new.group, other).join().error_code == 0
    assert eventually(lambda: classic.join().generation_id > earlier)
    classic.sync()
    assert classic.commit(own, generation_id_or_member_epoch=earlier) == 0
    assert classic.commit(other, generation_id_or_member_epoch=earlier) == ErrorCode.ILLEGAL_GENERATION


@case(ConsumerGroupHeartbeatRequest, why="GroupMetadataManager.validateOnlineUpgrade", **MOVES)
def test_a_group_that_is_not_of_consumers(kafka: Kafka) -> None:
    """Joining a live classic group whose protocol type is not "consumer" returns GROUP_ID_NOT_FOUND."""
    topic = kafka.topic()
    (worker,) = stable(kafka, protocol_type="connect", protocols={"default": b""})
    assert Consumer(kafka, worker.group, topic).join().error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert worker.heartbeat() == 0


@case(JoinGroupRequest, versions="latest", why="KIP-848: classicGroupJoinToConsumerGroup", **NEW)
def test_another_protocol_type_in_a_consumer_group(kafka: Kafka) -> None:
    """JoinGroup to a consumer group returns INCONSISTENT_GROUP_PROTOCOL if the protocol type is not "consumer"."""
    new = joined(kafka, kafka.topic())
    worker = Member(kafka, new.group, protocol_type="connect", protocols={"default": b""})
    response = worker.connection.request(worker.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


def joined_classic(kafka: Kafka, *topics: str) -> list[Member]:
    """Create a Stable classic group with one consumer, whose assignment is an empty ConsumerProtocolAssignment."""
    member = Member(kafka, lasting_group(kafka), protocols={"range": subscription(*topics)})
    member.join()
    assert member.sync({member.id: b"\0\0" + bytes(4) + b"\xff\xff\xff\xff"}).error_code == 0
    return [member]
