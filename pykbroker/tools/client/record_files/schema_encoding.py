"""Encodes the readable keys and values of a file with their schemas, and finds the schema IDs in those that it leaves.

Bytes are never encoded: base64, text that begins with a zero byte, and any record that a program has read from a topic.
Such bytes may begin with an ID of another registry. `FoundIds` collects these for registry/values/schema_ids.py.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from wire.records.record import Record

PARTS = ("key", "value")
ID_END = 5  # An ID follows a zero byte, and has four.
MAX_FOUND_IDS = 1000  # Binary numbers look like ever new IDs.

Encode = Callable[[bytes], bytes]
"""Converts JSON text to a key or a value, or raises ValueError."""
Encoders = Callable[[str, str], Encode | None]
"""Gets a topic and "key" or "value", and returns None if that part has no schema."""


class Encoded(bytes):
    """A key or a value that this load has encoded, so that its schema ID is right."""

    __slots__ = ()


@dataclass(frozen=True)
class MissingSchema:
    """Stands for an encoder that the user has asked for. A file that has only bytes can be loaded without it."""

    problem: str

    def __call__(self, _text: bytes) -> bytes:
        raise ValueError(self.problem)


def encode_text(encode: Encode, text: bytes) -> Encoded:
    """Encode a line. It is JSON, but a string may lack its quotes. Raise ValueError."""
    try:
        return Encoded(encode(text))
    except ValueError:
        if is_clearly_json(text):
            raise
    return Encoded(encode(json.dumps(text.decode()).encode()))


def encode_cell(encode: Encode, cell: str) -> Encoded:
    """Encode a CSV cell. It stays text if the schema allows that, unless it is an object or an array. Raise ValueError."""
    # A JSON Schema without a `type` accepts any string, so an object must not be tried as one.
    if not cell.lstrip().startswith(("{", "[")):
        with suppress(ValueError):
            return Encoded(encode(json.dumps(cell).encode()))
    return encode_text(encode, cell.encode())


def encode_string(encode: Encode, text: str) -> Encoded:
    """Encode a string of a JSON file. It may also contain the JSON of another type. Raise ValueError."""
    try:
        return Encoded(encode(json.dumps(text).encode()))
    except ValueError:
        if not is_clearly_json(text.encode()) and not text.removeprefix("-").isdecimal():
            raise
    return Encoded(encode(text.encode()))


def is_clearly_json(text: bytes) -> bool:
    return text.lstrip()[:1] in (b"{", b"[", b'"')


class Sample(NamedTuple):
    """A key or a value, and the JSON text to which its original registry has decoded it."""

    data: bytes
    decoded: str


class FoundIds:
    """What looks like a schema ID in the bytes of a file.

    Attributes:
        by_part: For each topic and part, the IDs. One has a sample if an export shows that it really is an ID.
    """

    def __init__(self) -> None:
        self.by_part: dict[tuple[str, str], dict[int, Sample | None]] = defaultdict(dict)

    def add(self, topic: str, part: str, data: bytes | None, decoded: str | None = None) -> None:
        if data is None or len(data) < ID_END or data[0] != 0 or isinstance(data, Encoded):
            return
        found = self.by_part[topic, part]
        schema_id = int.from_bytes(data[1:ID_END])
        if found.get(schema_id) is None and len(found) < MAX_FOUND_IDS:
            found[schema_id] = None if decoded is None else Sample(data, decoded)

    def add_records(self, topic: str, records: Iterable[Record]) -> None:
        for record in records:
            self.add(topic, "key", record.key)
            self.add(topic, "value", record.value)
