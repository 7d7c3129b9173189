"""Trace messages of formats v0 and v1, including those inside a compressed wrapper message.

Errors and limits are handled as in `wire.tool.record_batches`.
"""

from __future__ import annotations

from typing import Protocol
from zlib import crc32

from wire.errors import WireError
from wire.records.batch import CODEC_MASK, MAGIC_OFFSET, TIMESTAMP_TYPE_BIT, Codec, InvalidRecord
from wire.records.compression import decompress
from wire.records.legacy import OVERHEADS, Message, message_bounds, repair_lz4
from wire.tool.trace import TraceNode

_FIELDS = (
    ("offset", "int64", 8),
    ("size", "int32", 4),
    ("crc", "uint32", 4),
    ("magic", "int8", 1),
    ("attributes", "int8", 1),
    ("timestamp", "int64", 8),  # Only in v1.
)


class Budget(Protocol):
    """The remaining bytes to decompress and records to show."""

    bytes_left: int
    records_left: int


def trace_message(name: str, data: bytes, at: int, budget: Budget, wrapped: bool = False) -> TraceNode:
    """Trace the message `data`, which starts at position `at`. `wrapped` is true inside a wrapper message."""
    node = TraceNode(name, f"message v{data[MAGIC_OFFSET]}", "struct", at, at, at + len(data), 1)
    try:
        _trace_fields(node, data, at)
        value = node.children[-1]
        if _number(node, "attributes") & CODEC_MASK:
            if wrapped:
                raise InvalidRecord("a compressed message inside a compressed message", "", at)
            _expand_wrapper(node, value, budget)
    except WireError as error:
        node.error = WireError(error.message, "", at if error.position is None else error.position)
    return node


def _trace_fields(node: TraceNode, data: bytes, at: int) -> None:
    magic = data[MAGIC_OFFSET]
    pos = 0
    for name, type_, size in _FIELDS[: 5 + magic]:
        number = int.from_bytes(data[pos : pos + size], "big", signed=type_ != "uint32")
        pos += size
        if pos > len(data):
            break
        node.children.append(TraceNode(name, type_, "value", at + pos - size, at + pos, at + pos, number))
    if len(data) < OVERHEADS[magic]:
        raise InvalidRecord(f"a message of {len(data)} bytes is too short for format v{magic}", "", at)
    computed = crc32(data[MAGIC_OFFSET:])
    crc = node.children[2]
    crc.note = "valid" if computed == crc.value else ""
    if computed != crc.value:
        crc.error = WireError(
            f"stored checksum {crc.value} does not match computed {computed}", "", crc.start
        )
    node.children[4].note = attributes_text(_number(node, "attributes"))
    for name in ("key", "value"):
        length = int.from_bytes(data[pos : pos + 4], "big", signed=True)
        left = len(data) - pos - 4
        if length < -1 or length > left:
            raise InvalidRecord(f"{name}: a length of {length}; bytes left: {max(left, 0)}", "", at + pos)
        end = pos + 4 + max(length, 0)
        content = None if length < 0 else data[pos + 4 : end]
        node.children.append(TraceNode(name, "int32 bytes", "value", at + pos, at + end, at + end, content))
        pos = end
    if pos != len(data):
        raise InvalidRecord(f"{len(data) - pos} bytes remain after the value of a message", "", at + pos)


def _expand_wrapper(node: TraceNode, value: TraceNode, budget: Budget) -> None:
    """Decompress and trace the messages in a wrapper's value."""
    number = _number(node, "attributes") & CODEC_MASK
    magic = _number(node, "magic")
    codec = Message(0, magic, number, 0, None, None).codec
    if value.value is None:
        raise InvalidRecord("a compressed message without a value", "", value.start)
    compressed = repair_lz4(value.value) if codec == Codec.LZ4 and magic == 0 else value.value
    data = bytes(decompress(codec, compressed, budget.bytes_left))
    budget.bytes_left -= len(data)
    value.shape = "messages"
    value.type = f"{codec.name.lower()} messages"
    value.data = data
    value.note = f"{len(value.value)} bytes decompress to {len(data)}"
    pos = 0
    for begin, pos in message_bounds(data):
        if budget.records_left <= 0:
            value.note += "; further ones are not shown"
            return
        budget.records_left -= 1
        value.children.append(trace_message(f"[{len(value.children)}]", data[begin:pos], begin, budget, True))
    if pos != len(data):
        rest = TraceNode("(incomplete)", "bytes", "value", pos, len(data), len(data), data[pos:])
        rest.error = WireError(f"incomplete message of {len(data) - pos} bytes", "", pos)
        value.children.append(rest)


def attributes_text(attributes: int) -> str:
    number = attributes & CODEC_MASK
    codec = Codec(number).name.lower() if number < Codec.ZSTD else f"codec {number}, invalid in this format"
    words = [codec if number else "not compressed"]
    return ", ".join(words + ["append time"] * bool(attributes & TIMESTAMP_TYPE_BIT))


def _number(node: TraceNode, name: str) -> int:
    return next(int(inner.value) for inner in node.children if inner.name == name)
