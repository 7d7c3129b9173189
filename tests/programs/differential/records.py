"""Parse the record batches in Produce and Fetch, so that a difference names a header field or a record."""

from __future__ import annotations

from typing import Any

from wire.errors import WireError
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CRC_OFFSET,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_V2,
    compute_crc,
    iterate_batches,
)
from wire.records.record import read_records

PRODUCER_ID = slice(43, 51)
PADDING_OFFSET = b"\xff" * 8
NOT_COMPARED = ("batch_length", "crc")  # derived from the other fields and the broker's compression
TIMES = ("base_timestamp", "max_timestamp")  # in a control batch, these come from the broker's clock


def to_plain(data: bytes) -> Any:
    """Return each batch's header fields and records. Older formats and corrupt data are returned as bytes.

    A truncated last batch is omitted, because Kafka truncates at the byte limit and consumers ignore the rest. So is the
    padding that Kafka 3.9 appends to message sets (all-differences.md: down-conversion-limit).
    """
    try:
        return [_batch(data, at, header) for at, header in iterate_batches(data)]
    except WireError:
        return data[: _end_of_messages(data)]


def _end_of_messages(data: bytes) -> int:
    """Return where the padding starts. It is a truncated batch at offset -1, with only zeros after its length."""
    at = data.rfind(PADDING_OFFSET)
    length, rest = data[at + 8 : at + LOG_OVERHEAD], data[at + LOG_OVERHEAD :]
    is_padding = at >= 0 and not any(rest) and int.from_bytes(length, "big") > len(rest)
    return at if is_padding else len(data)


def _batch(data: bytes, at: int, header: Any) -> dict[str, Any]:
    fields = {name: value for name, value in header._asdict().items() if name not in NOT_COMPARED}
    if header.is_control:
        compared = {name: value for name, value in fields.items() if name not in TIMES}
        return {**compared, "control": data[at + HEADER_SIZE : at + header.size]}
    return {**fields, "records": [record._asdict() for record in read_records(data, header, at)]}


def producer_ids(data: bytes) -> list[int]:
    """Return the producer ID of each batch."""
    try:
        return [header.producer_id for _, header in iterate_batches(data)]
    except WireError:
        return []


def with_producer_ids(data: bytes, ids: dict[int, int]) -> bytes:
    """Return the batches with their producer IDs replaced. A checksum is updated only if it was valid."""
    out = bytearray(data)
    for at, header in list(iterate_batches(data)) if set(producer_ids(data)) & ids.keys() else []:
        if header.magic == MAGIC_V2 and header.producer_id in ids:
            is_crc_valid = compute_crc(data, at, header.size) == header.crc
            start = at + PRODUCER_ID.start
            out[start : start + 8] = ids[header.producer_id].to_bytes(8, "big", signed=True)
            if is_crc_valid:
                crc = compute_crc(out, at, header.size)
                out[at + CRC_OFFSET : at + ATTRIBUTES_OFFSET] = crc.to_bytes(4, "big")
    return bytes(out)
