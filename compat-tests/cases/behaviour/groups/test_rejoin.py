"""JoinGroup on a live classic group: which joins and rejoins trigger a rebalance."""

from __future__ import annotations

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.groups import (
    SHORT_REBALANCE_MS,
    Member,
    described,
    joined,
    lasting_group,
    stable,
    subscription,
)
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequest

FEATURE = "classic groups"
NEWS = {"range": subscription("any", "other")}


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinExistingMember")
def test_follower_with_unchanged_metadata(kafka: Kafka) -> None:
    """In a Stable group, a follower that rejoins with unchanged metadata gets the current generation without a rebalance."""
    first, second = stable(kafka, 2)
    response = second.join()
    assert (response.error_code, response.generation_id, response.leader) == (0, 2, first.id)
    assert list(response.members) == []
    assert first.heartbeat() == 0


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinExistingMember")
def test_follower_with_changed_metadata(kafka: Kafka) -> None:
    """A follower that rejoins with changed metadata triggers a rebalance, and the leader receives the new metadata."""
    first, second = stable(kafka, 2)
    second.protocols = NEWS
    second.send_join()
    first.notices_rebalance()
    assert first.join().generation_id == second.receive_join().generation_id == 3
    metadata = {row.member_id: row.metadata for row in first.joined.members}
    assert metadata == {first.id: subscription("any"), second.id: NEWS["range"]}


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinExistingMember")
def test_leader_with_unchanged_metadata(kafka: Kafka) -> None:
    """A leader that rejoins triggers a rebalance even with unchanged metadata, because it may have seen new partitions."""
    first, second = stable(kafka, 2)
    first.send_join()
    assert second.notices_rebalance()
    assert second.join().generation_id == first.receive_join().generation_id == 3
    assert first.leads


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinExistingMember")
def test_unchanged_metadata_before_the_sync(kafka: Kafka) -> None:
    """In CompletingRebalance, rejoining with unchanged metadata returns the current generation's response again."""
    first, second = joined(kafka, 2)
    leader = first.join()
    assert (leader.error_code, leader.generation_id, len(leader.members)) == (0, 2, 2)
    follower = second.join()
    assert (follower.error_code, follower.generation_id, len(follower.members)) == (0, 2, 0)


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinExistingMember")
def test_changed_metadata_before_the_sync(kafka: Kafka) -> None:
    """In CompletingRebalance, rejoining with changed metadata starts a new rebalance."""
    first, second = joined(kafka, 2)
    second.protocols = NEWS
    second.send_join()
    first.notices_rebalance()
    assert first.join().generation_id == second.receive_join().generation_id == 3


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinNewDynamicMember")
def test_new_member_in_a_stable_group(kafka: Kafka) -> None:
    """A new member triggers a rebalance of a Stable group, and the leader does not change."""
    (first,) = stable(kafka)
    second = Member(kafka, first.group)
    second.send_join()
    assert first.notices_rebalance()
    assert described(kafka, first.group).group_state == "PreparingRebalance"
    assert first.join().leader == second.receive_join().leader == first.id


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinNewDynamicMember")
def test_new_member_before_the_sync(kafka: Kafka) -> None:
    """In CompletingRebalance, a new member starts a rebalance, and the leader's SyncGroup gets REBALANCE_IN_PROGRESS."""
    (first,) = joined(kafka)
    second = Member(kafka, first.group)
    second.send_join()
    assert first.notices_rebalance()
    assert first.sync({first.id: b"late"}).error_code == ErrorCode.REBALANCE_IN_PROGRESS
    assert first.join().generation_id == second.receive_join().generation_id == 2


@case(JoinGroupRequest, versions="1+", feature=FEATURE, why="ClassicGroup.maybeElectNewJoinedLeader")
def test_a_leader_that_is_late(kafka: Kafka) -> None:
    """A leader that does not rejoin within the rebalance timeout is removed, and another member becomes the leader."""
    first, second = stable(kafka, 2, rebalance_timeout_ms=SHORT_REBALANCE_MS)
    second.protocols = NEWS
    response = second.join()
    assert (response.error_code, response.leader) == (0, second.id)
    assert [row.member_id for row in response.members] == [second.id]
    assert first.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="GroupMetadataManager.classicGroupJoinExistingMember",
)
def test_a_member_changes_its_protocols(kafka: Kafka) -> None:
    """The group switches to a new preferred protocol once all members have rejoined with it, as in a rolling upgrade."""
    both = {"cooperative-sticky": subscription("any"), "range": subscription("any")}
    first, second = stable(kafka, 2)
    for member in (first, second):
        member.protocols = both
    second.send_join()
    first.notices_rebalance()
    assert first.join().protocol_name == second.receive_join().protocol_name == "cooperative-sticky"


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="ClassicGroup.rebalanceTimeoutMs")
def test_the_longest_rebalance_timeout_counts(kafka: Kafka) -> None:
    """A rebalance uses the largest rebalance timeout of the group's members."""
    (first,) = stable(kafka, rebalance_timeout_ms=SHORT_REBALANCE_MS)
    second = Member(kafka, first.group, rebalance_timeout_ms=20_000)
    second.send_join()
    first.notices_rebalance()
    first.join(), second.receive_join()
    first.sync({}), second.sync()
    first.send_join()
    assert first.connection.silent(SHORT_REBALANCE_MS / 1000 + 0.3)
    second.join()
    assert first.receive_join().error_code == 0


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="ClassicGroupMember.memberId")
def test_the_member_id_is_kept(kafka: Kafka) -> None:
    """A member keeps its member ID across rebalances."""
    first, second = joined(kafka, 2)
    before = (first.id, second.id)
    first.protocols = NEWS
    first.send_join()
    second.notices_rebalance()
    second.join(), first.receive_join()
    assert (first.id, second.id) == before


@case(
    JoinGroupRequest, versions="latest", feature=FEATURE, why="GroupMetadataManager.classicGroupJoinNewMember"
)
def test_an_empty_client_id(kafka: Kafka) -> None:
    """A member with an empty client ID gets a member ID and can join."""
    member = Member(kafka, lasting_group(kafka))
    response = member.connection.request(member.join_request(), client_id="")
    assert response.error_code == ErrorCode.MEMBER_ID_REQUIRED
    assert len(response.member_id) > 30
    member.id = response.member_id
    assert member.join().error_code == 0
