"""AddPartitionsToTxn, which adds either all partitions of a request to the transaction or none."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import ClusterChanges, Kafka, case
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, added, idempotent, transactional
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest

HANDLER = "KIP-98; KafkaApis.handleAddPartitionsToTxnRequest"
COORDINATOR = "KIP-98; TransactionCoordinator.handleAddPartitionsToTransaction"
VERIFY = "KIP-890; TransactionCoordinator.handleVerifyPartitionsInTransaction"


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_partitions_are_added(kafka: Kafka) -> None:
    """AddPartitionsToTxn succeeds for each partition and starts a transaction that contains those partitions."""
    topic, other, producer = kafka.topic(partitions=3), kafka.topic(), transactional(kafka)
    codes = added(kafka.request(producer.adding({topic.name: [0, 2], other.name: [0]})))
    assert codes == {(topic.name, 0): 0, (topic.name, 2): 0, (other.name, 0): 0}
    row = producer.described()
    assert row.transaction_state == "Ongoing"
    assert {each.topic: sorted(each.partitions) for each in row.topics} == {
        topic.name: [0, 2],
        other.name: [0],
    }


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_more_partitions(kafka: Kafka) -> None:
    """Adding more partitions to an open transaction does not change its start time."""
    topic, producer = kafka.topic(partitions=2), transactional(kafka)
    kafka.request(producer.adding({topic.name: [0]}))
    began = producer.described().transaction_start_time_ms
    kafka.request(producer.adding({topic.name: [1]}))
    row = producer.described()
    assert row.transaction_start_time_ms == began > 0
    assert sorted(row.topics[0].partitions) == [0, 1]


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_the_same_partitions_again(kafka: Kafka) -> None:
    """Adding a partition that is already in the transaction succeeds."""
    topic, producer = kafka.topic(partitions=2), transactional(kafka)
    kafka.request(producer.adding({topic.name: [0]}))
    assert added(kafka.request(producer.adding({topic.name: [0]}))) == {(topic.name, 0): 0}
    assert set(added(kafka.request(producer.adding({topic.name: [0, 1]}))).values()) == {0}


@case(AddPartitionsToTxnRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_a_partition_named_twice(kafka: Kafka) -> None:
    """A partition that appears twice in the request is added once and gets two results."""
    topic, producer = kafka.topic(), transactional(kafka)
    response = kafka.request(producer.adding({topic.name: [0, 0]}))
    rows = response.results_by_topic_v3_and_below or response.results_by_transaction[0].topic_results
    assert [[row.partition_index for row in each.results_by_partition] for each in rows] == [[0, 0]]
    assert list(producer.described().topics[0].partitions) == [0]


@case(AddPartitionsToTxnRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_an_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION, the others return OPERATION_NOT_ATTEMPTED, and none is added."""
    topic, producer, absent = kafka.topic(), transactional(kafka), kafka.name("absent")
    codes = added(kafka.request(producer.adding({topic.name: [0], absent: [0]})))
    assert codes == {
        (topic.name, 0): ErrorCode.OPERATION_NOT_ATTEMPTED,
        (absent, 0): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
    assert producer.described().transaction_state == "Empty"


@case(AddPartitionsToTxnRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_an_unknown_partition(kafka: Kafka) -> None:
    """An unknown partition returns UNKNOWN_TOPIC_OR_PARTITION, and the others return OPERATION_NOT_ATTEMPTED."""
    topic, producer = kafka.topic(), transactional(kafka)
    codes = added(kafka.request(producer.adding({topic.name: [1, 0, -1]})))
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert codes == {
        (topic.name, 0): ErrorCode.OPERATION_NOT_ATTEMPTED,
        (topic.name, 1): unknown,
        (topic.name, -1): unknown,
    }


@case(AddPartitionsToTxnRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_unknown_partitions_leave_the_open_transaction(kafka: Kafka) -> None:
    """A request with an unknown partition does not affect the open transaction."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    assert added(kafka.request(producer.adding({topic.name: [7]}))) == {
        (topic.name, 7): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    }
    row = producer.described()
    assert (row.transaction_state, list(row.topics[0].partitions)) == ("Ongoing", [0])


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_an_unknown_transactional_id(kafka: Kafka) -> None:
    """An uninitialized transactional ID returns INVALID_PRODUCER_ID_MAPPING."""
    topic, producer = kafka.topic(), idempotent(kafka)
    codes = added(
        kafka.request(producer.adding({topic.name: [0]}, transactional_id=kafka.transactional_id()))
    )
    assert codes == {(topic.name, 0): ErrorCode.INVALID_PRODUCER_ID_MAPPING}


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_another_producer_id(kafka: Kafka) -> None:
    """A producer ID that does not belong to the transactional ID returns INVALID_PRODUCER_ID_MAPPING for any epoch."""
    topic, producer, other = kafka.topic(), transactional(kafka), idempotent(kafka)
    for epoch in (0, 9):
        request = producer.adding({topic.name: [0]}, producer_id=other.id, producer_epoch=epoch)
        assert added(kafka.request(request)) == {(topic.name, 0): ErrorCode.INVALID_PRODUCER_ID_MAPPING}


@case(AddPartitionsToTxnRequest, feature="transactions", why="KIP-588", also=TRANSACTION_APIS)
def test_an_epoch_that_does_not_exist_yet(kafka: Kafka, version: int) -> None:
    """An epoch above the current one returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2."""
    topic, producer = kafka.topic(), transactional(kafka)
    codes = added(kafka.request(producer.adding({topic.name: [0]}, producer_epoch=1)))
    code = ErrorCode.PRODUCER_FENCED if version >= 2 else ErrorCode.INVALID_PRODUCER_EPOCH
    assert codes == {(topic.name, 0): code}


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_an_empty_transactional_id(kafka: Kafka) -> None:
    """An empty transactional ID returns INVALID_REQUEST for each partition."""
    topic, producer = kafka.topic(partitions=2), transactional(kafka)
    codes = added(kafka.request(producer.adding({topic.name: [0, 1]}, transactional_id="")))
    assert codes == {(topic.name, 0): ErrorCode.INVALID_REQUEST, (topic.name, 1): ErrorCode.INVALID_REQUEST}


@case(AddPartitionsToTxnRequest, feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_topics_are_validated_before_the_transactional_id(kafka: Kafka) -> None:
    """UNKNOWN_TOPIC_OR_PARTITION takes precedence over the error for an uninitialized transactional ID."""
    producer, absent = idempotent(kafka), kafka.name("absent")
    codes = added(kafka.request(producer.adding({absent: [0]}, transactional_id=kafka.transactional_id())))
    assert codes == {(absent, 0): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
def test_no_partitions(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics and still starts a transaction."""
    producer = transactional(kafka)
    assert added(kafka.request(producer.adding({}))) == {}
    row = producer.described()
    assert (row.transaction_state, list(row.topics)) == ("Ongoing", [])


@case(
    AddPartitionsToTxnRequest,
    versions="0-3",
    feature="transactions",
    why=HANDLER,
    also=TRANSACTION_APIS,
    needs=(ClusterChanges(),),
)
def test_internal_topics(kafka: Kafka) -> None:
    """A client that adds a partition of an internal topic gets TOPIC_AUTHORIZATION_FAILED."""
    producer = transactional(kafka)
    codes = added(kafka.request(producer.adding({"__transaction_state": [0]})))
    assert codes == {("__transaction_state", 0): ErrorCode.TOPIC_AUTHORIZATION_FAILED}


@case(AddPartitionsToTxnRequest, feature="transactions", why=COORDINATOR, also=TRANSACTION_APIS)
@pytest.mark.parametrize("committed", [True, False])
def test_the_next_transaction_begins_empty(kafka: Kafka, committed: bool) -> None:
    """After a commit or abort, the next transaction contains only the partitions that are added to it."""
    topic, producer = kafka.topic(partitions=2), transactional(kafka)
    producer.write(topic, b"a")
    (producer.commit if committed else producer.abort)()
    kafka.request(producer.adding({topic.name: [1]}))
    row = producer.described()
    assert (row.transaction_state, list(row.topics[0].partitions)) == ("Ongoing", [1])


# --- broker-to-broker requests (v4+)


@case(
    AddPartitionsToTxnRequest,
    versions="4-5",
    feature="transactions",
    why=HANDLER,
    also=TRANSACTION_APIS,
)
def test_several_transactions(kafka: Kafka) -> None:
    """From v4, each transaction in the request gets its own result, and an error for one does not affect the others."""
    topic, one, two, stranger = kafka.topic(), transactional(kafka), transactional(kafka), idempotent(kafka)
    request = one.adding({topic.name: [0]})
    unknown = kafka.transactional_id()
    request.transactions += two.adding({topic.name: [0, 5]}).transactions
    request.transactions += stranger.adding({topic.name: [0]}, transactional_id=unknown).transactions
    response = kafka.request(request)
    codes = {
        each.transactional_id: {
            row.partition_index: row.partition_error_code
            for topic_row in each.topic_results
            for row in topic_row.results_by_partition
        }
        for each in response.results_by_transaction
    }
    assert response.error_code == 0
    assert codes == {
        one.transactional_id: {0: 0},
        two.transactional_id: {0: ErrorCode.OPERATION_NOT_ATTEMPTED, 5: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION},
        unknown: {0: ErrorCode.INVALID_PRODUCER_ID_MAPPING},
    }


@case(AddPartitionsToTxnRequest, versions="4-5", feature="transactions", why=VERIFY, also=TRANSACTION_APIS)
def test_verifying(kafka: Kafka) -> None:
    """verify_only succeeds for partitions in the transaction, returns TRANSACTION_ABORTABLE for others, and adds none."""
    topic, producer = kafka.topic(partitions=2), transactional(kafka)
    producer.add(topic, 0)
    codes = added(kafka.request(producer.adding({topic.name: [0, 1]}, verify_only=True)))
    assert codes == {(topic.name, 0): 0, (topic.name, 1): ErrorCode.TRANSACTION_ABORTABLE}
    assert list(producer.described().topics[0].partitions) == [0]


@case(AddPartitionsToTxnRequest, versions="4-5", feature="transactions", why=VERIFY, also=TRANSACTION_APIS)
def test_verifying_without_a_transaction(kafka: Kafka) -> None:
    """Without an open transaction, verify_only returns TRANSACTION_ABORTABLE and does not start one."""
    topic, producer = kafka.topic(), transactional(kafka)
    codes = added(kafka.request(producer.adding({topic.name: [0]}, verify_only=True)))
    assert codes == {(topic.name, 0): ErrorCode.TRANSACTION_ABORTABLE}
    assert producer.described().transaction_state == "Empty"


@case(AddPartitionsToTxnRequest, versions="4-5", feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_verifying_an_unknown_partition(kafka: Kafka) -> None:
    """With verify_only, an unknown partition returns UNKNOWN_TOPIC_OR_PARTITION and the others return
    OPERATION_NOT_ATTEMPTED, even if the producer ID is wrong.
    """
    topic, producer, other = kafka.topic(), transactional(kafka), idempotent(kafka)
    producer.add(topic)
    for changed in ({}, {"producer_id": other.id}):
        assert added(kafka.request(producer.adding({topic.name: [0, 1]}, True, **changed))) == {
            (topic.name, 0): ErrorCode.OPERATION_NOT_ATTEMPTED,
            (topic.name, 1): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        }


@case(AddPartitionsToTxnRequest, versions="4-5", feature="transactions", why=VERIFY, also=TRANSACTION_APIS)
def test_verifying_with_a_wrong_producer_id_or_epoch(kafka: Kafka) -> None:
    """verify_only returns INVALID_PRODUCER_ID_MAPPING for a wrong producer ID and PRODUCER_FENCED for a wrong epoch."""
    topic, producer, other = kafka.topic(), transactional(kafka), idempotent(kafka)
    producer.add(topic)
    request = producer.adding({topic.name: [0]}, True, producer_id=other.id)
    assert added(kafka.request(request)) == {(topic.name, 0): ErrorCode.INVALID_PRODUCER_ID_MAPPING}
    request = producer.adding({topic.name: [0]}, True, producer_epoch=4)
    assert added(kafka.request(request)) == {(topic.name, 0): ErrorCode.PRODUCER_FENCED}
