"""Retention and DeleteRecords together with searches by time, producers and transactions."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import EARLIEST, Codec, Kafka, Record, Setting, case, eventually, now_ms
from pykbroker_conformance.frame.logs import SegmentedLog, consume
from pykbroker_conformance.frame.partitions import deletion_of, part
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, idempotent, transactional
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest

ALSO = (ProduceRequest, DeleteRecordsRequest)
RETENTION = (
    Setting("log.retention.check.interval.ms", at_most=1000),
    Setting("log.initial.task.delay.ms", at_most=1000),
)
DAY_MS = 86_400_000

deletion_case = partial(case, versions="latest", feature="deletion with other features", also=ALSO)


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP], ids=["uncompressed", "gzip"])
@deletion_case(ListOffsetsRequest, why="LogSegment.findOffsetByTimestamp; redpanda-data/redpanda#18112")
def test_search_by_time_in_a_partly_deleted_batch(kafka: Kafka, codec: Codec) -> None:
    """A search by time returns no offset below the log start offset, even if that is inside a batch."""
    topic, start = kafka.topic(), now_ms()
    kafka.produce(topic, *(Record(0, start + step, None, b"value") for step in range(4)), codec=codec)
    assert part(kafka.request(deletion_of((topic, 0, 2))), topic).error_code == 0
    assert [kafka.offset(topic, start + step) for step in range(4)] == [2, 2, 2, 3]


@deletion_case(ListOffsetsRequest, why="UnifiedLog.fetchOffsetByTimestamp; twmb/franz-go@d274f51e")
def test_newest_timestamp_is_deleted(kafka: Kafka) -> None:
    """After the record with the highest timestamp is deleted, the partition accepts records and finds them by time."""
    topic, start = kafka.topic(), now_ms()
    for step in (0, 10, 100):
        kafka.produce(topic, b"deleted", timestamp_ms=start + step)
    assert part(kafka.request(deletion_of((topic, 0, 3))), topic).error_code == 0
    assert kafka.produce(topic, b"kept", timestamp_ms=start + 50).base_offset == 3
    assert kafka.offset(topic, start) == 3


@deletion_case(
    ListOffsetsRequest,
    why="streamnative/kop#894; streamnative/kop#1854",
    also=(ProduceRequest,),
    needs=RETENTION,
)
def test_search_by_time_after_everything_expired(kafka: Kafka) -> None:
    """Once retention has deleted all records, a search by time finds nothing, and then the next record."""
    topic, old = kafka.topic(retention_ms=DAY_MS), now_ms() - 2 * DAY_MS
    kafka.produce(topic, b"a", b"b", timestamp_ms=old)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 2)
    assert (kafka.offset(topic), kafka.offset(topic, old)) == (2, -1)
    kafka.produce(topic, b"c")
    assert kafka.offset(topic, old) == 2


@deletion_case(
    ListOffsetsRequest,
    why="LogSegment.largestTimestamp; redpanda-data/redpanda#4010",
    also=(ProduceRequest,),
    needs=RETENTION,
)
def test_retention_with_decreasing_timestamps(kafka: Kafka) -> None:
    """A segment expires even if its timestamps decrease by more than 2^32 milliseconds."""
    topic = kafka.topic(retention_ms=DAY_MS)
    ages = (2 * DAY_MS, 100 * DAY_MS, 3 * DAY_MS)
    kafka.produce(topic, *(Record(0, now_ms() - age, None, b"value") for age in ages))
    eventually(lambda: kafka.offset(topic, EARLIEST) == 3)


@deletion_case(ListOffsetsRequest, why="TimeIndex; redpanda-data/redpanda#4035", also=(ProduceRequest,))
def test_search_among_distant_timestamps(kafka: Kafka) -> None:
    """A search by time skips no record if the timestamps in an indexed segment are unordered and months apart."""
    topic, now = kafka.topic(retention_ms=-1, segment_ms=1000 * DAY_MS, index_interval_bytes=1), now_ms()
    for days in (200, 300, 100, 250, 0):
        kafka.produce(topic, b"value", timestamp_ms=now - days * DAY_MS)
    assert [kafka.offset(topic, now - days * DAY_MS) for days in (300, 200, 150, 100, 50)] == [0, 0, 2, 2, 4]


@deletion_case(
    ProduceRequest,
    why="KIP-360; redpanda-data/redpanda#22670",
    also=(InitProducerIdRequest, ListOffsetsRequest),
    needs=RETENTION,
)
def test_producer_continues_after_its_records_expired(kafka: Kafka) -> None:
    """An idempotent producer can continue its sequence after retention has deleted all its records."""
    topic, producer = kafka.topic(retention_ms=1000), idempotent(kafka)
    producer.send(topic, b"a", b"b", timestamp_ms=now_ms() - 60_000)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 2)
    result = producer.send(topic, b"c")
    assert (result.error_code, result.base_offset) == (0, 2)


@deletion_case(
    FetchRequest,
    why="ProducerStateManager.onLogStartOffsetIncremented",
    also=(*ALSO, *TRANSACTION_APIS),
    guards_data=True,
)
def test_start_of_an_open_transaction_is_deleted(kafka: Kafka) -> None:
    """The rest of an open transaction stays hidden when its first segment is deleted, and after it aborts."""
    log, producer = SegmentedLog(kafka), transactional(kafka)
    producer.write(log.topic, log.record(b"key", b"deleted"))
    start = producer.write(log.topic, log.record(b"key", b"aborted"))
    log.append(log.record(b"key", b"plain"))
    assert part(kafka.request(deletion_of((log.topic, 0, start))), log.topic).error_code == 0
    assert consume(kafka, log.topic, start) == []
    producer.abort()
    assert [record.value for record in consume(kafka, log.topic, start)] == [b"plain"]


@deletion_case(
    ListOffsetsRequest,
    why="UnifiedLog.deleteOldSegments; redpanda-data/redpanda#9612",
    also=(ProduceRequest,),
    needs=RETENTION,
)
def test_retention_by_time_and_size(kafka: Kafka) -> None:
    """Records expire after retention.ms, even if the partition is smaller than its retention.bytes."""
    topic = kafka.topic(retention_ms=DAY_MS, retention_bytes=1 << 30)
    kafka.produce(topic, b"a", timestamp_ms=now_ms() - 2 * DAY_MS)
    eventually(lambda: kafka.offset(topic, EARLIEST) == 1)


@deletion_case(
    ListOffsetsRequest, why="KIP-32; redpanda-data/redpanda#11922", also=(ProduceRequest,), needs=RETENTION
)
def test_retention_with_log_append_time(kafka: Kafka) -> None:
    """With LogAppendTime, retention counts from the append and ignores the producer's timestamp."""
    topic = kafka.topic(retention_ms=100, message_timestamp_type="LogAppendTime")
    assert kafka.produce(topic, b"a", timestamp_ms=now_ms() + DAY_MS).error_code == 0
    eventually(lambda: kafka.offset(topic, EARLIEST) == 1)
