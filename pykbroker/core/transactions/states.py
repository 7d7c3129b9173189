"""The states of a transactional ID and their valid transitions. Kafka counterpart: TransactionState.

The comment on each state says how requests are handled in it. Two checks precede the state: an unknown transactional ID
or a wrong producer ID gets INVALID_PRODUCER_ID_MAPPING, and then a wrong epoch gets PRODUCER_FENCED.
"""

from __future__ import annotations

from enum import Enum


class State(Enum):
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


BY_NUMBER = {state.number: state for state in State}
DECIDED = frozenset({State.PREPARE_COMMIT, State.PREPARE_ABORT})
COMPLETE = frozenset({State.COMPLETE_COMMIT, State.COMPLETE_ABORT})
IDLE = COMPLETE | {State.EMPTY}

MOVES: dict[State, frozenset[State]] = {
    # Partitions are added; InitProducerId; an abort without a transaction (KIP-890); expiration.
    State.EMPTY: frozenset({State.ONGOING, State.EMPTY, State.PREPARE_ABORT, State.DEAD}),
    # More partitions are added; EndTxn, a timeout or a new producer decides the outcome.
    State.ONGOING: frozenset({State.ONGOING, State.PREPARE_COMMIT, State.PREPARE_ABORT}),
    # The markers are written.
    State.PREPARE_COMMIT: frozenset({State.COMPLETE_COMMIT}),
    State.PREPARE_ABORT: frozenset({State.COMPLETE_ABORT}),
    # The same as for Empty.
    State.COMPLETE_COMMIT: frozenset({State.ONGOING, State.EMPTY, State.PREPARE_ABORT, State.DEAD}),
    State.COMPLETE_ABORT: frozenset({State.ONGOING, State.EMPTY, State.PREPARE_ABORT, State.DEAD}),
    State.DEAD: frozenset(),
    State.PREPARE_EPOCH_FENCE: frozenset({State.PREPARE_ABORT}),
}


def diagram() -> str:
    """Return the transitions as a Mermaid state diagram, for docs/transactions.md."""
    lines = ["stateDiagram-v2", f"    [*] --> {State.EMPTY.label}"]
    shown = [state for state in State if state is not State.PREPARE_EPOCH_FENCE]
    for state in shown:
        lines.extend(f"    {state.label} --> {other.label}" for other in shown if other in MOVES[state])
    lines.append(f"    {State.DEAD.label} --> [*]")
    return "\n".join(lines)
