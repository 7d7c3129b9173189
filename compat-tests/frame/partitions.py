"""Builders for requests that cover several partitions, and accessors for their responses.

response = kafka.request(produce_to((topic, 0, batch(b"a")), (topic, 7, batch(b"b"))))
assert part(response, topic, 7).error_code == 3
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from pykbroker_conformance.frame.brokers import Topic
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.records import Record
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from wire.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from wire.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData


def unknown_topic(kafka: Kafka) -> Topic:
    return Topic(kafka.name("nowhere"), os.urandom(16), 1)


@setup_step("produce records")
def topic_with(kafka: Kafka, *records: Record | bytes, **configs: Any) -> Topic:
    """Create a topic with one partition that holds these records in one batch."""
    topic = kafka.topic(**configs)
    kafka.produce(topic, *records)
    return topic


@contextmanager
def temporary_topic(kafka: Kafka, partitions: int = 1, **configs: Any) -> Iterator[Topic]:
    """Create a topic that is deleted on exit, because its partitions or records would burden the later cases."""
    topic = kafka.topic(partitions, **configs)
    try:
        yield topic
    finally:
        if kafka.announces(DeleteTopicsRequest):
            states = [DeleteTopicState(name=topic.name)]
            request = DeleteTopicsRequest(topics=states, topic_names=[topic.name], timeout_ms=10_000)
            kafka.connection(about=request).request(request, kafka.broker_info.version(DeleteTopicsRequest))


def _by_topic(entries: Iterable[tuple[Topic, Any]]) -> list[tuple[Topic, list[Any]]]:
    """Group consecutive entries of the same topic."""
    found: list[tuple[Topic, list[Any]]] = []
    for topic, entry in entries:
        if not found or found[-1][0] != topic:
            found.append((topic, []))
        found[-1][1].append(entry)
    return found


def produce_to(*entries: tuple[Topic, int, bytes | None], acks: int = -1, timeout_ms: int = 10_000) -> Any:
    """Build a Produce from (topic, partition, records) entries."""
    rows = [(topic, PartitionProduceData(index=index, records=records)) for topic, index, records in entries]
    topics = [
        TopicProduceData(name=topic.name, topic_id=topic.id, partition_data=datas)
        for topic, datas in _by_topic(rows)
    ]
    return ProduceRequest(transactional_id=None, acks=acks, timeout_ms=timeout_ms, topic_data=topics)


def fetch_partition(
    partition: int, fetch_offset: int = 0, partition_max_bytes: int = 1 << 20, **fields: Any
) -> Any:
    return FetchPartition(
        partition=partition, fetch_offset=fetch_offset, partition_max_bytes=partition_max_bytes, **fields
    )


def fetch_of(*entries: tuple[Topic, Any], **fields: Any) -> Any:
    """Build a non-waiting Fetch from (topic, `fetch_partition(...)`) entries."""
    topics = [
        FetchTopic(topic=topic.name, topic_id=topic.id, partitions=rows) for topic, rows in _by_topic(entries)
    ]
    options = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1 << 20} | fields
    return FetchRequest(topics=topics, **options)


def offsets_of(
    *entries: tuple[Topic, int, int], isolation_level: int = 0, replica_id: int = -1, **fields: Any
) -> Any:
    """Build a ListOffsets from (topic, partition, timestamp) entries. `fields` apply to each partition."""
    rows = [
        (topic, ListOffsetsPartition(partition_index=index, timestamp=timestamp, **fields))
        for topic, index, timestamp in entries
    ]
    topics = [ListOffsetsTopic(name=topic.name, partitions=found) for topic, found in _by_topic(rows)]
    return ListOffsetsRequest(replica_id=replica_id, isolation_level=isolation_level, topics=topics)


def epochs_of(*entries: tuple[Topic, int, int], current: int = -1, replica_id: int = -1) -> Any:
    """Build an OffsetForLeaderEpoch from (topic, partition, leader epoch) entries."""
    rows = [
        (
            topic,
            OffsetForLeaderPartition(partition=index, leader_epoch=epoch, current_leader_epoch=current),
        )
        for topic, index, epoch in entries
    ]
    topics = [OffsetForLeaderTopic(topic=topic.name, partitions=found) for topic, found in _by_topic(rows)]
    return OffsetForLeaderEpochRequest(replica_id=replica_id, topics=topics)


def deletion_of(*entries: tuple[Topic, int, int], timeout_ms: int = 10_000) -> Any:
    """Build a DeleteRecords from (topic, partition, offset) entries."""
    rows = [
        (topic, DeleteRecordsPartition(partition_index=index, offset=offset))
        for topic, index, offset in entries
    ]
    topics = [DeleteRecordsTopic(name=topic.name, partitions=found) for topic, found in _by_topic(rows)]
    return DeleteRecordsRequest(topics=topics, timeout_ms=timeout_ms)


def parts(response: Any) -> Iterator[tuple[str | bytes, int, Any]]:
    """Yield (topic name or ID, partition, result) in the order of the response."""
    for topic in _first(response, "responses", "topics") or ():
        name = _first(topic, "name", "topic") or bytes(getattr(topic, "topic_id", b""))
        for row in _first(topic, "partition_responses", "partitions") or ():
            index = next(
                getattr(row, field)
                for field in ("index", "partition_index", "partition")
                if hasattr(row, field)
            )
            yield name, index, row


def part(response: Any, topic: Topic, partition: int = 0) -> Any:
    """Return the partition's result, asserting that there is exactly one."""
    found = [
        row for name, index, row in parts(response) if name in (topic.name, topic.id) and index == partition
    ]
    assert len(found) == 1, f"expected 1 result for {topic.name}-{partition}, got {len(found)}"
    return found[0]


def _first(obj: Any, *names: str) -> Any:
    for name in names:
        if value := getattr(obj, name, None):
            return value
    return None
