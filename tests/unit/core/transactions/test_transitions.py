"""Every request in every state of a transactional ID, checked against the rules in states.py and fencing.py.

The states include the last epochs before the producer ID is replaced, which random histories never reach.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any, NamedTuple

import pytest

from pykbroker.core.coordinator_machine import Expire, IllegalTransition, Producer
from pykbroker.core.transactions import records
from pykbroker.core.transactions.commands import (
    AddPartitions,
    AllocateProducerId,
    EndTransaction,
    InitProducerId,
    MarkersWritten,
    ProducerIdAllocated,
    SendMarkers,
    VerifyPartitions,
)
from pykbroker.core.transactions.machine import (
    OVERDUE_GRACE_MS,
    TransactionMachine,
    TransactionRules,
    timeout_timer,
)
from pykbroker.core.transactions.records import Transaction, TransactionTombstone
from pykbroker.core.transactions.states import TRANSITIONS, TxnState
from wire.errors import ErrorCode

OK, FENCED, CONCURRENT = ErrorCode.NONE, ErrorCode.PRODUCER_FENCED, ErrorCode.CONCURRENT_TRANSACTIONS
UNMAPPED, INVALID_STATE = ErrorCode.INVALID_PRODUCER_ID_MAPPING, ErrorCode.INVALID_TXN_STATE
EMPTY, ONGOING, PREPARE_COMMIT, PREPARE_ABORT, COMPLETE_COMMIT, COMPLETE_ABORT, *_ = TxnState
PREPARED, LAST_EPOCH = (PREPARE_COMMIT, PREPARE_ABORT), 32_766
OLDER_ID, PREVIOUS_ID, CURRENT_ID, NEXT_ID = 1000, 2000, 3000, 4000
STARTED_MS, UPDATED_MS, NOW_MS, TIMEOUT_MS = 100, 200, 300, 5_000
ADDED, OTHER = ("a", 0), ("a", 1)


class Outcome(NamedTuple):
    """The reply to a command, the state after it, and the markers that it sends."""

    reply: Any
    state: Transaction
    markers: list[SendMarkers]


def stored_states() -> Iterator[Transaction]:
    epochs = (0, 1, LAST_EPOCH - 1, LAST_EPOCH, LAST_EPOCH + 1)
    for state, epoch, version, previous_id in product([*TxnState][:6], epochs, (0, 2), (-1, PREVIOUS_ID)):
        if epoch > LAST_EPOCH and state in (EMPTY, ONGOING):
            continue
        partitions = frozenset([ADDED] if state in (ONGOING, *PREPARED) else [])
        stored = Transaction(
            "t", Producer(CURRENT_ID, epoch), TIMEOUT_MS, state, partitions, STARTED_MS, UPDATED_MS
        )
        stored = stored._replace(client_version=version, previous_id=previous_id)
        yield stored
        yield stored._replace(last_epoch=epoch - 1)
        if epoch > LAST_EPOCH and state in PREPARED and version:
            yield stored._replace(next_id=NEXT_ID)


def cases() -> Iterator[tuple[Transaction, Producer]]:
    for stored in stored_states():
        epoch = stored.producer.epoch
        for each in range(max(epoch - 2, 0), epoch + 2):
            yield stored, Producer(int(str(CURRENT_ID)), each)  # Equal IDs are not the same object.
        for producer_id, each in product(
            (OLDER_ID, PREVIOUS_ID, NEXT_ID), {epoch, LAST_EPOCH - 1, LAST_EPOCH}
        ):
            yield stored, Producer(producer_id, each)


def loaded_machine(stored: Transaction) -> TransactionMachine:
    machine = TransactionMachine(
        TransactionRules(max_timeout_ms=TIMEOUT_MS + 1, expiration_ms=NOW_MS - UPDATED_MS)
    )
    machine.apply(stored)
    machine.on_loaded(NOW_MS)
    return machine


def run(stored: Transaction, command: Any) -> Outcome:
    """Run one command, and check that its records are stored completely and only if it is not read-only."""
    machine = loaded_machine(stored)
    decision = machine.decide(command, NOW_MS, 1)
    if decision.effects == [AllocateProducerId("t")]:
        assert (decision.records, decision.replies, [*machine.parked()]) == ([], [], [1])
        decision = machine.decide(ProducerIdAllocated("t", NEXT_ID), NOW_MS)
    assert not (decision.records and machine.is_read_only(command))
    assert len(decision.records) == bool(decision.records and decision.records[0] != stored)
    for record in decision.records:
        machine.apply(record)
        assert isinstance(record, Transaction)
        assert machine.decode(*machine.encode(record)) == record._replace(last_epoch=-1)
    return Outcome(
        next((each.result for each in decision.replies), None), machine.transactions["t"], decision.effects
    )


def decided(
    stored: Transaction, committed: bool, bumps_epoch: bool, next_id: int = -1
) -> tuple[Transaction, list[Any]]:
    epoch = stored.producer.epoch
    state = stored._replace(
        state=PREPARE_COMMIT if committed else PREPARE_ABORT,
        producer=Producer(CURRENT_ID, epoch + bumps_epoch),
        last_epoch=epoch if bumps_epoch else stored.last_epoch,
        started_ms=STARTED_MS if stored.state is ONGOING else NOW_MS,
        updated_ms=NOW_MS,
        next_id=next_id,
        client_version=2 * bumps_epoch,
    )
    return state, [SendMarkers("t", state.producer, committed, stored.partitions, state.client_version)]


def ownership_error(stored: Transaction, producer: Producer) -> ErrorCode:
    if producer.id != CURRENT_ID:
        return CONCURRENT if producer.id == stored.next_id else UNMAPPED
    if producer != stored.producer or producer.epoch > LAST_EPOCH:
        return FENCED
    return CONCURRENT if stored.state in PREPARED else OK


@pytest.mark.slower
def test_only_the_owner_adds_and_verifies_partitions() -> None:
    for (stored, producer), partition in product(cases(), (ADDED, OTHER)):
        error, expected = ownership_error(stored, producer), stored
        is_added = stored.state is ONGOING and partition == ADDED
        if not error and not is_added:
            expected = stored._replace(
                state=ONGOING,
                partitions=stored.partitions | {partition},
                started_ms=STARTED_MS if stored.state is ONGOING else NOW_MS,
                updated_ms=NOW_MS,
                client_version=0,
            )
        assert run(stored, AddPartitions("t", producer, frozenset([partition]))) == (error, expected, [])
        verified = error or [OK if is_added else ErrorCode.TRANSACTION_ABORTABLE]
        assert run(stored, VerifyPartitions("t", producer, (partition,))) == (verified, stored, [])


def expected_end(
    stored: Transaction, producer: Producer, committed: bool, bumps_epoch: bool
) -> tuple[Any, ...]:
    error, epoch = ownership_error(stored, producer), stored.producer.epoch
    is_retry = error in (OK, CONCURRENT) and producer.id == CURRENT_ID
    if bumps_epoch:
        was_returned = epoch <= LAST_EPOCH or stored.next_id >= 0
        can_repeat = was_returned or stored.state in (PREPARE_ABORT, COMPLETE_ABORT)
        is_retry = stored.client_version == 2 and can_repeat and producer == (CURRENT_ID, epoch - 1)
        if is_retry and not was_returned and stored.state is COMPLETE_ABORT and not committed:
            return (OK, (NEXT_ID, 0)), *decided(stored._replace(producer=producer), False, True, NEXT_ID)
        if producer == (stored.previous_id, LAST_EPOCH) and epoch == 0:
            is_retry, error = True, FENCED
    if is_retry and stored.state not in (EMPTY, ONGOING):
        if committed != (stored.state in (PREPARE_COMMIT, COMPLETE_COMMIT)):
            return (INVALID_STATE, (-1, -1)), stored, []
        return ((CONCURRENT, (-1, -1)) if stored.state in PREPARED else (OK, stored.producer)), stored, []
    if error or not (stored.state is ONGOING or (bumps_epoch and not committed)):
        return (error or INVALID_STATE, (-1, -1)), stored, []
    if bumps_epoch and epoch == LAST_EPOCH:
        return (OK, (NEXT_ID, 0)), *decided(stored, committed, True, NEXT_ID)
    return (OK, (CURRENT_ID, epoch + bumps_epoch)), *decided(stored, committed, bumps_epoch)


@pytest.mark.parametrize("committed", [False, True])
@pytest.mark.parametrize("bumps_epoch", [False, True])
def test_end_transaction_decides_once_and_repeats_its_response(committed: bool, bumps_epoch: bool) -> None:
    for stored, producer in cases():
        outcome = run(stored, EndTransaction("t", producer, committed, bumps_epoch))
        assert outcome == expected_end(stored, producer, committed, bumps_epoch), (stored, producer)


def expected_init(stored: Transaction, producer: Producer | None) -> tuple[Any, ...]:
    epoch = stored.producer.epoch
    if (
        producer
        and producer.id != CURRENT_ID
        and not (producer.id == stored.previous_id and producer.epoch >= LAST_EPOCH)
    ):
        return (FENCED, (-1, -1)), stored, []
    if stored.state is ONGOING:
        return (CONCURRENT, (-1, -1)), *decided(stored, False, True)
    if stored.state in PREPARED:
        return (CONCURRENT, (-1, -1)), stored, []
    if producer and producer.epoch not in (epoch, stored.last_epoch):
        return (FENCED, (-1, -1)), stored, []
    new = Transaction("t", stored.producer, TIMEOUT_MS + 1, updated_ms=NOW_MS, previous_id=stored.previous_id)
    new = new._replace(last_epoch=producer.epoch if producer else -1)
    if producer and producer.epoch == stored.last_epoch and epoch <= LAST_EPOCH:
        return (OK, stored.producer), new, []  # A retry.
    if epoch < LAST_EPOCH:
        new = new._replace(producer=Producer(CURRENT_ID, epoch + 1))
    else:
        new = new._replace(producer=Producer(NEXT_ID, 0), previous_id=CURRENT_ID)
    return (OK, new.producer), new, []


def test_init_producer_id_fences_the_predecessor_or_repeats_its_response() -> None:
    for stored, producer in (*cases(), *product(stored_states(), [None])):
        outcome = run(stored, InitProducerId("t", TIMEOUT_MS + 1, producer))
        assert outcome == expected_init(stored, producer), (stored, producer)
    for timeout_ms in (-1, 0, 1, TIMEOUT_MS + 2):
        error = run(next(stored_states()), InitProducerId("t", timeout_ms)).reply.error
        assert error is (OK if timeout_ms == 1 else ErrorCode.INVALID_TRANSACTION_TIMEOUT)


def test_only_the_markers_of_the_decided_transaction_complete_it() -> None:
    for stored, producer in cases():
        expected = stored
        if stored.state in PREPARED and producer == stored.producer:
            state = COMPLETE_COMMIT if stored.state is PREPARE_COMMIT else COMPLETE_ABORT
            expected = stored._replace(state=state, partitions=frozenset(), updated_ms=NOW_MS)
            if stored.next_id >= 0:
                expected = expected._replace(
                    producer=Producer(NEXT_ID, 0), previous_id=CURRENT_ID, next_id=-1
                )
        assert run(stored, MarkersWritten("t", producer)) == (None, expected, [])


def test_only_idle_ids_expire_and_not_early() -> None:
    for stored, early_ms in product(stored_states(), (-1, 0, 1)):
        decision = loaded_machine(stored).decide(Expire(), NOW_MS - early_ms)
        is_due = early_ms < 1 and stored.state not in (ONGOING, *PREPARED)
        assert decision.records == [TransactionTombstone("t")] * is_due
        assert [timer.command for timer in decision.timers] == [Expire()]


def test_illegal_transition_is_a_bug_only_after_loading() -> None:
    """A compacted log can lack any record between two states."""
    template = next(stored_states())
    for before, after in product(TxnState, repeat=2):
        stored, record = template._replace(state=before), template._replace(state=after)
        loading, loaded = TransactionMachine(TransactionRules()), loaded_machine(stored)
        loading.apply(stored)
        loading.apply(record)
        assert records.decode(*records.encode(record)) == record
        if after in TRANSITIONS[before]:
            loaded.apply(record)
        else:
            with pytest.raises(IllegalTransition):
                loaded.apply(record)
    assert [each.number for each in TxnState] == [*range(8)]


@pytest.mark.parametrize("age_ms", [-1, 0, 1, TIMEOUT_MS, TIMEOUT_MS + 1, 2 * TIMEOUT_MS, 2 * TIMEOUT_MS + 1])
def test_loaded_transaction_gets_the_rest_of_its_timeout_unless_the_clock_has_jumped(age_ms: int) -> None:
    expected = (
        min(OVERDUE_GRACE_MS, TIMEOUT_MS) if age_ms > 2 * TIMEOUT_MS else max(TIMEOUT_MS - max(age_ms, 0), 0)
    )
    assert timeout_timer(next(stored_states()), STARTED_MS + age_ms).after_ms == expected
