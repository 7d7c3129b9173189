"""EndTxn: commits, aborts, retries and invalid state transitions.

Up to v4, a retry has the same epoch as the original request. From v5 (KIP-890), each commit or abort bumps the epoch,
so a request with the previous epoch is a retry and one with the current epoch ends a new transaction.
"""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.transactions import (
    TRANSACTION_APIS,
    committed_values,
    idempotent,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.end_txn import EndTxnRequest

COORDINATOR = "KIP-98; TransactionCoordinator.endTransaction"
V2 = "KIP-890; TransactionCoordinator.endTransaction"
ends = pytest.mark.parametrize("committed", [True, False])


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_the_end(kafka: Kafka, committed: bool) -> None:
    """After EndTxn, committed records are visible to all consumers, and aborted records only with read_uncommitted."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a", b"b")
    assert producer.end(committed).error_code == 0
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    assert [record.value for record in kafka.records(topic)] == [b"a", b"b"]
    assert committed_values(kafka, topic) == ([b"a", b"b"] if committed else [])


@case(EndTxnRequest, versions="0-4", feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_the_epoch_stays(kafka: Kafka, committed: bool) -> None:
    """Up to v4, EndTxn does not bump the epoch, and the producer continues with its next sequence number."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a", version=11)
    producer.end(committed)
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    assert producer.described().producer_epoch == 0
    assert producer.write(topic, b"b", version=11) == 2


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
@ends
def test_the_epoch_is_raised(kafka: Kafka, committed: bool) -> None:
    """From v5, EndTxn returns the producer ID and a bumped epoch, whose sequence numbers restart at 0."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    response = producer.end(committed)
    assert (response.error_code, response.producer_id, response.producer_epoch) == (0, producer.id, 1)
    row = producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    assert row.producer_epoch == 1
    assert producer.send(topic, b"x", sequence=1).error_code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.write(topic, b"b") == 2


@case(EndTxnRequest, versions="0-4", feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_the_same_end_again(kafka: Kafka, committed: bool) -> None:
    """Up to v4, retrying a completed commit or abort succeeds and writes no second marker."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    producer.end(committed)
    state = "CompleteCommit" if committed else "CompleteAbort"
    producer.wait_state(state)
    assert producer.end(committed).error_code == 0
    assert producer.described().transaction_state == state
    assert kafka.offset(topic) == 2


@case(
    EndTxnRequest,
    versions="0-4",
    feature="transactions",
    why=COORDINATOR,
    also=TRANSACTION_APIS,
    guards_data=True,
)
@ends
def test_the_other_end_afterwards(kafka: Kafka, committed: bool) -> None:
    """Up to v4, aborting a committed transaction or committing an aborted one returns INVALID_TXN_STATE."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    producer.end(committed)
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    assert producer.end(not committed).error_code == ErrorCode.INVALID_TXN_STATE


@case(EndTxnRequest, versions="0-4", feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_an_end_without_a_transaction(kafka: Kafka, committed: bool) -> None:
    """Up to v4, EndTxn directly after InitProducerId returns INVALID_TXN_STATE."""
    assert transactional(kafka).end(committed).error_code == ErrorCode.INVALID_TXN_STATE


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
@ends
def test_a_retry_in_the_old_epoch(kafka: Kafka, committed: bool) -> None:
    """From v5, retrying a completed commit or abort with the previous epoch succeeds and returns the same bumped epoch."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    producer.end(committed)
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    for _ in range(2):
        response = producer.end(committed, producer_epoch=0)
        assert (response.error_code, response.producer_id, response.producer_epoch) == (0, producer.id, 1)
    assert kafka.offset(topic) == 2


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
@ends
def test_the_other_end_in_the_old_epoch(kafka: Kafka, committed: bool) -> None:
    """From v5, retrying EndTxn with the previous epoch and the opposite result returns INVALID_TXN_STATE."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    producer.end(committed)
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    assert producer.end(not committed, producer_epoch=0).error_code == ErrorCode.INVALID_TXN_STATE


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
def test_an_abort_without_a_transaction(kafka: Kafka) -> None:
    """From v5, an abort directly after InitProducerId succeeds and bumps the epoch."""
    producer = transactional(kafka)
    response = producer.end(False)
    assert (response.error_code, response.producer_id, response.producer_epoch) == (0, producer.id, 1)
    assert producer.wait_state("CompleteAbort").producer_epoch == 1


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
def test_a_commit_without_a_transaction(kafka: Kafka) -> None:
    """From v5, a commit directly after InitProducerId still returns INVALID_TXN_STATE."""
    assert transactional(kafka).end(True).error_code == ErrorCode.INVALID_TXN_STATE


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
@ends
def test_a_second_end_in_the_new_epoch(kafka: Kafka, committed: bool) -> None:
    """From v5, with the bumped epoch and no new transaction, a commit gets INVALID_TXN_STATE. An abort bumps it."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    producer.commit()
    response = producer.end(committed)
    if committed:
        assert response.error_code == ErrorCode.INVALID_TXN_STATE
    else:
        assert (response.error_code, response.producer_epoch) == (0, 2)


@case(EndTxnRequest, versions="5+", feature="transactions v2", why=V2, also=TRANSACTION_APIS)
def test_many_transactions_in_a_row(kafka: Kafka) -> None:
    """From v5, each consecutive transaction has its own epoch, and consumers read the committed records in order."""
    topic, producer = kafka.topic(), transactional(kafka)
    for number in range(5):
        assert producer.epoch == number
        producer.write(topic, b"%d" % number)
        producer.commit()
    assert committed_values(kafka, topic) == [b"0", b"1", b"2", b"3", b"4"]


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_an_unknown_transactional_id(kafka: Kafka, committed: bool) -> None:
    """An uninitialized transactional ID returns INVALID_PRODUCER_ID_MAPPING."""
    producer = idempotent(kafka)
    response = producer.end(committed, transactional_id=kafka.transactional_id())
    assert response.error_code == ErrorCode.INVALID_PRODUCER_ID_MAPPING
    assert (response.producer_id, response.producer_epoch) == (-1, -1)


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_another_producer_id(kafka: Kafka) -> None:
    """A producer ID that does not belong to the transactional ID returns INVALID_PRODUCER_ID_MAPPING for any epoch."""
    topic, producer, other = kafka.topic(), transactional(kafka), idempotent(kafka)
    producer.add(topic)
    for epoch in (0, 8):
        response = producer.end(True, producer_id=other.id, producer_epoch=epoch)
        assert response.error_code == ErrorCode.INVALID_PRODUCER_ID_MAPPING


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_an_epoch_that_does_not_exist_yet(kafka: Kafka, version: int) -> None:
    """An epoch above the current one returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.add(topic)
    code = ErrorCode.PRODUCER_FENCED if version >= 2 else ErrorCode.INVALID_PRODUCER_EPOCH
    assert producer.end(True, producer_epoch=3).error_code == code
    assert producer.described().transaction_state == "Ongoing"


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_an_empty_transactional_id(kafka: Kafka) -> None:
    """An empty transactional ID returns INVALID_REQUEST."""
    assert transactional(kafka).end(True, transactional_id="").error_code == ErrorCode.INVALID_REQUEST


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_a_transaction_without_partitions(kafka: Kafka, committed: bool) -> None:
    """A transaction that was started by AddPartitionsToTxn with no partitions can be committed or aborted."""
    producer = transactional(kafka)
    kafka.request(producer.adding({}), 3)
    assert producer.end(committed).error_code == 0
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")


@case(EndTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@ends
def test_a_partition_that_was_added_and_not_written(kafka: Kafka, committed: bool) -> None:
    """A partition that was added to the transaction gets a marker even if it received no records."""
    topic, producer = kafka.topic(partitions=2), transactional(kafka)
    producer.write(topic, b"a")
    producer.add(topic, 1)
    producer.end(committed)
    producer.wait_state("CompleteCommit" if committed else "CompleteAbort")
    assert [kafka.offset(topic, partition=index) for index in (0, 1)] == [2, 1]
