"""Convert `records` fields and byte strings to and from JSON.

    {"batches": [{"base_offset": 0, ..., "records": [{"timestamp_delta": 0, "offset_delta": 0,
                                                      "key": {"text": "k"}, "value": null, "headers": []}]}]}

The length, count, magic and CRC are computed unless given. Given values are written even if they are wrong, and
decoding shows only wrong ones. If re-encoding would change the bytes (another compressor, a truncated batch), `raw`
holds the original and takes precedence.

An entry with `magic` 0 or 1 is a legacy message with offset, attributes, timestamp (v1), key and value. If it is
compressed, `messages` replaces `value`.
"""

from __future__ import annotations

import base64
import binascii
import struct
from typing import Any
from zlib import crc32

from wire.errors import WireError
from wire.records import batch as batches
from wire.records import legacy
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CRC_OFFSET,
    HEADER,
    HEADER_SIZE,
    LOG_OVERHEAD,
    BatchHeader,
    Codec,
)
from wire.records.compression import compress
from wire.records.record import write_varint
from wire.tool.trace import TraceNode

Json = dict[str, Any]

COMPUTED = ("batch_length", "magic", "crc", "count")
DEFAULTS = {
    "base_offset": 0,
    "partition_leader_epoch": batches.NO_LEADER_EPOCH,
    "magic": batches.MAGIC_V2,
    "crc": 0,
    "attributes": 0,
    "base_timestamp": 0,
    "max_timestamp": 0,
    "producer_id": batches.NO_PRODUCER_ID,
    "producer_epoch": batches.NO_PRODUCER_EPOCH,
    "base_sequence": batches.NO_SEQUENCE,
}

BATCH = "record batch"
_PAIR = ("key", "value")
_MESSAGE_DEFAULTS = {"offset": 0, "attributes": 0, "timestamp": batches.NO_TIMESTAMP}
_MESSAGE_MEMBERS = {*_MESSAGE_DEFAULTS, *_PAIR, "magic", "crc", "messages"}
_CRC = slice(batches.LOG_OVERHEAD, batches.MAGIC_OFFSET)
_ATTRIBUTES = batches.MAGIC_OFFSET + 1


# Byte strings


def bytes_to_json(data: bytes) -> Json:
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return {"hex": data.hex()}
    return {"text": text} if text.isprintable() else {"hex": data.hex()}


def bytes_from_json(value: Any, path: str) -> bytes:
    if isinstance(value, dict) and len(value) == 1:
        ((form, text),) = value.items()
        if form == "text" and isinstance(text, str):
            return _encode_text(text, path)
        if form == "hex":
            return hex_bytes(text, path)
        if form == "base64" and isinstance(text, str):
            try:
                return base64.b64decode(text, validate=True)
            except (ValueError, binascii.Error) as error:
                raise WireError(f"not base64: {error}", path) from None
    raise WireError('expected bytes as {"text": ...}, {"hex": ...} or {"base64": ...}', path)


def hex_bytes(text: Any, path: str) -> bytes:
    try:
        return bytes.fromhex(text)
    except (TypeError, ValueError):
        raise WireError("not hex; expected two digits per byte", path) from None


def _encode_text(text: str, path: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise WireError("the text contains an unpaired surrogate", path) from None


# Records


def records_to_json(node: TraceNode) -> Json:
    result: Json = {"batches": [_batch_to_json(batch) for batch in node.children if batch.shape == "struct"]}
    try:
        exact = records_from_json(result, "") == node.value
    except WireError:
        exact = False
    if not exact:
        result["raw"] = node.value.hex()
    return result


def _message_to_json(node: TraceNode) -> Json:
    result: Json = {}
    for inner in node.children:
        if inner.name == "crc" and inner.error is None:
            continue
        if inner.shape == "messages":
            result["messages"] = [_message_to_json(one) for one in inner.children if one.shape == "struct"]
        elif inner.name != "size":
            result[inner.name] = bytes_to_json(inner.value) if isinstance(inner.value, bytes) else inner.value
    return result


def _batch_to_json(node: TraceNode) -> Json:
    if node.type != BATCH:
        return _message_to_json(node)
    fields: Json = {inner.name: inner.value for inner in node.children[:-1]}
    body = node.children[-1]
    result = {name: value for name, value in fields.items() if name not in COMPUTED}
    result["records"] = [_record_to_json(record) for record in body.children]
    try:
        computed = HEADER.unpack_from(_encode_batch(result, ""))
    except WireError:
        return fields | result
    wrong = {
        name: fields[name]
        for name, value in zip(BatchHeader._fields, computed, strict=True)
        if fields[name] != value
    }
    wrong.pop("batch_length", None)  # Another compressor may produce a different length.
    if "crc" in wrong and all(inner.error is None for inner in node.children):
        del wrong["crc"]
    return wrong | result


def _record_to_json(node: TraceNode) -> Json:
    result: Json = {}
    for inner in node.children:
        if inner.name == "headers":
            result["headers"] = [
                {
                    part.name: None if part.value is None else bytes_to_json(part.value)
                    for part in header.children
                }
                for header in inner.children
            ]
        elif isinstance(inner.value, bytes):
            result[inner.name] = bytes_to_json(inner.value)
        elif inner.name != "length" and (inner.name, inner.value) != ("attributes", 0):
            result[inner.name] = inner.value
    return result


def records_from_json(value: Any, path: str) -> bytes:
    if isinstance(value, dict) and "raw" in value:
        return hex_bytes(value["raw"], f"{path}.raw")
    if not isinstance(value, dict) or not isinstance(value.get("batches"), list):
        return bytes_from_json(value, path)
    return b"".join(
        _encode_batch(batch, f"{path}.batches[{index}]") for index, batch in enumerate(value["batches"])
    )


def _encode_message(data: Json, path: str) -> bytes:
    magic = data["magic"]
    if unknown := sorted(set(data) - _MESSAGE_MEMBERS):
        raise WireError("a legacy message has no such field", f"{path}.{unknown[0]}")
    numbers = {
        name: _integer(data.get(name, default), f"{path}.{name}")
        for name, default in _MESSAGE_DEFAULTS.items()
    }
    key, value = (
        None if data.get(name) is None else bytes_from_json(data[name], f"{path}.{name}") for name in _PAIR
    )
    if "messages" in data:
        value = _encode_wrapped(
            data["messages"], numbers["attributes"] & batches.CODEC_MASK, magic, f"{path}.messages"
        )
    out = bytearray()
    try:
        legacy.write_message(
            out, magic, numbers["offset"], numbers["timestamp"], key, value, numbers["attributes"]
        )
        if magic == 0:  # For v0, `write_message` keeps only the codec bits of the attributes.
            out[_ATTRIBUTES] = numbers["attributes"] & 0xFF
            out[_CRC] = crc32(out[batches.MAGIC_OFFSET :]).to_bytes(4, "big")
        if "crc" in data:
            out[_CRC] = _integer(data["crc"], f"{path}.crc").to_bytes(4, "big")
    except (struct.error, OverflowError) as error:
        raise WireError(f"a number is out of range: {error}", path) from None
    return bytes(out)


def _encode_wrapped(messages: Any, codec: int, magic: int, path: str) -> bytes:
    if not isinstance(messages, list) or not all(
        isinstance(one, dict) and "magic" in one for one in messages
    ):
        raise WireError("expected an array of messages, each with a magic", path)
    if codec >= Codec.ZSTD:
        raise WireError(f"legacy messages do not support codec {codec}", path)
    inside = b"".join(_encode_batch(one, f"{path}[{index}]") for index, one in enumerate(messages))
    compressed = compress(Codec(codec), inside)
    return legacy.with_legacy_lz4_checksum(compressed) if codec == Codec.LZ4 and magic == 0 else compressed


def _encode_batch(data: Any, path: str) -> bytes:
    if isinstance(data, dict) and data.get("magic") in (0, 1):
        return _encode_message(data, path)
    records = data.get("records") if isinstance(data, dict) else None
    if not isinstance(records, list):
        raise WireError("expected a batch: an object with records", path)
    body = bytearray()
    for index, record in enumerate(records):
        body += _encode_record(record, f"{path}.records[{index}]")
    values = DEFAULTS | {"count": len(records), "last_offset_delta": max(0, len(records) - 1)}
    for name in data:
        if name not in BatchHeader._fields and name != "records":
            raise WireError("a batch header has no such field", f"{path}.{name}")
        if name != "records":
            values[name] = _integer(data[name], f"{path}.{name}")
    codec = values["attributes"] & batches.CODEC_MASK
    if codec > Codec.ZSTD:
        raise WireError(f"unknown codec {codec}", f"{path}.attributes")
    compressed = compress(Codec(codec), body)
    values.setdefault("batch_length", HEADER_SIZE - LOG_OVERHEAD + len(compressed))
    try:
        raw = bytearray(HEADER.pack(*(values[name] for name in BatchHeader._fields)))
    except struct.error as error:
        raise WireError(f"a number is out of range: {error}", path) from None
    if "crc" not in data:
        crc = batches.crc32c(compressed, batches.crc32c(memoryview(raw)[ATTRIBUTES_OFFSET:]))
        raw[CRC_OFFSET:ATTRIBUTES_OFFSET] = crc.to_bytes(4, "big")
    return bytes(raw) + compressed


def _encode_record(data: Any, path: str) -> bytes:
    if not isinstance(data, dict):
        raise WireError("expected a record: an object", path)
    attributes = _integer(data.get("attributes", 0), f"{path}.attributes")
    if not -128 <= attributes < 128:
        raise WireError(f"{attributes} does not fit into 8 bits", f"{path}.attributes")
    body = bytearray(attributes.to_bytes(1, "big", signed=True))
    for name in ("timestamp_delta", "offset_delta"):
        _write_number(body, data.get(name, 0), f"{path}.{name}")
    for name in ("key", "value"):
        _write_sized(body, data.get(name), f"{path}.{name}")
    headers = data.get("headers", [])
    if not isinstance(headers, list) or not all(isinstance(header, dict) for header in headers):
        raise WireError("expected an array of objects with key and value", f"{path}.headers")
    write_varint(body, len(headers))
    for index, header in enumerate(headers):
        for name in ("key", "value"):
            _write_sized(body, header.get(name), f"{path}.headers[{index}].{name}")
    out = bytearray()
    write_varint(out, len(body))
    return bytes(out + body)


def _write_number(out: bytearray, value: Any, path: str) -> None:
    number = _integer(value, path)
    if not -(1 << 63) <= number < 1 << 63:
        raise WireError(f"{number} does not fit into 64 bits", path)
    write_varint(out, number)


def _write_sized(out: bytearray, value: Any, path: str) -> None:
    if value is None:
        write_varint(out, -1)
        return
    data = bytes_from_json(value, path)
    write_varint(out, len(data))
    out += data


def _integer(value: Any, path: str) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise WireError("expected an integer", path)
    return value
