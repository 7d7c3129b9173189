"""Transaction markers: the control batches of one record that end a transaction in a partition (KIP-98).

    key    version int16 (0) | type int16: 0 abort, 1 commit
    value  version int16 (0) | coordinator epoch int32

Kafka's counterpart is EndTransactionMarker.
"""

from __future__ import annotations

from struct import Struct
from typing import NamedTuple

from wire.records.batch import CONTROL_BIT, TRANSACTIONAL_BIT
from wire.records.record import Record, build_batch

KEY = Struct(">hh")
VALUE = Struct(">hi")
ABORT = 0
COMMIT = 1


class EndMarker(NamedTuple):
    committed: bool
    coordinator_epoch: int


def build_marker(marker: EndMarker, producer_id: int, producer_epoch: int, timestamp_ms: int) -> bytes:
    """Build the control batch that ends the producer's transaction."""
    key = KEY.pack(0, COMMIT if marker.committed else ABORT)
    return build_batch(
        [Record(0, timestamp_ms, key, VALUE.pack(0, marker.coordinator_epoch))],
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        attributes=TRANSACTIONAL_BIT | CONTROL_BIT,
    )


def read_marker(record: Record) -> EndMarker | None:
    """Decode a control record. Return None if it has another type, such as KRaft's, or is too short."""
    key = record.key or b""
    value = record.value or b""
    if len(key) < KEY.size or len(value) < VALUE.size:
        return None
    _, kind = KEY.unpack_from(key)
    _, coordinator_epoch = VALUE.unpack_from(value)
    return EndMarker(kind == COMMIT, coordinator_epoch) if kind in (ABORT, COMMIT) else None
