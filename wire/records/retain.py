"""Remove records from a v2 batch for log compaction. The retained records keep their offsets and their bytes.

A record stores its offset and timestamp as deltas from the batch's base offset and base timestamp. While these two stay the
same, a retained record can be copied without encoding it again, and removed records leave gaps in the offsets. The header
gets a new count, maximum timestamp, length and CRC. Its base offset, last offset and sequence numbers stay, so that a
consumer sees where the batch ended and a producer can continue its sequence.

Only the delete horizon (KIP-534) changes the base timestamp. A batch that retains tombstones gets, once, the time from
which they may be removed. That time replaces the base timestamp, and all timestamp deltas are computed again from it.

Kafka's counterparts are MemoryRecords.filterTo and DefaultRecordBatch.writeEmptyHeader. Kafka encodes every record again and
sets the base timestamp to that of the first retained record.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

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
from wire.records.compression import compress_pieces
from wire.records.parsing import RawRecord, RawRecords
from wire.records.record import write_varint

MAX_TIMESTAMP = (1 << 63) - 1


class KeptRecords(NamedTuple):
    """The records to retain. Each span is the start and the end of one or more of them in the decompressed records."""

    spans: list[tuple[int, int]]
    total: int  # the number of records
    max_timestamp_delta: int  # 0 if there are none
    has_tombstones: bool

    @classmethod
    def of(cls, records: Sequence[RawRecord]) -> KeptRecords:
        return cls(
            spans=[(record.start, record.end) for record in records],
            total=len(records),
            max_timestamp_delta=max((record.timestamp_delta for record in records), default=0),
            has_tombstones=any(record.is_tombstone for record in records),
        )


def retain_records(
    header: BatchHeader, data: bytes, kept: Sequence[RawRecord], delete_horizon_ms: int | None = None
) -> bytes:
    """Rebuild a batch with only some of its records, using the same codec.

    Args:
        data: The batch's decompressed records.
        kept: The records to retain, at least one.
        delete_horizon_ms: The time from which its tombstones may be removed. None keeps the current horizon, if any.
    """
    return retain_slices(header, [data], [KeptRecords.of(kept)], delete_horizon_ms)


def retain_slices(
    header: BatchHeader,
    slices: Iterable[bytes],
    kept: Sequence[KeptRecords],
    delete_horizon_ms: int | None = None,
) -> bytes:
    """Like `retain_records`, for a batch that is read in slices (slices.py). `kept` has the records to retain of each."""
    base_timestamp = header.base_timestamp
    max_timestamp = header.max_timestamp
    attributes = header.attributes
    if not header.is_log_append_time:
        max_timestamp = base_timestamp + max([each.max_timestamp_delta for each in kept if each.total])
    if delete_horizon_ms is not None:
        base_timestamp = min(delete_horizon_ms, MAX_TIMESTAMP)
        attributes |= DELETE_HORIZON_BIT

    def bodies() -> Iterator[bytes]:
        for data, records in zip(slices, kept, strict=True):
            body = b"".join([data[start:end] for start, end in records.spans])
            if delete_horizon_ms is not None:
                raw_records = RawRecords(body, header._replace(count=records.total))
                body = _shift_timestamps(body, raw_records, header.base_timestamp - base_timestamp)
            yield body

    is_compressed = attributes & CODEC_MASK
    stored = b"".join(compress_pieces(header.codec, bodies()) if is_compressed else bodies())
    new_header = header._replace(
        batch_length=HEADER_SIZE - LOG_OVERHEAD + len(stored),
        attributes=attributes,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        count=sum([each.total for each in kept]),
    )
    return batches.pack_header(new_header, [stored]) + stored


def _shift_timestamps(data: bytes, kept: Iterable[RawRecord], shift: int) -> bytes:
    """Encode the records again with `shift` ms added to their timestamp deltas."""
    out = bytearray()
    for record in kept:
        body = bytearray(b"\x00")  # attributes: none are defined
        write_varint(body, record.timestamp_delta + shift)
        body += data[record.after_timestamp : record.end]
        write_varint(out, len(body))
        out += body
    return bytes(out)


def empty_batch(header: BatchHeader) -> bytes:
    """Return an empty batch that keeps the offsets, producer, sequence numbers and maximum timestamp of `header`."""
    attributes = header.attributes & ~(CODEC_MASK | DELETE_HORIZON_BIT) | Codec.NONE
    empty = header._replace(
        attributes=attributes, base_timestamp=NO_TIMESTAMP, count=0, batch_length=HEADER_SIZE - LOG_OVERHEAD
    )
    return batches.pack_header(empty, [])
