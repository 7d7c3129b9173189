"""Tests of the transaction coordinator's state machine: fencing, commit and abort, timeouts and recovery."""

from __future__ import annotations

from itertools import product

import pytest

from pykbroker.core.coordinator_machine import Producer, Ticket
from pykbroker.core.transactions.commands import (
    AddPartitions,
    AllocateProducerId,
    EndTransaction,
    InitProducerId,
    ListTransactions,
    MarkersWritten,
    ProducerIdAllocated,
    TransactionTimedOut,
    VerifyPartitions,
)
from pykbroker.core.transactions.fencing import MAX_PRODUCER_EPOCH
from pykbroker.core.transactions.machine import COMPLETION_DELAY_MS, TransactionRules
from pykbroker.core.transactions.records import Transaction, decode, encode
from pykbroker.core.transactions.states import TxnState, diagram
from tests.support.core.transaction_driver import ID, PARTITIONS, TransactionDriver
from tests.support.paths import ROOT
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode, WireError
from wire.records.record import Record, build_batch

DOCS = ROOT / "docs" / "development/coordinator-states.md"
OK = ErrorCode.NONE
both_protocol_versions = pytest.mark.parametrize("v2", [False, True])


@both_protocol_versions
@pytest.mark.parametrize("committed", [True, False])
def test_end_transaction_writes_markers_and_completes(v2: bool, committed: bool) -> None:
    driver = TransactionDriver()
    producer = driver.new_producer()
    assert producer == (4_001, 0)
    assert driver.add_partitions(producer) is OK
    assert driver.transaction.state is TxnState.ONGOING
    result = driver.end(producer, committed, v2)
    assert result == (OK, (4_001, int(v2)))
    (markers,) = driver.written
    assert (markers.producer, markers.committed, markers.partitions) == (
        result.producer,
        committed,
        PARTITIONS,
    )
    assert driver.transaction.state is (TxnState.COMPLETE_COMMIT if committed else TxnState.COMPLETE_ABORT)
    assert driver.transaction.partitions == frozenset()


@both_protocol_versions
def test_prepared_outcome_survives_a_coordinator_restart(v2: bool) -> None:
    driver = TransactionDriver(writes_markers=False)
    producer = driver.new_producer()
    driver.add_partitions(producer)
    driver.end(producer, True, v2)
    before = driver.markers[:]
    driver.restart()
    assert driver.markers == before, "the new coordinator sends the same markers"
    assert driver.end(producer, False, v2).error is ErrorCode.INVALID_TXN_STATE
    assert driver.end(producer, True, v2).error is ErrorCode.CONCURRENT_TRANSACTIONS
    driver.write_markers()
    assert driver.transaction.state is TxnState.COMPLETE_COMMIT
    driver.restart()
    assert driver.markers == before, "the completion was not stored yet"
    driver.write_markers()
    driver.advance(COMPLETION_DELAY_MS)
    driver.restart()
    assert driver.markers == []
    assert driver.end(producer, True, v2).error is OK, "a retry gets the same result"


def test_init_producer_id_aborts_the_open_transaction_and_fences_the_old_producer() -> None:
    driver = TransactionDriver()
    old = driver.new_producer()
    driver.add_partitions(old)
    assert driver.init_producer_id().error is ErrorCode.CONCURRENT_TRANSACTIONS
    (markers,) = driver.written
    assert (markers.committed, markers.producer) == (False, (old.id, 1)), "the markers fence the old epoch"
    assert driver.new_producer() == (old.id, 2)
    assert driver.add_partitions(old) is ErrorCode.PRODUCER_FENCED
    assert driver.end(old).error is ErrorCode.PRODUCER_FENCED


def test_transaction_is_aborted_after_its_timeout() -> None:
    driver = TransactionDriver()
    producer = driver.new_producer()
    driver.add_partitions(producer)
    driver.advance(59_999)
    assert driver.transaction.state is TxnState.ONGOING
    driver.restart()
    driver.advance(1)
    assert driver.transaction.state is TxnState.COMPLETE_ABORT, "the timeout survives a restart"
    assert driver.add_partitions(producer) is ErrorCode.PRODUCER_FENCED


def test_delayed_timeout_does_not_abort_a_later_transaction() -> None:
    """The coordinator postpones timer events while its log rejects appends."""
    driver = TransactionDriver()
    producer = driver.new_producer()
    driver.add_partitions(producer)
    late = TransactionTimedOut(ID, producer, driver.transaction.started_ms)
    driver.end(producer)
    driver.advance(1)
    driver.add_partitions(producer)
    driver.call(late)
    assert driver.transaction.state is TxnState.ONGOING


@pytest.mark.parametrize("by_ms", [-3_600_000, 3_600_000])
def test_clock_jump_neither_aborts_nor_prolongs_a_transaction(by_ms: int) -> None:
    """An open transaction blocks read_committed consumers."""
    driver = TransactionDriver()
    driver.add_partitions(driver.new_producer())
    driver.now_ms += by_ms
    driver.restart()
    driver.advance(5_000)
    assert driver.transaction.state is TxnState.ONGOING
    driver.advance(55_000)
    assert driver.transaction.state is TxnState.COMPLETE_ABORT


def test_next_transaction_gets_a_new_timeout() -> None:
    driver = TransactionDriver()
    producer = driver.new_producer()
    driver.add_partitions(producer)
    driver.advance(50_000)
    driver.end(producer)
    driver.add_partitions(producer)
    driver.advance(50_000)
    assert driver.transaction.state is TxnState.ONGOING


def test_abort_during_a_pending_commit_returns_concurrent_transactions() -> None:
    driver = TransactionDriver(writes_markers=False)
    producer = driver.new_producer()
    driver.add_partitions(producer)
    producer = driver.end(producer, v2=True).producer
    assert driver.end(producer, False, v2=True).error is ErrorCode.CONCURRENT_TRANSACTIONS
    driver.write_markers()
    assert driver.end(producer, False, v2=True).error is OK


def test_epoch_exhaustion_at_end_transaction_rotates_the_producer_id() -> None:
    driver = TransactionDriver()
    driver.new_producer()
    producer = driver.skip_to_epoch(MAX_PRODUCER_EPOCH - 3)
    while producer.epoch < MAX_PRODUCER_EPOCH:
        producer = driver.end(producer, False, v2=True).producer
    driver.add_partitions(producer)
    last = producer
    producer = driver.end(last, True, v2=True).producer
    assert producer == (last.id + 1, 0)
    assert driver.written[-1].producer == (last.id, MAX_PRODUCER_EPOCH + 1)
    assert driver.end(last, True, v2=True) == (OK, producer), "a retry gets the same result"
    assert driver.add_partitions(producer) is OK


def test_rotated_producer_id_waits_for_the_markers_of_the_previous_transaction() -> None:
    driver = TransactionDriver(writes_markers=False)
    driver.new_producer()
    last = driver.skip_to_epoch(MAX_PRODUCER_EPOCH)
    driver.add_partitions(last)
    producer = driver.end(last, True, v2=True).producer
    assert producer == (last.id + 1, 0)
    assert driver.add_partitions(producer) is ErrorCode.CONCURRENT_TRANSACTIONS
    assert driver.end(producer, False, v2=True).error is ErrorCode.CONCURRENT_TRANSACTIONS
    driver.write_markers()
    assert driver.add_partitions(producer) is OK


def test_epoch_exhaustion_at_init_producer_id_rotates_the_producer_id() -> None:
    driver = TransactionDriver()
    driver.new_producer()
    producer = driver.skip_to_epoch(MAX_PRODUCER_EPOCH - 3)
    while producer.epoch < MAX_PRODUCER_EPOCH:
        producer = driver.new_producer()
    assert driver.init_producer_id(producer).producer == (producer.id + 1, 0)


def test_highest_epoch_is_used_only_for_fencing() -> None:
    """A transaction in the last usable epoch is aborted with the next one, which no producer can use."""
    driver = TransactionDriver()
    driver.new_producer()
    producer = driver.skip_to_epoch(MAX_PRODUCER_EPOCH - 3)
    while producer.epoch < MAX_PRODUCER_EPOCH:
        producer = driver.end(producer, False, v2=True).producer
    driver.add_partitions(producer)
    driver.advance(60_000)
    fencing = Producer(producer.id, MAX_PRODUCER_EPOCH + 1)
    assert driver.transaction.producer == fencing
    assert driver.add_partitions(fencing) is ErrorCode.PRODUCER_FENCED
    for sender, v2 in ((producer, False), (fencing, False), (fencing, True)):
        assert driver.end(sender, False, v2).error is ErrorCode.PRODUCER_FENCED
    assert driver.init_producer_id(producer) == (OK, (producer.id + 1, 0))
    assert driver.init_producer_id(producer) == (OK, (producer.id + 1, 0)), "a retry gets the same result"


def test_abort_after_a_timeout_in_the_last_epoch_rotates_the_producer_id() -> None:
    driver = TransactionDriver()
    driver.new_producer()
    last = driver.skip_to_epoch(MAX_PRODUCER_EPOCH)
    driver.add_partitions(last)
    driver.advance(60_000)
    assert driver.end(last, True, v2=True).error is ErrorCode.INVALID_TXN_STATE
    rotated = Producer(last.id + 1, 0)
    assert driver.end(last, False, v2=True) == (OK, rotated)
    assert driver.end(last, False, v2=True) == (OK, rotated), "a retry gets the same result"
    assert driver.add_partitions(rotated) is OK


def test_failed_producer_id_allocation_fails_all_waiting_requests() -> None:
    driver = TransactionDriver()
    assert driver.machine.decide(InitProducerId(ID, 1_000), driver.now_ms, 77).effects == [
        AllocateProducerId(ID)
    ]
    assert driver.machine.decide(InitProducerId(ID, 1_000), driver.now_ms, 78).effects == [], (
        "only one ID is requested"
    )
    assert list(driver.machine.parked()) == [77, 78]
    refused = ProducerIdAllocated(ID, -1, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    replies = driver.machine.decide(refused, driver.now_ms).replies
    assert [(reply.ticket, reply.result.error) for reply in replies] == [
        (77, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (78, ErrorCode.COORDINATOR_NOT_AVAILABLE),
    ]
    assert driver.init_producer_id().error is OK


def test_idle_transactional_ids_expire() -> None:
    driver = TransactionDriver(TransactionRules(expiration_ms=10_000, expiry_interval_ms=1_000))
    driver.new_producer("other")
    producer = driver.new_producer()
    driver.add_partitions(producer)
    driver.advance(11_000)
    assert list(driver.machine.transactions) == [ID], "an ID with an open transaction does not expire"
    driver.end(producer)
    driver.advance(9_000)
    assert list(driver.machine.transactions) == [ID]
    driver.advance(2_000)
    assert not driver.machine.transactions
    driver.restart()
    assert not driver.machine.transactions


def test_partitions_are_verified_before_the_first_batch() -> None:
    """KIP-890: only partitions that were added to the transaction pass."""
    driver = TransactionDriver()
    producer = driver.new_producer()
    request = VerifyPartitions(ID, producer, (("a", 0), ("x", 5)))
    assert driver.call(request) == [ErrorCode.TRANSACTION_ABORTABLE] * 2
    driver.add_partitions(producer)
    assert driver.call(request) == [OK, ErrorCode.TRANSACTION_ABORTABLE]
    assert driver.call(request._replace(producer=Producer(producer.id, 1))) is ErrorCode.PRODUCER_FENCED


@both_protocol_versions
def test_markers_match_the_acknowledged_outcome_in_random_histories(v2: bool) -> None:
    """The histories include retries, timeouts, producer restarts and coordinator restarts."""
    for seed in range(60):
        rng = seeded_random(seed)
        driver = TransactionDriver(writes_markers=False)
        promised: dict[tuple[int, int], bool] = {}  # keyed by the producer and position of the markers
        producer = driver.new_producer()
        for _ in range(60):
            action = rng.choice(["add", "end", "end again", "write", "write", "crash", "begin", "wait"])
            if action == "add":
                driver.add_partitions(producer)
            elif action.startswith("end"):
                committed, sender = rng.random() < 0.5, producer
                for _ in range(1 + (action == "end again")):
                    result = driver.end(sender, committed, v2)
                    if result.error is OK and driver.transaction.state in (
                        TxnState.PREPARE_COMMIT,
                        TxnState.PREPARE_ABORT,
                    ):
                        assert (
                            promised.setdefault((*result.producer, len(driver.written)), committed)
                            == committed
                        )
                        producer = result.producer
                    elif result.error is OK:
                        producer = result.producer
            elif action == "write":
                driver.write_markers()
            elif action == "crash":
                driver.restart()
            elif action == "begin":
                result = driver.init_producer_id()
                producer = result.producer if result.error is OK else producer
            else:
                driver.advance(rng.randint(0, 40_000))
        driver.write_markers()
        assert driver.transaction.state in (
            TxnState.EMPTY,
            TxnState.ONGOING,
            TxnState.COMPLETE_ABORT,
            TxnState.COMPLETE_COMMIT,
        )
        for (producer_id, epoch, position), committed in promised.items():
            assert (driver.written[position].producer, driver.written[position].committed) == (
                (producer_id, epoch),
                committed,
            ), seed


def test_documented_diagram_matches_the_transition_table() -> None:
    section = DOCS.read_text().split("## States of a transaction\n")[1]
    drawn = section.split("```mermaid\n")[1].split("\n```")[0]
    assert drawn == diagram(), f"put this into docs/development/coordinator-states.md:\n{diagram()}"


@both_protocol_versions
@pytest.mark.parametrize("epochs_exhausted", [False, True])
def test_partitions_are_added_only_while_the_final_record_fits_a_batch(
    v2: bool, epochs_exhausted: bool
) -> None:
    """A transaction could never end if its prepare record exceeded max.message.bytes."""
    limit = 2_000
    driver = TransactionDriver(TransactionRules(max_batch_bytes=lambda: limit), writes_markers=False)
    producer = driver.new_producer()
    if epochs_exhausted:  # The prepare record then holds two more producer IDs.
        driver.log.append(
            encode(Transaction(ID, Producer(producer.id, MAX_PRODUCER_EPOCH), 60_000, previous_id=3))
        )
        driver.restart()
        producer = Producer(producer.id, MAX_PRODUCER_EPOCH)
    added = 0
    while (code := driver.add_partitions(producer, frozenset({("topic", added)}))) is OK:
        added += 1
    assert code is ErrorCode.UNKNOWN_SERVER_ERROR
    assert added > 300
    assert len(driver.transaction.partitions) == added, "the transaction is unchanged"
    assert driver.end(producer, True, v2).error is OK
    driver.write_markers()
    assert driver.transaction.state is TxnState.COMPLETE_COMMIT
    assert max(len(build_batch([Record(0, 0, *each)])) for each in driver.log) <= limit


def test_oversized_transactional_id_is_rejected() -> None:
    driver = TransactionDriver(TransactionRules(max_batch_bytes=lambda: 1_000))
    assert driver.init_producer_id(key="i" * 2_000).error is ErrorCode.UNKNOWN_SERVER_ERROR
    assert driver.init_producer_id(key="i" * 500).error is OK


@pytest.mark.parametrize(
    ("transactional_id", "producer", "error"),
    [
        ("", Producer(4_001, 1), ErrorCode.INVALID_REQUEST),
        ("unknown", Producer(4_001, 1), ErrorCode.INVALID_PRODUCER_ID_MAPPING),
        (ID, Producer(7, 1), ErrorCode.INVALID_PRODUCER_ID_MAPPING),
        (ID, Producer(4_001, 0), ErrorCode.PRODUCER_FENCED),
        (ID, Producer(4_001, 2), ErrorCode.PRODUCER_FENCED),
    ],
)
def test_request_from_another_producer_is_rejected_without_side_effects(
    transactional_id: str, producer: Producer, error: ErrorCode
) -> None:
    driver = TransactionDriver()
    driver.new_producer()
    assert driver.add_partitions(driver.new_producer()) is OK
    before = list(driver.log)
    assert driver.call(AddPartitions(transactional_id, producer, frozenset({("c", 0)}))) is error
    assert driver.call(VerifyPartitions(transactional_id, producer, (("a", 0),))) is error
    for committed, v2 in product((False, True), repeat=2):
        assert driver.call(EndTransaction(transactional_id, producer, committed, v2)).error is error
    assert (driver.log, driver.written) == (before, [])


def test_invalid_or_fenced_init_producer_id_is_rejected() -> None:
    driver = TransactionDriver(TransactionRules(max_timeout_ms=60_000))
    fenced, current = driver.new_producer(), driver.new_producer()
    assert driver.init_producer_id(key="").error is ErrorCode.INVALID_REQUEST
    for timeout_ms in (0, 60_001):
        assert driver.init_producer_id(timeout_ms=timeout_ms).error is ErrorCode.INVALID_TRANSACTION_TIMEOUT
    for expected in (fenced, Producer(7, current.epoch), Producer(7, MAX_PRODUCER_EPOCH)):
        assert driver.init_producer_id(expected).error is ErrorCode.PRODUCER_FENCED
    assert [each.producer for each in driver.call(ListTransactions())] == [current]


def test_concurrent_init_producer_id_requests_get_one_producer_id() -> None:
    machine = TransactionDriver().machine
    for ticket in (1, 2):
        machine.decide(InitProducerId(ID, 1_000), 0, Ticket(ticket))
    replies = machine.decide(ProducerIdAllocated(ID, 7), 0).replies
    assert [reply.result for reply in replies] == [
        (OK, (7, 0)),
        (ErrorCode.CONCURRENT_TRANSACTIONS, (-1, -1)),
    ]


def test_stale_marker_completion_does_not_complete_a_later_transaction() -> None:
    driver = TransactionDriver(writes_markers=False)
    producer = driver.new_producer()
    driver.add_partitions(producer)
    producer = driver.end(producer, v2=True).producer
    stale = MarkersWritten(ID, producer)
    driver.write_markers()
    driver.add_partitions(producer)
    assert driver.machine.is_read_only(stale), "the coordinator applies it even while its log rejects appends"
    driver.call(stale)
    assert driver.transaction.state is TxnState.ONGOING
    driver.end(producer, v2=True)
    driver.call(stale)
    assert driver.transaction.state is TxnState.PREPARE_COMMIT


def test_unknown_record_type_is_ignored_but_an_unknown_state_is_an_error() -> None:
    key, value = encode(Transaction(ID, Producer(7, 0), 1_000))
    assert value is not None
    assert decode(b"\0\x09" + key[2:], value) is None
    state_at = 2 + 8 + 2 + 4  # after the version, producer ID, epoch and timeout
    with pytest.raises(WireError, match="unknown transaction state 99"):
        decode(key, value[:state_at] + bytes([99]) + value[state_at + 1 :])
