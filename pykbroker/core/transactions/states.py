"""The states of a transactional ID and their valid transitions. Kafka counterpart: TransactionState.

The comment on each state says how requests are handled in it. Two checks precede the state: an unknown transactional ID
or a wrong producer ID gets INVALID_PRODUCER_ID_MAPPING, and then a wrong epoch gets PRODUCER_FENCED.
"""

from __future__ import annotations

from enum import Enum


class TxnState(Enum):
    """A transaction state, with its number in __transaction_state and its name in DescribeTransactions."""

    # The producer has an ID and epoch but no transaction. InitProducerId bumps the epoch, and adding partitions leads to
    # Ongoing. EndTxn gets INVALID_TXN_STATE, except that an abort with v5+ succeeds and bumps the epoch. The ID expires
    # after transactional.id.expiration.ms.
    EMPTY = 0, "Empty"

    # Partitions have been added. EndTxn decides the outcome. InitProducerId aborts the transaction and gets
    # CONCURRENT_TRANSACTIONS. After the transaction timeout, the coordinator aborts it and fences the producer.
    ONGOING = 1, "Ongoing"

    # The outcome is final, and the markers are being written. An EndTxn with the opposite outcome gets INVALID_TXN_STATE.
    # All other requests, including a retry, get CONCURRENT_TRANSACTIONS.
    PREPARE_COMMIT = 2, "PrepareCommit"
    PREPARE_ABORT = 3, "PrepareAbort"

    # All markers are written. This is like Empty, except that a retried EndTxn gets the original response.
    COMPLETE_COMMIT = 4, "CompleteCommit"
    COMPLETE_ABORT = 5, "CompleteAbort"

    # The ID has expired, and the log has a tombstone for it.
    DEAD = 6, "Dead"

    # Kafka's state while it fences a producer. We abort in the same decision, so we never store it.
    PREPARE_EPOCH_FENCE = 7, "PrepareEpochFence"

    def __init__(self, number: int, label: str) -> None:
        self.number = number
        self.label = label

    # Enum.__hash__ is written in Python, and every state change hashes several states.
    __hash__ = object.__hash__


STATE_BY_NUMBER = {state.number: state for state in TxnState}
DECIDED = frozenset({TxnState.PREPARE_COMMIT, TxnState.PREPARE_ABORT})
COMPLETE = frozenset({TxnState.COMPLETE_COMMIT, TxnState.COMPLETE_ABORT})
IDLE = COMPLETE | {TxnState.EMPTY}

TRANSITIONS: dict[TxnState, frozenset[TxnState]] = {
    # Partitions are added; InitProducerId; an abort without a transaction (KIP-890); expiration.
    TxnState.EMPTY: frozenset({TxnState.ONGOING, TxnState.EMPTY, TxnState.PREPARE_ABORT, TxnState.DEAD}),
    # More partitions are added; EndTxn, a timeout or a new producer decides the outcome.
    TxnState.ONGOING: frozenset({TxnState.ONGOING, TxnState.PREPARE_COMMIT, TxnState.PREPARE_ABORT}),
    # The markers are written.
    TxnState.PREPARE_COMMIT: frozenset({TxnState.COMPLETE_COMMIT}),
    TxnState.PREPARE_ABORT: frozenset({TxnState.COMPLETE_ABORT}),
    # The same as for Empty.
    TxnState.COMPLETE_COMMIT: frozenset(
        {TxnState.ONGOING, TxnState.EMPTY, TxnState.PREPARE_ABORT, TxnState.DEAD}
    ),
    TxnState.COMPLETE_ABORT: frozenset(
        {TxnState.ONGOING, TxnState.EMPTY, TxnState.PREPARE_ABORT, TxnState.DEAD}
    ),
    TxnState.DEAD: frozenset(),
    TxnState.PREPARE_EPOCH_FENCE: frozenset({TxnState.PREPARE_ABORT}),
}


def diagram() -> str:
    """Return the transitions as a Mermaid state diagram, for docs/development/coordinator-states.md."""
    lines = ["stateDiagram-v2", f"    [*] --> {TxnState.EMPTY.label}"]
    shown = [state for state in TxnState if state is not TxnState.PREPARE_EPOCH_FENCE]
    for state in shown:
        lines.extend(f"    {state.label} --> {other.label}" for other in shown if other in TRANSITIONS[state])
    lines.append(f"    {TxnState.DEAD.label} --> [*]")
    return "\n".join(lines)
