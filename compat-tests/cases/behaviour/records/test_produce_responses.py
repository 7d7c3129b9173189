"""Produce responses: acks, error codes, offsets and the order of validation. See test_batches.py for batch contents."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import (
    ClusterChanges,
    Kafka,
    batch,
    case,
    eventually,
    produce_request,
)
from pykbroker_conformance.frame.partitions import deletion_of, part, parts, produce_to, unknown_topic
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData

TOPIC_IDS_FROM = 13


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_all_partition_fields(kafka: Kafka, version: int) -> None:
    """A successful Produce returns the base offset and log start offset, and no errors, log append time or leader hint."""
    topic = kafka.topic()
    row = kafka.produce(topic, b"a")
    assert (row.index, row.error_code, row.base_offset, row.log_append_time_ms) == (0, 0, 0, -1)
    assert row.log_start_offset == (0 if version >= 5 else -1)
    assert not row.record_errors
    assert row.error_message is None
    assert (row.current_leader.leader_id, row.current_leader.leader_epoch) == (-1, -1)


@case(ProduceRequest, versions="3+", feature="produce", why="ReplicaManager.appendRecords")
def test_acks_1(kafka: Kafka) -> None:
    """With acks=1, Produce returns the record's offset, and the record can be fetched."""
    topic = kafka.topic()
    assert kafka.produce(topic, b"a", acks=1).base_offset == 0
    row = kafka.produce(topic, b"b", acks=1)
    assert (row.error_code, row.base_offset) == (0, 1)
    eventually(lambda: kafka.offset(topic) == 2)  # With acks=1, the record may not be committed yet.
    assert [record.value for record in kafka.records(topic)] == [b"a", b"b"]


@pytest.mark.parametrize("acks", [2, -2, 32767])
@case(ProduceRequest, versions="3+", feature="produce", why="ReplicaManager.isValidRequiredAcks")
def test_other_acks(kafka: Kafka, acks: int) -> None:
    """An acks value other than -1, 0 or 1 returns INVALID_REQUIRED_ACKS with base offset -1, and nothing is appended."""
    topic = kafka.topic()
    row = kafka.produce(topic, b"a", acks=acks)
    assert (row.error_code, row.base_offset) == (ErrorCode.INVALID_REQUIRED_ACKS, -1)
    assert kafka.offset(topic) == 0


@case(ProduceRequest, versions="3+", feature="produce", why="ReplicaManager.appendRecords")
def test_other_acks_refuse_every_partition(kafka: Kafka) -> None:
    """An invalid acks value returns INVALID_REQUIRED_ACKS for every partition in the request."""
    topic = kafka.topic(2)
    response = kafka.request(produce_to((topic, 0, batch(b"a")), (topic, 1, batch(b"b")), acks=5))
    assert [row.error_code for *_, row in parts(response)] == [ErrorCode.INVALID_REQUIRED_ACKS] * 2


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_unknown_topic_with_other_acks(kafka: Kafka, version: int) -> None:
    """UNKNOWN_TOPIC_OR_PARTITION (from v13, UNKNOWN_TOPIC_ID) takes precedence over INVALID_REQUIRED_ACKS."""
    row = kafka.produce(unknown_topic(kafka), b"a", acks=5)
    assert row.error_code == (
        ErrorCode.UNKNOWN_TOPIC_ID if version >= TOPIC_IDS_FROM else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    )


@case(ProduceRequest, versions="3+", feature="produce", why="ProduceRequest.validateRecords")
def test_bad_batch_with_other_acks(kafka: Kafka) -> None:
    """INVALID_RECORD for an empty records field takes precedence over INVALID_REQUIRED_ACKS."""
    row = kafka.produce(kafka.topic(), records=b"", acks=5)
    assert row.error_code == ErrorCode.INVALID_RECORD


@case(ProduceRequest, versions="3+", feature="produce", why="LogValidator; ReplicaManager.appendRecords")
def test_bad_checksum_with_other_acks(kafka: Kafka) -> None:
    """INVALID_REQUIRED_ACKS takes precedence over CORRUPT_MESSAGE."""
    data = bytearray(batch(b"a"))
    data[-1] ^= 1
    row = kafka.produce(kafka.topic(), records=bytes(data), acks=5)
    assert row.error_code == ErrorCode.INVALID_REQUIRED_ACKS


@case(ProduceRequest, versions="3-12", feature="produce", why="KafkaApis.handleProduceRequest")
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION with its name and base offset -1."""
    topic = unknown_topic(kafka)
    response = kafka.request(produce_to((topic, 0, batch(b"a"))))
    ((name, _, row),) = parts(response)
    assert name == topic.name
    assert (row.error_code, row.base_offset) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1)
    assert (row.log_append_time_ms, row.log_start_offset) == (-1, -1)


@case(ProduceRequest, versions="13+", feature="topic ids", why="KIP-516; KafkaApis.handleProduceRequest")
def test_unknown_topic_id(kafka: Kafka) -> None:
    """An unknown topic ID returns UNKNOWN_TOPIC_ID for each requested partition, and the response echoes the ID."""
    topic = unknown_topic(kafka)
    response = kafka.request(produce_to((topic, 0, batch(b"a")), (topic, 1, batch(b"b"))))
    assert [topic_id for topic_id, *_ in parts(response)] == [topic.id] * 2
    assert sorted((index, row.error_code) for _, index, row in parts(response)) == [
        (0, ErrorCode.UNKNOWN_TOPIC_ID),
        (1, ErrorCode.UNKNOWN_TOPIC_ID),
    ]


@case(ProduceRequest, versions="13+", feature="topic ids", why="KIP-516; KafkaApis.handleProduceRequest")
def test_zero_topic_id(kafka: Kafka) -> None:
    """The all-zero topic ID returns UNKNOWN_TOPIC_ID."""
    topic = kafka.topic()._replace(id=bytes(16))
    row = kafka.produce(topic, b"a")
    assert row.error_code == ErrorCode.UNKNOWN_TOPIC_ID


@case(
    ProduceRequest,
    versions="3-12",
    feature="produce",
    why="KAFKA-5291; KafkaApis.handleProduceRequest",
    also=(MetadataRequest,),
)
def test_produce_creates_no_topic(kafka: Kafka) -> None:
    """Produce does not auto-create an unknown topic."""
    topic = unknown_topic(kafka)
    kafka.produce(topic, b"a")
    wanted = MetadataRequest(topics=[MetadataRequestTopic(name=topic.name)], allow_auto_topic_creation=False)
    (row,) = kafka.request(wanted).topics
    assert row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("partition", [1, -1, 2**31 - 1])
@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_unknown_partition(kafka: Kafka, partition: int) -> None:
    """An unknown partition returns UNKNOWN_TOPIC_OR_PARTITION."""
    row = kafka.produce(kafka.topic(), b"a", partition=partition)
    assert (row.index, row.error_code) == (partition, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    assert row.base_offset == -1


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_errors_are_per_partition(kafka: Kafka) -> None:
    """An error for one partition does not affect the other partitions of the topic."""
    topic = kafka.topic(2)
    response = kafka.request(
        produce_to((topic, 0, batch(b"a")), (topic, 7, batch(b"b")), (topic, 1, batch(b"c", b"d")))
    )
    assert part(response, topic, 0).error_code == 0
    assert part(response, topic, 7).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert part(response, topic, 1).error_code == 0
    assert (kafka.offset(topic), kafka.offset(topic, partition=1)) == (1, 2)


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_errors_are_per_topic(kafka: Kafka) -> None:
    """An unknown topic does not affect the other topics in the request, and each topic gets one entry."""
    first, missing, second = kafka.topic(), unknown_topic(kafka), kafka.topic()
    response = kafka.request(
        produce_to((first, 0, batch(b"a")), (missing, 0, batch(b"b")), (second, 0, batch(b"c")))
    )
    assert len(response.responses) == 3
    assert (part(response, first).error_code, part(response, second).error_code) == (0, 0)
    assert part(response, missing).error_code != 0
    assert (kafka.offset(first), kafka.offset(second)) == (1, 1)


@case(ProduceRequest, versions="3+", feature="produce", why="LogValidator; ReplicaManager.appendToLocalLog")
def test_corrupt_batch_does_not_affect_other_partitions(kafka: Kafka) -> None:
    """A CRC mismatch returns CORRUPT_MESSAGE for that partition only, and the other partitions are appended."""
    topic = kafka.topic(2)
    bad = bytearray(batch(b"bad"))
    bad[-1] ^= 1
    response = kafka.request(produce_to((topic, 0, bytes(bad)), (topic, 1, batch(b"good"))))
    assert part(response, topic, 0).error_code == ErrorCode.CORRUPT_MESSAGE
    assert (part(response, topic, 1).error_code, part(response, topic, 1).base_offset) == (0, 0)


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_no_topics(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics."""
    assert not kafka.request(produce_to()).responses


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_no_partitions(kafka: Kafka) -> None:
    """A topic with no partitions in the request gets no partition entries in the response."""
    topic = kafka.topic()
    row = TopicProduceData(name=topic.name, topic_id=topic.id, partition_data=[])
    response = kafka.request(ProduceRequest(acks=-1, timeout_ms=1000, topic_data=[row]))
    assert not list(parts(response))


@case(
    ProduceRequest,
    versions="3+",
    feature="produce",
    why="KafkaApis.handleProduceRequest",
    also=(MetadataRequest,),
)
def test_acks_0_to_an_unknown_partition(kafka: Kafka, version: int) -> None:
    """With acks=0, an unknown partition makes the broker close the connection, so that the client refreshes its metadata."""
    topic = kafka.topic()
    request = produce_request(topic, batch(b"a"), 9, acks=0)
    connection = kafka.connection(about=produce_request(topic, batch(b"a")))
    connection.send(request, version, expects_response=False)
    assert connection.wait_closed()


@case(ProduceRequest, versions="3+", feature="produce", why="KafkaApis.handleProduceRequest")
def test_acks_0_with_a_bad_batch(kafka: Kafka, version: int) -> None:
    """With acks=0, a CRC mismatch makes the broker close the connection."""
    topic = kafka.topic()
    data = bytearray(batch(b"a"))
    data[-1] ^= 1
    request = produce_request(topic, bytes(data), acks=0)
    connection = kafka.connection(about=request)
    connection.send(request, version, expects_response=False)
    assert connection.wait_closed()


@case(
    ProduceRequest,
    versions="3+",
    feature="produce",
    why="SocketServer processes one request per connection at a time",
)
def test_acks_0_keeps_the_order(kafka: Kafka, version: int) -> None:
    """Requests with acks=0 and a later one with acks=1 on the same connection are appended in the order sent."""
    topic = kafka.topic()
    connection = kafka.connection(about=produce_request(topic, None))
    for number in range(5):
        connection.send(
            produce_request(topic, batch(b"%d" % number), acks=0), version, expects_response=False
        )
    response = connection.request(produce_request(topic, batch(b"5"), acks=1), version)
    assert part(response, topic).base_offset == 5
    eventually(lambda: kafka.offset(topic) == 6)
    assert [record.value for record in kafka.records(topic)] == [b"0", b"1", b"2", b"3", b"4", b"5"]


@case(
    ProduceRequest,
    versions="3+",
    feature="produce",
    why="SocketServer processes one request per connection at a time",
)
def test_pipelined_requests(kafka: Kafka, version: int) -> None:
    """Pipelined Produce requests get their responses in order, with consecutive offsets."""
    topic = kafka.topic()
    connection = kafka.connection(about=produce_request(topic, None))
    for number in range(5):
        connection.send(produce_request(topic, batch(b"%d" % number)), version)
    assert [part(connection.receive(), topic).base_offset for _ in range(5)] == [0, 1, 2, 3, 4]


@case(
    ProduceRequest,
    versions="5+",
    feature="produce",
    why="KIP-107; UnifiedLog.append",
    also=(DeleteRecordsRequest,),
)
def test_log_start_offset(kafka: Kafka) -> None:
    """From v5, the response has the current log start offset, including after DeleteRecords."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b", b"c")
    kafka.request(deletion_of((topic, 0, 2)))
    row = kafka.produce(topic, b"d")
    assert (row.base_offset, row.log_start_offset) == (3, 2)


@case(
    ProduceRequest,
    versions="3+",
    feature="produce",
    why="Partition.effectiveMinIsr",
    also=(CreateTopicsRequest,),
)
def test_min_insync_replicas_above_the_number_of_replicas(kafka: Kafka) -> None:
    """min.insync.replicas is capped at the replication factor, so acks=all succeeds on a partition with one replica."""
    row = kafka.produce(kafka.topic(min_insync_replicas=2), b"a")
    assert (row.error_code, row.base_offset) == (0, 0)


@case(ProduceRequest, versions="3-12", feature="produce", why="KafkaApis.handleProduceRequest")
def test_a_topic_named_twice(kafka: Kafka) -> None:
    """If a topic appears twice in a request with different partitions, both partitions are appended."""
    topic = kafka.topic(2)
    rows = [
        TopicProduceData(
            name=topic.name,
            topic_id=topic.id,
            partition_data=[PartitionProduceData(index=index, records=batch(b"a"))],
        )
        for index in (0, 1)
    ]
    response = kafka.request(ProduceRequest(acks=-1, timeout_ms=1000, topic_data=rows))
    assert [part(response, topic, index).error_code for index in (0, 1)] == [0, 0]


@case(
    ProduceRequest,
    versions="3+",
    feature="internal topics",
    why="ReplicaManager.appendToLocalLog; Topic.isInternal",
    needs=(ClusterChanges(),),
)
def test_the_offsets_topic(kafka: Kafka) -> None:
    """Producing to __consumer_offsets returns INVALID_TOPIC_EXCEPTION."""
    kafka.group()
    refuses_clients(kafka, "__consumer_offsets")


@case(
    ProduceRequest,
    versions="latest",
    feature="internal topics",
    why="ReplicaManager.appendToLocalLog; Topic.isInternal",
    also=(AddPartitionsToTxnRequest,),
    needs=(ClusterChanges(),),
)
def test_the_transactions_topic(kafka: Kafka) -> None:
    """Producing to __transaction_state returns INVALID_TOPIC_EXCEPTION."""
    kafka.transactional_id()
    refuses_clients(kafka, "__transaction_state")


def refuses_clients(kafka: Kafka, name: str) -> None:
    row = kafka.produce(kafka.wait_for_leaders(name, partitions=1), b"a")
    assert (row.error_code, row.base_offset) == (ErrorCode.INVALID_TOPIC_EXCEPTION, -1)
