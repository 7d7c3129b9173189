"""Read and write the records of a v2 batch. parsing.py describes their format and has the loops that parse them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache

from wire.records import batch as batches
from wire.records.batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    TIMESTAMP_TYPE_BIT,
    BatchHeader,
    Buffer,
    Codec,
    InvalidRecord,
)
from wire.records.compression import DEFAULT_LIMIT, compress, decompress
from wire.records.parsing import Header as Header
from wire.records.parsing import Record as Record
from wire.records.parsing import decode_records

NULL = b"\x01"  # the length -1
MIN_RECORD_SIZE = 7  # one byte each: length, attributes, two deltas, null key, null value, header count


def read_varint(buf: bytes, pos: int, end: int) -> tuple[int, int]:
    """Read the zigzag varint or varlong at `pos`, and return its value and the position after it.

    Raises:
        InvalidRecord: The varint extends past `end` or is longer than 10 bytes.
    """
    raw = shift = 0
    while pos < end:
        byte = buf[pos]
        pos += 1
        raw |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (raw >> 1) ^ -(raw & 1), pos
        shift += 7
        if shift > 63:
            raise InvalidRecord("a varint is longer than ten bytes")
    raise InvalidRecord("a record is truncated inside a varint")


def write_varint(out: bytearray, value: int) -> None:
    """Append `value` (at most 64 bits) as a zigzag varint."""
    raw = (value << 1) ^ (value >> 63)
    while raw > 0x7F:
        out.append(raw & 0x7F | 0x80)
        raw >>= 7
    out.append(raw)


def decompress_records(batch: Buffer, header: BatchHeader, pos: int = 0, limit: int = DEFAULT_LIMIT) -> bytes:
    """Return the decompressed records of the batch at `batch[pos:]` as bytes, at most `limit` of them.

    Raises:
        InvalidRecord: The codec is unknown, the limit is exceeded, or the bytes cannot hold the batch's record count.
        CorruptBatch: Decompression failed.
    """
    body = memoryview(batch)[pos + HEADER_SIZE : pos + header.batch_length + LOG_OVERHEAD]
    data = decompress(header.codec, body, limit)
    check_record_count(data, header.count)
    return bytes(data)  # indexing bytes is faster than indexing a view, and slices of it are bytes


def check_record_count(data: Buffer, count: int) -> None:
    if count < 0 or count * MIN_RECORD_SIZE > len(data):
        raise InvalidRecord(f"{len(data)} bytes cannot hold {count} records")


def read_records(
    batch: Buffer, header: BatchHeader | None = None, pos: int = 0, limit: int = DEFAULT_LIMIT
) -> list[Record]:
    """Decode all records of the v2 batch at `batch[pos:]`. `limit` bounds their decompressed size in bytes.

    Raises InvalidRecord or CorruptBatch.
    """
    if header is None:
        header = batches.read_header(batch, pos)
    records: list[Record] = []
    decode_records(decompress_records(batch, header, pos, limit), header, records.append)
    return records


def build_batch(
    records: Iterable[Record],
    *,
    base_offset: int = 0,
    codec: Codec = Codec.NONE,
    level: int | None = None,
    producer_id: int = batches.NO_PRODUCER_ID,
    producer_epoch: int = batches.NO_PRODUCER_EPOCH,
    base_sequence: int = batches.NO_SEQUENCE,
    leader_epoch: int = batches.NO_LEADER_EPOCH,
    attributes: int = 0,
    log_append_time_ms: int | None = None,
    keeps_offsets: bool = False,
) -> bytes:
    """Encode a v2 batch with consecutive offsets from `base_offset`.

    Args:
        attributes: The bits other than the codec, such as TRANSACTIONAL_BIT and CONTROL_BIT.
        log_append_time_ms: If given, the batch has the timestamp type LogAppendTime and this time.
        keeps_offsets: Use the records' own offsets instead, which must ascend from `base_offset` on.
    """
    listed = list(records)
    if not listed:
        raise ValueError("a batch needs at least one record")
    base_timestamp = listed[0].timestamp
    body = bytearray()
    deltas = [record.offset - base_offset for record in listed] if keeps_offsets else range(len(listed))
    for delta, record in zip(deltas, listed, strict=True):
        _, timestamp, key, value, headers = record
        write_record(body, delta, timestamp - base_timestamp, key, value, headers)
    compressed = compress(codec, body, level)
    max_timestamp = max([record.timestamp for record in listed])
    if log_append_time_ms is not None:
        attributes |= TIMESTAMP_TYPE_BIT
        max_timestamp = log_append_time_ms
    header = BatchHeader(
        base_offset=base_offset,
        batch_length=HEADER_SIZE - LOG_OVERHEAD + len(compressed),
        partition_leader_epoch=leader_epoch,
        magic=batches.MAGIC_V2,
        crc=0,
        attributes=attributes | codec,
        last_offset_delta=deltas[-1],
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=base_sequence,
        count=len(listed),
    )
    return batches.pack_header(header, [compressed]) + compressed


def write_record(
    out: bytearray,
    offset_delta: int,
    timestamp_delta: int,
    key: bytes | None,
    value: bytes | None,
    headers: Sequence[Header] = (),
) -> None:
    """Append one encoded record to `out`."""
    body = b"".join(
        (
            b"\x00",  # No attributes are defined.
            _varint(timestamp_delta),
            _varint(offset_delta),
            NULL if key is None else _varint(len(key)),
            b"" if key is None else key,
            NULL if value is None else _varint(len(value)),
            b"" if value is None else value,
            _encode_headers(headers) if headers else b"\x00",
        )
    )
    out += _varint(len(body))
    out += body


def _encode_headers(headers: Sequence[Header]) -> bytes:
    parts = [_varint(len(headers))]
    for name, content in headers:
        encoded = name.encode("utf-8", "surrogateescape")
        parts += _varint(len(encoded)), encoded
        parts += (NULL,) if content is None else (_varint(len(content)), content)
    return b"".join(parts)


def record_size(offset_delta: int, key_length: int, value_length: int) -> int:
    """Return the encoded size of a record without headers and with timestamp delta 0. A length of -1 means null."""
    size = 3 + max(key_length, 0) + max(value_length, 0)  # attributes, timestamp_delta, no headers
    size += _varint_size(offset_delta) + _varint_size(key_length) + _varint_size(value_length)
    return size + _varint_size(size)


def _varint_size(value: int) -> int:
    return (((value << 1) ^ (value >> 63) | 1).bit_length() + 6) // 7


# Each record of a batch has another offset delta, so a batch with more records than this would find none of them.
@lru_cache(16384)
def _varint(value: int) -> bytes:
    out = bytearray()
    write_varint(out, value)
    return bytes(out)
