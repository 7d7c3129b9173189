"""Heartbeat in classic groups: member validation, rebalance notification and session timeouts."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, Setting, case, eventually
from pykbroker_conformance.frame.groups import Member, described, emptied, joined, lasting_group, stable
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from wire.errors import ErrorCode
from wire.messages.heartbeat import HeartbeatRequest

FEATURE = "classic groups"
SHORT_SESSIONS = (Setting("group.min.session.timeout.ms", at_most=1000),)


@case(HeartbeatRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupHeartbeat")
def test_heartbeat_of_a_stable_group(kafka: Kafka) -> None:
    """A heartbeat with the current generation succeeds in a Stable group."""
    for member in stable(kafka, 2):
        assert member.heartbeat() == 0


@case(
    HeartbeatRequest,
    versions="latest",
    feature=FEATURE,
    why="ClassicGroup.validateMember: a member is not bound to a connection",
)
def test_heartbeat_over_another_connection(kafka: Kafka) -> None:
    """A member that loses its connection can send heartbeats on a new one, and the group does not rebalance."""
    first, second = stable(kafka, 2)
    first.connection.reset()
    first.connection = kafka.connection(about=first.leave_request())
    assert first.heartbeat() == second.heartbeat() == 0


@case(HeartbeatRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupHeartbeat; KAFKA-9710")
def test_heartbeat_before_the_sync(kafka: Kafka) -> None:
    """A heartbeat succeeds while the group waits for the leader's assignment (CompletingRebalance)."""
    (member,) = joined(kafka)
    assert member.heartbeat() == 0


@case(HeartbeatRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupHeartbeat")
def test_heartbeat_during_a_rebalance(kafka: Kafka) -> None:
    """In PreparingRebalance, a heartbeat returns REBALANCE_IN_PROGRESS until the member has rejoined."""
    first, second = stable(kafka, 2)
    first.send_join()
    assert second.notices_rebalance()
    assert second.heartbeat() == ErrorCode.REBALANCE_IN_PROGRESS
    assert second.join().error_code == 0
    assert second.heartbeat() == 0


@case(HeartbeatRequest, feature=FEATURE, why="ClassicGroup.validateMember")
@pytest.mark.parametrize("step", [-1, 1])
def test_heartbeat_of_another_generation(kafka: Kafka, step: int) -> None:
    """A heartbeat with an older or newer generation returns ILLEGAL_GENERATION."""
    (member,) = stable(kafka)
    assert member.heartbeat(generation_id=member.generation + step) == ErrorCode.ILLEGAL_GENERATION


@case(HeartbeatRequest, feature=FEATURE, why="ClassicGroup.validateMember")
def test_an_old_generation_during_a_rebalance(kafka: Kafka) -> None:
    """In PreparingRebalance, a heartbeat with an old generation returns ILLEGAL_GENERATION, not REBALANCE_IN_PROGRESS."""
    first, second = stable(kafka, 2)
    first.send_join()
    second.notices_rebalance()
    assert second.heartbeat(generation_id=second.generation - 1) == ErrorCode.ILLEGAL_GENERATION


@case(HeartbeatRequest, feature=FEATURE, why="ClassicGroup.validateMember")
def test_heartbeat_of_an_unknown_member(kafka: Kafka) -> None:
    """A heartbeat from an unknown member returns UNKNOWN_MEMBER_ID, regardless of its generation."""
    (member,) = stable(kafka)
    assert member.heartbeat(member_id="stranger") == ErrorCode.UNKNOWN_MEMBER_ID
    assert member.heartbeat(member_id="stranger", generation_id=77) == ErrorCode.UNKNOWN_MEMBER_ID


@case(HeartbeatRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupHeartbeat")
def test_heartbeat_for_an_unknown_group(kafka: Kafka) -> None:
    """A heartbeat for an unknown group returns UNKNOWN_MEMBER_ID and does not create the group."""
    member = Member(kafka, kafka.group(), id="stranger")
    assert member.heartbeat(generation_id=1) == ErrorCode.UNKNOWN_MEMBER_ID
    assert described(kafka, member.group).group_state == "Dead"


@case(HeartbeatRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupHeartbeat")
def test_heartbeat_for_a_group_without_members(kafka: Kafka) -> None:
    """A heartbeat for an empty group returns UNKNOWN_MEMBER_ID."""
    member = Member(kafka, emptied(kafka), id="stranger")
    assert member.heartbeat(generation_id=2) == ErrorCode.UNKNOWN_MEMBER_ID


@case(HeartbeatRequest, feature=FEATURE, why="GroupCoordinatorService.heartbeat")
def test_heartbeat_for_an_empty_group_id(kafka: Kafka) -> None:
    """A heartbeat with an empty group ID returns INVALID_GROUP_ID."""
    assert Member(kafka, "", id="me").heartbeat(generation_id=1) == ErrorCode.INVALID_GROUP_ID


@case(HeartbeatRequest, feature=FEATURE, why="KIP-394; ClassicGroup.validateMember")
def test_heartbeat_of_a_pending_member(kafka: Kafka) -> None:
    """A heartbeat from a pending member, which has a member ID but has not joined with it, returns UNKNOWN_MEMBER_ID."""
    member = Member(kafka, lasting_group(kafka))
    member.fetch_id(4)
    assert member.heartbeat(generation_id=0) == ErrorCode.UNKNOWN_MEMBER_ID


@case(
    HeartbeatRequest,
    feature=FEATURE,
    why="GroupMetadataManager.expireClassicGroupMemberHeartbeat",
    needs=SHORT_SESSIONS,
)
def test_a_session_expires(kafka: Kafka) -> None:
    """A member that sends no heartbeat within its session timeout is removed, and the group rebalances."""
    first, second = stable(kafka, 2, session_timeout_ms=SHORT_TIMEOUT_MS)
    second.session_timeout_ms = 0
    assert eventually(lambda: first.heartbeat() == ErrorCode.REBALANCE_IN_PROGRESS)
    assert second.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID
    first.join()
    assert [row.member_id for row in first.joined.members] == [first.id]


@case(
    HeartbeatRequest,
    versions="latest",
    feature=FEATURE,
    why="GroupMetadataManager.rescheduleClassicGroupMemberHeartbeat",
    needs=SHORT_SESSIONS,
)
def test_heartbeats_keep_a_session(kafka: Kafka) -> None:
    """Each heartbeat resets the member's session timeout."""
    (member,) = stable(kafka, session_timeout_ms=SHORT_TIMEOUT_MS)
    for _ in range(8):
        assert member.heartbeat() == 0
        assert member.connection.silent(SHORT_TIMEOUT_MS / 1000 / 4)
    assert member.heartbeat() == 0


@case(
    HeartbeatRequest,
    versions="latest",
    feature=FEATURE,
    why="ClassicGroupMember.hasSatisfiedHeartbeat",
    needs=SHORT_SESSIONS,
)
def test_session_does_not_expire_during_a_join(kafka: Kafka) -> None:
    """A member's session does not expire while the member waits for a JoinGroup response."""
    first, second = stable(kafka, 2, session_timeout_ms=SHORT_TIMEOUT_MS)
    first.send_join()
    for _ in range(6):
        assert second.heartbeat() in (0, ErrorCode.REBALANCE_IN_PROGRESS)
        assert first.connection.silent(SHORT_TIMEOUT_MS / 1000 / 4)
    second.join()
    assert first.receive_join().error_code == 0
    assert {row.member_id for row in first.joined.members} == {first.id, second.id}
