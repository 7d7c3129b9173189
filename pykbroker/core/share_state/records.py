"""The records of __share_group_state (KIP-932), and their encoding in Kafka's format (wire/stored/share_state.py).

A snapshot has the full state of a share-partition, and the updates after it have the changes. The tombstone of a
snapshot deletes both.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pykbroker.base.uuids import format_uuid
from pykbroker.core.version_prefix import INT16, read_prefix
from wire.schema import Message
from wire.stored.share_state import ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue
from wire.stored.share_state import StateBatch as StoredBatch

SNAPSHOT_RECORD_TYPE = 0
UPDATE_RECORD_TYPE = 1
VALUE_VERSION = 0
AVAILABLE, ACQUIRED, ACKNOWLEDGED, ARCHIVING, ARCHIVED = range(5)
"""Delivery states. ACQUIRED is never stored. ARCHIVING records are waiting to be written to the dead-letter topic."""
UNKNOWN = -1


class ShareKey(NamedTuple):
    """Identifies a share-partition. Kafka counterpart: SharePartitionKey."""

    group_id: str
    topic_id: bytes
    partition: int

    @property
    def coordinator_key(self) -> str:
        """The key that FindCoordinator uses."""
        return f"{self.group_id}:{format_uuid(self.topic_id)}:{self.partition}"


class StateBatch(NamedTuple):
    """A range of offsets with the same delivery state and delivery count."""

    first: int
    last: int
    state: int
    deliveries: int


class ShareState(NamedTuple):
    """The stored state of a share-partition. A value of -1 means unknown.

    Attributes:
        epoch: The state epoch, which fences writes from before an initialization.
        start_offset: The share-partition start offset (SPSO). All earlier records are complete.
        leader_epoch: The epoch of the latest leader that read the state.
        complete_count: The number of acknowledged or archived records after the start offset.
    """

    epoch: int
    start_offset: int = UNKNOWN
    leader_epoch: int = UNKNOWN
    complete_count: int = UNKNOWN
    batches: tuple[StateBatch, ...] = ()
    snapshot_epoch: int = 0
    created_ms: int = 0


class SnapshotRecord(NamedTuple):
    key: ShareKey
    stored: ShareState | None


class ShareUpdate(NamedTuple):
    """A change to a `ShareState`. An epoch or offset of -1 means unchanged."""

    snapshot_epoch: int
    leader_epoch: int
    start_offset: int
    complete_count: int
    batches: tuple[StateBatch, ...]


class UpdateRecord(NamedTuple):
    key: ShareKey
    stored: ShareUpdate | None


Record = SnapshotRecord | UpdateRecord


def encode(record: Record) -> tuple[bytes, bytes | None]:
    """Return the record's key and value. A tombstone's value is None."""
    group_id, topic_id, partition = record.key
    is_snapshot = isinstance(record, SnapshotRecord)
    record_type = SNAPSHOT_RECORD_TYPE if is_snapshot else UPDATE_RECORD_TYPE
    message: Message = ShareSnapshotKey if is_snapshot else ShareUpdateKey
    fields = message(group_id=group_id, topic_id=topic_id, partition=partition)
    key = INT16.pack(record_type) + b"".join(message.build(record_type, fields))
    if record.stored is None:
        return key, None
    batches = [
        StoredBatch(first_offset=first, last_offset=last, delivery_state=state, delivery_count=count)
        for first, last, state, count in record.stored.batches
    ]
    if isinstance(record, SnapshotRecord):
        stored = record.stored
        value = ShareSnapshotValue.build(
            VALUE_VERSION,
            ShareSnapshotValue(
                snapshot_epoch=stored.snapshot_epoch,
                state_epoch=stored.epoch,
                leader_epoch=stored.leader_epoch,
                start_offset=stored.start_offset,
                delivery_complete_count=stored.complete_count,
                create_timestamp=stored.created_ms,
                write_timestamp=stored.created_ms,
                state_batches=batches,
            ),
        )
    else:
        update = record.stored
        value = ShareUpdateValue.build(
            VALUE_VERSION,
            ShareUpdateValue(
                snapshot_epoch=update.snapshot_epoch,
                leader_epoch=update.leader_epoch,
                start_offset=update.start_offset,
                delivery_complete_count=update.complete_count,
                state_batches=batches,
            ),
        )
    return key, INT16.pack(VALUE_VERSION) + b"".join(value)


def decode(key: bytes, value: bytes | None) -> Record | None:
    """Decode a record, or return None if its type is unknown. Raise `WireError` if it is malformed."""
    record_type = read_prefix(key)
    if record_type == SNAPSHOT_RECORD_TYPE:
        fields, _ = ShareSnapshotKey.parse(record_type, key, 2)
        return SnapshotRecord(key_of(fields), None if value is None else read_snapshot(value))
    if record_type == UPDATE_RECORD_TYPE:
        names, _ = ShareUpdateKey.parse(record_type, key, 2)
        return UpdateRecord(key_of(names), None if value is None else read_update(value))
    return None


def key_of(fields: ShareSnapshotKey | ShareUpdateKey) -> ShareKey:
    return ShareKey(fields.group_id, bytes(fields.topic_id), fields.partition)


def read_snapshot(value: bytes) -> ShareState:
    fields, _ = ShareSnapshotValue.parse(read_prefix(value), value, 2)
    return ShareState(
        fields.state_epoch,
        fields.start_offset,
        fields.leader_epoch,
        fields.delivery_complete_count,
        read_batches(fields.state_batches),
        fields.snapshot_epoch,
        fields.create_timestamp,
    )


def read_update(value: bytes) -> ShareUpdate:
    fields, _ = ShareUpdateValue.parse(read_prefix(value), value, 2)
    return ShareUpdate(
        fields.snapshot_epoch,
        fields.leader_epoch,
        fields.start_offset,
        fields.delivery_complete_count,
        read_batches(fields.state_batches),
    )


def read_batches(rows: Iterable[StoredBatch]) -> tuple[StateBatch, ...]:
    return tuple(
        StateBatch(row.first_offset, row.last_offset, row.delivery_state, row.delivery_count) for row in rows
    )
