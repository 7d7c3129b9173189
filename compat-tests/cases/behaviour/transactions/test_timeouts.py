"""Transaction timeouts: the coordinator aborts the transaction and fences its producer."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.frame import Kafka, Setting, Topic, case, eventually
from pykbroker_conformance.frame.groups import committed, fetched
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from pykbroker_conformance.frame.transactions import (
    TRANSACTION_APIS,
    Producer,
    added,
    committed_values,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

WHY = "KIP-98; TransactionCoordinator.abortTimedOutTransactions"
TIMELY = (Setting("transaction.abort.timed.out.transaction.cleanup.interval.ms", at_most=1000),)

timely = partial(
    case,
    InitProducerIdRequest,
    versions="latest",
    feature="transactions",
    why=WHY,
    also=TRANSACTION_APIS,
    needs=TIMELY,
)


def timed_out(kafka: Kafka) -> tuple[Topic, Producer]:
    """Write one batch in a transaction, wait until it times out, and return the topic and the producer."""
    topic = kafka.topic()
    producer = transactional(kafka, timeout_ms=SHORT_TIMEOUT_MS)
    producer.write(topic, b"a")
    producer.wait_state("CompleteAbort")
    return topic, producer


@timely()
def test_a_transaction_that_is_left_open(kafka: Kafka) -> None:
    """When a transaction times out, the coordinator aborts it and bumps the producer epoch."""
    topic = kafka.topic()
    producer = transactional(kafka, timeout_ms=SHORT_TIMEOUT_MS)
    producer.write(topic, b"a")
    row = producer.wait_state("CompleteAbort")
    assert row.producer_epoch == producer.epoch + 1
    assert committed_values(kafka, topic) == []
    assert kafka.fetch(topic, isolation_level=1).last_stable_offset == 2


@case(
    EndTxnRequest,
    versions="0-4",
    feature="transactions",
    why=f"{WHY}; KIP-588",
    also=TRANSACTION_APIS,
    needs=TIMELY,
)
def test_a_commit_that_comes_too_late(kafka: Kafka, version: int) -> None:
    """Up to v4, committing a timed-out transaction returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2."""
    _, producer = timed_out(kafka)
    code = ErrorCode.PRODUCER_FENCED if version >= 2 else ErrorCode.INVALID_PRODUCER_EPOCH
    assert producer.end(True).error_code == code


@case(
    EndTxnRequest,
    versions="5+",
    feature="transactions v2",
    why="KIP-890: a timeout bumps the epoch as an abort does",
    also=TRANSACTION_APIS,
    needs=TIMELY,
)
@pytest.mark.parametrize("committed", [True, False])
def test_an_end_that_comes_too_late(kafka: Kafka, committed: bool) -> None:
    """From v5, aborting a timed-out transaction succeeds with the bumped epoch, and committing returns INVALID_TXN_STATE."""
    _, producer = timed_out(kafka)
    response = producer.end(committed)
    assert response.error_code == (ErrorCode.INVALID_TXN_STATE if committed else 0)
    assert response.producer_epoch == (-1 if committed else 1)


@timely()
def test_a_batch_that_comes_too_late(kafka: Kafka) -> None:
    """Producing to a timed-out transaction returns INVALID_PRODUCER_EPOCH."""
    topic, producer = timed_out(kafka)
    assert producer.send(topic, b"b").error_code == ErrorCode.INVALID_PRODUCER_EPOCH


@timely(guards_data=True)
def test_no_second_half_after_the_timeout(kafka: Kafka) -> None:
    """A producer whose transaction timed out cannot add a partition, so it cannot commit only the rest of its work."""
    topic, producer = timed_out(kafka)
    codes = added(kafka.request(producer.adding({topic.name: [0]})))
    assert codes[topic.name, 0] != 0


@timely()
def test_a_new_start_after_the_timeout(kafka: Kafka) -> None:
    """After a timeout, InitProducerId returns the same producer ID with a higher epoch, and new transactions succeed."""
    topic, producer = timed_out(kafka)
    again = producer.again()
    assert (again.id, again.epoch) == (producer.id, producer.epoch + 2)
    again.write(topic, b"b")
    again.commit()
    assert committed_values(kafka, topic) == [b"b"]


@timely(also=(*TRANSACTION_APIS, AddOffsetsToTxnRequest, TxnOffsetCommitRequest, OffsetFetchRequest))
def test_offsets_of_a_transaction_that_timed_out(kafka: Kafka) -> None:
    """A timeout discards the transaction's pending offsets, and OffsetFetch with require_stable succeeds again."""
    topic, group = kafka.topic(), kafka.group()
    producer = transactional(kafka, timeout_ms=SHORT_TIMEOUT_MS)
    assert producer.add_offsets(group) == 0
    assert producer.commit_offset(group, topic, 5) in (0, ErrorCode.INVALID_PRODUCER_EPOCH)
    producer.wait_state("CompleteAbort")

    def is_stable() -> bool:
        _, topics = fetched(kafka, group, {topic: [0]}, require_stable=True)
        return not topics[0].partitions[0].error_code

    assert eventually(is_stable)
    assert committed(kafka, group, topic).committed_offset == -1


@timely()
def test_idle_producer_does_not_time_out(kafka: Kafka) -> None:
    """The transaction timeout does not apply to a producer with no open transaction, which keeps its state and epoch."""
    topic, idle, busy = (
        kafka.topic(),
        transactional(kafka, timeout_ms=1),
        transactional(kafka, timeout_ms=SHORT_TIMEOUT_MS),
    )
    busy.write(topic, b"a")
    busy.wait_state("CompleteAbort")
    row = idle.described()
    assert (row.transaction_state, row.producer_epoch) == ("Empty", idle.epoch)
