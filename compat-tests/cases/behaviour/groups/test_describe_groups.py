"""DescribeGroups for classic groups in each state."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.groups import (
    Member,
    add,
    commit,
    emptied,
    joined,
    lasting_group,
    stable,
    subscription,
    synced,
)
from wire.errors import ErrorCode
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.offset_commit import OffsetCommitRequest

FEATURE = "classic groups"
NOT_REQUESTED = -(2**31)
# Read, Delete, Describe, DescribeConfigs, AlterConfigs (AclOperation 3, 6, 8, 10, 11)
ALL_OF_4X = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11
ALL_OF_3_9 = 1 << 3 | 1 << 6 | 1 << 8


def describe(kafka: Kafka, *groups: str, **options: Any) -> list[Any]:
    return list(kafka.request(DescribeGroupsRequest(groups=list(groups), **options)).groups)


@case(DescribeGroupsRequest, feature=FEATURE, why="GroupMetadataManager.describeGroups")
def test_a_stable_group(kafka: Kafka) -> None:
    """A Stable group is described with its protocol type and name, and each member's client, metadata and assignment."""
    (member,) = stable(kafka)
    (row,) = describe(kafka, member.group)
    assert (row.error_code, row.group_id, row.group_state) == (0, member.group, "Stable")
    assert (row.protocol_type, row.protocol_data) == ("consumer", "range")
    (shown,) = row.members
    assert (shown.member_id, shown.client_id) == (member.id, "conformance")
    assert shown.client_host.startswith("/")
    assert bytes(shown.member_metadata) == subscription("any")
    assert bytes(shown.member_assignment) == b"for " + member.id.encode()


@case(DescribeGroupsRequest, feature=FEATURE, why="ClassicGroupMember.describe(protocolName)")
def test_the_metadata_of_the_chosen_protocol(kafka: Kafka) -> None:
    """A member is described with its metadata for the group's selected protocol, not for the protocol that it prefers."""
    ours, theirs = (subscription("any", user_data=data) for data in (b"best", b"common"))
    members = joined(kafka, protocols={"roundrobin": ours, "range": theirs})
    add(members, Member(kafka, members[0].group, protocols={"range": theirs}))
    synced(members)
    (row,) = describe(kafka, members[0].group)
    assert row.protocol_data == "range"
    assert {bytes(shown.member_metadata) for shown in row.members} == {theirs}


@case(DescribeGroupsRequest, feature=FEATURE, why="ClassicGroupMember.describeNoMetadata")
def test_a_group_before_the_sync(kafka: Kafka) -> None:
    """In CompletingRebalance, the protocol name and the members' metadata and assignments are empty."""
    (member,) = joined(kafka)
    (row,) = describe(kafka, member.group)
    assert (row.group_state, row.protocol_type, row.protocol_data) == ("CompletingRebalance", "consumer", "")
    (shown,) = row.members
    assert (shown.member_id, bytes(shown.member_metadata)) == (member.id, b"")
    assert bytes(shown.member_assignment) == b""


@case(DescribeGroupsRequest, feature=FEATURE, why="ClassicGroupMember.describeNoMetadata")
def test_a_group_that_rebalances(kafka: Kafka) -> None:
    """In PreparingRebalance, all members are listed, but the protocol name and the members' metadata are empty."""
    first, second = stable(kafka, 2)
    first.send_join()
    second.notices_rebalance()
    (row,) = describe(kafka, first.group)
    assert (row.group_state, row.protocol_data) == ("PreparingRebalance", "")
    assert {shown.member_id for shown in row.members} == {first.id, second.id}
    assert {bytes(shown.member_metadata) for shown in row.members} == {b""}


@case(DescribeGroupsRequest, feature=FEATURE, why="GroupMetadataManager.describeGroups")
def test_a_group_without_members(kafka: Kafka) -> None:
    """A group whose members have all left is Empty, keeps its protocol type, and has an empty protocol name."""
    (row,) = describe(kafka, emptied(kafka))
    assert (row.error_code, row.group_state) == (0, "Empty")
    assert (row.protocol_type, row.protocol_data, list(row.members)) == ("consumer", "", [])


@case(DescribeGroupsRequest, feature=FEATURE, why="ClassicGroup: a simple group", also=(OffsetCommitRequest,))
def test_a_group_of_offsets_alone(kafka: Kafka) -> None:
    """A group that was created only by an offset commit is Empty and has an empty protocol type."""
    group = kafka.group()
    commit(kafka, group, kafka.topic())
    (row,) = describe(kafka, group)
    assert (row.error_code, row.group_state, row.protocol_type) == (0, "Empty", "")


@case(DescribeGroupsRequest, versions="0-5", feature=FEATURE, why="GroupMetadataManager.describeGroups")
def test_an_unknown_group_is_dead(kafka: Kafka) -> None:
    """Before v6, an unknown group is described as Dead with no error."""
    group = kafka.group()
    (row,) = describe(kafka, group)
    assert (row.error_code, row.group_id, row.group_state) == (0, group, "Dead")
    assert (row.protocol_type, row.protocol_data, list(row.members)) == ("", "", [])


@case(DescribeGroupsRequest, versions="6+", feature=FEATURE, why="KIP-1043")
def test_an_unknown_group_is_not_found(kafka: Kafka) -> None:
    """From v6, an unknown group is described as Dead with GROUP_ID_NOT_FOUND and an error message that names the group."""
    group = kafka.group()
    (row,) = describe(kafka, group)
    assert (row.error_code, row.group_state) == (ErrorCode.GROUP_ID_NOT_FOUND, "Dead")
    assert group in row.error_message


@case(
    DescribeGroupsRequest,
    feature=FEATURE,
    why="GroupMetadataManager.describeGroups",
)
def test_several_groups(kafka: Kafka) -> None:
    """Each group in the request gets its own result."""
    (member,) = stable(kafka)
    groups = {emptied(kafka): "Empty", member.group: "Stable", kafka.group(): "Dead"}
    assert {row.group_id: row.group_state for row in describe(kafka, *groups)} == groups


@case(DescribeGroupsRequest, feature=FEATURE, why="GroupMetadataManager.describeGroups")
def test_no_groups(kafka: Kafka) -> None:
    """A request with no groups gets a response with no groups."""
    assert describe(kafka) == []


@case(DescribeGroupsRequest, feature=FEATURE, why="GroupMetadataManager.describeGroups")
def test_the_same_group_twice(kafka: Kafka) -> None:
    """A group that appears twice in the request is described twice."""
    group = lasting_group(kafka)
    assert [row.group_id for row in describe(kafka, group, group)] == [group, group]


@case(DescribeGroupsRequest, versions="3+", feature=FEATURE, why="KIP-430")
def test_operations_not_requested(kafka: Kafka) -> None:
    """authorized_operations is -2147483648 unless the request asks for it."""
    (row,) = describe(kafka, lasting_group(kafka))
    assert row.authorized_operations == NOT_REQUESTED


@case(
    DescribeGroupsRequest, versions="3+", feature=FEATURE, why="KIP-430; AclEntry.supportedOperations(GROUP)"
)
def test_authorized_operations(kafka: Kafka) -> None:
    """The authorized_operations are READ, DELETE and DESCRIBE, and in 4.x also DESCRIBE_CONFIGS and ALTER_CONFIGS."""
    (row,) = describe(kafka, lasting_group(kafka), include_authorized_operations=True)
    assert row.authorized_operations in kafka.either(v3=ALL_OF_3_9, v4=ALL_OF_4X)


@case(DescribeGroupsRequest, versions="latest", feature=FEATURE, why="GroupMetadataManager.describeGroups")
@pytest.mark.parametrize("client_id", ["", None])
def test_a_member_without_a_client_id(kafka: Kafka, client_id: str | None) -> None:
    """A member that joined with a null or empty client ID is described with an empty client ID."""
    member = Member(kafka, lasting_group(kafka), instance=kafka.name("instance"))
    response = member.connection.request(member.join_request(), client_id=client_id)
    assert response.error_code == 0
    (shown,) = describe(kafka, member.group)[0].members
    assert shown.client_id == ""
