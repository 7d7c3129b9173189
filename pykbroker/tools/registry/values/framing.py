"""Confluent's wire format, which names the schema of a key or a value.

    0, ID (4 bytes), data                    the usual prefix
    1, GUID (16 bytes), data                 a prefix with the GUID, which is the same in every registry
    header __value_schema_id: 1, GUID        the value is only the data; __key_schema_id for a key

With Protobuf, message indexes follow the ID or the GUID: their count, then the position of each message type within its
parent, all as zigzag varints. A single 0 means the first message.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple
from uuid import UUID

MAGIC_ID, MAGIC_GUID = 0, 1
HEADERS = {"key": "__key_schema_id", "value": "__value_schema_id"}
ID_PREFIX_BYTES = 5
MAX_INDEXES = 100
MAX_VARINT_BYTES = 10
TRUNCATED = "the data is truncated or damaged"

Headers = Iterable[tuple[str, bytes | None]]


class Frame(NamedTuple):
    """`schema_id` is an ID or a GUID. `indexes` are the message indexes in a header; with None they precede `data`."""

    schema_id: int | str
    data: bytes
    indexes: bytes | None = None


def parse_frame(part: str, data: bytes, headers: Headers) -> Frame | None:
    """Return None if the data names no schema. `part` is "key" or "value"."""
    for header, value in headers:
        if header == HEADERS[part] and value and value[0] == MAGIC_GUID and len(value) >= 17:
            return Frame(str(UUID(bytes=value[1:17])), data, value[17:])
    if len(data) >= ID_PREFIX_BYTES and data[0] == MAGIC_ID:
        return Frame(int.from_bytes(data[1:ID_PREFIX_BYTES]), data[ID_PREFIX_BYTES:])
    if len(data) >= 17 and data[0] == MAGIC_GUID:
        return Frame(str(UUID(bytes=data[1:17])), data[17:])
    return None


def with_schema_id(schema_id: int, data: bytes) -> bytes:
    return bytes([MAGIC_ID]) + schema_id.to_bytes(4) + data


def read_indexes(data: bytes) -> tuple[list[int], bytes]:
    """Return the message indexes and the data after them.

    Raises:
        ValueError: The indexes are malformed.
    """
    count, position = read_varint(data, 0)
    if not 0 <= count <= MAX_INDEXES:
        raise ValueError("its message indexes are damaged")
    indexes = []
    for _ in range(count):
        index, position = read_varint(data, position)
        indexes.append(index)
    return indexes or [0], data[position:]


def encode_indexes(indexes: Sequence[int]) -> bytes:
    return b"\0" if [*indexes] == [0] else b"".join(map(encode_varint, [len(indexes), *indexes]))


def read_varint(data: bytes, position: int) -> tuple[int, int]:
    """Return the zigzag varint at `position`, and the position after it.

    Raises:
        ValueError: The data is truncated or malformed.
    """
    value, position = read_unsigned_varint(data, position)
    return value >> 1 ^ -(value & 1), position


def read_unsigned_varint(data: bytes | memoryview, position: int) -> tuple[int, int]:
    """Return the varint at `position`, and the position after it.

    Raises:
        ValueError: The data is truncated or malformed.
    """
    value = 0
    for count, byte in enumerate(data[position : position + MAX_VARINT_BYTES]):
        value |= (byte & 0x7F) << 7 * count
        if byte < 0x80:
            return value, position + count + 1
    raise ValueError(TRUNCATED)


def encode_varint(value: int) -> bytes:
    value = value << 1 if value >= 0 else (-value << 1) - 1
    data = bytearray()
    while value > 0x7F:
        data.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*data, value])
