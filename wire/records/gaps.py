"""The batches with which a restore gives records their original offsets. This extends Kafka's protocol.

A Produce request with the tagged field `TAG` may leave offsets unused, and each of its batches names its base offset. A
broker that supports this returns the same tagged field in ApiVersions, if that request has it too.

The batches of a log still follow each other without a gap, because recovery and repair take one for lost records. The
unused offsets are inside batches, where compaction leaves them too:

- A *sparse batch* has fewer records than offsets.
- An *empty batch* has only offsets.
- A *closing marker* takes the last offset of a log that would otherwise end with unused ones. KafkaJS and kafka-go would
  fetch a last empty batch forever, and librdkafka would commit an offset before it. The marker is a commit marker without
  a producer, so it ends no transaction.

Example: a log ends at 9, and has records at 2 and 4. They are restored as a sparse batch for the offsets 0 to 4, an empty
batch for 5 to 7, and a closing marker at 8.
"""

from __future__ import annotations

from wire.records.batch import (
    CONTROL_BIT,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_V2,
    NO_LEADER_EPOCH,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    BatchHeader,
    pack_header,
)
from wire.records.markers import COMMIT, KEY, VALUE
from wire.records.record import Record, build_batch

TAG = 9670  # Kafka assigns tags from 0 upwards.

MAX_BATCH_OFFSETS = 1 << 28
"""Each offset takes a sequence number, and those of a producer's last five batches must not wrap around to each other."""


def build_empty_batch(offsets: range, timestamp_ms: int) -> bytes:
    header = BatchHeader(
        base_offset=offsets.start,
        batch_length=HEADER_SIZE - LOG_OVERHEAD,
        partition_leader_epoch=NO_LEADER_EPOCH,
        magic=MAGIC_V2,
        crc=0,
        attributes=0,
        last_offset_delta=len(offsets) - 1,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=timestamp_ms,
        producer_id=NO_PRODUCER_ID,
        producer_epoch=NO_PRODUCER_EPOCH,
        base_sequence=NO_SEQUENCE,
        count=0,
    )
    return pack_header(header, [])


def build_closing_marker(offset: int, timestamp_ms: int) -> bytes:
    record = Record(offset, timestamp_ms, KEY.pack(0, COMMIT), VALUE.pack(0, 0))
    return build_batch([record], base_offset=offset, attributes=CONTROL_BIT)
