"""InitProducerId with a transactional ID, which keeps the producer ID, bumps the epoch and fences older epochs."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, case, eventually
from pykbroker_conformance.frame.transactions import (
    TRANSACTION_APIS,
    added,
    committed_values,
    describe,
    init,
    settled,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.describe_transactions import DescribeTransactionsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.produce import ProduceRequest

HANDLER = "KIP-98; TransactionCoordinator.handleInitProducerId"
EXPECTED = "KIP-360; TransactionMetadata.prepareIncrementProducerEpoch"
SERVED = (AddPartitionsToTxnRequest,)  # advertised only by brokers that support transactions


@case(InitProducerIdRequest, versions="0-5", feature="transactions", why=HANDLER, also=SERVED)
def test_a_new_transactional_id(kafka: Kafka) -> None:
    """A new transactional ID gets a producer ID and epoch 0."""
    response = init(kafka, kafka.transactional_id())
    assert (response.error_code, response.producer_epoch) == (0, 0)
    assert response.producer_id >= 0


@case(InitProducerIdRequest, versions="0-5", feature="transactions", why=HANDLER, also=SERVED)
def test_the_same_id_again(kafka: Kafka) -> None:
    """Each further InitProducerId for a transactional ID keeps the producer ID and increases the epoch by 1."""
    key = kafka.transactional_id()
    responses = [init(kafka, key) for _ in range(4)]
    assert [each.producer_epoch for each in responses] == [0, 1, 2, 3]
    assert len({each.producer_id for each in responses}) == 1


@case(InitProducerIdRequest, versions="0-5", feature="transactions", why=HANDLER, also=SERVED)
def test_transactional_ids_get_different_producer_ids(kafka: Kafka) -> None:
    """Different transactional IDs get different producer IDs, even if they differ only in case."""
    key = kafka.transactional_id()
    ids = {init(kafka, name).producer_id for name in (key, key.upper(), key + "2")}
    assert len(ids) == 3


@case(
    InitProducerIdRequest,
    versions="0-5",
    feature="transactions",
    why="TransactionStateManager.validateTransactionTimeoutMs",
    also=SERVED,
)
@pytest.mark.parametrize("timeout_ms", [0, -1, -(2**31)])
def test_non_positive_timeout(kafka: Kafka, timeout_ms: int) -> None:
    """A transaction timeout of 0 or less returns INVALID_TRANSACTION_TIMEOUT."""
    response = init(kafka, kafka.transactional_id(), timeout_ms=timeout_ms)
    assert response.error_code == ErrorCode.INVALID_TRANSACTION_TIMEOUT
    assert (response.producer_id, response.producer_epoch) == (-1, -1)


@case(
    InitProducerIdRequest,
    versions="0-5",
    feature="transactions",
    why="TransactionStateManager.validateTransactionTimeoutMs",
    also=SERVED,
)
def test_the_longest_timeout(kafka: Kafka) -> None:
    """A timeout equal to transaction.max.timeout.ms is accepted, and a larger one returns INVALID_TRANSACTION_TIMEOUT."""
    key, longest = (
        kafka.transactional_id(),
        int(kafka.broker_info.setting("transaction.max.timeout.ms") or 900_000),
    )
    assert init(kafka, key, timeout_ms=longest).error_code == 0
    assert init(kafka, key, timeout_ms=longest + 1).error_code == ErrorCode.INVALID_TRANSACTION_TIMEOUT


@case(InitProducerIdRequest, versions="latest", feature="transactions", why=HANDLER, also=SERVED)
def test_rejected_timeout_does_not_bump_the_epoch(kafka: Kafka) -> None:
    """A request that is rejected for its transaction timeout does not bump the epoch."""
    key = kafka.transactional_id()
    init(kafka, key)
    init(kafka, key, timeout_ms=0)
    assert init(kafka, key).producer_epoch == 1


@case(InitProducerIdRequest, versions="0-5", feature="transactions", why=HANDLER, also=SERVED)
def test_id_is_validated_before_the_timeout(kafka: Kafka) -> None:
    """INVALID_REQUEST for an empty transactional ID takes precedence over INVALID_TRANSACTION_TIMEOUT."""
    assert init(kafka, "", timeout_ms=0).error_code == ErrorCode.INVALID_REQUEST


@case(
    InitProducerIdRequest,
    versions="0-5",
    feature="transactions",
    why=HANDLER,
    also=(*SERVED, DescribeTransactionsRequest),
)
def test_latest_timeout_applies(kafka: Kafka) -> None:
    """Each InitProducerId replaces the stored transaction timeout."""
    key = kafka.transactional_id()
    init(kafka, key, timeout_ms=12_345)
    assert describe(kafka, key).transaction_timeout_ms == 12_345
    init(kafka, key, timeout_ms=23_456)
    assert describe(kafka, key).transaction_timeout_ms == 23_456


# --- fencing


@case(InitProducerIdRequest, versions="0-5", feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
def test_an_open_transaction_is_aborted_first(kafka: Kafka) -> None:
    """InitProducerId aborts an open transaction and returns CONCURRENT_TRANSACTIONS. A retry gets the old epoch plus 2."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    response = init(kafka, producer.transactional_id)
    assert response.error_code == ErrorCode.CONCURRENT_TRANSACTIONS
    assert (response.producer_id, response.producer_epoch) == (-1, -1)
    producer.wait_state("CompleteAbort")
    response = eventually(lambda: settled(init(kafka, producer.transactional_id)))
    assert (response.error_code, response.producer_id, response.producer_epoch) == (0, producer.id, 2)
    assert committed_values(kafka, topic) == []


@case(InitProducerIdRequest, versions="0-5", feature="transactions", why=HANDLER, also=TRANSACTION_APIS)
@pytest.mark.parametrize("committed", [True, False])
def test_next_epoch_after_a_completed_transaction(kafka: Kafka, committed: bool) -> None:
    """After a completed commit or abort, InitProducerId returns the next epoch immediately."""
    topic, producer = kafka.topic(), transactional(kafka)
    producer.write(topic, b"a")
    (producer.commit if committed else producer.abort)()
    response = init(kafka, producer.transactional_id)
    assert (response.error_code, response.producer_id) == (0, producer.id)
    assert response.producer_epoch == producer.epoch + 1


def fenced(version: int, first_own_code: int) -> int:
    """Return the fencing error for `version`, given the API's first version that has PRODUCER_FENCED."""
    return ErrorCode.PRODUCER_FENCED if version >= first_own_code else ErrorCode.INVALID_PRODUCER_EPOCH


@case(
    AddPartitionsToTxnRequest, feature="transactions", why="KIP-588", also=TRANSACTION_APIS, guards_data=True
)
def test_a_fenced_producer_adds_no_partition(kafka: Kafka, version: int) -> None:
    """AddPartitionsToTxn with a fenced epoch returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2."""
    topic, old = kafka.topic(), transactional(kafka)
    old.again()
    codes = added(kafka.request(old.adding({topic.name: [0]})))
    assert codes == {(topic.name, 0): fenced(version, 2)}


@case(EndTxnRequest, feature="transactions", why="KIP-588", also=TRANSACTION_APIS, guards_data=True)
@pytest.mark.parametrize("committed", [True, False])
def test_a_fenced_producer_ends_no_transaction(kafka: Kafka, version: int, committed: bool) -> None:
    """EndTxn with a fenced epoch returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2, and ends no transaction."""
    topic, old = kafka.topic(), transactional(kafka)
    new = old.again()
    new.write(topic, b"a")
    assert old.end(committed).error_code == fenced(version, 2)
    assert new.described().transaction_state == "Ongoing"


@case(AddOffsetsToTxnRequest, feature="transactions", why="KIP-588", also=TRANSACTION_APIS)
def test_a_fenced_producer_adds_no_offsets(kafka: Kafka, version: int) -> None:
    """AddOffsetsToTxn with a fenced epoch returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2."""
    old = transactional(kafka)
    old.again()
    assert old.add_offsets(kafka.group()) == fenced(version, 2)


@case(
    ProduceRequest,
    versions="3+",
    feature="transactions",
    why="KIP-588; ProducerAppendInfo",
    also=TRANSACTION_APIS,
    guards_data=True,
)
def test_a_fenced_producer_writes_nothing(kafka: Kafka) -> None:
    """Produce with a fenced epoch returns INVALID_PRODUCER_EPOCH, even before the new epoch has written to the partition."""
    topic, old = kafka.topic(), transactional(kafka)
    new = old.again()
    assert old.send(topic, b"x").error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    new.write(topic, b"a")
    assert old.send(topic, b"x").error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    assert kafka.offset(topic) == 1


@case(
    ProduceRequest,
    versions="3+",
    feature="transactions",
    why="KIP-98: the abort marker fences the old epoch",
    also=TRANSACTION_APIS,
    guards_data=True,
)
def test_a_zombie_in_the_middle_of_its_transaction(kafka: Kafka) -> None:
    """A producer that is fenced during a transaction can neither produce nor commit, and its records are aborted."""
    topic, old = kafka.topic(), transactional(kafka)
    old.write(topic, b"a")
    old.again()
    assert old.send(topic, b"b").error_code == ErrorCode.INVALID_PRODUCER_EPOCH
    assert old.end(True).error_code == ErrorCode.PRODUCER_FENCED
    assert committed_values(kafka, topic) == []


# --- epoch bumps by the current producer (KIP-360)


@case(InitProducerIdRequest, versions="3-5", feature="transactions", why=EXPECTED, also=SERVED)
def test_the_owner_raises_its_epoch(kafka: Kafka) -> None:
    """InitProducerId with the current producer ID and epoch increases the epoch by 1."""
    key = kafka.transactional_id()
    first = init(kafka, key)
    response = init(kafka, key, first.producer_id, first.producer_epoch)
    assert (response.error_code, response.producer_id, response.producer_epoch) == (0, first.producer_id, 1)


@case(
    InitProducerIdRequest,
    versions="3-5",
    feature="transactions",
    why=f"{EXPECTED}: lastProducerEpoch",
    also=SERVED,
)
def test_retried_epoch_bump(kafka: Kafka) -> None:
    """Retrying an epoch bump, as after a lost response, returns the same new epoch without bumping it again."""
    key = kafka.transactional_id()
    first = init(kafka, key)
    responses = [init(kafka, key, first.producer_id, 0) for _ in range(3)]
    assert [(each.error_code, each.producer_epoch) for each in responses] == [(0, 1)] * 3


@case(InitProducerIdRequest, versions="3-5", feature="transactions", why="KIP-360, KIP-588", also=SERVED)
def test_an_owner_two_epochs_behind(kafka: Kafka, version: int) -> None:
    """An epoch older than the previous one returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH in v3."""
    key = kafka.transactional_id()
    first = init(kafka, key)
    init(kafka, key, first.producer_id, 0)
    init(kafka, key, first.producer_id, 1)
    response = init(kafka, key, first.producer_id, 0)
    assert response.error_code == fenced(version, 4)
    assert (response.producer_id, response.producer_epoch) == (-1, -1)


@case(InitProducerIdRequest, versions="3-5", feature="transactions", why="KIP-360, KIP-588", also=SERVED)
def test_epoch_bump_by_a_fenced_producer(kafka: Kafka, version: int) -> None:
    """After another producer initializes the transactional ID, the previous epoch is fenced and not treated as a retry."""
    key = kafka.transactional_id()
    first = init(kafka, key)
    init(kafka, key)
    assert init(kafka, key, first.producer_id, 0).error_code == fenced(version, 4)


@case(InitProducerIdRequest, versions="3-5", feature="transactions", why="KIP-360, KIP-588", also=SERVED)
def test_an_epoch_that_does_not_exist_yet(kafka: Kafka, version: int) -> None:
    """An epoch above the current one returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH in v3."""
    key = kafka.transactional_id()
    first = init(kafka, key)
    assert init(kafka, key, first.producer_id, 1).error_code == fenced(version, 4)


@case(
    InitProducerIdRequest,
    versions="3-5",
    feature="transactions",
    why="KIP-360: isValidProducerId",
    also=SERVED,
)
def test_the_id_of_another_producer(kafka: Kafka, version: int) -> None:
    """A producer ID that is not the transactional ID's returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH in v3."""
    key = kafka.transactional_id()
    first = init(kafka, key)
    assert init(kafka, key, first.producer_id + 1_000_000, 0).error_code == fenced(version, 4)
    assert init(kafka, key).producer_epoch == 1


@case(
    InitProducerIdRequest,
    versions="3-5",
    feature="transactions",
    why="KIP-360: isValidProducerId",
    also=SERVED,
)
def test_an_id_for_a_transactional_id_that_is_new(kafka: Kafka) -> None:
    """For a new transactional ID, the broker ignores the request's producer ID and epoch and assigns a new ID at epoch 0."""
    response = init(kafka, kafka.transactional_id(), 2**50, 17)
    assert (response.error_code, response.producer_epoch) == (0, 0)
    assert response.producer_id != 2**50


@case(
    InitProducerIdRequest,
    versions="3-5",
    feature="transactions",
    why="KIP-360; KafkaApis.handleInitProducerIdRequest",
    also=SERVED,
)
@pytest.mark.parametrize(("producer_id", "epoch"), [(-1, 0), (5, -1)])
def test_only_producer_id_or_epoch(kafka: Kafka, producer_id: int, epoch: int) -> None:
    """A producer ID without an epoch, or an epoch without a producer ID, returns INVALID_REQUEST and bumps no epoch."""
    key = kafka.transactional_id()
    assert init(kafka, key, producer_id, epoch).error_code == ErrorCode.INVALID_REQUEST
    assert init(kafka, key).producer_epoch == 0
