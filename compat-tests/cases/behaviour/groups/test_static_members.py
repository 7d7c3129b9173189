"""Static membership (KIP-345): a member with a group.instance.id can restart without a rebalance."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame import Kafka, Setting, case, eventually
from pykbroker_conformance.frame.groups import (
    SHORT_REBALANCE_MS,
    Member,
    committed,
    described,
    joined,
    lasting_group,
    stable,
    subscription,
)
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from wire.errors import ErrorCode
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.sync_group import SyncGroupRequest

FEATURE = "static members"
NEWS = {"range": subscription("any", "other")}


def pair(kafka: Kafka) -> list[Member]:
    """Create a Stable group with a dynamic leader and a static follower."""
    (leader,) = stable(kafka)
    follower = Member(kafka, leader.group, instance=kafka.name("instance"))
    return settle(leader, follower)


def settle(leader: Member, newcomer: Member) -> list[Member]:
    newcomer.send_join()
    leader.notices_rebalance()
    leader.join(), newcomer.receive_join()
    leader.sync({leader.id: b"leader's", newcomer.id: b"follower's"})
    newcomer.sync()
    return [leader, newcomer]


def restarted(member: Member, **changes: Any) -> Member:
    """Return the member as it is after a restart, with its instance ID but no member ID."""
    return Member(member.kafka, member.group, instance=member.instance, **changes)


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="KIP-345")
def test_no_member_id_is_required(kafka: Kafka) -> None:
    """A static member joins with its first request and gets a member ID that starts with its instance ID."""
    instance = kafka.name("instance")
    response = Member(kafka, lasting_group(kafka), instance=instance).join()
    assert (response.error_code, response.generation_id) == (0, 1)
    assert response.member_id.startswith(instance + "-")
    assert [row.group_instance_id for row in response.members] == [instance]


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="KIP-345; KIP-814")
def test_a_follower_restarts(kafka: Kafka) -> None:
    """A restarted static follower gets a new member ID, the same generation and the same assignment, without a rebalance."""
    leader, follower = pair(kafka)
    again = restarted(follower)
    response = again.join()
    assert (response.error_code, response.generation_id, response.leader) == (0, 2, leader.id)
    assert response.member_id != follower.id
    assert response.member_id.startswith(f"{follower.instance}-")
    assert again.sync().assignment == b"follower's"
    assert leader.heartbeat() == again.heartbeat() == 0


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="KIP-345")
def test_the_former_process_is_fenced(kafka: Kafka) -> None:
    """After a static member restarts, every request with its old member ID returns FENCED_INSTANCE_ID."""
    leader, follower = pair(kafka)
    restarted(follower).join()
    assert follower.heartbeat() == ErrorCode.FENCED_INSTANCE_ID
    assert follower.sync().error_code == ErrorCode.FENCED_INSTANCE_ID
    assert follower.commit(kafka.topic()) == ErrorCode.FENCED_INSTANCE_ID
    assert follower.leave() == ErrorCode.FENCED_INSTANCE_ID
    assert follower.join().error_code == ErrorCode.FENCED_INSTANCE_ID
    assert leader.heartbeat() == 0


@case(
    JoinGroupRequest,
    versions="5-8",
    feature=FEATURE,
    why="KIP-345; updateStaticMemberThenRebalanceOrCompleteJoin",
)
def test_a_leader_restarts_before_v9(kafka: Kafka) -> None:
    """Before v9, a restarted static leader gets its old member ID as the leader ID, so that it computes no assignment."""
    (leader,) = stable(kafka, instance=kafka.name("instance"))
    former = leader.id
    response = restarted(leader).join()
    assert (response.error_code, response.generation_id, response.leader) == (0, 1, former)
    assert response.member_id != former
    assert list(response.members) == []


@case(JoinGroupRequest, versions="9+", feature=FEATURE, why="KIP-814")
def test_a_leader_restarts(kafka: Kafka) -> None:
    """From v9, a restarted static leader stays the leader and receives the member list with skip_assignment set."""
    (leader,) = stable(kafka, instance=kafka.name("instance"))
    again = restarted(leader)
    response = again.join()
    assert (response.error_code, response.generation_id, response.skip_assignment) == (0, 1, True)
    assert response.leader == response.member_id == again.id
    assert [row.member_id for row in response.members] == [again.id]
    assert again.sync().assignment == b"for " + leader.id.encode()


@case(JoinGroupRequest, versions="9+", feature=FEATURE, why="KIP-814")
def test_skip_assignment_is_otherwise_false(kafka: Kafka) -> None:
    """skip_assignment is false for the leader of a new generation and for a restarted follower."""
    leader, follower = pair(kafka)
    assert leader.joined.skip_assignment is False
    assert restarted(follower).join().skip_assignment is False


@case(
    JoinGroupRequest,
    versions="5+",
    feature=FEATURE,
    why="KIP-345; GroupMetadataManager.groupSupportsOtherProtocol",
)
def test_a_restart_with_other_metadata(kafka: Kafka) -> None:
    """A static member that restarts with different metadata causes no rebalance if the selected protocol stays the same."""
    leader, follower = pair(kafka)
    response = restarted(follower, protocols=NEWS).join()
    assert (response.error_code, response.generation_id) == (0, 2)
    assert leader.heartbeat() == 0


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="updateStaticMemberThenRebalanceOrCompleteJoin")
def test_a_restart_that_changes_the_protocol(kafka: Kafka) -> None:
    """A static member whose restart changes the selected protocol triggers a rebalance."""
    both = {"range": b"1", "sticky": b"2"}
    (leader,) = stable(kafka, instance=kafka.name("instance"), protocols=both)
    response = restarted(leader, protocols={"sticky": b"2", "range": b"1"}).join()
    assert (response.error_code, response.generation_id, response.protocol_name) == (0, 2, "sticky")


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="updateStaticMemberThenRebalanceOrCompleteJoin")
def test_a_restart_before_the_sync(kafka: Kafka) -> None:
    """A static member that restarts in CompletingRebalance triggers a rebalance, since the leader has its old ID."""
    (leader,) = joined(kafka)
    follower = Member(kafka, leader.group, instance=kafka.name("instance"))
    follower.send_join()
    leader.notices_rebalance()
    leader.join(), follower.receive_join()
    again = restarted(follower)
    again.send_join()
    assert leader.notices_rebalance()
    assert leader.join().generation_id == again.receive_join().generation_id == 3


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="KIP-345")
def test_a_restart_during_a_rebalance(kafka: Kafka) -> None:
    """A static member that restarts in PreparingRebalance takes part in the rebalance with its new member ID."""
    leader, follower = pair(kafka)
    leader.send_join()
    follower.notices_rebalance()
    again = restarted(follower)
    again.join()
    assert leader.receive_join().generation_id == again.generation == 3
    assert {row.member_id for row in leader.joined.members} == {leader.id, again.id}


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="ClassicGroup.replaceStaticMember")
def test_a_waiting_join_is_fenced(kafka: Kafka) -> None:
    """A static member's pending JoinGroup returns FENCED_INSTANCE_ID when another member joins with its instance ID."""
    leader, follower = pair(kafka)
    follower.protocols = NEWS
    follower.send_join()
    leader.notices_rebalance()
    again = restarted(follower)
    again.send_join()
    assert follower.receive_join().error_code == ErrorCode.FENCED_INSTANCE_ID
    leader.join()
    assert again.receive_join().error_code == 0


@case(SyncGroupRequest, versions="3+", feature=FEATURE, why="ClassicGroup.replaceStaticMember")
def test_a_waiting_sync_is_fenced(kafka: Kafka) -> None:
    """A static member's pending SyncGroup returns FENCED_INSTANCE_ID when another member joins with its instance ID."""
    (leader,) = joined(kafka)
    follower = Member(kafka, leader.group, instance=kafka.name("instance"))
    follower.send_join()
    leader.notices_rebalance()
    leader.join(), follower.receive_join()
    follower.connection.send(follower.sync_request())
    assert follower.connection.silent(0.05)
    restarted(follower).send_join()
    assert follower.connection.receive().error_code == ErrorCode.FENCED_INSTANCE_ID


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="KIP-345; ClassicGroup.validateMember")
def test_a_member_id_with_an_unknown_instance(kafka: Kafka) -> None:
    """A valid member ID with an unknown instance ID returns UNKNOWN_MEMBER_ID."""
    (member,) = stable(kafka)
    member.instance = "nobody"
    assert member.join().error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(JoinGroupRequest, versions="5+", feature=FEATURE, why="KIP-345")
def test_a_static_member_joins_again(kafka: Kafka) -> None:
    """A static follower that rejoins with its member ID and unchanged metadata keeps its member ID and generation."""
    leader, follower = pair(kafka)
    before = follower.id
    response = follower.join()
    assert (response.error_code, response.generation_id, response.member_id) == (0, 2, before)
    assert leader.heartbeat() == 0


@case(HeartbeatRequest, versions="3+", feature=FEATURE, why="ClassicGroup.validateMember")
def test_heartbeat_of_an_unknown_instance(kafka: Kafka) -> None:
    """A heartbeat with an unknown instance ID returns UNKNOWN_MEMBER_ID, even if the member ID is valid."""
    (member,) = stable(kafka)
    assert member.heartbeat(group_instance_id="nobody") == ErrorCode.UNKNOWN_MEMBER_ID


@case(HeartbeatRequest, versions="3+", feature=FEATURE, why="ClassicGroup.validateMember")
def test_heartbeat_under_a_wrong_member_id(kafka: Kafka) -> None:
    """A heartbeat with the wrong member ID for its instance ID returns FENCED_INSTANCE_ID, regardless of its generation."""
    (member,) = stable(kafka, instance=kafka.name("instance"))
    assert member.heartbeat(member_id="stranger", generation_id=77) == ErrorCode.FENCED_INSTANCE_ID


@case(HeartbeatRequest, versions="3+", feature=FEATURE, why="ClassicGroup.validateMember")
def test_heartbeat_without_the_instance_id(kafka: Kafka) -> None:
    """A static member's heartbeat succeeds without the instance ID."""
    (member,) = stable(kafka, instance=kafka.name("instance"))
    assert member.heartbeat(group_instance_id=None) == 0


@case(OffsetCommitRequest, versions="7+", feature=FEATURE, why="KIP-345; ClassicGroup.validateOffsetCommit")
def test_commit_of_a_static_member(kafka: Kafka) -> None:
    """A static member can commit offsets. Its instance ID with a different member ID returns FENCED_INSTANCE_ID."""
    (member,) = stable(kafka, instance=kafka.name("instance"))
    topic = kafka.topic()
    assert member.commit(topic, 7) == 0
    assert member.commit(topic, 8, member_id="stranger") == ErrorCode.FENCED_INSTANCE_ID
    assert committed(kafka, member.group, topic).committed_offset == 7


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="KIP-345")
def test_instances_are_shown(kafka: Kafka) -> None:
    """DescribeGroups returns the instance ID of a static member, and null for a dynamic member."""
    leader, follower = pair(kafka)
    instances = {row.member_id: row.group_instance_id for row in described(kafka, leader.group).members}
    assert instances == {leader.id: None, follower.id: follower.instance}


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-345; ClassicGroup.notYetRejoinedMembers",
)
def test_a_static_member_may_miss_a_rebalance(kafka: Kafka) -> None:
    """A static member that does not rejoin within the rebalance timeout stays in the group until its session expires."""
    (leader,) = stable(kafka, rebalance_timeout_ms=SHORT_REBALANCE_MS)
    follower = Member(
        kafka, leader.group, instance=kafka.name("instance"), rebalance_timeout_ms=SHORT_REBALANCE_MS
    )
    settle(leader, follower)
    response = leader.join()
    assert (response.error_code, response.generation_id) == (0, 3)
    assert {row.member_id for row in response.members} == {leader.id, follower.id}
    assert follower.heartbeat() == ErrorCode.ILLEGAL_GENERATION


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-345",
    needs=(Setting("group.min.session.timeout.ms", at_most=1000),),
)
def test_the_session_of_a_static_member_expires(kafka: Kafka) -> None:
    """A static member that sends no heartbeat within its session timeout is removed, and the group rebalances."""
    (leader,) = stable(kafka)
    follower = Member(
        kafka, leader.group, instance=kafka.name("instance"), session_timeout_ms=SHORT_TIMEOUT_MS
    )
    settle(leader, follower)
    assert eventually(lambda: leader.heartbeat() == ErrorCode.REBALANCE_IN_PROGRESS)
    assert follower.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-345; redpanda-data/redpanda#23693",
    needs=(Setting("group.min.session.timeout.ms", at_most=1000),),
)
def test_restart_with_a_shorter_session_timeout(kafka: Kafka) -> None:
    """A static member that restarts with a shorter session timeout is removed after that timeout."""
    leader, follower = pair(kafka)
    again = restarted(follower, session_timeout_ms=SHORT_TIMEOUT_MS)
    assert again.join().error_code == 0
    again.heartbeat()  # Kafka applies the new timeout from the next heartbeat on.
    assert leader.notices_rebalance()
