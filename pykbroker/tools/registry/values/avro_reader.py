"""Decode Avro's binary encoding to JSON. avro_shapes.py describes the JSON, and avro_writer.py converts it back."""

from __future__ import annotations

import math
import struct
from base64 import b64encode
from collections.abc import Sequence
from typing import TypeVar
from uuid import UUID

from pykbroker.tools.registry.schemas.avro.types import (
    AvroType,
    Container,
    Enum,
    Fixed,
    Record,
    Union,
    type_name,
)
from pykbroker.tools.registry.values.avro_shapes import (
    FLOAT_BITS,
    FLOAT_FORMATS,
    INTEGER_BITS,
    UnionValue,
    decimal_type,
    format_decimal,
    format_time,
    is_binary_uuid,
    shape_of_value,
    time_type,
    union_index,
)
from pykbroker.tools.registry.values.exact_json import MAX_DEPTH, TOO_DEEP, Json, shortest_float32
from pykbroker.tools.registry.values.framing import TRUNCATED, read_varint
from wire.records.json_lines import to_json_value

T = TypeVar("T")

MAX_EXPANDED_CHARACTERS = 64 * 1024 * 1024
"""The limit for the names, symbols and decimals of one value. One byte can stand for a long symbol or many zeros."""
AVRO_JSON_NAMES = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}


def max_values(size: int) -> int:
    """Return how many values `size` bytes may contain. Nulls take no bytes, so a short array could claim any number."""
    return 10_000 + min(10 * size, 1_000_000 + 3 * size)


class AvroReader:
    """Decodes one value. With `avro_json`, the result uses Avro's own JSON encoding instead of the readable form."""

    def __init__(self, data: bytes, avro_json: bool = False) -> None:
        self._data = data
        self._avro_json = avro_json
        self._position = 0
        self._values_left = max_values(len(data))
        self._characters_left = MAX_EXPANDED_CHARACTERS

    def read(self, kind: AvroType) -> Json:
        """Decode a value that must fill the data.

        Raises:
            ValueError: The data is malformed, or bytes follow the value.
        """
        value = self._value(kind, 0)
        if self._position < len(self._data):
            raise ValueError(f"{len(self._data) - self._position} bytes follow the end of the value")
        return value

    def _value(self, kind: AvroType, depth: int) -> Json:
        self._values_left -= 1
        if self._values_left < 0:
            raise ValueError("it has far more values than bytes")
        if depth >= MAX_DEPTH:
            raise ValueError(TOO_DEEP)
        if isinstance(kind, Record):
            fields = {}
            for field in kind.fields:
                fields[self._counted(field.name)] = self._value(field.type, depth + 1)
            return fields
        if isinstance(kind, Union):
            position = self._long()
            branch = choose(kind.branches, position)
            value = self._value(branch, depth + 1)
            return (
                UnionValue({self._counted(type_name(branch)): value})
                if self._needs_wrapper(kind, position, value)
                else value
            )
        if isinstance(kind, Container):
            return self._items(kind, depth + 1)
        return self._scalar(kind)

    def _needs_wrapper(self, union: Union, position: int, value: Json) -> bool:
        """Return whether the value alone could be taken for another branch, or for a wrapped value."""
        if self._avro_json:
            return value is not None
        index = union_index(union)
        return (
            index.by_shape.get(shape_of_value(value)) != [position] or index.wrapped_branch(value) is not None
        )

    def _items(self, kind: Container, depth: int) -> Json:
        items: list[Json] = []
        entries: dict[str, Json] = {}
        while count := self._long():
            if count < 0:  # the size of the block in bytes follows
                count = -count
                self._long()
            for _ in range(count):
                if kind.kind == "map":
                    key = self._take(self._long()).decode(errors="replace")
                    entries[key] = self._value(kind.items, depth)
                else:
                    items.append(self._value(kind.items, depth))
        return entries if kind.kind == "map" else items

    def _scalar(self, kind: AvroType) -> Json:
        if isinstance(kind, Enum):
            return self._counted(choose(kind.symbols, self._long()))
        match kind.kind:
            case "null":
                return None
            case "boolean":
                return self._take(1) != b"\0"
            case "int" | "long":
                number = self._long()
                if (number if number >= 0 else ~number).bit_length() >= INTEGER_BITS[kind.kind]:
                    raise ValueError(f"the data is damaged: {number} is out of the range of {kind.kind}")
                unit = None if self._avro_json else time_type(kind)
                return number if unit is None else format_time(unit, number)
            case "float" | "double":
                return self._float(kind.kind)
            case "string":
                data = self._take(self._long())
                return data.decode(errors="replace") if self._avro_json else to_json_value(data)
        value = format_bytes(
            kind, self._take(kind.size if isinstance(kind, Fixed) else self._long()), self._avro_json
        )
        return self._counted(value) if isinstance(value, str) and decimal_type(kind) else value

    def _float(self, name: str) -> float | str:
        number: float = struct.unpack(FLOAT_FORMATS[name], self._take(FLOAT_BITS[name] // 8))[0]
        if not math.isfinite(number):
            return AVRO_JSON_NAMES[str(number)] if self._avro_json else str(number)
        return shortest_float32(number) if name == "float" else number

    def _counted(self, text: str) -> str:
        self._characters_left -= len(text)
        if self._characters_left < 0:
            raise ValueError(f"it expands to more than {MAX_EXPANDED_CHARACTERS} characters")
        return text

    def _take(self, size: int) -> bytes:
        start, end = self._position, self._position + size
        if size < 0 or end > len(self._data):
            raise ValueError(TRUNCATED)
        self._position = end
        return self._data[start:end]

    def _long(self) -> int:
        number, self._position = read_varint(self._data, self._position)
        return number


def choose(choices: Sequence[T], position: int) -> T:
    """Return the symbol or the branch at an index from the data.

    Raises:
        ValueError: The index is out of range.
    """
    if not 0 <= position < len(choices):
        raise ValueError(f"the data is damaged: it selects index {position} of {len(choices)} choices")
    return choices[position]


def format_bytes(kind: AvroType, data: bytes, avro_json: bool) -> Json:
    """Return the JSON form of a bytes or fixed value."""
    if avro_json:
        return data.decode("latin-1")
    if (decimal := decimal_type(kind)) is not None:
        return format_decimal(decimal, data) or {"base64": b64encode(data).decode()}
    return str(UUID(bytes=data)) if is_binary_uuid(kind) else to_json_value(data)
