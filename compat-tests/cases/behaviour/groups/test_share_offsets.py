"""DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets (KIP-932)."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame import (
    Brokers,
    Kafka,
    Topic,
    case,
    eventually,
)
from pykbroker_conformance.frame.share_groups import (
    ACCEPT,
    SHARE_GROUPS,
    ShareMember,
    acquired,
    described,
    share_group,
    sharing,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, transactional
from wire.errors import ErrorCode
from wire.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from wire.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from wire.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
)
from wire.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsRequestTopic,
)
from wire.messages.initialize_share_group_state import (
    InitializeShareGroupStateRequest,
    InitializeStateData,
    PartitionData,
)
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest

CASE: dict[str, Any] = {
    "feature": "share groups",
    "also": (DescribeShareGroupOffsetsRequest, ShareFetchRequest, ShareAcknowledgeRequest),
    "needs": SHARE_GROUPS,
}


def shown(kafka: Kafka, group: str, *topics: str) -> dict[str, dict[int, Any]]:
    """Return the response entries by topic and partition, for all topics if none are given."""
    wanted = [DescribeShareGroupOffsetsRequestTopic(topic_name=name, partitions=[0]) for name in topics]
    requested = DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=wanted or None)
    (row,) = kafka.request(DescribeShareGroupOffsetsRequest(groups=[requested])).groups
    assert row.error_code == 0
    return {
        topic.topic_name: {each.partition_index: each for each in topic.partitions} for topic in row.topics
    }


def alter(kafka: Kafka, group: str, *rows: tuple[str, int, int]) -> Any:
    topics = [
        AlterShareGroupOffsetsRequestTopic(
            topic_name=name,
            partitions=[AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=offset)],
        )
        for name, index, offset in rows
    ]
    return kafka.request(AlterShareGroupOffsetsRequest(group_id=group, topics=topics))


def delete(kafka: Kafka, group: str, *names: str) -> Any:
    topics = [DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in names]
    return kafka.request(DeleteShareGroupOffsetsRequest(group_id=group, topics=topics))


def begun(kafka: Kafka) -> tuple[ShareMember, Topic]:
    """Return a member that has accepted the first of three records, and its topic."""
    topic = kafka.topic()
    for value in (b"a", b"b", b"c"):
        kafka.produce(topic, value)
    member = sharing(kafka, topic)
    member.take(topic)
    member.acknowledge(topic, (0, 0, ACCEPT))
    return member, topic


@case(DescribeShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_start_offset(kafka: Kafka) -> None:
    """start_offset is at or before the first unacknowledged record. A null topic list returns all topics of the group."""
    member, topic = begun(kafka)
    for rows in (shown(kafka, member.group), shown(kafka, member.group, topic.name)):
        assert {name: list(partitions) for name, partitions in rows.items()} == {topic.name: [0]}
        assert rows[topic.name][0].start_offset in (0, 1)


@case(
    DescribeShareGroupOffsetsRequest,
    why="KIP-932: the start offset is unknown until the first acknowledgement",
    **CASE,
)
def test_before_anything_is_done(kafka: Kafka) -> None:
    """start_offset is -1 until a record of the partition has been acknowledged."""
    topic = kafka.topic()
    kafka.produce(topic, b"a")
    member = sharing(kafka, topic)
    member.take(topic)
    assert shown(kafka, member.group)[topic.name][0].start_offset == -1


@case(DescribeShareGroupOffsetsRequest, versions="1+", why="KIP-1226", **CASE)
def test_the_lag(kafka: Kafka) -> None:
    """The broker reports the number of records whose delivery is not yet complete as the lag, in v1 and later."""
    member, topic = begun(kafka)
    assert eventually(lambda: shown(kafka, member.group)[topic.name][0].lag == 2)


@case(
    DescribeShareGroupOffsetsRequest,
    versions="1+",
    why="KIP-1226",
    **CASE | {"also": (*CASE["also"], *TRANSACTION_APIS)},
)
def test_lag_after_a_transaction(kafka: Kafka) -> None:
    """The lag returns to 0 when a member that keeps fetching has accepted all records before a transaction marker."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    producer.commit()
    assert eventually(lambda: kafka.offset(topic) == 2)
    member = sharing(kafka, topic)
    first, last, _ = acquired(member.take(topic))[0]
    member.acknowledge(topic, (first, last, ACCEPT))
    assert eventually(lambda: member.fetch(topic) and shown(kafka, member.group)[topic.name][0].lag == 0)


@case(
    ShareFetchRequest,
    versions="latest",
    why="KIP-932; KAFKA-20742",
    **CASE | {"also": (*CASE["also"], CreatePartitionsRequest)},
)
def test_added_partition_starts_at_its_first_record(kafka: Kafka) -> None:
    """A group that starts at the latest offset receives all records of a partition that is added to one of its topics."""
    topic = kafka.topic()
    member = sharing(kafka, topic, group=share_group(kafka, auto_offset_reset="latest"))
    more = CreatePartitionsTopic(name=topic.name, count=2, assignments=None)
    assert kafka.request(CreatePartitionsRequest(topics=[more], timeout_ms=10_000)).results[0].error_code == 0
    topic = kafka.wait_for_leaders(topic.name, 2)
    assert kafka.produce(topic, b"a", partition=1).error_code == 0
    member.settle({topic.id: [0, 1]})
    assert acquired(member.take(topic, partition=1)) == [(0, 0, 1)]


@case(DescribeShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_unconsumed_topic(kafka: Kafka) -> None:
    """An unknown topic, or one that the group has not consumed, returns start_offset -1 with no error."""
    member, _ = begun(kafka)
    for name in (kafka.topic().name, kafka.name("topic")):
        row = shown(kafka, member.group, name)[name][0]
        assert (row.start_offset, row.error_code) == (-1, 0)


@case(DescribeShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_unknown_group(kafka: Kafka) -> None:
    """An unknown group returns no topics and no error."""
    assert shown(kafka, kafka.group()) == {}


@case(AlterShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_offsets_are_altered(kafka: Kafka) -> None:
    """Altering the start offset of an empty share group succeeds, and the new offset is visible immediately."""
    member, topic = begun(kafka)
    member.leave()
    response = alter(kafka, member.group, (topic.name, 0, 2))
    assert (response.error_code, response.responses[0].partitions[0].error_code) == (0, 0)
    assert shown(kafka, member.group)[topic.name][0].start_offset == 2


@case(AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_non_empty_group_is_rejected(kafka: Kafka, api: Any) -> None:
    """Altering or deleting the offsets of a share group with members returns a top-level NON_EMPTY_GROUP."""
    member, topic = begun(kafka)
    if api is AlterShareGroupOffsetsRequest:
        response = alter(kafka, member.group, (topic.name, 0, 2))
    else:
        response = delete(kafka, member.group, topic.name)
    assert (response.error_code, list(response.responses)) == (ErrorCode.NON_EMPTY_GROUP, [])


@case(AlterShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_unknown_partitions(kafka: Kafka) -> None:
    """An unknown topic or partition returns UNKNOWN_TOPIC_OR_PARTITION for that partition, with no top-level error."""
    member, topic = begun(kafka)
    member.leave()
    missing = kafka.name("topic")
    response = alter(kafka, member.group, (topic.name, 9, 1), (missing, 0, 1))
    codes = {row.topic_name: row.partitions[0].error_code for row in response.responses}
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert (response.error_code, codes) == (0, {topic.name: unknown, missing: unknown})


@case(AlterShareGroupOffsetsRequest, why="KIP-932; 4.3: getOrMaybeCreateShareGroup", **CASE)
def test_altering_offsets_creates_the_group(kafka: Kafka) -> None:
    """Altering the offsets of an unknown share group creates the group."""
    group, topic = kafka.group(), kafka.topic()

    def errors() -> list[int]:
        response = alter(kafka, group, (topic.name, 0, 0))
        return [response.error_code, *(row.partitions[0].error_code for row in response.responses)]

    # The coordinators may learn of the new topic later than its leader.
    eventually(lambda: errors() == [0, 0])
    assert described(kafka, group).error_code == 0


@case(AlterShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_an_empty_group_id(kafka: Kafka) -> None:
    """An empty group ID returns INVALID_GROUP_ID."""
    assert alter(kafka, "", (kafka.topic().name, 0, 0)).error_code == ErrorCode.INVALID_GROUP_ID


@case(DeleteShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_offsets_are_deleted(kafka: Kafka) -> None:
    """The offsets of an empty share group are deleted per topic. An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION."""
    member, topic = begun(kafka)
    member.leave()
    missing = kafka.name("topic")
    response = delete(kafka, member.group, topic.name, missing)
    codes = {row.topic_name: row.error_code for row in response.responses}
    assert (response.error_code, codes) == (0, {topic.name: 0, missing: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})
    assert shown(kafka, member.group) == {}


@case(DeleteShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_offsets_of_an_unknown_group(kafka: Kafka) -> None:
    """Deleting the offsets of an unknown group returns GROUP_ID_NOT_FOUND."""
    response = delete(kafka, kafka.group(), kafka.topic().name)
    assert response.error_code == ErrorCode.GROUP_ID_NOT_FOUND


@case(
    InitializeShareGroupStateRequest,
    why="KAFKA-20743; ShareCoordinatorShard.initializeState",
    **CASE | {"needs": (*SHARE_GROUPS, Brokers(at_most=1))},
)
def test_negative_state_epoch(kafka: Kafka) -> None:
    """A state epoch of -1 returns INVALID_REQUEST instead of bypassing the fencing of a share partition's state."""
    member, topic = begun(kafka)
    row = PartitionData(partition=0, state_epoch=-1, start_offset=0)
    topics = [InitializeStateData(topic_id=topic.id, partitions=[row])]
    (result,) = kafka.request(InitializeShareGroupStateRequest(group_id=member.group, topics=topics)).results
    assert result.partitions[0].error_code == ErrorCode.INVALID_REQUEST


@case(DeleteShareGroupOffsetsRequest, why="KIP-932", **CASE)
def test_deletion_for_an_unconsumed_topic(kafka: Kafka) -> None:
    """Deleting the offsets of a topic that the group never read fails for that topic, and keeps the other offsets."""
    other = kafka.topic()
    member, topic = begun(kafka)
    member.leave()
    (row,) = delete(kafka, member.group, other.name).responses
    assert row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert list(shown(kafka, member.group)) == [topic.name]
