"""Transactions together with segments, fetch limits, fetch sessions, fencing and other transactions."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import Kafka, batch, case, eventually, fetch_request, now_ms, produce_request
from pykbroker_conformance.frame.groups import commit, fetched
from pykbroker_conformance.frame.logs import SegmentedLog, consume
from pykbroker_conformance.frame.partitions import fetch_of, fetch_partition, part, produce_to
from pykbroker_conformance.frame.transactions import (
    READ_COMMITTED,
    TRANSACTION_APIS,
    committed_records,
    committed_values,
    idempotent,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

OFFSET_APIS = (*TRANSACTION_APIS, AddOffsetsToTxnRequest, TxnOffsetCommitRequest, OffsetCommitRequest)

transaction_case = partial(
    case,
    versions="latest",
    feature="transactions with other features",
    also=TRANSACTION_APIS,
    guards_data=True,
)


@transaction_case(FetchRequest, why="LocalLog.collectAbortedTransactions; AutoMQ/automq#754")
def test_several_aborts_in_a_later_segment(kafka: Kafka) -> None:
    """A Fetch in a later segment lists every aborted transaction in the records that it returns."""
    log, producer = SegmentedLog(kafka), transactional(kafka)
    log.append(*[log.record(b"key", b"first segment")] * 20)
    start = log.append(log.record(b"key", b"plain"))
    for _ in range(2):
        producer.write(log.topic, b"aborted")
        producer.abort()
        producer.write(log.topic, b"committed")
        producer.commit()
    values = [record.value for record in consume(kafka, log.topic, start)]
    assert values == [b"plain", b"committed", b"committed"]


@transaction_case(FetchRequest, why="LocalLog.collectAbortedTransactions; twmb/franz-go@d6655dd5")
def test_aborted_transaction_spans_segments(kafka: Kafka) -> None:
    """An aborted transaction is listed even if a Fetch returns neither its first record nor its marker."""
    log, producer = SegmentedLog(kafka), transactional(kafka)
    plain = []
    for _ in range(3):
        producer.write(log.topic, log.record(b"key", b"aborted"))
        plain.append(log.append(log.record(b"key", b"plain")))
    producer.abort()
    for start in range(plain[-1] + 1):
        for limit in (1, 1 << 20):
            received = consume(kafka, log.topic, start, partition_max_bytes=limit)
            assert [record.offset for record in received] == [offset for offset in plain if offset >= start]


@transaction_case(FetchRequest, why="KIP-98; redpanda-data/redpanda#3247")
def test_new_epoch_does_not_commit_old_records(kafka: Kafka) -> None:
    """When a producer restarts and commits, the records that its previous epoch left open stay aborted."""
    topic, former = kafka.topic(2), transactional(kafka)
    for partition in (0, 1):
        former.write(topic, b"abandoned", partition=partition)
    producer = former.again()
    producer.write(topic, b"committed")
    producer.commit()
    kafka.produce(topic, b"plain", partition=1)
    eventually(lambda: committed_values(kafka, topic) == [b"committed"])
    assert committed_values(kafka, topic, partition=1) == [b"plain"]


@transaction_case(FetchRequest, why="KIP-227; KIP-98; tansu-io/tansu@321a304")
def test_fetch_session_follows_the_last_stable_offset(kafka: Kafka) -> None:
    """A read_committed fetch session withholds an open transaction, and lists it as aborted after the abort."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"aborted")
    kafka.produce(topic, b"plain")
    first = kafka.request(
        fetch_of((topic, fetch_partition(0)), isolation_level=READ_COMMITTED, session_epoch=0)
    )
    assert committed_records(part(first, topic)) == []
    producer.abort()
    eventually(lambda: committed_values(kafka, topic) == [b"plain"])
    second = kafka.request(
        fetch_of(
            *([] if first.session_id else [(topic, fetch_partition(0))]),  # A broker may decline the session.
            isolation_level=READ_COMMITTED,
            session_id=first.session_id,
            session_epoch=1 if first.session_id else 0,
        )
    )
    assert [record.value for record in committed_records(part(second, topic))] == [b"plain"]


@transaction_case(FetchRequest, why="DelayedFetch.tryComplete; twmb/franz-go@6a85da74", guards_data=False)
def test_commit_satisfies_min_bytes(kafka: Kafka) -> None:
    """A transaction's records count toward the min_bytes of a waiting read_committed Fetch once it commits."""
    topic, producer = kafka.topic(), transactional(kafka)
    request = fetch_request(topic, max_wait_ms=120_000, min_bytes=1000, isolation_level=READ_COMMITTED)
    connection = kafka.connection(about=request)
    connection.send(request)
    producer.write(topic, b"x" * 2000)
    assert connection.silent(0.1)
    producer.commit()
    assert len(committed_records(part(connection.receive(), topic))) == 1


@transaction_case(FetchRequest, why="ReplicaManager.readFromLog; twmb/franz-go@7aa90507", guards_data=False)
def test_each_partition_has_its_own_limit_and_aborts(kafka: Kafka) -> None:
    """Each partition of a Fetch has its own partition_max_bytes and its own list of aborted transactions."""
    topic, producer = kafka.topic(2), transactional(kafka)
    producer.write(topic, b"x" * 600, partition=0)
    producer.abort()
    producer.write(topic, b"y" * 600, partition=1)
    producer.commit()
    partitions = [(topic, fetch_partition(index, 0, 1000)) for index in (0, 1)]
    response = kafka.request(fetch_of(*partitions, isolation_level=READ_COMMITTED))
    assert [len(committed_records(part(response, topic, index))) for index in (0, 1)] == [0, 1]


@transaction_case(EndTxnRequest, why="TransactionMarkerChannelManager; streamnative/kop#1413")
def test_transactions_end_at_the_same_time(kafka: Kafka) -> None:
    """When several transactions in one partition end at the same time, each gets its own outcome."""
    topic = kafka.topic()
    producers = [transactional(kafka) for _ in range(6)]
    endings = []
    for number, producer in enumerate(producers):
        producer.write(topic, b"%d" % number)
        request = EndTxnRequest(
            transactional_id=producer.transactional_id,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            committed=number % 2 == 0,
        )
        endings.append((kafka.connection(about=request), request))
    for connection, request in endings:
        connection.send(request)
    assert [connection.receive().error_code for connection, _ in endings] == [0] * 6
    kafka.produce(topic, b"plain")
    eventually(lambda: committed_values(kafka, topic) == [b"0", b"2", b"4", b"plain"])


@transaction_case(
    OffsetFetchRequest, versions="7+", why="KIP-447; redpanda-data/redpanda#6423", also=OFFSET_APIS
)
def test_fencing_discards_pending_offsets(kafka: Kafka) -> None:
    """A restarted producer's commit neither applies its previous epoch's pending offset nor leaves it unstable."""
    topic, group, former = kafka.topic(2), kafka.group(), transactional(kafka)
    assert commit(kafka, group, topic, 2) == 0
    assert (former.add_offsets(group), former.commit_offset(group, topic, 5)) == (0, 0)
    producer = former.again()
    assert (producer.add_offsets(group), producer.commit_offset(group, topic, 9, partition=1)) == (0, 0)
    producer.commit()

    def stable_offsets() -> dict[int, tuple[int, int]]:
        _, (result,) = fetched(kafka, group, {topic: [0, 1]}, require_stable=True)
        return {row.partition_index: (row.error_code, row.committed_offset) for row in result.partitions}

    eventually(lambda: stable_offsets() == {0: (0, 2), 1: (0, 9)})


@transaction_case(
    ListOffsetsRequest, why="FileRecords.searchForTimestamp; redpanda-data/redpanda#6606", guards_data=False
)
def test_search_by_time_among_markers(kafka: Kafka) -> None:
    """A search by time finds the exact record in a batch that follows transaction markers."""
    log, producer = SegmentedLog(kafka), transactional(kafka)
    producer.write(log.topic, b"earlier")
    producer.commit()
    later = now_ms() + 600_000
    records = [log.record(b"key", b"value")._replace(timestamp=later + step) for step in (0, 10, 20)]
    base = producer.write(log.topic, *records)
    producer.commit()
    assert [kafka.offset(log.topic, later + step) for step in (0, 5, 20)] == [base, base + 1, base + 2]


@transaction_case(
    ProduceRequest,
    why="KIP-98; streamnative/kop#1645; streamnative/kop#335; Jepsen, Bufstream 0.1.0 (spurious zero offsets)",
    also=(InitProducerIdRequest, FetchRequest),
    guards_data=False,
)
def test_retry_and_new_batches_in_one_request(kafka: Kafka) -> None:
    """A retry, a new batch and a batch after a gap in one Produce each get their own base offset or error."""
    topic, producer = kafka.topic(3), idempotent(kafka)
    for partition in range(3):
        kafka.produce(topic, b"plain", partition=partition)
        producer.send(topic, b"a", b"b", partition=partition)
    entries = [(topic, index, producer.batch(b"a", b"b", sequence=2 * index)) for index in range(3)]
    response = kafka.request(produce_to(*entries))
    results = [part(response, topic, index) for index in range(3)]
    assert [len(kafka.records(topic, partition=index)) for index in range(3)] == [3, 5, 3]
    assert [each.error_code for each in results] == [0, 0, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER]
    assert [each.base_offset for each in results] == [1, 3, -1]


@transaction_case(FetchRequest, why="twmb/franz-go@d990b5f8; streamnative/kop#1898", guards_data=False)
def test_unacknowledged_produce_between_fetches(kafka: Kafka) -> None:
    """On one connection, a Produce with acks=0 gets no response and does not delay the responses to later requests."""
    topic = kafka.topic()
    waiting = fetch_request(topic, max_wait_ms=100)
    connection = kafka.connection(about=waiting)
    connection.send(waiting)
    connection.send(produce_request(topic, batch(b"a"), acks=0), expects_response=False)
    connection.send(fetch_request(topic, max_wait_ms=10_000))
    assert [len(committed_records(part(connection.receive(), topic))) for _ in range(2)] == [0, 1]
