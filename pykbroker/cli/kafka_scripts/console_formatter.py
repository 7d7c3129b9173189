"""The record formatter of the console consumers. Kafka counterpart: DefaultMessageFormatter.

Keys and values are written as raw bytes, except on a terminal, where control characters are escaped.
"""

from __future__ import annotations

import struct
import uuid
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pykbroker.base.text.terminal import decode_for_display, escape_lines
from pykbroker.cli.kafka_scripts.script import java_number, parse_bool_property
from pykbroker.tools.client.errors import CommandError

if TYPE_CHECKING:
    from pykbroker.tools.client.record_receiver import ConsumedRecord

DEFAULT_PROPERTIES = {
    "print.timestamp": "false",
    "print.partition": "false",
    "print.offset": "false",
    "print.delivery": "false",
    "print.epoch": "false",
    "print.headers": "false",
    "print.key": "false",
    "print.value": "true",
    "key.separator": "\t",
    "line.separator": "\n",
    "headers.separator": ",",
    "null.literal": "null",
    "key.deserializer": "",
    "value.deserializer": "",
    "headers.deserializer": "",
    "header.deserializer": "",  # The help of Kafka's script uses this spelling.
}

Deserialize = Callable[[bytes], bytes]


def number_deserializer(struct_format: str) -> Deserialize:
    return lambda data: java_number(struct.unpack(struct_format, data)[0]).encode()


def deserialize_float(data: bytes) -> bytes:
    """Format a 32-bit float with the fewest digits that identify it, as Java does."""
    (exact,) = struct.unpack(">f", data)
    texts = (f"{exact:.{digits}g}" for digits in range(1, 10))
    return java_number(
        float(next((text for text in texts if struct.pack(">f", float(text)) == data), exact))
    ).encode()


DESERIALIZERS: dict[str, Deserialize] = {
    "": bytes,
    "StringDeserializer": bytes,
    "ByteArrayDeserializer": bytes,
    "BytesDeserializer": bytes,
    "ByteBufferDeserializer": bytes,
    "ShortDeserializer": number_deserializer(">h"),
    "IntegerDeserializer": number_deserializer(">i"),
    "LongDeserializer": number_deserializer(">q"),
    "FloatDeserializer": deserialize_float,
    "DoubleDeserializer": number_deserializer(">d"),
    "BooleanDeserializer": lambda data: b"true" if struct.unpack("?", data)[0] else b"false",
    "UUIDDeserializer": lambda data: str(uuid.UUID(data.decode())).encode(),
    "VoidDeserializer": lambda _: b"null",
}
"""The supported deserializers, by their unqualified Java class name."""


class MessageFormatter:
    """Formats records according to `properties`, which must have every key of DEFAULT_PROPERTIES."""

    def __init__(self, properties: Mapping[str, str], to_terminal: bool) -> None:
        parts: dict[str, Callable[[ConsumedRecord], bytes]] = {
            "print.timestamp": format_timestamp,
            "print.partition": lambda record: b"Partition:%d" % record.partition,
            "print.offset": lambda record: b"Offset:%d" % record.offset,
            "print.delivery": lambda record: b"Delivery:%b" % format_optional(record.delivery_count),
            "print.epoch": lambda record: b"Epoch:%b" % format_optional(record.leader_epoch),
            "print.headers": self._headers,
            "print.key": self._key_text,
            "print.value": self._value_text,
        }
        self._parts = [part for name, part in parts.items() if parse_bool_property(name, properties[name])]
        self._to_terminal = to_terminal
        self._null = properties["null.literal"].encode()
        self._key_separator, self._line_separator, self._headers_separator = (
            properties[name].encode() for name in ("key.separator", "line.separator", "headers.separator")
        )
        headers = properties["headers.deserializer"] or properties["header.deserializer"]
        self._key, self._value = (
            deserializer(properties[f"{part}.deserializer"]) for part in ("key", "value")
        )
        self._header = deserializer(headers)

    def format(self, record: ConsumedRecord) -> bytes:
        """Return a record's line. Raise `CommandError` if a deserializer rejects the record."""
        parts = [part(record) for part in self._parts]
        return self._key_separator.join(parts) + self._line_separator if parts else b""

    def _key_text(self, record: ConsumedRecord) -> bytes:
        return self._text(self._key, record.key)

    def _value_text(self, record: ConsumedRecord) -> bytes:
        return self._text(self._value, record.value)

    def _headers(self, record: ConsumedRecord) -> bytes:
        headers = [
            self._text(bytes, key.encode()) + b":" + self._text(self._header, value)
            for key, value in record.headers
        ]
        return self._headers_separator.join(headers) or b"NO_HEADERS"

    def _text(self, deserialize: Deserialize, data: bytes | None) -> bytes:
        if data is None:
            return self._null
        try:
            data = deserialize(data)
        except (struct.error, ValueError) as error:
            raise CommandError(f"cannot deserialize {data[:20]!r}: {error}") from None
        if self._to_terminal:
            return escape_lines(decode_for_display(data)).encode("utf-8", "backslashreplace")
        return data


def format_timestamp(record: ConsumedRecord) -> bytes:
    kind = b"LogAppendTime" if record.is_append_time else b"CreateTime"
    return b"%b:%d" % (kind, record.timestamp) if record.timestamp >= 0 else b"NO_TIMESTAMP"


def format_optional(number: int | None) -> bytes:
    return b"NOT_PRESENT" if number is None else b"%d" % number


def deserializer(name: str) -> Deserialize:
    deserialize = DESERIALIZERS.get(name.rpartition(".")[2])
    if deserialize is None:
        raise CommandError(f"{name}: not supported; use one of {', '.join(filter(None, DESERIALIZERS))}")
    return deserialize
