"""The requests that the lag monitors kafka_exporter and Burrow send, in the API versions that they use."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import (
    EARLIEST,
    LATEST,
    Kafka,
    Topic,
    all_requests,
    api_name,
    case,
    eventually,
    records_in,
)
from pykbroker_conformance.frame.groups import commit, committed, described, stable
from pykbroker_conformance.frame.tools import BURROW, KAFKA_EXPORTER, TOOLS, Tool
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.schema import Message
from wire.stored.group_metadata import GroupMetadataKey
from wire.stored.offset_commit import OffsetCommitKey, OffsetCommitValue

OFFSETS_TOPIC = "__consumer_offsets"
OFFSET_KEYS, GROUP_KEY = (0, 1), 2
KNOWN_VALUES = {0, 1, 3, 4}  # the OffsetCommitValue versions that Burrow can parse


@case(ApiVersionsRequest, versions="latest", feature="consoles and exporters", why="KIP-896")
@pytest.mark.parametrize("tool", TOOLS, ids=[tool.name.replace(" ", "-") for tool in TOOLS])
def test_versions_that_both_know(kafka: Kafka, tool: Tool) -> None:
    """For each API that the tool uses, the broker's minimum version is not above the highest version that the tool sends."""
    ranges = {
        row.api_key: row.min_version
        for row in kafka.request(ApiVersionsRequest(client_software_name="c")).api_keys
    }
    keys = {api_name(request): request.key for request in all_requests()}
    too_new = {api: newest for api, newest in tool.newest.items() if ranges.get(keys[api], 0) > newest}
    assert not too_new


# --- kafka_exporter


@case(MetadataRequest, versions="latest", feature="kafka_exporter", why="kafka_exporter's topic metrics")
def test_leaders_and_replicas(kafka: Kafka) -> None:
    """Metadata for all topics returns each partition's leader and ISR, which are among its replicas."""
    topic = kafka.topic(2)
    response = KAFKA_EXPORTER.at(kafka).request(MetadataRequest(topics=None))
    nodes = {broker.node_id for broker in response.brokers}
    (row,) = (row for row in response.topics if row.name == topic.name)
    assert sorted(partition.partition_index for partition in row.partitions) == [0, 1]
    for partition in row.partitions:
        assert {partition.leader_id, *partition.isr_nodes} <= {*partition.replica_nodes} <= nodes


@case(
    ListGroupsRequest,
    versions="latest",
    feature="kafka_exporter",
    why="kafka_exporter's group metrics",
    also=(DescribeGroupsRequest, OffsetFetchRequest, OffsetCommitRequest, ListOffsetsRequest),
)
def test_the_lag_of_a_group(kafka: Kafka) -> None:
    """The ListGroups, DescribeGroups, OffsetFetch and ListOffsets versions that kafka_exporter uses yield a group's lag."""
    exporter, topic, group = KAFKA_EXPORTER.at(kafka), kafka.topic(), kafka.group()
    kafka.produce(topic, b"a", b"b", b"c")
    assert commit(kafka, group, topic, 1) == 0
    node = kafka.coordinator(group)
    assert group in [row.group_id for row in exporter.request(ListGroupsRequest(), to=node).groups]
    assert (described(exporter, group).error_code, described(exporter, group).group_state) == (0, "Empty")
    log_end = end(exporter, topic)
    assert log_end == 3
    assert committed(exporter, group, topic).committed_offset == 1
    assert end(exporter, topic, EARLIEST) == 0


@case(
    OffsetFetchRequest,
    versions="latest",
    feature="kafka_exporter",
    why="kafka_exporter's group metrics",
    also=(OffsetCommitRequest,),
)
def test_a_partition_without_a_commit(kafka: Kafka) -> None:
    """OffsetFetch returns offset -1 and no error for a partition without a commit, even if another partition has one."""
    topic, group = kafka.topic(2), kafka.group()
    assert commit(kafka, group, topic, 1, partition=1) == 0
    rows = [committed(KAFKA_EXPORTER.at(kafka), group, topic, partition) for partition in (0, 1)]
    assert [(row.committed_offset, row.error_code) for row in rows] == [(-1, 0), (1, 0)]


def end(kafka: Kafka, topic: Topic, timestamp: int = LATEST) -> int:
    """Return partition 0's offset for `timestamp`, using the client's ListOffsets version."""
    row = ListOffsetsPartition(partition_index=0, timestamp=timestamp)
    request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic(name=topic.name, partitions=[row])])
    (found,) = kafka.request(request).topics[0].partitions
    assert found.error_code == 0
    return int(found.offset)


# --- Burrow


@case(
    FetchRequest,
    versions="latest",
    feature="Burrow",
    why="Burrow's consumer of __consumer_offsets; GroupCoordinatorRecordHelpers.newOffsetCommitRecord",
    also=(OffsetCommitRequest,),
)
def test_commits_in_the_offsets_topic(kafka: Kafka) -> None:
    """Each commit is in __consumer_offsets, with group, topic and partition in the key and offset in the value."""
    value = stored_commit(kafka, kafka.topic(), 7)
    assert int.from_bytes(value[:2], "big") in KNOWN_VALUES
    assert read(OffsetCommitValue, value).offset == 7


@case(
    OffsetCommitRequest,
    versions="5+",
    feature="committed offsets",
    why="KIP-848; KAFKA-19141; OffsetCommitValue v4",
    also=(FetchRequest,),
    line="4.x",
)
def test_topic_id_in_the_offsets_topic(kafka: Kafka) -> None:
    """A stored offset has its topic's ID, so that it cannot apply to a later topic with the same name."""
    topic = kafka.topic()
    assert read(OffsetCommitValue, stored_commit(kafka, topic, 7)).topic_id == topic.id


def stored_commit(kafka: Kafka, topic: Topic, offset: int) -> Any:
    """Commit an offset for a new group, and return the value of its record in __consumer_offsets."""
    group = kafka.group()
    ends = ends_of_offsets(kafka)
    assert commit(kafka, group, topic, offset) == 0

    def found() -> Any:
        for key, value in stored_since(kafka, ends):
            if int.from_bytes(key[:2], "big") in OFFSET_KEYS:
                named = read(OffsetCommitKey, key)
                if (named.group, named.topic, named.partition) == (group, topic.name, 0):
                    return value

    return eventually(found)


@case(
    FetchRequest,
    versions="latest",
    feature="Burrow",
    why="Burrow's consumer of __consumer_offsets; GroupCoordinatorRecordHelpers.newGroupMetadataTombstoneRecord",
    also=(DeleteGroupsRequest,),
)
def test_a_deleted_group_in_the_offsets_topic(kafka: Kafka) -> None:
    """Deleting a group writes a tombstone to __consumer_offsets, which makes Burrow drop the group."""
    (member,) = stable(kafka)
    assert member.leave() == 0
    ends = ends_of_offsets(kafka)
    (deleted,) = kafka.request(DeleteGroupsRequest(groups_names=[member.group])).results
    assert deleted.error_code == 0
    eventually(
        lambda: any(
            value is None and read(GroupMetadataKey, key).group == member.group
            for key, value in stored_since(kafka, ends)
            if int.from_bytes(key[:2], "big") == GROUP_KEY
        )
    )


def ends_of_offsets(kafka: Kafka) -> dict[int, int]:
    """Return the log end offset of each partition of __consumer_offsets."""
    wanted = [MetadataRequestTopic(name=OFFSETS_TOPIC)]
    (row,) = BURROW.at(kafka).request(MetadataRequest(topics=wanted, allow_auto_topic_creation=False)).topics
    topic = Topic(OFFSETS_TOPIC, bytes(row.topic_id), len(row.partitions))
    return {partition: kafka.offset(topic, LATEST, partition) for partition in range(topic.partitions)}


def stored_since(kafka: Kafka, ends: dict[int, int]) -> list[tuple[bytes, bytes | None]]:
    """Return the keys and values that were appended to __consumer_offsets at or after the given offsets."""
    burrow, topic = BURROW.at(kafka), Topic(OFFSETS_TOPIC, bytes(16), len(ends))
    found = []
    for partition, start in ends.items():
        row = burrow.fetch(topic, start, partition=partition, max_wait_ms=0)
        found += [(bytes(each.key), each.value) for each in records_in(row.records) if each.offset >= start]
    return found


def read(message: Message, data: bytes) -> Any:
    """Parse a stored key or value, which starts with its 2-byte version."""
    return message.parse(int.from_bytes(data[:2], "big"), data, 2)[0]
