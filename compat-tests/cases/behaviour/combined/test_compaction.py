"""Compaction together with transactions, idempotent producers, headers and small fetches."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import Codec, Kafka, Record, case, eventually
from pykbroker_conformance.frame.logs import CLEANER, FILLER, CompactedLog, consume
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, idempotent, transactional
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.produce import ProduceRequest

compaction_case = partial(
    case,
    versions="latest",
    feature="compaction with other features",
    also=TRANSACTION_APIS,
    needs=CLEANER,
    guards_data=True,
)


@compaction_case(FetchRequest, why="Cleaner.buildOffsetMap; redpanda-data/redpanda#4824")
def test_aborted_records_replace_nothing(kafka: Kafka) -> None:
    """An aborted value or tombstone does not make the cleaner remove the key's committed value."""
    log, producer = CompactedLog(kafka), transactional(kafka)
    producer.write(log.topic, log.record(b"a", b"committed"), log.record(b"b", b"committed"))
    producer.commit()
    producer.write(log.topic, log.record(b"a", b"aborted"), log.record(b"b", None))
    producer.abort()
    log.compact()
    assert log.contents() == [(b"a", b"committed"), (b"b", b"committed")]


@compaction_case(FetchRequest, why="LogCleanerManager.cleanableOffsets; redpanda-data/redpanda#4824")
def test_open_transaction_replaces_nothing(kafka: Kafka) -> None:
    """The cleaner stops at the last stable offset, so a key keeps its value if the transaction that overwrites it aborts."""
    log, producer = CompactedLog(kafka, delete_retention_ms=0), transactional(kafka)
    obsolete = log.append(log.record(b"a", b"obsolete"))
    log.append(log.record(b"a", b"committed"))
    producer.write(log.topic, log.record(b"a", b"open"))
    log.wait_removed(obsolete)
    log.append(log.record(FILLER, b""))
    assert log.contents() == [(b"a", b"committed")]
    producer.abort()
    log.compact()
    assert log.contents() == [(b"a", b"committed")]


@compaction_case(
    FetchRequest, why="CleanedTransactionMetadata; redpanda-data/redpanda#15672; redpanda-data/redpanda#16295"
)
def test_transactions_keep_their_outcome(kafka: Kafka) -> None:
    """A producer's alternating aborts and commits keep their outcome through repeated compaction, although the markers
    have equal keys.
    """
    log, producer = CompactedLog(kafka, delete_retention_ms=0), transactional(kafka)
    for key in (b"a", b"b", b"c"):
        producer.write(log.topic, log.record(key.upper(), b"aborted"))
        producer.abort()
        producer.write(log.topic, log.record(key, b"committed"))
        producer.commit()
    for _ in range(2):  # The first pass removes records, and the second their markers.
        log.compact()
        assert log.contents() == [(key, b"committed") for key in (b"a", b"b", b"c")]


@compaction_case(FetchRequest, why="Cleaner.cleanSegments; redpanda-data/redpanda#7081")
def test_reading_from_any_offset(kafka: Kafka) -> None:
    """In a compacted log with interleaved transactions, a consumer receives the committed records from any start offset."""
    log, good, bad = CompactedLog(kafka), transactional(kafka), transactional(kafka)
    offsets = []
    for key in (b"a", b"b"):
        bad.write(log.topic, log.record(key, b"aborted"))
        offsets.append(good.write(log.topic, log.record(key, b"committed")))
    bad.abort()
    good.commit()
    offsets.append(bad.write(log.topic, log.record(b"c", b"committed")))
    bad.commit()
    log.compact()
    for start in range(offsets[-1] + 1):
        received = [each.offset for each in consume(kafka, log.topic, start) if each.key != FILLER]
        assert received == [offset for offset in offsets if offset >= start]


@compaction_case(FetchRequest, why="Cleaner.shouldRetainRecord; KIP-534", guards_data=False)
def test_committed_tombstone_deletes_the_key(kafka: Kafka) -> None:
    """A committed tombstone removes its key, whereas a committed empty value stays."""
    log, producer = CompactedLog(kafka, delete_retention_ms=0), transactional(kafka)
    log.append(log.record(b"deleted", b"old"), log.record(b"empty", b"old"))
    producer.write(log.topic, log.record(b"deleted", None), log.record(b"empty", b""))
    producer.commit()

    def contents_after_a_pass() -> object:
        log.compact()
        return log.contents()

    eventually(lambda: contents_after_a_pass() == [(b"empty", b"")])


@compaction_case(FetchRequest, why="MemoryRecords.filterTo; tansu-io/tansu@ac708cb", also=(ProduceRequest,))
def test_surviving_records_are_unchanged(kafka: Kafka) -> None:
    """A Fetch at a removed offset returns the next records with their own offsets, timestamps and headers."""
    log = CompactedLog(kafka)
    keys = (b"a", b"b", b"a", b"c")
    sent = [
        log.record(key, b"value")._replace(offset=offset, headers=(("number", b"%d" % offset),))
        for offset, key in enumerate(keys)
    ]
    log.append(*sent, codec=Codec.GZIP)
    log.compact()

    def fields(records: list[Record]) -> list[object]:
        return [(each.offset, each.timestamp, each.key, [*each.headers]) for each in records]

    assert fields(consume(kafka, log.topic)[:3]) == fields(sent[1:])


@compaction_case(FetchRequest, why="LocalLog.read; tansu-io/tansu@fb4334f", also=(ProduceRequest,))
def test_small_fetches_cross_gaps(kafka: Kafka) -> None:
    """A consumer that fetches one batch at a time receives each record of a compacted log once, despite its gaps."""
    log = CompactedLog(kafka)
    for keys in ((b"a", b"x", b"x"), (b"x", b"x"), (b"x", b"b", b"x"), (b"x",)):
        log.append(*(log.record(key, b"value") for key in keys))
    log.compact()
    expected = [(key, b"value") for key in (b"a", b"b", b"x")]
    assert log.contents(partition_max_bytes=1) == expected
    assert log.contents() == expected


@compaction_case(
    ProduceRequest,
    why="Cleaner.cleanInto; redpanda-data/redpanda#3039",
    also=(InitProducerIdRequest, FetchRequest),
)
def test_retry_of_a_removed_batch(kafka: Kafka) -> None:
    """A retry of a batch that compaction has removed is still a duplicate, and does not bring the old value back."""
    log, producer = CompactedLog(kafka), idempotent(kafka)
    old = log.record(b"a", b"old")
    producer.send(log.topic, old)
    log.append(log.record(b"a", b"new"))
    log.compact()
    retry = producer.send(log.topic, old, sequence=0)
    assert (retry.error_code, retry.base_offset) == (0, 0)
    assert log.contents() == [(b"a", b"new")]


@compaction_case(
    FetchRequest,
    why="LogCleanerManager.cleanableOffsets; redpanda-data/redpanda#31442",
    also=(ProduceRequest,),
    guards_data=False,
)
def test_future_timestamps_are_compacted(kafka: Kafka) -> None:
    """Without min.compaction.lag.ms, the cleaner also removes a record whose timestamp is in the future."""
    log = CompactedLog(kafka)
    log.advance_clock(600_000)
    obsolete = log.append(log.record(b"a", b"old"))
    log.append(log.record(b"a", b"new"))

    def offsets_after_a_roll() -> list[int]:
        log.append(log.record(FILLER, b""))
        return [record.offset for record in kafka.records(log.topic)]

    eventually(lambda: obsolete not in offsets_after_a_roll(), every_s=0.1)
