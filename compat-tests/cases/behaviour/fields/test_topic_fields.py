"""Every field of the responses about topics and records, after a success and after an error."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import (
    EARLIEST,
    LATEST,
    Brokers,
    Kafka,
    Record,
    Topic,
    batch,
    case,
    fetch_request,
    make,
    now_ms,
    produce_request,
)
from pykbroker_conformance.frame.admin import new_topic
from pykbroker_conformance.frame.every_field import ANY, assert_fields
from pykbroker_conformance.frame.partitions import deletion_of
from wire.errors import ErrorCode
from wire.messages.create_partitions import CreatePartitionsRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from wire.messages.produce import ProduceRequest

MAX_TIMESTAMP = -3
UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

fields_case = partial(case, feature="every field", why="The message definitions; KafkaApis")


def shortened_topic(kafka: Kafka, first_ms: int) -> Topic:
    """Return a topic with the offsets 1 to 3 in batches of their own. Offset 2 has the highest timestamp."""
    topic = kafka.topic()
    for later_ms in 0, 10, 30, 20:
        record = Record(0, first_ms + later_ms, None, b"x")
        kafka.produce(topic, record, version=kafka.broker_info.version(ProduceRequest))
    assert kafka.request(deletion_of((topic, 0, 1))).topics[0].partitions[0].error_code == 0
    return topic


@fields_case(ProduceRequest, versions="3+", also=(DeleteRecordsRequest,))
def test_produce(kafka: Kafka, version: int) -> None:
    """Produce returns the offsets of an accepted batch, and -1 for each offset of an unknown partition."""
    topic = shortened_topic(kafka, now_ms())
    accepted = {"index": 0, "base_offset": 4, "log_start_offset": 1}
    unknown = {"index": 5, "error_code": UNKNOWN, "base_offset": -1}
    for row in accepted, unknown:
        response = kafka.request(produce_request(topic, batch(b"x"), row["index"]))
        expected = {"name": topic.name, "topic_id": topic.id, "partition_responses": [row]}
        assert_fields(response, version, responses=[expected])


@fields_case(FetchRequest, versions="4+", also=(DeleteRecordsRequest,))
def test_fetch(kafka: Kafka, version: int) -> None:
    """Fetch returns the offsets of the log with its records and at its end, and -1 for those of an unknown partition."""
    topic = shortened_topic(kafka, now_ms())
    offsets = {"high_watermark": 4, "last_stable_offset": 4, "log_start_offset": 1}
    for offset, row in [
        (1, {**offsets, "records": ANY}),
        (4, {**offsets, "records": b""}),
        (0, {"partition_index": 5, "error_code": UNKNOWN, "high_watermark": -1}),
    ]:
        response = kafka.request(fetch_request(topic, offset, row.get("partition_index", 0)))
        expected = {"topic": topic.name, "topic_id": topic.id, "partitions": [row]}
        assert_fields(response, version, responses=[expected])


@fields_case(ListOffsetsRequest, versions="1+", also=(DeleteRecordsRequest,))
def test_list_offsets(kafka: Kafka, version: int) -> None:
    """ListOffsets returns the leader epoch with each offset, a timestamp only for a record, and -1 if none matches."""
    first_ms = now_ms()
    topic = shortened_topic(kafka, first_ms)
    rows: dict[int, dict[str, Any]] = {
        EARLIEST: {"offset": 1, "leader_epoch": 0},
        LATEST: {"offset": 4, "leader_epoch": 0},
        first_ms: {"offset": 1, "timestamp": first_ms + 10, "leader_epoch": 0},
        first_ms + 15: {"offset": 2, "timestamp": first_ms + 30, "leader_epoch": 0},
        first_ms + 31: {},
    }
    if version >= 7:
        rows[MAX_TIMESTAMP] = rows[first_ms + 15]
    for timestamp, row in rows.items():
        wanted = {"name": topic.name, "partitions": [{"timestamp": timestamp}]}
        response = kafka.request(make(ListOffsetsRequest, {"replica_id": -1, "topics": [wanted]}))
        assert_fields(response, version, topics=[{"name": topic.name, "partitions": [row]}])


@fields_case(OffsetForLeaderEpochRequest)
def test_offset_for_leader_epoch(kafka: Kafka, version: int) -> None:
    """OffsetForLeaderEpoch returns the end of a known epoch, and -1 for a later epoch or an unknown partition."""
    topic = kafka.topic()
    kafka.produce(topic, b"x")
    for wanted, row in [
        ({"leader_epoch": 0}, {"leader_epoch": 0, "end_offset": 1}),
        ({"leader_epoch": 3}, {}),
        ({"partition": 5}, {"partition": 5, "error_code": UNKNOWN}),
    ]:
        fields = {"replica_id": -1, "topics": [{"topic": topic.name, "partitions": [wanted]}]}
        response = kafka.request(make(OffsetForLeaderEpochRequest, fields))
        assert_fields(response, version, topics=[{"topic": topic.name, "partitions": [row]}])


@fields_case(DeleteRecordsRequest)
def test_delete_records(kafka: Kafka, version: int) -> None:
    """DeleteRecords returns the log start offset, also for an earlier offset, and -1 with an error."""
    topic = shortened_topic(kafka, now_ms())
    out_of_range = {"low_watermark": -1, "error_code": ErrorCode.OFFSET_OUT_OF_RANGE}
    for offset, row in [(0, {"low_watermark": 1}), (5, out_of_range), (-1, {"low_watermark": 4})]:
        response = kafka.request(deletion_of((topic, 0, offset)))
        assert_fields(response, version, topics=[{"name": topic.name, "partitions": [row]}])


def partition_row(kafka: Kafka, index: int = 0) -> dict[str, Any]:
    replicas = {"replica_nodes": [kafka.home], "isr_nodes": [kafka.home]}
    return {"partition_index": index, "leader_id": kafka.home, "leader_epoch": 0, **replicas}


@fields_case(MetadataRequest, versions="4+")
def test_metadata(kafka: Kafka, version: int) -> None:
    """Metadata describes a new topic completely, and an unknown one only by its name and its error."""
    topic = kafka.topic()
    name = kafka.name("topic")
    known = {"name": topic.name, "topic_id": topic.id, "partitions": [partition_row(kafka)]}
    for row in known, {"name": name, "error_code": UNKNOWN}:
        request = MetadataRequest(
            topics=[MetadataRequestTopic(name=row["name"])], allow_auto_topic_creation=False
        )
        cluster = {"brokers": ANY, "cluster_id": ANY, "controller_id": ANY}
        assert_fields(kafka.request(request), version, topics=[row], **cluster)


@fields_case(DescribeTopicPartitionsRequest, why="KIP-966")
def test_describe_topic_partitions(kafka: Kafka, version: int) -> None:
    """DescribeTopicPartitions describes each page of a topic completely, and the last page has no cursor."""
    topic = kafka.topic(2)
    cursors = [None, {"topic_name": topic.name, "partition_index": 1}, None]
    for index in 0, 1:
        fields = {"topics": [{"name": topic.name}], "response_partition_limit": 1, "cursor": cursors[index]}
        row = {"name": topic.name, "topic_id": topic.id, "topic_authorized_operations": ANY}
        row["partitions"] = [partition_row(kafka, index)]
        response = kafka.request(make(DescribeTopicPartitionsRequest, fields))
        assert_fields(response, version, topics=[row], next_cursor=cursors[index + 1])


@fields_case(CreateTopicsRequest, why="KIP-525", needs=(Brokers(at_most=1),))
def test_create_topics(kafka: Kafka, version: int) -> None:
    """CreateTopics returns a new topic's ID and counts, and only the name and the error for an existing one."""
    name = kafka.name("topic")
    request = CreateTopicsRequest(topics=[new_topic(name, 2)], timeout_ms=10_000)
    response = kafka.request(request)
    topic = kafka.wait_for_leaders(name, 2)
    created = {
        "name": name,
        "topic_id": topic.id,
        "num_partitions": 2,
        "replication_factor": 1,
        "configs": ANY,
    }
    assert_fields(response, version, topics=[created])
    existing = {"name": name, "error_code": ErrorCode.TOPIC_ALREADY_EXISTS}
    assert_fields(kafka.request(request), version, topics=[existing])


@fields_case(CreatePartitionsRequest)
def test_create_partitions(kafka: Kafka, version: int) -> None:
    """CreatePartitions returns the topic's name with each result."""
    topic = kafka.topic(2)
    for count, code in (1, ErrorCode.INVALID_PARTITIONS), (3, ErrorCode.NONE):
        fields = {"topics": [{"name": topic.name, "count": count, "assignments": None}], "timeout_ms": 10_000}
        response = kafka.request(make(CreatePartitionsRequest, fields))
        assert_fields(response, version, results=[{"name": topic.name, "error_code": code}])


@fields_case(DeleteTopicsRequest, versions="6+", why="KIP-516")
def test_delete_topics(kafka: Kafka, version: int) -> None:
    """DeleteTopics by ID returns both the name and the ID of the topic."""
    topic = kafka.topic()
    fields = {"topics": [{"name": None, "topic_id": topic.id}], "timeout_ms": 10_000}
    response = kafka.request(make(DeleteTopicsRequest, fields))
    assert_fields(response, version, responses=[{"name": topic.name, "topic_id": topic.id}])
