"""An EndTxn that is repeated before the first one has completed."""

from __future__ import annotations

from pykbroker_conformance.frame import (
    Kafka,
    case,
    eventually,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, committed_values, transactional
from wire.errors import ErrorCode
from wire.messages.end_txn import EndTxnRequest


@case(
    EndTxnRequest,
    versions="4",
    feature="transactions",
    why="TransactionCoordinator.endTransaction",
    also=TRANSACTION_APIS,
    guards_data=True,
)
def test_abort_directly_after_a_commit(kafka: Kafka) -> None:
    """A pipelined repetition of a commit succeeds or is retriable, and an abort cannot reverse the commit."""
    topic = kafka.topic()
    producer = transactional(kafka)
    producer.write(topic, b"a")
    request = EndTxnRequest(
        transactional_id=producer.transactional_id, producer_id=producer.id, producer_epoch=producer.epoch
    )
    connection = kafka.connection(about=request)
    for committed in True, True, False:
        request.committed = committed
        connection.send(request)
    first, repeated, abort = (connection.receive().error_code for _ in range(3))
    assert first == 0
    assert repeated in (0, ErrorCode.CONCURRENT_TRANSACTIONS)
    assert abort in (ErrorCode.INVALID_TXN_STATE, ErrorCode.CONCURRENT_TRANSACTIONS)
    eventually(lambda: committed_values(kafka, topic) == [b"a"])
