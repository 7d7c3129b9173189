"""JoinGroup: member IDs, validation, protocol selection, generations and rebalance timeouts."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, Setting, case, eventually
from pykbroker_conformance.frame.groups import (
    SHORT_REBALANCE_MS,
    Member,
    add,
    described,
    emptied,
    joined,
    lasting_group,
    stable,
    subscription,
    synced,
)
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequest
from wire.messages.sync_group import SyncGroupRequest

FEATURE = "classic groups"


@case(JoinGroupRequest, versions="0-3", feature=FEATURE, why="KIP-394 applies from v4")
def test_an_id_is_given_at_once(kafka: Kafka) -> None:
    """Before v4, a member without an ID joins immediately and gets a member ID that starts with its client ID."""
    member = Member(kafka, lasting_group(kafka))
    response = member.join()
    assert (response.error_code, response.generation_id) == (0, 1)
    assert response.member_id.startswith("conformance-")


@case(JoinGroupRequest, versions="4+", feature=FEATURE, why="KIP-394")
def test_a_member_id_is_required(kafka: Kafka) -> None:
    """From v4, a dynamic member's first JoinGroup returns MEMBER_ID_REQUIRED with a new member ID and generation -1."""
    member = Member(kafka, lasting_group(kafka))
    response = member.connection.request(member.join_request())
    assert response.error_code == ErrorCode.MEMBER_ID_REQUIRED
    assert response.member_id.startswith("conformance-")
    assert (response.generation_id, response.leader, list(response.members)) == (-1, "", [])


@case(JoinGroupRequest, versions="4+", feature=FEATURE, why="KIP-394")
def test_each_first_request_gets_another_id(kafka: Kafka) -> None:
    """Each JoinGroup without a member ID gets a different member ID, even from the same client."""
    member = Member(kafka, lasting_group(kafka))
    ids = [member.connection.request(member.join_request()).member_id for _ in range(2)]
    assert len(set(ids)) == 2


@case(JoinGroupRequest, versions="4+", feature=FEATURE, why="KIP-394; ClassicGroup.addPendingMember")
def test_pending_member_is_not_listed(kafka: Kafka) -> None:
    """A pending member, which has a member ID but has not joined with it, is not listed, and the group stays Empty."""
    member = Member(kafka, lasting_group(kafka))
    member.fetch_id()
    row = described(kafka, member.group)
    assert (row.group_state, list(row.members)) == ("Empty", [])


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinExistingMember")
def test_an_unknown_member_id(kafka: Kafka) -> None:
    """An unknown member ID returns UNKNOWN_MEMBER_ID, and the response echoes the ID."""
    (present,) = stable(kafka)
    stranger = Member(kafka, present.group, id="stranger")
    response = stranger.join()
    assert (response.error_code, response.member_id) == (ErrorCode.UNKNOWN_MEMBER_ID, "stranger")
    assert present.heartbeat() == 0


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.classicGroupJoinToClassicGroup")
def test_member_id_for_an_unknown_group(kafka: Kafka) -> None:
    """Joining an unknown group with a member ID returns UNKNOWN_MEMBER_ID and does not create the group."""
    member = Member(kafka, kafka.group(), id="stranger")
    assert member.join().error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert described(kafka, member.group).group_state == "Dead"


@case(JoinGroupRequest, feature=FEATURE, why="GroupCoordinatorService.joinGroup")
def test_an_empty_group_id(kafka: Kafka) -> None:
    """An empty group ID returns INVALID_GROUP_ID, which takes precedence over other validation errors."""
    member = Member(kafka, "", id="me", session_timeout_ms=0, protocols={})
    response = member.connection.request(member.join_request())
    assert (response.error_code, response.member_id) == (ErrorCode.INVALID_GROUP_ID, "me")


@case(
    JoinGroupRequest,
    feature=FEATURE,
    why="group.min.session.timeout.ms",
    needs=(Setting("group.min.session.timeout.ms", at_least=2),),
)
def test_session_timeout_below_the_minimum(kafka: Kafka) -> None:
    """A session timeout below group.min.session.timeout.ms returns INVALID_SESSION_TIMEOUT."""
    least = int(kafka.broker_info.setting("group.min.session.timeout.ms") or 0)
    response = Member(kafka, lasting_group(kafka), id="x", session_timeout_ms=least - 1).join()
    assert (response.error_code, response.member_id) == (ErrorCode.INVALID_SESSION_TIMEOUT, "x")


@case(
    JoinGroupRequest,
    feature=FEATURE,
    why="group.max.session.timeout.ms",
    needs=(Setting("group.max.session.timeout.ms", at_most=2**31 - 2),),
)
def test_session_timeout_above_the_maximum(kafka: Kafka) -> None:
    """A session timeout above group.max.session.timeout.ms returns INVALID_SESSION_TIMEOUT and does not create the group."""
    most = int(kafka.broker_info.setting("group.max.session.timeout.ms") or 0)
    member = Member(kafka, kafka.group(), session_timeout_ms=most + 1)
    response = member.connection.request(member.join_request())
    assert response.error_code == ErrorCode.INVALID_SESSION_TIMEOUT
    assert described(kafka, member.group).group_state == "Dead"


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="group.min.session.timeout.ms, group.max.session.timeout.ms",
    needs=(Setting("group.min.session.timeout.ms"), Setting("group.max.session.timeout.ms")),
)
@pytest.mark.parametrize("bound", ["min", "max"])
def test_session_timeouts_at_the_bounds(kafka: Kafka, bound: str) -> None:
    """A session timeout equal to group.min.session.timeout.ms or group.max.session.timeout.ms is accepted."""
    timeout_ms = int(kafka.broker_info.setting(f"group.{bound}.session.timeout.ms") or 0)
    assert Member(kafka, lasting_group(kafka), session_timeout_ms=timeout_ms).join().error_code == 0


@case(JoinGroupRequest, feature=FEATURE, why="ClassicGroup.supportsProtocols")
def test_no_protocols(kafka: Kafka) -> None:
    """An empty protocol list returns INCONSISTENT_GROUP_PROTOCOL, even for the group's first member."""
    member = Member(kafka, lasting_group(kafka), protocols={})
    response = member.connection.request(member.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


@case(JoinGroupRequest, feature=FEATURE, why="ClassicGroup.supportsProtocols")
def test_no_protocol_type(kafka: Kafka) -> None:
    """An empty protocol type returns INCONSISTENT_GROUP_PROTOCOL, even for the group's first member."""
    member = Member(kafka, lasting_group(kafka), protocol_type="")
    response = member.connection.request(member.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


@case(JoinGroupRequest, feature=FEATURE, why="ClassicGroup.supportsProtocols")
def test_another_protocol_type(kafka: Kafka) -> None:
    """A protocol type that differs from the group's returns INCONSISTENT_GROUP_PROTOCOL and causes no rebalance."""
    (present,) = stable(kafka)
    other = Member(kafka, present.group, protocol_type="connect")
    response = other.connection.request(other.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert present.heartbeat() == 0


@case(JoinGroupRequest, feature=FEATURE, why="ClassicGroup.supportsProtocols")
def test_no_common_protocol(kafka: Kafka) -> None:
    """A member that has no protocol in common with the group gets INCONSISTENT_GROUP_PROTOCOL and causes no rebalance."""
    (present,) = stable(kafka)
    other = Member(kafka, present.group, protocols={"sticky": b""})
    response = other.connection.request(other.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert present.heartbeat() == 0


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="ClassicGroup.supportsProtocols; twmb/franz-go@7825098b",
)
def test_protocol_of_only_some_members(kafka: Kafka) -> None:
    """A member whose protocol only some of the group's members support gets INCONSISTENT_GROUP_PROTOCOL."""
    members = stable(kafka, protocols={"range": b"", "sticky": b""})
    group = members[0].group
    synced(add(members, Member(kafka, group, protocols={"range": b""})))
    other = Member(kafka, group, protocols={"sticky": b""})
    response = other.connection.request(other.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    assert [member.heartbeat() for member in members] == [0, 0]


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="ClassicGroup.supportsProtocols")
def test_another_protocol_type_than_an_empty_group_had(kafka: Kafka) -> None:
    """An empty group adopts the protocol type of the next member that joins."""
    group = emptied(kafka)
    member = Member(kafka, group, protocol_type="connect", protocols={"default": b"x"})
    assert member.join().error_code == 0
    assert described(kafka, group).protocol_type == "connect"


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="KafkaApis.handleJoinGroupRequest")
@pytest.mark.parametrize("protocol_type", ["connect", "sr", "Consumer", "any thing"])
def test_any_protocol_type(kafka: Kafka, protocol_type: str) -> None:
    """The broker accepts any protocol type and passes the member's metadata to the leader unchanged."""
    metadata = bytes(range(256))
    member = Member(kafka, lasting_group(kafka), protocol_type=protocol_type, protocols={"v0": metadata})
    response = member.join()
    assert response.error_code == 0
    assert [row.metadata for row in response.members] == [metadata]


@case(JoinGroupRequest, versions="7+", feature=FEATURE, why="KIP-559")
def test_response_has_the_protocol_type(kafka: Kafka) -> None:
    """From v7, the response has the group's protocol type."""
    response = Member(kafka, lasting_group(kafka), protocol_type="sr", protocols={"v0": b""}).join()
    assert (response.protocol_type, response.protocol_name) == ("sr", "v0")


@case(JoinGroupRequest, versions="0-6", feature=FEATURE, why="JoinGroupResponse: protocolName not nullable")
def test_no_protocol_name_in_errors_of_old_versions(kafka: Kafka) -> None:
    """Before v7, an error response has an empty protocol name, because the field is not nullable."""
    member = Member(kafka, "", id="me")
    assert member.connection.request(member.join_request()).protocol_name == ""


@case(JoinGroupRequest, versions="7+", feature=FEATURE, why="KIP-559; JoinGroupResponse")
def test_no_protocol_in_errors(kafka: Kafka) -> None:
    """From v7, an error response has a null protocol type and a null protocol name."""
    member = Member(kafka, "", id="me")
    response = member.connection.request(member.join_request())
    assert (response.protocol_type, response.protocol_name) == (None, None)


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.completeClassicGroupJoin")
def test_the_leader_sees_all_members_and_the_others_none(kafka: Kafka) -> None:
    """The first member is the leader and receives all members' metadata. Followers get the leader's ID and no members."""
    first, second = joined(kafka, 2)
    assert first.leads
    assert not second.leads
    assert {row.member_id for row in first.joined.members} == {first.id, second.id}
    assert {row.metadata for row in first.joined.members} == {subscription("any")}
    assert second.joined.leader == first.id
    assert list(second.joined.members) == []


@case(JoinGroupRequest, feature=FEATURE, why="GroupMetadataManager.completeClassicGroupJoin")
def test_all_members_get_the_same_generation(kafka: Kafka) -> None:
    """The generation starts at 1 and increases by 1 per rebalance. All members get the same generation and protocol."""
    first, second = joined(kafka, 2)
    assert (first.generation, second.generation) == (2, 2)
    assert (first.protocol, second.protocol) == ("range", "range")


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="ClassicGroup.selectProtocol")
@pytest.mark.parametrize(
    ("offers", "chosen"),
    [
        (("ab", "ab", "ba"), "a"),  # most votes
        (("ab", "ba", "ba"), "b"),
        (("abc", "bca", "cb"), "b"),  # "a" is not a candidate, because the third member lacks it
        (("abc", "cb", "xc"), "c"),
    ],
)
def test_members_vote_for_the_protocol(kafka: Kafka, offers: tuple[str, ...], chosen: str) -> None:
    """Each member votes for its first protocol that all members support, and the protocol with the most votes wins."""
    group = lasting_group(kafka)
    members: list[Member] = []
    for letters in offers:
        newcomer = Member(kafka, group, protocols={letter: letter.encode() for letter in letters})
        newcomer.send_join()
        for member in members:
            member.notices_rebalance()
        for member in members:
            member.send_join()
        members.append(newcomer)
        for member in members:
            assert member.receive_join().error_code == 0
    assert {member.protocol for member in members} == {chosen}
    (leader,) = [member for member in members if member.leads]
    assert {row.metadata for row in leader.joined.members} == {chosen.encode()}


@case(JoinGroupRequest, versions="latest", feature=FEATURE, why="GroupMetadataManager.prepareRebalance")
def test_generation_continues_after_the_group_was_empty(kafka: Kafka) -> None:
    """The generation increases when the last member leaves and again when the next member joins."""
    group = emptied(kafka)
    member = Member(kafka, group)
    member.join()
    assert member.generation == 3


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-394",
    needs=(Setting("group.min.session.timeout.ms", at_most=1000),),
)
def test_a_pending_member_is_forgotten(kafka: Kafka) -> None:
    """A pending member that does not join within its session timeout expires, and its ID then returns UNKNOWN_MEMBER_ID."""
    least = int(kafka.broker_info.setting("group.min.session.timeout.ms") or 0)
    (present,) = stable(kafka)
    late = Member(kafka, present.group, session_timeout_ms=least)
    late.fetch_id()
    present.send_join()  # blocks until the pending member expires
    assert present.receive_join().error_code == 0
    assert late.join().error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-394; ClassicGroup.hasAllMembersJoined",
)
def test_a_rebalance_waits_for_pending_members(kafka: Kafka) -> None:
    """A rebalance waits for pending members and completes as soon as they have joined."""
    (present,) = stable(kafka)
    late = Member(kafka, present.group)
    late.fetch_id()
    present.send_join()
    assert present.connection.silent(0.1)
    late.send_join()
    assert present.receive_join().generation_id == late.receive_join().generation_id == 2


@case(
    JoinGroupRequest,
    versions="1+",
    feature=FEATURE,
    why="KIP-62; max.poll.interval.ms",
)
def test_the_rebalance_timeout(kafka: Kafka) -> None:
    """A member that does not rejoin within the rebalance timeout is removed, even if its session has not expired."""
    first, second = stable(kafka, 2, rebalance_timeout_ms=SHORT_REBALANCE_MS)
    first.send_join()
    second.notices_rebalance()
    response = first.receive_join()
    assert (response.error_code, response.generation_id) == (0, 3)
    assert [row.member_id for row in response.members] == [first.id]
    assert second.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID
    assert second.join().error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(
    JoinGroupRequest,
    versions="0",
    feature=FEATURE,
    why="KIP-62; JoinGroupRequest.rebalanceTimeoutMs defaults to the session timeout",
    needs=(Setting("group.min.session.timeout.ms", at_most=1000),),
)
def test_version_0_waits_for_the_session_timeout(kafka: Kafka) -> None:
    """In v0, which has no rebalance timeout, the session timeout serves as the rebalance timeout."""
    first, second = stable(kafka, 2, session_timeout_ms=SHORT_TIMEOUT_MS)
    first.send_join()
    second.notices_rebalance()
    assert eventually(lambda: second.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID)
    assert first.receive_join().generation_id == 3


@case(
    JoinGroupRequest,
    versions="latest",
    feature=FEATURE,
    why="GroupMetadataManager.schedulePendingSync; KAFKA-13435",
    also=(SyncGroupRequest,),
)
def test_member_that_does_not_sync_is_removed(kafka: Kafka) -> None:
    """A member that joins but sends no SyncGroup within the rebalance timeout is removed, and the group rebalances."""
    first, second = joined(kafka, 2, rebalance_timeout_ms=SHORT_REBALANCE_MS)
    first.sync()
    assert eventually(lambda: second.heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID)
    assert first.heartbeat() == ErrorCode.REBALANCE_IN_PROGRESS
