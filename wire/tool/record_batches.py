"""Trace the record batches inside a `records` field.

Errors are stored in a node's `error` instead of being raised, because the rest of the message is still readable. A
Fetch response may end with a truncated batch, which is not an error.

A few compressed bytes can hold millions of records, so decompressed bytes and shown records are limited per input.
"""

from __future__ import annotations

from wire.errors import WireError
from wire.records import batch as batches
from wire.records.batch import (
    HEADER,
    HEADER_SIZE,
    MAGIC_OFFSET,
    MAGIC_V2,
    BatchHeader,
    Codec,
    InvalidRecord,
    compute_crc,
    peek_size,
    read_header,
    require_v2,
)
from wire.records.compression import decompress
from wire.records.record import read_varint
from wire.tool.message_sets import trace_message
from wire.tool.notes import time_text
from wire.tool.trace import NUMBERS, TraceNode

MAX_DECOMPRESSED_BYTES = 64 * 1024 * 1024
MAX_SHOWN_RECORDS = 100_000
HEADER_TYPES = tuple(
    {"i": "int32", "I": "uint32"}.get(letter) or NUMBERS[letter] for letter in HEADER.format[1:]
)
SIZES = {"int8": 1, "int16": 2, "int32": 4, "uint32": 4, "int64": 8}


class RecordsExpander:
    """Expands the `records` fields of one input, within a shared budget."""

    def __init__(
        self, max_decompressed_bytes: int = MAX_DECOMPRESSED_BYTES, max_records: int = MAX_SHOWN_RECORDS
    ) -> None:
        self.bytes_left = max_decompressed_bytes
        self.records_left = max_records

    def __call__(self, node: TraceNode) -> None:
        """Add the batches of a `records` field to its node."""
        node.shape = "batches"
        data: bytes = node.value
        pos = 0
        while pos < len(data):
            at = node.head + pos
            try:
                size = peek_size(data, pos, len(data))
                if size is None or pos + size > len(data):
                    node.children.append(
                        _rest("(incomplete)", at, data[pos:], _truncation_note(size, len(data) - pos))
                    )
                    return
                is_legacy = data[pos + MAGIC_OFFSET] < MAGIC_V2
                if not is_legacy:
                    require_v2(data, pos, size)
            except WireError as error:
                rest = _rest("(unreadable)", at, data[pos:], "")
                rest.error = WireError(error.message, "", at)
                node.children.append(rest)
                return
            name = f"[{len(node.children)}]"
            one = data[pos : pos + size]
            node.children.append(
                trace_message(name, one, at, self) if is_legacy else self.batch(name, one, at)
            )
            pos += size

    def batch(self, name: str, data: bytes, at: int) -> TraceNode:
        """Trace the complete batch `data`, which starts at position `at` of the input."""
        header = read_header(data)
        node = TraceNode(name, "record batch", "struct", at, at, at + len(data), 1)
        pos = at
        for field, type_, value in zip(header._fields, HEADER_TYPES, header, strict=True):
            end = pos + SIZES[type_]
            node.children.append(TraceNode(field, type_, "value", pos, end, end, value))
            pos = end
        _annotate_header(node, data, header)
        body = TraceNode("records", "records", "list", pos, pos, at + len(data), header.count)
        node.children.append(body)
        try:
            self.records(body, data[HEADER_SIZE:], header)
        except WireError as error:
            body.error = WireError(error.message, "", error.position if error.position is not None else pos)
        return node

    def records(self, body: TraceNode, payload: bytes, header: BatchHeader) -> None:
        """Add the batch's records to `body`. After a WireError, it keeps those that were read."""
        data = payload
        base = body.head
        if header.codec != Codec.NONE:
            data = bytes(decompress(header.codec, payload, self.bytes_left))
            self.bytes_left -= len(data)
            body.type = f"{header.codec.name.lower()} records"
            body.head = body.end
            body.data = data
            base = 0
            body.note = f"{len(payload)} bytes decompress to {len(data)}"
        if header.count < 0 or header.count > len(data):
            raise InvalidRecord(f"{len(data)} bytes cannot hold {header.count} records", "", base)
        reader = _RecordReader(data, base)
        for index in range(header.count):
            if self.records_left <= 0:
                body.note += f"; the last {header.count - index} are not shown"
                return
            self.records_left -= 1
            reader.record(index, header, body)
        if reader.pos != len(data):
            raise InvalidRecord(
                f"{len(data) - reader.pos} bytes remain after the last record", "", base + reader.pos
            )


class _RecordReader:
    """Traces the records in `data`, which starts at position `base` of the displayed buffer."""

    def __init__(self, data: bytes, base: int) -> None:
        self.data = data
        self.base = base
        self.pos = 0
        self.end = len(data)

    def record(self, index: int, header: BatchHeader, body: TraceNode) -> None:
        at = self.base + self.pos
        node = TraceNode(f"[{index}]", "record", "struct", at, at, at, 1)
        body.children.append(node)
        self.end = len(self.data)
        length = self.varint(node, "length")
        if not 0 < length <= self.end - self.pos:
            self.fail(f"record {index} declares {length} bytes, and {self.end - self.pos} follow", node)
        stop = self.end = self.pos + length
        attributes = int.from_bytes(self.data[self.pos : self.pos + 1], "big", signed=True)
        self.add(node, "attributes", "int8", self.pos + 1, attributes)
        delta = self.varint(node, "timestamp_delta", "varlong")
        node.children[-1].note = _timestamp_note(header, delta)
        delta = self.varint(node, "offset_delta")
        node.children[-1].note = f"offset {header.base_offset + delta}"
        self.sized(node, "key")
        self.sized(node, "value")
        self.headers(node)
        node.end = self.base + self.pos
        if self.pos != stop:
            self.fail(f"record {index} ends {stop - self.pos} bytes before its declared end", node)

    def headers(self, node: TraceNode) -> None:
        start = self.base + self.pos
        count = self.varint(node, "headers")
        listed = node.children.pop()
        if not 0 <= count * 2 <= self.end - self.pos:
            self.pos = start - self.base
            self.fail(f"{self.end - self.pos} bytes cannot hold {count} record headers", node)
        listed.shape = "list"
        listed.type = "[]header"
        node.children.append(listed)
        for index in range(count):
            at = self.base + self.pos
            header = TraceNode(f"[{index}]", "header", "struct", at, at, at, 1)
            listed.children.append(header)
            if self.sized(header, "key") is None:
                self.pos = at - self.base
                self.fail("a record header without a key", node)
            self.sized(header, "value")
            header.end = listed.end = self.base + self.pos

    def varint(self, into: TraceNode, name: str, type_: str = "varint") -> int:
        try:
            value, end = read_varint(self.data, self.pos, self.end)
        except InvalidRecord as error:
            return self.fail(error.message, into)
        self.add(into, name, type_, end, value)
        return value

    def sized(self, into: TraceNode, name: str) -> bytes | None:
        start = self.pos
        length = self.varint(into, name)
        node = into.children[-1]
        node.type = "varint bytes"
        node.value = None
        if length < -1 or length > self.end - self.pos:
            into.children.pop()
            self.pos = start
            self.fail(f"{name} declares {length} bytes, and {self.end - self.pos} follow", into)
        if length < 0:
            return None
        data = self.data[self.pos : self.pos + length]
        self.pos += length
        node.value = data
        node.end = self.base + self.pos
        node.head = self.base + self.pos
        return data

    def add(self, into: TraceNode, name: str, type_: str, end: int, value: int) -> None:
        if end > self.end:
            self.fail("a record is truncated", into)
        start, self.pos = self.base + self.pos, end
        into.children.append(TraceNode(name, type_, "value", start, self.base + end, self.base + end, value))
        into.end = self.base + end

    def fail(self, text: str, into: TraceNode) -> int:
        into.end = max(into.end, self.base + self.pos)
        raise InvalidRecord(text, "", self.base + self.pos)


def _rest(name: str, at: int, data: bytes, note: str) -> TraceNode:
    end = at + len(data)
    return TraceNode(name, "bytes", "value", at, end, end, data, note=note)


def _truncation_note(size: int | None, available: int) -> str:
    expected = "a batch header" if size is None else f"a batch of {size} bytes"
    return f"{available} bytes of {expected}; normal at the end of a fetch"


def _timestamp_note(header: BatchHeader, delta: int) -> str:
    kind = "timestamp"
    time = header.base_timestamp + delta
    if header.is_log_append_time:
        kind = "append time"
        time = header.max_timestamp
    return f"{kind} {time_text(time) or time}"


def _annotate_header(node: TraceNode, data: bytes, header: BatchHeader) -> None:
    fields = {inner.name: inner for inner in node.children}
    fields["attributes"].note = attributes_text(header.attributes)
    computed = compute_crc(data, 0, len(data))
    if computed == header.crc:
        fields["crc"].note = "valid"
    else:
        at = fields["crc"].start
        fields["crc"].error = WireError(
            f"stored checksum {header.crc} does not match computed {computed}", "", at
        )
    fields["last_offset_delta"].note = f"last offset {header.last_offset}"


def attributes_text(attributes: int) -> str:
    number = attributes & batches.CODEC_MASK
    words = [Codec(number).name.lower() if number <= Codec.ZSTD else f"unknown codec {number}"]
    names = (
        (batches.TIMESTAMP_TYPE_BIT, "append time"),
        (batches.TRANSACTIONAL_BIT, "transactional"),
        (batches.CONTROL_BIT, "control"),
        (batches.DELETE_HORIZON_BIT, "delete horizon"),
    )
    words += [name for bit, name in names if attributes & bit]
    if words[0] == "none":
        words[0] = "not compressed"
    return ", ".join(words)
