"""How `pykbroker kafka-console-consumer` prints a record: as Kafka's DefaultMessageFormatter does, with its properties.

A value goes out as its bytes are, as scripts expect it; but to a terminal as text that commands nothing.
"""

from __future__ import annotations

import struct
import uuid
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pykbroker.cli.kafka_scripts.script import java_number, said_yes
from pykbroker.cli.terminal_text import in_lines, text_of_bytes
from pykbroker.client.failure import Failed

if TYPE_CHECKING:
    from pykbroker.client.record_receiver import Received

PRINTED = {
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
    "header.deserializer": "",  # as the help of Kafka's script has it
}
"""Properties of the formatter, with their defaults."""

Reads = Callable[[bytes], bytes]


def number(form: str) -> Reads:
    return lambda data: java_number(struct.unpack(form, data)[0]).encode()


def single(data: bytes) -> bytes:
    """A float of 32 bits, with as many digits as tell it from all others."""
    (exact,) = struct.unpack(">f", data)
    texts = (f"{exact:.{digits}g}" for digits in range(1, 10))
    return java_number(
        float(next((text for text in texts if struct.pack(">f", float(text)) == data), exact))
    ).encode()


DESERIALIZERS: dict[str, Reads] = {
    "": bytes,
    "StringDeserializer": bytes,
    "ByteArrayDeserializer": bytes,
    "BytesDeserializer": bytes,
    "ByteBufferDeserializer": bytes,
    "ShortDeserializer": number(">h"),
    "IntegerDeserializer": number(">i"),
    "LongDeserializer": number(">q"),
    "FloatDeserializer": single,
    "DoubleDeserializer": number(">d"),
    "BooleanDeserializer": lambda data: b"true" if struct.unpack("?", data)[0] else b"false",
    "UUIDDeserializer": lambda data: str(uuid.UUID(data.decode())).encode(),
    "VoidDeserializer": lambda _: b"null",
}
"""By the name of the class in Java, without its package."""


class Formatter:
    """printed: PRINTED, with what was given."""

    def __init__(self, printed: Mapping[str, str], to_terminal: bool) -> None:
        parts: dict[str, Callable[[Received], bytes]] = {
            "print.timestamp": time_of,
            "print.partition": lambda found: b"Partition:%d" % found.partition,
            "print.offset": lambda found: b"Offset:%d" % found.offset,
            "print.delivery": lambda found: b"Delivery:%b" % number_or_word(found.deliveries),
            "print.epoch": lambda found: b"Epoch:%b" % number_or_word(found.leader_epoch),
            "print.headers": self._headers,
            "print.key": self._key_text,
            "print.value": self._value_text,
        }
        self._parts = [part for name, part in parts.items() if said_yes(name, printed[name])]
        self._to_terminal = to_terminal
        self._null = printed["null.literal"].encode()
        self._between, self._behind, self._between_headers = (
            printed[name].encode() for name in ("key.separator", "line.separator", "headers.separator")
        )
        headers = printed["headers.deserializer"] or printed["header.deserializer"]
        self._key, self._value = (deserializer(printed[f"{part}.deserializer"]) for part in ("key", "value"))
        self._header = deserializer(headers)

    def line_of(self, found: Received) -> bytes:
        """Raises: Failed, where a deserializer does not fit."""
        parts = [part(found) for part in self._parts]
        return self._between.join(parts) + self._behind if parts else b""

    def _key_text(self, found: Received) -> bytes:
        return self._text(self._key, found.key)

    def _value_text(self, found: Received) -> bytes:
        return self._text(self._value, found.value)

    def _headers(self, found: Received) -> bytes:
        headers = [
            self._text(bytes, key.encode()) + b":" + self._text(self._header, value)
            for key, value in found.headers
        ]
        return self._between_headers.join(headers) or b"NO_HEADERS"

    def _text(self, reads: Reads, data: bytes | None) -> bytes:
        if data is None:
            return self._null
        try:
            data = reads(data)
        except (struct.error, ValueError) as error:
            raise Failed(f"a deserializer does not fit {data[:20]!r}: {error}") from None
        if self._to_terminal:
            return in_lines(text_of_bytes(data)).encode("utf-8", "backslashreplace")
        return data


def time_of(found: Received) -> bytes:
    kind = b"LogAppendTime" if found.is_append_time else b"CreateTime"
    return b"%b:%d" % (kind, found.timestamp) if found.timestamp >= 0 else b"NO_TIMESTAMP"


def number_or_word(number: int | None) -> bytes:
    return b"NOT_PRESENT" if number is None else b"%d" % number


def deserializer(name: str) -> Reads:
    found = DESERIALIZERS.get(name.rpartition(".")[2])
    if found is None:
        raise Failed(f"{name}: not served here; there are {', '.join(filter(None, DESERIALIZERS))}")
    return found
