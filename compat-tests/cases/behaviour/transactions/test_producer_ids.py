"""InitProducerId without a transactional ID, as idempotent producers send it."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.transactions import init
from wire.errors import ErrorCode
from wire.messages.init_producer_id import InitProducerIdRequest

COORDINATOR = "KIP-98; TransactionCoordinator.handleInitProducerId"


@case(InitProducerIdRequest, versions="0-5", feature="idempotence", why=COORDINATOR)
def test_a_fresh_id_at_epoch_0(kafka: Kafka) -> None:
    """Without a transactional ID, InitProducerId returns a new producer ID and epoch 0."""
    response = init(kafka, None)
    assert (response.error_code, response.producer_epoch) == (0, 0)
    assert response.producer_id >= 0


@case(InitProducerIdRequest, versions="0-5", feature="idempotence", why=COORDINATOR)
def test_no_id_is_given_twice(kafka: Kafka) -> None:
    """Each request gets a different producer ID, even on the same connection."""
    ids = [init(kafka, None).producer_id for _ in range(5)]
    assert len(set(ids)) == 5


@case(
    InitProducerIdRequest,
    versions="latest",
    feature="idempotence",
    why="RPCProducerIdManager: blocks of 1000",
)
def test_ids_stay_unique_across_blocks(kafka: Kafka) -> None:
    """Producer IDs stay unique beyond a block of 1,000. COORDINATOR_LOAD_IN_PROGRESS may come between the blocks."""
    connection = kafka.connection()
    ids: set[int] = set()
    for _ in range(60):
        for _ in range(50):
            connection.send(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1000))
        responses = [connection.receive() for _ in range(50)]
        given = [response.producer_id for response in responses if not response.error_code]
        assert len(set(given)) == len(given)
        assert not ids.intersection(given)
        ids.update(given)
        codes = {response.error_code for response in responses}
        assert codes <= {0, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}
        if len(ids) > 1100:
            break
    assert len(ids) > 1100


@case(InitProducerIdRequest, versions="0-5", feature="idempotence", why=COORDINATOR)
@pytest.mark.parametrize("timeout_ms", [0, -1, 2**31 - 1])
def test_transaction_timeout_is_ignored(kafka: Kafka, timeout_ms: int) -> None:
    """Without a transactional ID, the broker ignores the transaction timeout."""
    assert init(kafka, None, timeout_ms=timeout_ms).error_code == 0


@case(InitProducerIdRequest, versions="3-5", feature="idempotence", why=f"KIP-360; {COORDINATOR}")
def test_existing_producer_gets_a_new_id(kafka: Kafka) -> None:
    """Without a transactional ID, a request with an existing producer ID and epoch gets a new producer ID at epoch 0."""
    first = init(kafka, None)
    again = init(kafka, None, first.producer_id, first.producer_epoch)
    assert (again.error_code, again.producer_epoch) == (0, 0)
    assert again.producer_id != first.producer_id


@case(InitProducerIdRequest, versions="3-5", feature="idempotence", why=f"KIP-360; {COORDINATOR}")
@pytest.mark.parametrize(("producer_id", "epoch"), [(2**63 - 1, 0), (0, 2**15 - 1), (2**40, 5), (-2, -2)])
def test_producer_id_and_epoch_are_not_validated(kafka: Kafka, producer_id: int, epoch: int) -> None:
    """Without a transactional ID, the broker does not validate the request's producer ID and epoch, and assigns a new ID."""
    response = init(kafka, None, producer_id, epoch)
    assert (response.error_code, response.producer_epoch) == (0, 0)
    assert response.producer_id not in (-1, producer_id)


@case(
    InitProducerIdRequest,
    versions="3-5",
    feature="idempotence",
    why="KIP-360; KafkaApis.handleInitProducerIdRequest",
)
@pytest.mark.parametrize(("producer_id", "epoch"), [(-1, 0), (-1, 7), (0, -1), (2**40, -1)])
def test_id_and_epoch_come_together(kafka: Kafka, producer_id: int, epoch: int) -> None:
    """A producer ID without an epoch, or an epoch without a producer ID, returns INVALID_REQUEST."""
    assert init(kafka, None, producer_id, epoch).error_code == ErrorCode.INVALID_REQUEST


@case(
    InitProducerIdRequest,
    versions="3-5",
    feature="idempotence",
    why="KIP-360; KafkaApis.handleInitProducerIdRequest",
)
def test_a_refusal_has_no_id(kafka: Kafka) -> None:
    """An error response has producer ID -1."""
    response = init(kafka, None, -1, 3)
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert response.producer_id == -1


@case(
    InitProducerIdRequest,
    versions="0-5",
    feature="idempotence",
    why="KIP-98; TransactionCoordinator.handleInitProducerId",
)
def test_an_empty_transactional_id(kafka: Kafka) -> None:
    """An empty transactional ID, unlike a null one, returns INVALID_REQUEST."""
    assert init(kafka, "").error_code == ErrorCode.INVALID_REQUEST
