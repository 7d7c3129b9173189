"""DescribeTransactions and ListTransactions (KIP-664)."""

from __future__ import annotations

import re

import pytest

from pykbroker_conformance.frame import Kafka, case, eventually, now_ms
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, Producer, describe, transactional
from wire.errors import ErrorCode
from wire.messages.describe_transactions import DescribeTransactionsRequest
from wire.messages.list_transactions import ListTransactionsRequest

DESCRIBE = "KIP-664; TransactionCoordinator.handleDescribeTransactions"
LIST = "KIP-664; TransactionStateManager.listTransactionStates"
ALSO = (*TRANSACTION_APIS, ListTransactionsRequest)


def listed(kafka: Kafka, **filters: object) -> dict[str, tuple[int, str]]:
    """Send ListTransactions and return (producer ID, state) for each transactional ID."""
    response = kafka.request(ListTransactionsRequest(**filters))
    assert response.error_code == 0, ErrorCode(response.error_code)
    return {
        row.transactional_id: (row.producer_id, row.transaction_state) for row in response.transaction_states
    }


def in_state(kafka: Kafka, state: str) -> Producer:
    """Return a producer whose transaction state is Empty, Ongoing, CompleteCommit or CompleteAbort."""
    producer = transactional(kafka)
    if state != "Empty":
        producer.write(kafka.topic(), b"a")
    if state.startswith("Complete"):
        (producer.commit if state == "CompleteCommit" else producer.abort)()
    return producer


states = pytest.mark.parametrize("state", ["Empty", "Ongoing", "CompleteCommit", "CompleteAbort"])


@case(DescribeTransactionsRequest, feature="transactions", why=DESCRIBE, also=ALSO)
@states
def test_a_transactional_id(kafka: Kafka, state: str) -> None:
    """A transactional ID is described with its state, producer ID, epoch and transaction timeout."""
    producer = in_state(kafka, state)
    row = producer.described()
    assert (row.error_code, row.transaction_state, row.transaction_timeout_ms) == (0, state, 60_000)
    assert (row.transactional_id, row.producer_id) == (producer.transactional_id, producer.id)
    assert row.producer_epoch == producer.epoch


@case(DescribeTransactionsRequest, feature="transactions", why=DESCRIBE, also=ALSO)
def test_the_start_of_a_transaction(kafka: Kafka) -> None:
    """The start time is -1 before the first transaction. Adding the first partition sets it, and a commit keeps it."""
    producer, topic = transactional(kafka), kafka.topic()
    assert producer.described().transaction_start_time_ms == -1
    before = now_ms()
    producer.add(topic)
    began = producer.described().transaction_start_time_ms
    assert before - 1000 <= began <= now_ms() + 1000
    producer.commit()
    assert producer.described().transaction_start_time_ms == began


@case(DescribeTransactionsRequest, feature="transactions", why=DESCRIBE, also=ALSO)
def test_partitions_are_gone_after_the_end(kafka: Kafka) -> None:
    """A committed transaction is described with no partitions."""
    assert list(in_state(kafka, "CompleteCommit").described().topics) == []


@case(DescribeTransactionsRequest, feature="transactions", why=DESCRIBE, also=ALSO)
def test_an_unknown_transactional_id(kafka: Kafka) -> None:
    """An uninitialized transactional ID returns TRANSACTIONAL_ID_NOT_FOUND."""
    row = describe(kafka, kafka.transactional_id())
    assert (row.error_code, row.transaction_state) == (ErrorCode.TRANSACTIONAL_ID_NOT_FOUND, "")


@case(DescribeTransactionsRequest, feature="transactions", why=DESCRIBE, also=ALSO)
def test_an_empty_transactional_id(kafka: Kafka) -> None:
    """An empty transactional ID returns INVALID_REQUEST."""
    assert describe(kafka, "").error_code == ErrorCode.INVALID_REQUEST


@case(DescribeTransactionsRequest, feature="transactions", why=DESCRIBE, also=ALSO)
def test_several_transactional_ids(kafka: Kafka) -> None:
    """Each transactional ID gets a result in request order, including duplicates. An empty request gets none."""
    one, absent = in_state(kafka, "Empty").transactional_id, kafka.transactional_id()
    response = kafka.request(DescribeTransactionsRequest(transactional_ids=[absent, one, one]))
    assert [(row.transactional_id, row.error_code) for row in response.transaction_states] == [
        (absent, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND),
        (one, 0),
        (one, 0),
    ]
    assert list(kafka.request(DescribeTransactionsRequest(transactional_ids=[])).transaction_states) == []


# --- ListTransactions


@case(ListTransactionsRequest, feature="transactions", why=LIST, also=ALSO)
@states
def test_listed_with_its_state(kafka: Kafka, state: str) -> None:
    """A transactional ID is listed with its producer ID and state, with or without a producer ID filter."""
    producer = in_state(kafka, state)
    row = (producer.id, state)
    assert listed(kafka)[producer.transactional_id or ""] == row
    assert listed(kafka, producer_id_filters=[producer.id]) == {producer.transactional_id: row}


@case(ListTransactionsRequest, feature="transactions", why=LIST, also=ALSO)
def test_filtered_by_state(kafka: Kafka) -> None:
    """state_filters selects transactions in any of the given states, among those that match producer_id_filters."""
    idle, busy = in_state(kafka, "Empty"), in_state(kafka, "Ongoing")
    ids = {"producer_id_filters": [idle.id, busy.id]}
    assert set(listed(kafka, **ids, state_filters=["Ongoing"])) == {busy.transactional_id}
    assert set(listed(kafka, **ids, state_filters=["Empty"])) == {idle.transactional_id}
    assert len(listed(kafka, **ids, state_filters=["Empty", "Ongoing"])) == 2
    assert listed(kafka, **ids, state_filters=["CompleteAbort"]) == {}


@case(ListTransactionsRequest, feature="transactions", why=LIST, also=ALSO)
@pytest.mark.parametrize("name", ["ongoing", "Nonsense", ""])
def test_unknown_states(kafka: Kafka, name: str) -> None:
    """An unknown state (names are case-sensitive) matches nothing and is listed in unknown_state_filters, with no error."""
    producer = in_state(kafka, "Empty")
    response = kafka.request(ListTransactionsRequest(producer_id_filters=[producer.id], state_filters=[name]))
    assert (response.error_code, list(response.unknown_state_filters), list(response.transaction_states)) == (
        0,
        [name],
        [],
    )


@case(ListTransactionsRequest, feature="transactions", why=LIST, also=ALSO)
def test_known_and_unknown_states(kafka: Kafka) -> None:
    """Valid states in state_filters still apply if the filter also contains an unknown state."""
    producer = in_state(kafka, "Empty")
    request = ListTransactionsRequest(producer_id_filters=[producer.id], state_filters=["Empty", "Nonsense"])
    response = kafka.request(request)
    assert list(response.unknown_state_filters) == ["Nonsense"]
    assert [row.transactional_id for row in response.transaction_states] == [producer.transactional_id]


@case(ListTransactionsRequest, feature="transactions", why=LIST, also=ALSO)
def test_unknown_producer_ids(kafka: Kafka) -> None:
    """Unknown producer IDs in producer_id_filters match nothing and are not an error."""
    assert listed(kafka, producer_id_filters=[-1, 2**62]) == {}


@case(ListTransactionsRequest, versions="1+", feature="transactions", why="KIP-994", also=ALSO)
def test_filtered_by_duration(kafka: Kafka) -> None:
    """From v1, duration_filter selects transactions that have been running for longer than the value. -1 selects all."""
    producer = in_state(kafka, "Ongoing")
    ids = {"producer_id_filters": [producer.id]}
    assert len(listed(kafka, **ids, duration_filter=-1)) == 1
    assert listed(kafka, **ids, duration_filter=3_600_000) == {}
    assert eventually(lambda: len(listed(kafka, **ids, duration_filter=20)) == 1)


@case(ListTransactionsRequest, versions="2+", feature="transactions", why="KIP-1152", also=ALSO)
def test_filtered_by_pattern(kafka: Kafka) -> None:
    """From v2, transactional_id_pattern must match the entire transactional ID. A null or empty pattern selects all."""
    producer = in_state(kafka, "Empty")
    key = producer.transactional_id or ""
    ids = {"producer_id_filters": [producer.id]}
    for pattern in (None, "", re.escape(key), key[:-3] + ".*", ".*"):
        assert set(listed(kafka, **ids, transactional_id_pattern=pattern)) == {key}
    for pattern in (key[:-1], "x.*", key + "."):
        assert listed(kafka, **ids, transactional_id_pattern=pattern) == {}


@case(ListTransactionsRequest, versions="2+", feature="transactions", why="KIP-1152; RE2/J", also=ALSO)
@pytest.mark.parametrize("pattern", ["[", "(a", "*"])
def test_invalid_pattern(kafka: Kafka, pattern: str) -> None:
    """An invalid transactional_id_pattern returns INVALID_REGULAR_EXPRESSION and no transactions."""
    response = kafka.request(ListTransactionsRequest(transactional_id_pattern=pattern))
    assert response.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION
    assert list(response.transaction_states) == []
