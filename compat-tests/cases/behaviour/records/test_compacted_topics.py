"""Topics with cleanup.policy=compact: key validation and log compaction."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Codec, Kafka, Record, Topic, case, eventually, now_ms
from pykbroker_conformance.frame.kafka import EARLIEST
from pykbroker_conformance.frame.logs import CLEANER
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest

KEYS = "keys of compacted topics"
COMPACTION = "compaction"
BY_CLEANER = "LogCleaner; Cleaner.cleanSegments"


def keyed(key: str, value: str | None, timestamp: int | None = None) -> Record:
    return Record(
        0,
        now_ms() if timestamp is None else timestamp,
        key.encode(),
        None if value is None else value.encode(),
    )


@case(ProduceRequest, versions="3+", feature=KEYS, why="LogValidator.validateKey")
def test_null_key(kafka: Kafka) -> None:
    """On a compacted topic, a record with a null key returns INVALID_RECORD and is not appended."""
    topic = kafka.topic(cleanup_policy="compact")
    row = kafka.produce(topic, b"no key")
    assert (row.error_code, row.base_offset) == (ErrorCode.INVALID_RECORD, -1)
    assert kafka.offset(topic) == 0


@case(ProduceRequest, versions="8+", feature="record errors", why="KIP-467; LogValidator.validateKey")
def test_which_records_lack_a_key(kafka: Kafka) -> None:
    """From v8, record_errors has the batch index and a message for each record with a null key, and error_message is set."""
    topic = kafka.topic(cleanup_policy="compact")
    row = kafka.produce(topic, b"a", keyed("k", "b"), b"c", keyed("k", "d"))
    assert row.error_code == ErrorCode.INVALID_RECORD
    assert [error.batch_index for error in row.record_errors] == [0, 2]
    assert all(error.batch_index_error_message for error in row.record_errors)
    assert row.error_message


@case(ProduceRequest, versions="latest", feature=KEYS, why="LogValidator.validateKey")
def test_null_key_in_a_compressed_batch(kafka: Kafka) -> None:
    """On a compacted topic, a null key inside a compressed batch returns INVALID_RECORD."""
    topic = kafka.topic(cleanup_policy="compact")
    row = kafka.produce(topic, keyed("k", "a"), b"no key", codec=Codec.LZ4)
    assert row.error_code == ErrorCode.INVALID_RECORD


@case(ProduceRequest, versions="latest", feature=KEYS, why="LogValidator.validateKey")
def test_compact_and_delete_needs_keys(kafka: Kafka) -> None:
    """With cleanup.policy=compact,delete, a null key also returns INVALID_RECORD."""
    topic = kafka.topic(cleanup_policy="compact,delete")
    assert kafka.produce(topic, b"no key").error_code == ErrorCode.INVALID_RECORD


@case(ProduceRequest, versions="latest", feature=KEYS, why="LogValidator.validateKey")
def test_an_empty_key_is_a_key(kafka: Kafka) -> None:
    """A compacted topic accepts an empty key, and a key with a null value (a tombstone)."""
    topic = kafka.topic(cleanup_policy="compact")
    row = kafka.produce(topic, Record(0, now_ms(), b"", b"a"), Record(0, now_ms(), b"k", None))
    assert (row.error_code, row.base_offset) == (0, 0)


@case(ProduceRequest, versions="latest", feature=KEYS, why="LogValidator.validateKey")
def test_delete_needs_no_keys(kafka: Kafka) -> None:
    """With cleanup.policy=delete, the broker accepts records with a null key."""
    assert kafka.produce(kafka.topic(cleanup_policy="delete"), b"no key").error_code == 0


# --- compaction


def compacted(kafka: Kafka, **configs: object) -> Topic:
    """Create a compacted topic whose segments roll after 100 ms and can be cleaned immediately."""
    options = {"cleanup_policy": "compact", "segment_ms": 100, "min_cleanable_dirty_ratio": 0.001}
    return kafka.topic(**options | configs)


def roll(kafka: Kafka, topic: Topic) -> None:
    """Produce a filler record with a later timestamp, which rolls the active segment."""
    kafka.produce(topic, keyed("roll", str(now_ms()), now_ms() + 1000))


def left(kafka: Kafka, topic: Topic) -> list[tuple[str, str | None]]:
    """Roll the active segment, and return the log's keys and values without the filler records."""
    roll(kafka, topic)
    return [
        (record.key.decode(), None if record.value is None else record.value.decode())
        for record in kafka.records(topic)
        if record.key != b"roll"
    ]


@case(
    FetchRequest,
    versions="latest",
    feature=COMPACTION,
    why=BY_CLEANER,
    also=(ProduceRequest,),
    needs=CLEANER,
    guards_data=True,
)
def test_the_last_value_stays(kafka: Kafka) -> None:
    """Compaction keeps the latest record of each key at its original offset."""
    topic = compacted(kafka)
    kafka.produce(topic, keyed("a", "1"), keyed("b", "1"), keyed("a", "2"))
    kafka.produce(topic, keyed("a", "3"), keyed("c", "1"))
    eventually(lambda: left(kafka, topic) == [("b", "1"), ("a", "3"), ("c", "1")], every_s=0.15)
    offsets = [record.offset for record in kafka.records(topic) if record.key != b"roll"]
    assert offsets == [1, 3, 4]


@pytest.mark.parametrize(
    "codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD], ids=lambda codec: codec.name.lower()
)
@case(
    FetchRequest, versions="latest", feature=COMPACTION, why=BY_CLEANER, also=(ProduceRequest,), needs=CLEANER
)
def test_compressed_batches_are_compacted(kafka: Kafka, codec: Codec) -> None:
    """Compaction removes individual records from compressed batches."""
    topic = compacted(kafka)
    kafka.produce(topic, keyed("a", "1"), keyed("b", "1"), keyed("a", "2"), codec=codec)
    eventually(lambda: left(kafka, topic) == [("b", "1"), ("a", "2")], every_s=0.15)


@case(
    FetchRequest, versions="latest", feature=COMPACTION, why=BY_CLEANER, also=(ProduceRequest,), needs=CLEANER
)
def test_a_fetch_at_an_offset_that_is_gone(kafka: Kafka) -> None:
    """A fetch at an offset that compaction removed returns the next remaining record. The log start offset is unchanged."""
    topic = compacted(kafka)
    for number in range(4):
        kafka.produce(topic, keyed("a", str(number)))
    eventually(lambda: left(kafka, topic) == [("a", "3")], every_s=0.15)
    assert kafka.fetch(topic, 1).error_code == 0
    assert kafka.records(topic, 1)[0].offset == 3
    assert kafka.offset(topic, EARLIEST) == 0


@case(
    FetchRequest,
    versions="latest",
    feature=COMPACTION,
    why="Cleaner.shouldRetainRecord; delete.retention.ms",
    also=(ProduceRequest,),
    needs=CLEANER,
)
def test_tombstones_stay_for_a_while(kafka: Kafka) -> None:
    """A tombstone removes the earlier values of its key and is itself retained for delete.retention.ms."""
    topic = compacted(kafka)
    kafka.produce(topic, keyed("a", "1"), keyed("b", "1"))
    kafka.produce(topic, keyed("a", None))
    eventually(lambda: left(kafka, topic) == [("b", "1"), ("a", None)], every_s=0.15)


@case(
    FetchRequest,
    versions="latest",
    feature=COMPACTION,
    why="KIP-534; delete.retention.ms",
    also=(ProduceRequest,),
    needs=CLEANER,
)
def test_tombstones_go(kafka: Kafka) -> None:
    """With delete.retention.ms=0, compaction also removes the tombstone."""
    topic = compacted(kafka, delete_retention_ms=0)
    kafka.produce(topic, keyed("a", "1"), keyed("b", "1"))
    kafka.produce(topic, keyed("a", None))
    eventually(lambda: left(kafka, topic) == [("b", "1")], every_s=0.15)


@case(
    FetchRequest,
    versions="latest",
    feature=COMPACTION,
    why="LogCleanerManager.cleanableOffsets excludes the active segment",
    also=(ProduceRequest,),
    needs=CLEANER,
)
def test_the_active_segment_is_not_compacted(kafka: Kafka) -> None:
    """Records in the active segment are not compacted."""
    still = kafka.topic(cleanup_policy="compact", min_cleanable_dirty_ratio=0.001)
    topic = compacted(kafka)
    for each in (still, topic):
        kafka.produce(each, keyed("a", "1"), keyed("a", "2"))
    eventually(lambda: left(kafka, topic) == [("a", "2")], every_s=0.15)
    assert [record.value for record in kafka.records(still)] == [b"1", b"2"]


@case(
    FetchRequest,
    versions="latest",
    feature=COMPACTION,
    why="LogCleanerManager; min.compaction.lag.ms",
    also=(ProduceRequest,),
    needs=CLEANER,
)
def test_young_records_are_not_compacted(kafka: Kafka) -> None:
    """Records newer than min.compaction.lag.ms are not compacted."""
    young = compacted(kafka, min_compaction_lag_ms=3_600_000)
    topic = compacted(kafka)
    for each in (young, topic):
        kafka.produce(each, keyed("a", "1"), keyed("a", "2"))
    roll(kafka, young)
    eventually(lambda: left(kafka, topic) == [("a", "2")], every_s=0.15)
    assert left(kafka, young) == [("a", "1"), ("a", "2")]


@case(
    ListOffsetsRequest,
    versions="latest",
    feature=COMPACTION,
    why=BY_CLEANER,
    also=(ProduceRequest,),
    needs=CLEANER,
)
def test_search_by_time_in_a_compacted_log(kafka: Kafka) -> None:
    """A timestamp lookup in a compacted log returns only the offsets of remaining records."""
    topic = compacted(kafka)
    base = now_ms() - 1_000_000
    kafka.produce(topic, keyed("a", "1", base), keyed("b", "1", base + 10), keyed("a", "2", base + 20))
    eventually(lambda: left(kafka, topic) == [("b", "1"), ("a", "2")], every_s=0.15)
    assert kafka.offset(topic, base) == 1
    assert kafka.offset(topic, base + 11) == 2
