"""Producer fencing: which producer owns a transactional ID, and whether an EndTxn is new or a retry.

A producer writes with the epoch that it was given, and its successor gets a higher one. If a producer leaves a
transaction open, the coordinator aborts it in the next epoch, which fences that producer.

With transaction version 2, every transaction has a new epoch, so a delayed message cannot end up in the next
transaction (KIP-890). After epoch 32,766 the producer gets a new producer ID with epoch 0.

Kafka counterpart: the validation in TransactionCoordinator.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.commands import EndTransaction, ProducerResult
from pykbroker.core.transactions.records import NO_ID, Transaction
from pykbroker.core.transactions.states import DECIDED, IDLE, TxnState
from wire.errors import ErrorCode
from wire.records.markers import EndMarker

MAX_PRODUCER_EPOCH = 2**15 - 2  # The next epoch is reserved for fencing the producer ID.
EPOCH_BUMP_VERSION = 2  # From this transaction version on, every EndTxn bumps the epoch.


def is_next_producer(transaction: Transaction, producer: Producer) -> bool:
    """Whether `producer` has the new ID that EndTxn returned, and that takes effect after the markers are written."""
    return transaction.next_id != NO_ID and producer.id == transaction.next_id


def validate_producer(
    transaction: Transaction | None, transactional_id: str, producer: Producer
) -> Transaction | ErrorCode:
    """Return the transaction if `producer` owns it and it is not being completed, or else the error code."""
    if not transactional_id:
        return ErrorCode.INVALID_REQUEST
    if transaction is not None and is_next_producer(transaction, producer):
        return ErrorCode.CONCURRENT_TRANSACTIONS
    if transaction is None or transaction.producer.id != producer.id:
        return ErrorCode.INVALID_PRODUCER_ID_MAPPING
    if transaction.producer.epoch != producer.epoch or producer.epoch > MAX_PRODUCER_EPOCH:
        return ErrorCode.PRODUCER_FENCED
    return ErrorCode.CONCURRENT_TRANSACTIONS if transaction.state in DECIDED else transaction


def validate_end_v1(command: EndTransaction, old: Transaction | None) -> Transaction | ProducerResult:
    """Return the transaction to end, or the result, for EndTxn up to v4.

    A retry has the same epoch as the original, so only the state distinguishes them.
    """
    transaction = validate_producer(old, command.transactional_id, command.producer)
    if (
        old is not None
        and transaction is ErrorCode.CONCURRENT_TRANSACTIONS
        and command.producer == old.producer
    ):
        return retried_end_result(old, command.committed, ErrorCode.CONCURRENT_TRANSACTIONS)
    if isinstance(transaction, ErrorCode):
        return ProducerResult(transaction)
    if transaction.state is TxnState.ONGOING:
        return transaction
    return retried_end_result(transaction, command.committed, ErrorCode.NONE)


def validate_end_v2(command: EndTransaction, old: Transaction | None) -> Transaction | ProducerResult:
    """Return the transaction to end, or the result, for EndTxn v5+ (KIP-890).

    The current epoch means a new request, and the previous epoch a retry. An abort is valid without an ongoing
    transaction, because a client may not know whether it has begun one.
    """
    if not command.transactional_id:
        return ProducerResult(ErrorCode.INVALID_REQUEST)
    if old is None:
        return ProducerResult(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if is_next_producer(old, command.producer):
        return ProducerResult(ErrorCode.CONCURRENT_TRANSACTIONS)
    requested = command.producer
    current = old.producer
    has_new_id = requested == (old.previous_id, MAX_PRODUCER_EPOCH) and current.epoch == 0
    # Otherwise the current epoch was never given to a producer, and only fences.
    is_issued = current.epoch <= MAX_PRODUCER_EPOCH or old.next_id != NO_ID
    is_aborted = old.state in (TxnState.PREPARE_ABORT, TxnState.COMPLETE_ABORT)
    has_previous_epoch = old.client_version >= EPOCH_BUMP_VERSION and current.epoch == requested.epoch + 1
    is_retry = has_new_id or (has_previous_epoch and (is_issued or is_aborted))
    if requested.id != current.id and not has_new_id:
        return ProducerResult(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if is_retry and old.state in DECIDED:
        return retried_end_result(old, command.committed, ErrorCode.CONCURRENT_TRANSACTIONS)
    if is_retry and not is_issued and not command.committed:
        # The coordinator has aborted in the last epoch. Another, empty abort gives the producer a new ID (KAFKA-20090).
        return old._replace(producer=requested)
    if is_retry and old.state in IDLE and old.state is not TxnState.EMPTY:
        return retried_end_result(old, command.committed, ErrorCode.NONE)
    if requested.epoch != current.epoch or requested.epoch > MAX_PRODUCER_EPOCH:
        return ProducerResult(ErrorCode.PRODUCER_FENCED)
    # A client may abort its next transaction while the markers of the previous one are being written.
    if old.state in DECIDED:
        return ProducerResult(ErrorCode.CONCURRENT_TRANSACTIONS)
    if old.state is TxnState.ONGOING or not command.committed:
        return old
    return ProducerResult(ErrorCode.INVALID_TXN_STATE)


def retried_end_result(old: Transaction, committed: bool, code: ErrorCode) -> ProducerResult:
    """Return the result of a retried EndTxn: `code` if it matches the decided outcome, or else INVALID_TXN_STATE."""
    was_committed = old.state in (TxnState.PREPARE_COMMIT, TxnState.COMPLETE_COMMIT)
    if old.state is TxnState.EMPTY or was_committed != committed:
        return ProducerResult(ErrorCode.INVALID_TXN_STATE)
    return ProducerResult(code, old.producer) if code is ErrorCode.NONE else ProducerResult(code)


class TxnMarker(NamedTuple):
    """The marker that ends one producer's transaction in all its partitions."""

    producer: Producer
    end: EndMarker
    transaction_version: int

    @property
    def raises_epoch(self) -> bool:
        """Whether the marker's producer epoch is higher than that of the records."""
        return self.transaction_version >= EPOCH_BUMP_VERSION


PartitionErrors = dict[TopicPartition, ErrorCode]
