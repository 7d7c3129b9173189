"""OffsetCommit: member and generation validation, topic errors, and the stored fields."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, Setting, Topic, case, eventually
from pykbroker_conformance.frame.groups import (
    Member,
    commit,
    commit_request,
    committed,
    described,
    emptied,
    joined,
    stable,
)
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from wire.errors import ErrorCode
from wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from wire.messages.offset_fetch import OffsetFetchRequest

FEATURE = "committed offsets"
CASE: dict[str, Any] = {"feature": FEATURE, "also": (OffsetFetchRequest,)}
LARGEST = 2**63 - 1


def topics_request(group: str, *rows: tuple[Topic, list[tuple[int, int]]]) -> Any:
    """Build a commit without a member from (topic, [(partition, offset), ...]) pairs."""
    return OffsetCommitRequest(
        group_id=group,
        topics=[
            OffsetCommitRequestTopic(
                name=topic.name,
                topic_id=topic.id,
                partitions=[
                    OffsetCommitRequestPartition(partition_index=p, committed_offset=o, committed_metadata="")
                    for p, o in offsets
                ],
            )
            for topic, offsets in rows
        ],
    )


def codes(response: Any) -> list[list[tuple[int, int]]]:
    """Return each topic's (partition, error code) pairs, sorted because a broker may return them in any order."""
    return [
        sorted((row.partition_index, row.error_code) for row in topic.partitions) for topic in response.topics
    ]


# --- without group membership


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.validateOffsetCommit", **CASE)
def test_a_consumer_without_group_management(kafka: Kafka) -> None:
    """A commit with generation -1 and no member ID creates an Empty group with an empty protocol type."""
    group, topic = kafka.group(), kafka.topic()
    assert commit(kafka, group, topic, 42) == 0
    assert committed(kafka, group, topic).committed_offset == 42
    row = described(kafka, group)
    assert (row.group_state, row.protocol_type, list(row.members)) == ("Empty", "", [])


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.commitOffset", guards_data=True, **CASE)
def test_the_last_commit_counts(kafka: Kafka) -> None:
    """A later commit replaces an earlier one, even if its offset is lower."""
    group, topic = kafka.group(), kafka.topic()
    for offset in (5, 9, 2):
        assert commit(kafka, group, topic, offset) == 0
    assert committed(kafka, group, topic).committed_offset == 2


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.commitOffset", **CASE)
@pytest.mark.parametrize("offset", [0, LARGEST])
def test_any_offset(kafka: Kafka, offset: int) -> None:
    """The broker stores any offset from 0 to the int64 maximum without checking it against the partition's log."""
    group, topic = kafka.group(), kafka.topic()
    assert commit(kafka, group, topic, offset) == 0
    assert committed(kafka, group, topic).committed_offset == offset


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.validateOffsetCommit", **CASE)
def test_generation_for_an_unknown_group(kafka: Kafka, version: int) -> None:
    """A commit with a generation to an unknown group returns ILLEGAL_GENERATION, or from v9 in 4.x GROUP_ID_NOT_FOUND."""
    group, topic = kafka.group(), kafka.topic()
    code = commit(kafka, group, topic, generation_id_or_member_epoch=0, member_id="")
    illegal, unknown = ErrorCode.ILLEGAL_GENERATION, ErrorCode.GROUP_ID_NOT_FOUND
    assert code in (kafka.either(v3=illegal, v4=unknown) if version >= 9 else (illegal,))
    assert described(kafka, group).group_state == "Dead"


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.validateOffsetCommit", **CASE)
def test_a_member_id_without_a_generation(kafka: Kafka) -> None:
    """In a group without members, a commit with generation -1 succeeds regardless of its member ID."""
    group, topic = kafka.group(), kafka.topic()
    assert commit(kafka, group, topic, 3, member_id="anybody") == 0
    assert commit(kafka, group, topic, 4, member_id="anybody") == 0
    assert committed(kafka, group, topic).committed_offset == 4


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", **CASE)
def test_a_group_that_lost_its_members(kafka: Kafka) -> None:
    """After all members have left, a commit succeeds with generation -1 and returns UNKNOWN_MEMBER_ID with a generation."""
    group, topic = emptied(kafka), kafka.topic()
    assert commit(kafka, group, topic, 6) == 0
    code = commit(kafka, group, topic, 7, generation_id_or_member_epoch=2, member_id="gone")
    assert code == ErrorCode.UNKNOWN_MEMBER_ID
    assert committed(kafka, group, topic).committed_offset == 6


# --- commits by members


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", guards_data=True, **CASE)
def test_commit_of_a_member(kafka: Kafka) -> None:
    """A member of a Stable group can commit offsets for any topic with its generation and member ID."""
    (member,) = stable(kafka)
    topic = kafka.topic()
    assert member.commit(topic, 11) == 0
    assert committed(kafka, member.group, topic).committed_offset == 11


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateMember", guards_data=True, **CASE)
@pytest.mark.parametrize("step", [-1, 1])
def test_commit_of_another_generation(kafka: Kafka, step: int) -> None:
    """A commit with an older or newer generation returns ILLEGAL_GENERATION and is not stored."""
    (member,) = stable(kafka)
    topic = kafka.topic()
    code = member.commit(topic, generation_id_or_member_epoch=member.generation + step)
    assert code == ErrorCode.ILLEGAL_GENERATION
    assert committed(kafka, member.group, topic).committed_offset == -1


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateMember", **CASE)
def test_commit_of_an_unknown_member(kafka: Kafka) -> None:
    """A commit by an unknown member returns UNKNOWN_MEMBER_ID, regardless of its generation."""
    (member,) = stable(kafka)
    topic = kafka.topic()
    assert member.commit(topic, member_id="stranger") == ErrorCode.UNKNOWN_MEMBER_ID
    code = member.commit(topic, member_id="stranger", generation_id_or_member_epoch=77)
    assert code == ErrorCode.UNKNOWN_MEMBER_ID


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", **CASE)
def test_non_member_commit_to_a_group_with_members(kafka: Kafka) -> None:
    """A commit with generation -1 and no member ID returns UNKNOWN_MEMBER_ID if the group has members."""
    (member,) = stable(kafka)
    topic = kafka.topic()
    assert commit(kafka, member.group, topic) == ErrorCode.UNKNOWN_MEMBER_ID
    assert committed(kafka, member.group, topic).committed_offset == -1


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", **CASE)
def test_a_member_without_its_generation(kafka: Kafka) -> None:
    """A commit with a valid member ID and generation -1 returns ILLEGAL_GENERATION."""
    (member,) = stable(kafka)
    code = member.commit(kafka.topic(), generation_id_or_member_epoch=-1)
    assert code == ErrorCode.ILLEGAL_GENERATION


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", **CASE)
def test_commit_during_a_rebalance(kafka: Kafka) -> None:
    """In PreparingRebalance, a member can still commit with its current generation."""
    first, second = stable(kafka, 2)
    topic = kafka.topic()
    first.send_join()
    second.notices_rebalance()
    assert second.commit(topic, 8) == 0
    assert committed(kafka, first.group, topic).committed_offset == 8


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", **CASE)
def test_commit_before_the_sync(kafka: Kafka) -> None:
    """In CompletingRebalance, a commit returns REBALANCE_IN_PROGRESS and is not stored."""
    (member,) = joined(kafka)
    topic = kafka.topic()
    assert member.commit(topic) == ErrorCode.REBALANCE_IN_PROGRESS
    assert committed(kafka, member.group, topic).committed_offset == -1


@case(OffsetCommitRequest, versions="1+", why="ClassicGroup.validateOffsetCommit", **CASE)
def test_an_old_generation_before_the_sync(kafka: Kafka) -> None:
    """In CompletingRebalance, a commit with an old generation returns ILLEGAL_GENERATION, not REBALANCE_IN_PROGRESS."""
    (member,) = joined(kafka)
    code = member.commit(kafka.topic(), generation_id_or_member_epoch=member.generation - 1)
    assert code == ErrorCode.ILLEGAL_GENERATION


@case(
    OffsetCommitRequest,
    versions="latest",
    why="OffsetMetadataManager.commitOffset reschedules the session timeout",
    needs=(Setting("group.min.session.timeout.ms", at_most=1000),),
    **CASE,
)
def test_commits_keep_the_session(kafka: Kafka) -> None:
    """A commit resets the member's session timeout, as a heartbeat does."""
    topic = kafka.topic()
    (member,) = stable(kafka, session_timeout_ms=SHORT_TIMEOUT_MS)
    for offset in range(8):
        assert member.commit(topic, offset) == 0
        assert member.connection.silent(SHORT_TIMEOUT_MS / 1000 / 4)
    assert member.heartbeat() == 0


# --- topics and partitions


@case(OffsetCommitRequest, versions="1+", why="KafkaApis.handleOffsetCommitRequest", **CASE)
def test_an_unknown_topic(kafka: Kafka, version: int) -> None:
    """Each partition of an unknown topic returns UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID from v10."""
    request = topics_request(kafka.group(), (Topic(kafka.name(), b"?" * 16, 1), [(0, 1), (7, 1)]))
    wrong = ErrorCode.UNKNOWN_TOPIC_ID if version >= 10 else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert codes(kafka.request(request)) == [[(0, wrong), (7, wrong)]]


@case(OffsetCommitRequest, versions="1+", why="KafkaApis.handleOffsetCommitRequest", **CASE)
def test_an_unknown_partition(kafka: Kafka) -> None:
    """An unknown partition returns UNKNOWN_TOPIC_OR_PARTITION, and the other partitions are committed."""
    group, topic = kafka.group(), kafka.topic(partitions=2)
    request = topics_request(group, (topic, [(0, 3), (2, 3), (-1, 3), (1, 4)]))
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    (rows,) = codes(kafka.request(request))
    assert rows == [(-1, unknown), (0, 0), (1, 0), (2, unknown)]
    assert committed(kafka, group, topic, 1).committed_offset == 4


@case(OffsetCommitRequest, versions="1+", why="KafkaApis.handleOffsetCommitRequest", **CASE)
def test_an_unknown_topic_before_the_member(kafka: Kafka, version: int) -> None:
    """An unknown partition returns UNKNOWN_TOPIC_OR_PARTITION, even for a member that would get UNKNOWN_MEMBER_ID."""
    (member,) = stable(kafka)
    topic = kafka.topic()
    request = topics_request(member.group, (topic, [(0, 1), (5, 1)]))
    request.member_id, request.generation_id_or_member_epoch = "stranger", 1
    (rows,) = codes(kafka.request(request))
    assert rows == [(0, ErrorCode.UNKNOWN_MEMBER_ID), (5, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)]


@case(OffsetCommitRequest, versions="1+", why="KafkaApis.handleOffsetCommitRequest", **CASE)
def test_several_topics(kafka: Kafka, version: int) -> None:
    """Each topic and partition in the request gets its own entry in the response."""
    group, first, second = kafka.group(), kafka.topic(partitions=2), kafka.topic()
    response = kafka.request(topics_request(group, (first, [(0, 1), (1, 2)]), (second, [(0, 3)])))
    found = {
        bytes(row.topic_id) if version >= 10 else row.name: rows
        for row, rows in zip(response.topics, codes(response), strict=True)
    }
    keys = (first.id, second.id) if version >= 10 else (first.name, second.name)
    assert found == {keys[0]: [(0, 0), (1, 0)], keys[1]: [(0, 0)]}
    assert committed(kafka, group, first, 1).committed_offset == 2


@case(OffsetCommitRequest, versions="1+", why="KafkaApis.handleOffsetCommitRequest", **CASE)
def test_nothing_to_commit(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics and does not create the group."""
    group = kafka.group()
    assert list(kafka.request(OffsetCommitRequest(group_id=group)).topics) == []
    assert described(kafka, group).group_state == "Dead"


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.commitOffset", **CASE)
def test_the_same_partition_twice(kafka: Kafka) -> None:
    """If a partition appears twice in a request, the last offset wins."""
    group, topic = kafka.group(), kafka.topic()
    response = kafka.request(topics_request(group, (topic, [(0, 5), (0, 3)])))
    assert all(code == 0 for row in codes(response) for _, code in row)
    assert committed(kafka, group, topic).committed_offset == 3


# --- stored fields


@case(OffsetCommitRequest, versions="1+", why="OffsetMetadataManager.commitOffset", **CASE)
@pytest.mark.parametrize("text", ["", "at line 7", "ünïcödé ☃"])
def test_metadata_is_kept(kafka: Kafka, text: str) -> None:
    """OffsetFetch returns the committed metadata string unchanged."""
    group, topic = kafka.group(), kafka.topic()
    assert commit(kafka, group, topic, committed_metadata=text) == 0
    assert committed(kafka, group, topic).metadata == text


@case(OffsetCommitRequest, versions="1+", why="OffsetAndMetadata.fromRequest", **CASE)
def test_no_metadata(kafka: Kafka) -> None:
    """Null metadata is stored as an empty string."""
    group, topic = kafka.group(), kafka.topic()
    assert commit(kafka, group, topic, committed_metadata=None) == 0
    assert committed(kafka, group, topic).metadata == ""


@case(
    OffsetCommitRequest,
    versions="1+",
    why="offset.metadata.max.bytes; OffsetMetadataManager.isMetadataInvalid",
    needs=(Setting("offset.metadata.max.bytes", at_most=100_000),),
    **CASE,
)
def test_metadata_that_is_too_large(kafka: Kafka) -> None:
    """Metadata longer than offset.metadata.max.bytes returns OFFSET_METADATA_TOO_LARGE for that partition only.
    Metadata of exactly that length is accepted.
    """
    most = int(kafka.broker_info.setting("offset.metadata.max.bytes") or 0)
    group, topic = kafka.group(), kafka.topic(partitions=2)
    request = topics_request(group, (topic, [(0, 1), (1, 1)]))
    large, fitting = request.topics[0].partitions
    large.committed_metadata, fitting.committed_metadata = "x" * (most + 1), "x" * most
    response = kafka.request(request)
    assert codes(response) == [[(0, ErrorCode.OFFSET_METADATA_TOO_LARGE), (1, 0)]]
    assert committed(kafka, group, topic, 0).committed_offset == -1
    assert len(committed(kafka, group, topic, 1).metadata) == most


@case(OffsetCommitRequest, versions="6+", why="KIP-320", **CASE)
def test_the_leader_epoch_is_kept(kafka: Kafka) -> None:
    """From v6, the broker stores committed_leader_epoch without validating it. The default is -1."""
    group, topic = kafka.group(), kafka.topic(partitions=2)
    assert commit(kafka, group, topic, partition=0, committed_leader_epoch=77) == 0
    assert commit(kafka, group, topic, partition=1) == 0
    assert committed(kafka, group, topic, 0).committed_leader_epoch == 77
    assert committed(kafka, group, topic, 1).committed_leader_epoch == -1


@case(
    OffsetCommitRequest,
    versions="2-4",
    why="OffsetMetadataManager.cleanupExpiredOffsets; RetentionTimeMs",
    needs=(Setting("offsets.retention.check.interval.ms", at_most=2000),),
    **CASE,
)
def test_retention_time_in_the_request(kafka: Kafka) -> None:
    """In v2 to v4, an offset expires after retention_time_ms, and a group with no other offsets or members is removed."""
    group, topic = kafka.group(), kafka.topic(partitions=2)
    assert commit(kafka, group, topic, 1, partition=0, retention_time_ms=1) == 0
    assert eventually(lambda: described(kafka, group).group_state == "Dead", every_s=0.1)
    assert committed(kafka, group, topic).committed_offset == -1


@case(
    OffsetCommitRequest,
    versions="1+",
    why="GroupCoordinatorService.commitOffsets",
    **CASE,
)
def test_an_empty_group_id(kafka: Kafka) -> None:
    """An empty group ID is accepted for commits without group membership, because old clients use it."""
    topic = kafka.topic()
    kafka.wait_coordinator("")
    request = commit_request("", topic, 4)
    assert eventually(lambda: kafka.request(request).topics[0].partitions[0].error_code == 0)
    assert committed(kafka, "", topic).committed_offset == 4


@case(OffsetCommitRequest, versions="1+", why="GroupCoordinatorService.isGroupIdNotEmpty", **CASE)
def test_an_empty_group_id_with_a_generation(kafka: Kafka) -> None:
    """A commit with an empty group ID and a generation returns an error, because that group cannot have members."""
    kafka.wait_coordinator("")
    member = Member(kafka, "", id="me")
    assert member.commit(kafka.topic(), generation_id_or_member_epoch=1) != 0
