"""Streams groups (KIP-1071): StreamsGroupHeartbeat, StreamsGroupDescribe and the other group APIs."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, case, eventually
from pykbroker_conformance.frame.groups import Member, commit, committed, lasting_group, stable
from pykbroker_conformance.frame.groups import described as classic_view
from pykbroker_conformance.frame.streams_groups import (
    LEAVE,
    STREAMS_GROUPS,
    StreamsMember,
    described,
    rows_of,
    tasks_of,
    topology,
)
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, TopicInfo

CASE: dict[str, Any] = {
    "feature": "streams groups",
    "also": (StreamsGroupHeartbeatRequest, StreamsGroupDescribeRequest),
    "needs": STREAMS_GROUPS,
}
WHY = "KIP-1071; GroupMetadataManager.streamsGroupHeartbeat"
MISSING_SOURCE, MISSING_INTERNAL, SHUTDOWN, DELAYED = 1, 3, 4, 5  # status codes
INVALID = ErrorCode.INVALID_REQUEST


def running(kafka: Kafka, partitions: int = 2, group: str | None = None) -> StreamsMember:
    """Return the only member of a new group, once it has one task per partition of its topic."""
    topic = kafka.topic(partitions=partitions)
    member = StreamsMember(kafka, group or kafka.group(), topology("sub", topic))
    assert member.join().error_code == 0
    member.settle({"sub": list(range(partitions))})
    return member


def known_topic(kafka: Kafka, partitions: int = 2) -> str:
    """Create a topic and run a group on it, so that the coordinator has the topic's metadata."""
    (sub,) = running(kafka, partitions).fields["topology"].subtopologies
    return str(sub.source_topics[0])


def statuses(response: Any) -> dict[int, str]:
    """Return the status details by code, without ASSIGNMENT_DELAYED, which Kafka reports under its default settings."""
    return {row.status_code: row.status_detail for row in response.status or () if row.status_code != DELAYED}


@case(StreamsGroupHeartbeatRequest, why=WHY, **CASE)
def test_the_first_member(kafka: Kafka) -> None:
    """The first member gets a positive epoch, a heartbeat interval, and one task per partition of its source topics."""
    member = StreamsMember(kafka, kafka.group(), topology("sub", known_topic(kafka, 3)))
    response = member.join()
    assert (response.error_code, response.error_message, response.member_id) == (0, None, member.id)
    assert response.member_epoch > 0
    assert response.heartbeat_interval_ms > 0
    assert not statuses(response)
    assert member.settle({"sub": [0, 1, 2]}) == {"sub": [0, 1, 2]}


@case(StreamsGroupHeartbeatRequest, why=WHY, **CASE)
def test_nothing_new(kafka: Kafka) -> None:
    """If nothing has changed, a heartbeat returns the same member epoch and null active_tasks."""
    member = running(kafka)
    epoch = member.epoch
    response = member.heartbeat()
    assert (response.error_code, response.member_epoch, response.active_tasks) == (0, epoch, None)


@case(StreamsGroupHeartbeatRequest, why="KIP-1071: reconciliation", **CASE)
def test_tasks_move_step_by_step(kafka: Kafka) -> None:
    """A new member gets a task only after the previous owner has acknowledged its revocation."""
    first = running(kafka)
    second = StreamsMember(kafka, first.group, first.fields["topology"])
    second.join()
    assert second.active == {}
    response = eventually(lambda: (found := first.heartbeat()).active_tasks is not None and found)
    (kept,) = tasks_of(response.active_tasks)["sub"]
    assert second.run().error_code == 0
    assert second.active == {}
    first.settle({"sub": [kept]})
    assert second.settle({"sub": [1 - kept]}) == {"sub": [1 - kept]}


@case(
    StreamsGroupHeartbeatRequest,
    why="GroupMetadataManager.throwIfStreamsGroupHeartbeatRequestIsInvalid",
    **CASE,
)
@pytest.mark.parametrize(
    "wrong",
    [
        {"group_id": ""},
        {"member_id": ""},
        {"rack_id": ""},
        {"topology": None},
        {"rebalance_timeout_ms": -1},
        {"active_tasks": None},
        {"standby_tasks": None},
        {"warmup_tasks": None},
        {"active_tasks": rows_of({"sub": [0]})},
        {"member_epoch": -3},
    ],
    ids=["group", "member", "rack", "topology", "timeout", "active", "standby", "warmup", "runs", "epoch"],
)
def test_incomplete_first_heartbeat(kafka: Kafka, wrong: dict[str, Any]) -> None:
    """A joining heartbeat returns INVALID_REQUEST unless it has a topology, a rebalance timeout and empty task lists.
    So does an empty group, member or rack ID, or an epoch below -2.
    """
    member = StreamsMember(kafka, kafka.group(), topology("sub", "any"))
    response = member.join(**wrong)
    assert response.error_code == INVALID
    assert response.error_message


@case(StreamsGroupHeartbeatRequest, why="KIP-1071: STREAMS_INVALID_TOPOLOGY", **CASE)
@pytest.mark.parametrize(
    "parts",
    [
        {"source_topics": []},
        {"repartition_source_topics": [TopicInfo(name="never-written-repartition", partitions=0)]},
    ],
    ids=["no sources", "nobody writes"],
)
def test_invalid_topology(kafka: Kafka, parts: dict[str, Any]) -> None:
    """A subtopology without sources, or a repartition topic without a writer, returns STREAMS_INVALID_TOPOLOGY."""
    member = StreamsMember(kafka, kafka.group(), topology("sub", known_topic(kafka), **parts))
    assert member.join().error_code == ErrorCode.STREAMS_INVALID_TOPOLOGY


@case(StreamsGroupHeartbeatRequest, why=WHY, **CASE)
def test_a_topology_belongs_into_the_first_heartbeat(kafka: Kafka) -> None:
    """A topology in any heartbeat other than the joining one returns INVALID_REQUEST, regardless of the topology epoch."""
    member = running(kafka)
    assert member.heartbeat(topology=member.fields["topology"]).error_code == INVALID
    assert member.heartbeat(topology=topology("sub", "any", epoch=-1)).error_code == INVALID


@case(StreamsGroupHeartbeatRequest, why=WHY, **CASE)
@pytest.mark.parametrize("epoch", [1, LEAVE])
def test_an_unknown_group(kafka: Kafka, epoch: int) -> None:
    """An unknown group returns GROUP_ID_NOT_FOUND unless the member is joining with epoch 0."""
    response = StreamsMember(kafka, kafka.group()).heartbeat(member_epoch=epoch)
    assert response.error_code == ErrorCode.GROUP_ID_NOT_FOUND


@case(StreamsGroupHeartbeatRequest, why=WHY, **CASE)
@pytest.mark.parametrize("epoch", [1, LEAVE])
def test_an_unknown_member(kafka: Kafka, epoch: int) -> None:
    """An unknown member returns UNKNOWN_MEMBER_ID unless it is joining with epoch 0."""
    stranger = StreamsMember(kafka, running(kafka).group)
    assert stranger.heartbeat(member_epoch=epoch).error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(
    StreamsGroupHeartbeatRequest, why="GroupMetadataManager.throwIfStreamsGroupMemberEpochIsInvalid", **CASE
)
@pytest.mark.parametrize("step", [-1, 1])
def test_another_epoch(kafka: Kafka, step: int) -> None:
    """An epoch above the member's current epoch, or below it without task lists, returns FENCED_MEMBER_EPOCH."""
    member = running(kafka)
    response = member.heartbeat(member_epoch=member.epoch + step)
    assert response.error_code == ErrorCode.FENCED_MEMBER_EPOCH


@case(StreamsGroupHeartbeatRequest, why="KIP-1071: MISSING_SOURCE_TOPICS", **CASE)
def test_a_source_topic_is_missing(kafka: Kafka) -> None:
    """While a source topic is missing, the group is NotReady and members get status MISSING_SOURCE_TOPICS. Tasks are
    assigned once the topic exists.
    """
    name = kafka.name("topic")
    member = StreamsMember(kafka, kafka.group(), topology("sub", name))
    response = member.join()
    assert (response.error_code, [*statuses(response)]) == (0, [MISSING_SOURCE])
    assert name in statuses(response)[MISSING_SOURCE]
    assert described(kafka, member.group).group_state == "NotReady"
    kafka.topic(partitions=2, name=name)
    assert member.settle({"sub": [0, 1]}) == {"sub": [0, 1]}


@case(StreamsGroupHeartbeatRequest, why="KIP-1071: internal topics", **CASE)
def test_internal_topics_are_created(kafka: Kafka) -> None:
    """The broker creates a missing changelog topic with one partition per task."""
    changelog = kafka.name("store") + "-changelog"
    parts = {"state_changelog_topics": [TopicInfo(name=changelog, partitions=0, replication_factor=1)]}
    member = StreamsMember(kafka, kafka.group(), topology("sub", known_topic(kafka), **parts))
    assert [*statuses(member.join())] == [MISSING_INTERNAL]
    assert member.settle({"sub": [0, 1]}) == {"sub": [0, 1]}
    request = MetadataRequest(topics=[MetadataRequestTopic(name=changelog)], allow_auto_topic_creation=False)
    # This broker can learn of the topic later than the coordinator.
    eventually(lambda: len(kafka.request(request).topics[0].partitions) == 2)
    kafka.broker_info.topics.append(changelog)


@case(StreamsGroupHeartbeatRequest, why="KIP-1071: SHUTDOWN_APPLICATION", **CASE)
def test_a_shutdown_of_the_application(kafka: Kafka) -> None:
    """After one member sets shutdown_application, the others get status SHUTDOWN_APPLICATION with that member's ID."""
    first = running(kafka)
    second = StreamsMember(kafka, first.group, first.fields["topology"])
    second.join()
    second.heartbeat(shutdown_application=True)
    response = first.heartbeat()
    assert (response.error_code, [*statuses(response)]) == (0, [SHUTDOWN])
    assert second.id in statuses(response)[SHUTDOWN]


@case(StreamsGroupHeartbeatRequest, why="KIP-1071: leaving", **CASE)
def test_a_member_leaves(kafka: Kafka) -> None:
    """A heartbeat with epoch -1 removes the member and returns epoch -1. The other members get its tasks."""
    first = running(kafka)
    second = StreamsMember(kafka, first.group, first.fields["topology"])
    second.join()
    eventually(lambda: first.run().error_code == 0 and len(first.active["sub"]) == 1)
    response = second.leave()
    assert (response.error_code, response.member_epoch) == (0, LEAVE)
    assert second.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert first.settle({"sub": [0, 1]}) == {"sub": [0, 1]}


# --- describing, listing and deleting


@case(StreamsGroupDescribeRequest, why="KIP-1071; GroupMetadataManager.streamsGroupDescribe", **CASE)
def test_a_stable_group(kafka: Kafka) -> None:
    """A stable streams group is described with its epochs, its topology, and each member's current and target tasks."""
    member = running(kafka)
    row = described(kafka, member.group)
    assert (row.error_code, row.group_state) == (0, "Stable")
    assert row.group_epoch == row.assignment_epoch == member.epoch
    (sub,) = row.topology.subtopologies
    assert sub.subtopology_id == "sub"
    assert list(sub.source_topics) == list(member.fields["topology"].subtopologies[0].source_topics)
    (shown,) = row.members
    assert (shown.member_id, shown.member_epoch, shown.process_id) == (
        member.id,
        member.epoch,
        member.fields["process_id"],
    )
    assert tasks_of(shown.assignment.active_tasks) == {"sub": [0, 1]}
    assert tasks_of(shown.target_assignment.active_tasks) == {"sub": [0, 1]}
    assert shown.is_classic is False


@case(StreamsGroupDescribeRequest, versions="1+", why="StreamsGroup.asDescribedGroup", **CASE)
def test_the_assignor_is_shown(kafka: Kafka) -> None:
    """From v1, a streams group is described with the name of its assignor."""
    assert described(kafka, running(kafka).group).assignor_name == "sticky"


@case(StreamsGroupDescribeRequest, why="GroupMetadataManager.streamsGroupDescribe", **CASE)
def test_describe_unknown_or_classic_group(kafka: Kafka) -> None:
    """An unknown group or a classic group returns GROUP_ID_NOT_FOUND. An empty group ID returns INVALID_GROUP_ID."""
    response = kafka.request(StreamsGroupDescribeRequest(group_ids=[kafka.group(), lasting_group(kafka)]))
    assert [row.error_code for row in response.groups] == [ErrorCode.GROUP_ID_NOT_FOUND] * 2
    assert described(kafka, "").error_code == ErrorCode.INVALID_GROUP_ID


@case(DescribeGroupsRequest, versions="latest", why="KIP-1071", **CASE)
def test_describe_groups_reports_dead(kafka: Kafka) -> None:
    """DescribeGroups reports a streams group as Dead."""
    assert classic_view(kafka, running(kafka).group).group_state == "Dead"


@case(ListGroupsRequest, versions="5+", why="KIP-1071", **CASE)
def test_streams_groups_are_listed(kafka: Kafka) -> None:
    """ListGroups lists a streams group with its state, protocol type "streams" and group type "streams"."""
    member = running(kafka)
    response = kafka.request(ListGroupsRequest(types_filter=["Streams"], states_filter=["stable"]))
    (row,) = [row for row in response.groups if row.group_id == member.group]
    assert (row.protocol_type, row.group_state, row.group_type) == ("streams", "Stable", "streams")


@case(DeleteGroupsRequest, versions="latest", why="KIP-1071", **CASE)
def test_streams_groups_are_deleted(kafka: Kafka) -> None:
    """DeleteGroups returns NON_EMPTY_GROUP for a streams group with members, and deletes the group once it is empty."""
    member = running(kafka)
    request = DeleteGroupsRequest(groups_names=[member.group])
    assert kafka.request(request).results[0].error_code == ErrorCode.NON_EMPTY_GROUP
    member.leave()
    assert kafka.request(request).results[0].error_code in (0, ErrorCode.GROUP_ID_NOT_FOUND)
    assert described(kafka, member.group).error_code == ErrorCode.GROUP_ID_NOT_FOUND


# --- offsets and other group types


@case(OffsetCommitRequest, versions="9+", why="StreamsGroup.validateOffsetCommit", **CASE)
def test_members_commit(kafka: Kafka) -> None:
    """A streams member can commit. A higher epoch gets STALE_MEMBER_EPOCH, and a non-member UNKNOWN_MEMBER_ID."""
    member, topic = running(kafka), kafka.topic()
    ids = {"member_id": member.id, "generation_id_or_member_epoch": member.epoch}
    assert commit(kafka, member.group, topic, 4, **ids) == 0
    ids["generation_id_or_member_epoch"] += 1
    assert commit(kafka, member.group, topic, 5, **ids) == ErrorCode.STALE_MEMBER_EPOCH
    assert commit(kafka, member.group, topic, 6) == ErrorCode.UNKNOWN_MEMBER_ID
    assert committed(kafka, member.group, topic).committed_offset == 4


@case(JoinGroupRequest, versions="latest", why="GroupMetadataManager.classicGroupJoin", **CASE)
def test_a_classic_member_in_a_streams_group(kafka: Kafka) -> None:
    """JoinGroup to a streams group with members returns INCONSISTENT_GROUP_PROTOCOL."""
    member = Member(kafka, running(kafka).group)
    response = member.connection.request(member.join_request())
    assert response.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


@case(StreamsGroupHeartbeatRequest, why="GroupMetadataManager.getOrCreateStreamsGroup", **CASE)
def test_a_streams_member_in_a_classic_group(kafka: Kafka) -> None:
    """Joining a classic group with members returns GROUP_ID_NOT_FOUND. An empty one is converted and keeps its offsets."""
    topic = kafka.topic()
    (member,) = stable(kafka)
    response = StreamsMember(kafka, member.group, topology("sub", topic)).join()
    assert response.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    group = lasting_group(kafka)
    commit(kafka, group, topic, 3)
    assert StreamsMember(kafka, group, topology("sub", topic)).join().error_code == 0
    assert committed(kafka, group, topic).committed_offset == 3


@case(ConsumerGroupHeartbeatRequest, why="GroupCoordinatorService validates the request first", **CASE)
@pytest.mark.parametrize(
    ("instance", "error"), [("", INVALID), (None, ErrorCode.GROUP_ID_NOT_FOUND)], ids=["empty id", "no id"]
)
def test_a_consumer_finds_no_group(kafka: Kafka, instance: str | None, error: ErrorCode) -> None:
    """ConsumerGroupHeartbeat to a streams group returns GROUP_ID_NOT_FOUND, or INVALID_REQUEST if the request is invalid."""
    request = ConsumerGroupHeartbeatRequest(
        group_id=running(kafka).group, member_id=kafka.name("member"), member_epoch=1, instance_id=instance
    )
    assert kafka.request(request).error_code == error


@case(StreamsGroupHeartbeatRequest, why=WHY, differs="streams-task-resend", **CASE)
def test_response_with_tasks_is_lost(kafka: Kafka) -> None:
    """A member that has missed its tasks gets no error, and either the same tasks again or, from Apache Kafka, none."""
    member = StreamsMember(kafka, kafka.group(), topology("sub", kafka.topic()))
    member.join()
    assert eventually(lambda: member.heartbeat().error_code == 0 and member.active)
    member.active = {}
    response = member.run()
    assert response.error_code == 0
    assert response.active_tasks is None or tasks_of(response.active_tasks) == {"sub": [0]}
