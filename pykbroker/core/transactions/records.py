"""The records of __transaction_state. Each holds the complete state of one transactional ID.

The key has type 0. Values are written in version 1, which Kafka reads since 3.8 and which includes the previous and
next producer IDs. With transaction.version 0 they are written in version 0, without those IDs.

Kafka counterpart: TransactionLog.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.states import STATE_BY_NUMBER, TxnState
from pykbroker.core.version_prefix import INT16, read_prefix
from wire.errors import WireError
from wire.stored.transaction_log import PartitionsSchema, TransactionLogKey, TransactionLogValue

KEY_TYPE = 0
VALUE_VERSION = 1
NO_ID = -1
NO_EPOCH = -1
NO_TIME = -1

NO_PARTITIONS: frozenset[TopicPartition] = frozenset()


class Transaction(NamedTuple):
    """The state of a transactional ID. Times are Unix milliseconds, or -1. Kafka counterpart: TransactionMetadata.

    Attributes:
        producer: The ID and epoch that may write now.
        last_epoch: The previous epoch, which a retry by the owner may still carry. It is -1 after another producer took
            over, and after a restart.
        previous_id: The producer ID that was replaced when its epochs were exhausted.
        next_id: The producer ID that takes over once the markers are written, if the epochs are exhausted.
        client_version: The client's transaction protocol version. From 2 on, every EndTxn bumps the epoch (KIP-890).
    """

    transactional_id: str
    producer: Producer
    timeout_ms: int
    state: TxnState = TxnState.EMPTY
    partitions: frozenset[TopicPartition] = frozenset()
    started_ms: int = NO_TIME
    updated_ms: int = NO_TIME
    last_epoch: int = NO_EPOCH
    previous_id: int = NO_ID
    next_id: int = NO_ID
    client_version: int = 0


class TransactionTombstone(NamedTuple):
    """The tombstone of an expired transactional ID."""

    transactional_id: str


Record = Transaction | TransactionTombstone


def encode(record: Record, version: int = VALUE_VERSION) -> tuple[bytes, bytes | None]:
    if isinstance(record, TransactionTombstone):
        return encode_key(record.transactional_id), None
    name, producer, timeout_ms, state, partitions, started_ms, updated_ms, _, previous_id, next_id, client = (
        record
    )
    value = new_value(
        producer_id=producer.id,
        previous_producer_id=previous_id,
        next_producer_id=next_id,
        producer_epoch=producer.epoch,
        transaction_timeout_ms=timeout_ms,
        transaction_status=state.number,
        transaction_partitions=[new_topic(*each) for each in by_topic(partitions).items()],
        transaction_last_update_timestamp_ms=updated_ms,
        transaction_start_timestamp_ms=started_ms,
        client_transaction_version=client,
    )
    return encode_key(name), b"".join((INT16.pack(version), *TransactionLogValue.build(version, value)))


@lru_cache(maxsize=4096)
def encode_key(transactional_id: str) -> bytes:
    """Encode the record key. It is cached because every state change needs it."""
    key = TransactionLogKey(transactional_id=transactional_id)
    return b"".join((INT16.pack(KEY_TYPE), *TransactionLogKey.build(0, key)))


new_value = TransactionLogValue.cls
new_topic = PartitionsSchema.cls  # Takes the topic name and the partition indexes.


def decode(key: bytes, value: bytes | None) -> Record | None:
    """Decode a record, or return None if its key has another type. Raise WireError if it is malformed."""
    if read_prefix(key) != KEY_TYPE:
        return None
    transactional_id = TransactionLogKey.parse(0, key, INT16.size)[0].transactional_id
    if value is None:
        return TransactionTombstone(transactional_id)
    fields, _ = TransactionLogValue.parse(read_prefix(value), value, INT16.size)
    if fields.transaction_status not in STATE_BY_NUMBER:
        raise WireError(f"unknown transaction state {fields.transaction_status}")
    return Transaction(
        transactional_id,
        Producer(fields.producer_id, fields.producer_epoch),
        fields.transaction_timeout_ms,
        STATE_BY_NUMBER[fields.transaction_status],
        frozenset(
            [(each.topic, index) for each in fields.transaction_partitions for index in each.partition_ids]
        )
        if fields.transaction_partitions
        else NO_PARTITIONS,
        fields.transaction_start_timestamp_ms,
        fields.transaction_last_update_timestamp_ms,
        previous_id=fields.previous_producer_id,
        next_id=fields.next_producer_id,
        client_version=fields.client_transaction_version,
    )


def by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    indexes: dict[str, list[int]] = {}
    for topic, index in partitions:
        indexes.setdefault(topic, []).append(index)
    return {topic: sorted(indexes[topic]) for topic in sorted(indexes)}
