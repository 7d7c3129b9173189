"""DeleteRecords and its effect on the log start offset, Fetch and ListOffsets."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import ClusterChanges, Kafka, Record, Topic, case, now_ms
from pykbroker_conformance.frame.kafka import EARLIEST, LATEST
from pykbroker_conformance.frame.partitions import deletion_of, part, parts, unknown_topic
from wire.errors import ErrorCode
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest

FEATURE = "delete records"
WHY = "KIP-107; Partition.deleteRecordsOnLeader"
ALSO = (ProduceRequest,)


def filled(kafka: Kafka, **configs: object) -> Topic:
    """Create a topic with offsets 0 to 4, one record per batch."""
    topic = kafka.topic(**configs)
    for number in range(5):
        kafka.produce(topic, Record(0, now_ms(), b"key", b"%d" % number))
    return topic


def deleted(kafka: Kafka, topic: Topic, offset: int) -> tuple[int, int]:
    """Send DeleteRecords for partition 0 and return (error code, low watermark)."""
    row = part(kafka.request(deletion_of((topic, 0, offset))), topic)
    return row.error_code, row.low_watermark


@case(DeleteRecordsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_up_to_an_offset(kafka: Kafka) -> None:
    """DeleteRecords advances the log start offset to the given offset and returns it as the low watermark."""
    topic = filled(kafka)
    assert deleted(kafka, topic, 3) == (0, 3)
    assert (kafka.offset(topic, EARLIEST), kafka.offset(topic, LATEST)) == (3, 5)


@case(DeleteRecordsRequest, feature=FEATURE, why=WHY, also=(*ALSO, FetchRequest))
def test_fetch_after_deletion(kafka: Kafka) -> None:
    """After DeleteRecords, a fetch below the log start offset returns OFFSET_OUT_OF_RANGE. Later records stay readable."""
    topic = filled(kafka)
    deleted(kafka, topic, 3)
    assert kafka.fetch(topic, 2).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert [record.value for record in kafka.records(topic, 3)] == [b"3", b"4"]


@case(DeleteRecordsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_up_to_the_high_watermark(kafka: Kafka) -> None:
    """Offset -1 deletes all records up to the high watermark, and new records continue from that offset."""
    topic = filled(kafka)
    assert deleted(kafka, topic, -1) == (0, 5)
    assert (kafka.offset(topic, EARLIEST), kafka.offset(topic, LATEST)) == (5, 5)
    assert kafka.produce(topic, b"next").base_offset == 5
    assert [record.value for record in kafka.records(topic, 5)] == [b"next"]


@case(DeleteRecordsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_exactly_the_high_watermark(kafka: Kafka) -> None:
    """An offset equal to the high watermark is accepted."""
    assert deleted(kafka, filled(kafka), 5) == (0, 5)


@pytest.mark.parametrize("offset", [6, 2**63 - 1, -2])
@case(DeleteRecordsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_out_of_range(kafka: Kafka, offset: int) -> None:
    """An offset above the high watermark or below -1 deletes nothing: OFFSET_OUT_OF_RANGE, with low watermark -1."""
    topic = filled(kafka)
    assert deleted(kafka, topic, offset) == (ErrorCode.OFFSET_OUT_OF_RANGE, -1)
    assert kafka.offset(topic, EARLIEST) == 0


@pytest.mark.parametrize("offset", [0, 1, 3])
@case(
    DeleteRecordsRequest, feature=FEATURE, why="KIP-107; UnifiedLog.maybeIncrementLogStartOffset", also=ALSO
)
def test_offset_already_deleted(kafka: Kafka, offset: int) -> None:
    """An offset at or below the log start offset succeeds and returns the unchanged low watermark."""
    topic = filled(kafka)
    deleted(kafka, topic, 3)
    assert deleted(kafka, topic, offset) == (0, 3)


@case(DeleteRecordsRequest, feature=FEATURE, why=WHY)
def test_in_an_empty_log(kafka: Kafka) -> None:
    """In an empty log, offsets -1 and 0 succeed with low watermark 0."""
    topic = kafka.topic()
    assert deleted(kafka, topic, -1) == (0, 0)
    assert deleted(kafka, topic, 0) == (0, 0)


@case(
    DeleteRecordsRequest,
    feature=FEATURE,
    why="KIP-107; Partition.deleteRecordsOnLeader, LogConfig.delete",
    also=ALSO,
)
def test_compacted_topics_refuse(kafka: Kafka) -> None:
    """A topic with cleanup.policy=compact returns POLICY_VIOLATION and keeps its records."""
    topic = filled(kafka, cleanup_policy="compact")
    assert deleted(kafka, topic, 3) == (ErrorCode.POLICY_VIOLATION, -1)
    assert kafka.offset(topic, EARLIEST) == 0


@case(
    DeleteRecordsRequest, feature=FEATURE, why="Partition.deleteRecordsOnLeader, LogConfig.delete", also=ALSO
)
def test_compact_and_delete_policy_is_accepted(kafka: Kafka) -> None:
    """DeleteRecords succeeds on a topic with cleanup.policy=compact,delete."""
    assert deleted(kafka, filled(kafka, cleanup_policy="compact,delete"), 3) == (0, 3)


@case(
    DeleteRecordsRequest,
    feature=FEATURE,
    why="KafkaApis.handleDeleteRecordsRequest; ReplicaManager.deleteRecordsOnLocalLog",
    needs=(ClusterChanges(),),
)
def test_internal_topics_refuse(kafka: Kafka) -> None:
    """An internal topic returns INVALID_TOPIC_EXCEPTION."""
    kafka.group()
    offsets = Topic("__consumer_offsets", bytes(16), 1)
    assert deleted(kafka, offsets, 0) == (ErrorCode.INVALID_TOPIC_EXCEPTION, -1)


@case(DeleteRecordsRequest, feature=FEATURE, why="KafkaApis.handleDeleteRecordsRequest")
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION."""
    assert deleted(kafka, unknown_topic(kafka), 0) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1)


@case(DeleteRecordsRequest, feature=FEATURE, why="KafkaApis.handleDeleteRecordsRequest", also=ALSO)
def test_errors_are_per_partition(kafka: Kafka) -> None:
    """An error for one partition does not affect the other partitions in the request."""
    topic, other = kafka.topic(2), filled(kafka)
    kafka.produce(topic, b"a", b"b")
    response = kafka.request(deletion_of((topic, 0, 1), (topic, 1, 7), (topic, 2, 0), (other, 0, 4)))
    assert (part(response, topic, 0).error_code, part(response, topic, 0).low_watermark) == (0, 1)
    assert part(response, topic, 1).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    assert part(response, topic, 2).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert (part(response, other).error_code, part(response, other).low_watermark) == (0, 4)


@case(
    DeleteRecordsRequest,
    feature=FEATURE,
    why="KafkaApis.handleDeleteRecordsRequest collects the partitions in a map",
    also=ALSO,
)
def test_a_partition_named_twice(kafka: Kafka) -> None:
    """If a partition appears twice in a request, the last offset wins."""
    topic = filled(kafka)
    response = kafka.request(deletion_of((topic, 0, 1), (topic, 0, 2)))
    assert [(row.error_code, row.low_watermark) for *_, row in parts(response)][-1] == (0, 2)
    assert kafka.offset(topic, EARLIEST) == 2


@case(DeleteRecordsRequest, feature=FEATURE, why="KafkaApis.handleDeleteRecordsRequest")
def test_no_topics(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics."""
    assert not kafka.request(deletion_of()).topics


@pytest.mark.parametrize("timeout_ms", [0, -1])
@case(DeleteRecordsRequest, feature=FEATURE, why="DelayedDeleteRecords", also=ALSO)
def test_no_time(kafka: Kafka, timeout_ms: int) -> None:
    """On a partition with one replica, DeleteRecords succeeds even with a timeout of 0 or less."""
    topic = filled(kafka)
    row = part(kafka.request(deletion_of((topic, 0, 3), timeout_ms=timeout_ms)), topic)
    assert (row.error_code, row.low_watermark) == (0, 3)


@case(DeleteRecordsRequest, feature=FEATURE, why=WHY, also=(*ALSO, ListOffsetsRequest))
def test_the_start_in_a_batch(kafka: Kafka) -> None:
    """DeleteRecords can move the log start offset into the middle of a batch."""
    topic = kafka.topic()
    kafka.produce(topic, b"0", b"1", b"2", b"3")
    assert deleted(kafka, topic, 2) == (0, 2)
    assert kafka.offset(topic, EARLIEST) == 2
    assert [record.value for record in kafka.records(topic, 2)] == [b"2", b"3"]
