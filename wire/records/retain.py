"""Taking single records out of a v2 batch, as compaction does: the rest keeps its offsets and its bytes.

A record states its offset and time as distances from its batch's base offset and base timestamp. As long as these two stay,
the bytes of a record that stays are right as they are and need not be written anew; where they stood between others
remains a hole. What changes is the header: count, largest timestamp, length and checksum. Base offset, last offset and
sequences stay, so that a reader sees how far the batch reached and a producer goes on where it was.

One change moves the base timestamp: the delete horizon (KIP-534). A batch that keeps tombstones gets, once, the time from
which they may go; it stands in place of the base timestamp, and all distances in time are counted anew from there.

Kafka's counterparts are MemoryRecords.filterTo and DefaultRecordBatch.writeEmptyHeader; Kafka writes every record anew and
sets the base timestamp to the first one that stays.
"""

from __future__ import annotations

from collections.abc import Sequence

from wire.records import batch as batches
from wire.records.batch import (
    CODEC_MASK,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    LOG_OVERHEAD,
    NO_TIMESTAMP,
    BatchHeader,
    Codec,
)
from wire.records.compression import compress
from wire.records.parsing import RawRecord
from wire.records.record import write_varint

NEVER = (1 << 63) - 1


def with_records(
    header: BatchHeader, data: bytes, kept: Sequence[RawRecord], delete_horizon_ms: int | None = None
) -> bytes:
    """The batch with only the `kept` (one at least) of its records in `data`, in its own codec.

    delete_horizon_ms: from when on its tombstones may go; None leaves the batch with what it has.
    """
    newest = header.base_timestamp + max(record.timestamp_delta for record in kept)
    header = header._replace(count=len(kept))
    if not header.is_log_append_time:
        header = header._replace(max_timestamp=newest)
    if delete_horizon_ms is None:
        body = b"".join([data[record.start : record.end] for record in kept])
    else:
        base = min(delete_horizon_ms, NEVER)
        body = _counted_from(data, kept, header.base_timestamp - base)
        header = header._replace(base_timestamp=base, attributes=header.attributes | DELETE_HORIZON_BIT)
    packed = compress(header.codec, body)
    header = header._replace(batch_length=HEADER_SIZE - LOG_OVERHEAD + len(packed))
    return batches.pack_header(header, [packed]) + packed


def _counted_from(data: bytes, kept: Sequence[RawRecord], shift: int) -> bytes:
    """The records with `shift` ms added to their distances in time."""
    out = bytearray()
    for record in kept:
        body = bytearray(b"\x00")  # attributes: none are defined
        write_varint(body, record.timestamp_delta + shift)
        body += data[record.after_timestamp : record.end]
        write_varint(out, len(body))
        out += body
    return bytes(out)


def without_records(header: BatchHeader) -> bytes:
    """The batch with no record left: a header that keeps offsets, producer, sequences and the largest timestamp."""
    attributes = header.attributes & ~(CODEC_MASK | DELETE_HORIZON_BIT) | Codec.NONE
    empty = header._replace(
        attributes=attributes, base_timestamp=NO_TIMESTAMP, count=0, batch_length=HEADER_SIZE - LOG_OVERHEAD
    )
    return batches.pack_header(empty, [])
