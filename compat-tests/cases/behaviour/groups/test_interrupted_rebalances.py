"""Rebalances of classic groups in which members arrive late, stay away or are removed."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    Kafka,
    Setting,
    case,
)
from pykbroker_conformance.frame.groups import (
    SHORT_REBALANCE_MS,
    Member,
    lasting_group,
    stable,
)
from wire.errors import ErrorCode
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.leave_group import LeaveGroupRequest
from wire.messages.sync_group import SyncGroupRequest

rebalance_case = partial(
    case,
    JoinGroupRequest,
    feature="classic groups",
    versions="latest",
    why="KIP-345; GroupMetadataManager.completeClassicGroupJoin",
    also=(SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest, DescribeGroupsRequest),
)


@rebalance_case(versions="5", slow=True)
def test_static_leader_does_not_rejoin(kafka: Kafka) -> None:
    """If a static leader misses a rebalance, it stays a member, and one that has joined becomes the leader."""
    (absent,) = stable(kafka, instance="absent", rebalance_timeout_ms=SHORT_REBALANCE_MS)
    member = Member(kafka, absent.group, rebalance_timeout_ms=SHORT_REBALANCE_MS)
    response = member.join()
    assert (response.leader, {row.member_id for row in response.members}) == (
        member.id,
        {absent.id, member.id},
    )


@rebalance_case(versions="5")
def test_waiting_member_is_removed(kafka: Kafka) -> None:
    """If a member is removed while its JoinGroup waits, it gets UNKNOWN_MEMBER_ID, and the others rebalance without it."""
    (leader,) = stable(kafka)
    removed = Member(kafka, leader.group)
    removed.send_join()
    leader.notices_rebalance()
    assert kafka.request(removed.leave_request()).error_code == 0
    assert removed.receive_join().error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert [row.member_id for row in leader.join().members] == [leader.id]


@rebalance_case(
    why="KIP-134",
    needs=(Setting("group.initial.rebalance.delay.ms", at_least=1000, at_most=5000),),
    profile="expiry",
)
def test_members_share_the_first_generation(kafka: Kafka) -> None:
    """Members that join during group.initial.rebalance.delay.ms are all in generation 1."""
    group = lasting_group(kafka)
    members = [Member(kafka, group) for _ in range(2)]
    for member in members:
        member.send_join()
    assert [member.receive_join().generation_id for member in members] == [1, 1]
