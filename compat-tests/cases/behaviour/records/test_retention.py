"""Retention by size and by time (cleanup.policy=delete)."""

from __future__ import annotations

from pykbroker_conformance.frame import Kafka, Record, Setting, Topic, case, eventually, now_ms
from pykbroker_conformance.frame.kafka import EARLIEST, LATEST
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest

FEATURE = "retention"
WHY = "UnifiedLog.deleteOldSegments; LogManager.cleanupLogs"
NEEDS = (
    Setting("log.retention.check.interval.ms", at_most=1000),
    Setting("log.initial.task.delay.ms", at_most=1000),
)
MEBIBYTE = 1 << 20
DAY = 86_400_000


def full_of_segments(kafka: Kafka, count: int, **configs: object) -> Topic:
    """Create a topic with `count` segments, each holding one batch of 600 kB."""
    topic = kafka.topic(segment_bytes=MEBIBYTE, **configs)
    for _ in range(count):
        assert kafka.produce(topic, b"x" * 600_000).error_code == 0
    return topic


@case(ListOffsetsRequest, versions="latest", feature=FEATURE, why=WHY, also=(ProduceRequest,), needs=NEEDS)
def test_by_bytes(kafka: Kafka) -> None:
    """The oldest segment is deleted only if the remaining segments still hold at least retention.bytes."""
    topic = full_of_segments(kafka, 5, retention_bytes=1_300_000)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 2)
    assert kafka.offset(topic, LATEST) == 5


@case(ListOffsetsRequest, versions="latest", feature=FEATURE, why=WHY, also=(ProduceRequest,), needs=NEEDS)
def test_no_bytes_at_all(kafka: Kafka) -> None:
    """With retention.bytes=0, even the active segment is deleted, and new records continue at the next offset."""
    topic = full_of_segments(kafka, 2, retention_bytes=0)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 2)
    assert kafka.produce(topic, b"next").base_offset == 2


@case(FetchRequest, versions="latest", feature=FEATURE, why=WHY, also=(ProduceRequest,), needs=NEEDS)
def test_deleted_offset_is_out_of_range(kafka: Kafka) -> None:
    """After retention, a fetch at a deleted offset returns OFFSET_OUT_OF_RANGE, and one at the log start offset succeeds."""
    topic = full_of_segments(kafka, 3, retention_bytes=600_000)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 2)
    assert kafka.fetch(topic, 1).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    row = kafka.fetch(topic, 2)
    assert (row.error_code, row.log_start_offset, row.high_watermark) == (0, 2, 3)


@case(ListOffsetsRequest, versions="latest", feature=FEATURE, why=WHY, also=(ProduceRequest,), needs=NEEDS)
def test_by_time(kafka: Kafka) -> None:
    """Records older than retention.ms are deleted even from the active segment, and new ones get the next offset."""
    topic = kafka.topic(retention_ms=DAY)
    kafka.produce(topic, b"old", b"old too", timestamp_ms=now_ms() - 2 * DAY)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 2)
    assert kafka.offset(topic, LATEST) == 2
    assert kafka.produce(topic, b"new").base_offset == 2


@case(
    ListOffsetsRequest,
    versions="latest",
    feature=FEATURE,
    why="UnifiedLog.deleteRetentionMsBreachedSegments uses a segment's largest timestamp",
    also=(ProduceRequest,),
    needs=NEEDS,
    guards_data=True,
)
def test_a_young_record_keeps_its_segment(kafka: Kafka) -> None:
    """A segment is not deleted while it contains a record that is newer than retention.ms."""
    mixed, old = kafka.topic(retention_ms=DAY), kafka.topic(retention_ms=DAY)
    for topic in (mixed, old):
        kafka.produce(topic, b"old", timestamp_ms=now_ms() - 2 * DAY)
    kafka.produce(mixed, b"young")
    eventually(lambda: kafka.offset(old, EARLIEST) == 1)
    assert kafka.offset(mixed, EARLIEST) in (0, 1)  # 1 if retention ran between the two appends
    assert kafka.records(mixed, 1)[0].value == b"young"


@case(
    ListOffsetsRequest,
    versions="latest",
    feature=FEATURE,
    why="retention.ms=-1",
    also=(ProduceRequest,),
    needs=NEEDS,
    guards_data=True,
)
def test_unlimited_retention(kafka: Kafka) -> None:
    """With retention.ms=-1, old records are not deleted."""
    kept, old = kafka.topic(retention_ms=-1), kafka.topic(retention_ms=DAY)
    for topic in (kept, old):
        kafka.produce(topic, b"old", timestamp_ms=1_000)
    eventually(lambda: kafka.offset(old, EARLIEST) == 1)
    assert kafka.offset(kept, EARLIEST) == 0


@case(
    ListOffsetsRequest,
    versions="latest",
    feature=FEATURE,
    why="LogManager.cleanupLogs applies only if cleanup.policy includes delete",
    also=(ProduceRequest,),
    needs=NEEDS,
    guards_data=True,
)
def test_compacted_topics_keep_old_records(kafka: Kafka) -> None:
    """retention.ms applies to a topic with cleanup.policy=compact,delete, but not to one with cleanup.policy=compact."""
    record = Record(0, now_ms() - 2 * DAY, b"key", b"old")
    compacted = kafka.topic(cleanup_policy="compact", retention_ms=DAY)
    both = kafka.topic(cleanup_policy="compact,delete", retention_ms=DAY)
    for topic in (compacted, both):
        kafka.produce(topic, record)
    eventually(lambda: kafka.offset(both, EARLIEST) == 1)
    assert kafka.offset(compacted, EARLIEST) == 0
