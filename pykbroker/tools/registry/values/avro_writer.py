"""Encode JSON in Avro's binary encoding, exactly or not at all. avro_shapes.py describes the JSON."""

from __future__ import annotations

import enum
import re
import struct
from binascii import a2b_base64
from functools import lru_cache
from typing import Any
from uuid import UUID

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.avro.types import (
    NO_DEFAULT,
    AvroType,
    Container,
    Enum,
    Field,
    Fixed,
    Record,
    Union,
    type_name,
)
from pykbroker.tools.registry.values.avro_shapes import (
    FLOAT_BITS,
    FLOAT_FORMATS,
    INTEGER_BITS,
    decimal_type,
    format_decimal,
    format_time,
    is_base64,
    is_binary_uuid,
    parse_decimal,
    parse_time,
    shape_of_value,
    time_type,
    union_index,
)
from pykbroker.tools.registry.values.exact_json import TOO_DEEP, Json, nearest_float, preview
from pykbroker.tools.registry.values.framing import encode_varint, read_varint

MAX_DEFAULT_BYTES = 1024 * 1024
MAX_EXPANDED_BYTES = 16 * 1024 * 1024
"""The limit for the bytes of one value that come from defaults and decimals, which can be far longer than the input."""
MIN_DEFAULT_COST = 16  # bytes; an empty default takes time too
MAX_FAILED_BRANCHES = 200_000
CONTAINERS: dict[str, type[Any]] = {"record": dict, "map": dict, "array": list}
NON_FINITE = ("nan", "inf", "-inf", "NaN", "Infinity", "-Infinity")
UUID_TEXT = re.compile(rb"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")


class JsonForm(enum.Enum):
    READABLE = enum.auto()
    AVRO_JSON = enum.auto()
    """Avro's JSON encoding: unions are wrapped, times are numbers, and bytes are strings with one character per byte."""
    DEFAULT = enum.auto()
    """A default in a schema: like AVRO_JSON, but unions are not wrapped."""


class TypeMismatch(Exception):
    """A value does not fit its type. The message is built only when needed, since a union may try another branch.

    `path` leads from the value up to the root.
    """

    def __init__(
        self, kind: AvroType | None, value: Json, reason: str = "", path: tuple[str, ...] = ()
    ) -> None:
        self.kind, self.value, self.reason, self.path = kind, value, reason, path

    def within(self, step: str) -> TypeMismatch:
        return TypeMismatch(self.kind, self.value, self.reason, (*self.path, step))

    def message(self, root: str) -> str:
        where = shorten(root + "".join(reversed(self.path)), 200)
        if self.kind is None:
            return f"{where} {self.reason}"
        name = (
            self.kind.properties.get("logicalType")
            if time_type(self.kind) or decimal_type(self.kind)
            else None
        )
        problem = (
            f"{where} is {preview(self.value)}, which does not fit the type {name or type_name(self.kind)}"
        )
        return f"{problem}: {self.reason}" if self.reason else problem


class AvroWriter:
    """Encodes one value."""

    def __init__(self, form: JsonForm = JsonForm.READABLE) -> None:
        self._form = form
        # Deserializers reject an invalid UUID or time. Confluent's console producer writes them nevertheless.
        self._checks_logical_types = form is not JsonForm.AVRO_JSON
        self._expanded_bytes = 0
        self._failed_branches = 0
        self._was_rounded = False
        self._outcomes: dict[tuple[AvroType, int], bytes | TypeMismatch] = {}
        """The results of trying a union's branch on an object. Without them, nested unions take exponential time."""

    def encode(self, kind: AvroType, value: Json, name: str = "the value") -> bytes:
        """Encode a value. `name` is what error messages call it.

        Raises:
            ValueError: The value does not match the schema.
        """
        try:
            return self._value(kind, value)
        except TypeMismatch as mismatch:
            raise ValueError(mismatch.message(name)) from None
        except RecursionError:
            raise ValueError(f"{name}: {TOO_DEEP}") from None

    def encode_unprefixed(self, kind: AvroType, value: Json, name: str) -> bytes:
        """Encode a value of the type bytes without its length.

        Raises:
            ValueError: The value does not match the schema.
        """
        data = self.encode(kind, value, name)
        return data[read_varint(data, 0)[1] :]

    def _value(self, kind: AvroType, value: Json) -> bytes:
        """Records and collections are encoded inline, so that each level of nesting takes one Python frame."""
        if isinstance(kind, Union):
            return self._union(kind, value)
        if not isinstance(kind, Record | Container):
            try:
                return self._scalar(kind, value)
            except ValueError as error:
                raise TypeMismatch(kind, value, str(error)) from None
        if not isinstance(value, CONTAINERS[kind.kind]):
            raise TypeMismatch(kind, value)
        parts = []
        if isinstance(kind, Record):
            check_field_names(kind, value)
            for field in kind.fields:
                try:
                    is_given = field.name in value
                    parts.append(
                        self._value(field.type, value[field.name]) if is_given else self._default(field)
                    )
                except TypeMismatch as mismatch:
                    raise mismatch.within(f".{field.name}") from None
            return b"".join(parts)
        for key, item in value.items() if kind.kind == "map" else enumerate(value):
            try:
                prefix = self._value(STRING, key) if kind.kind == "map" else b""
                parts.append(prefix + self._value(kind.items, item))
            except TypeMismatch as mismatch:
                raise mismatch.within(f".{key}" if kind.kind == "map" else f"[{key}]") from None
        return (encode_varint(len(parts)) + b"".join(parts) if parts else b"") + b"\0"

    def _default(self, field: Field) -> bytes:
        if field.default is NO_DEFAULT:
            raise TypeMismatch(None, None, "is missing and has no default")
        data = encoded_default(field)
        if isinstance(data, str):
            raise TypeMismatch(None, None, f"is missing, and {data}")
        self._count_expansion(max(len(data), MIN_DEFAULT_COST))
        return data

    def _count_expansion(self, size: int) -> None:
        self._expanded_bytes += size
        if self._expanded_bytes > MAX_EXPANDED_BYTES:
            raise TypeMismatch(None, None, "exceeds the limit for defaults and decimals in one record")

    def _union(self, union: Union, value: Json) -> bytes:
        """Use the branch that the value names, or else the first that holds it, preferably without rounding."""
        position = None if self._form is JsonForm.DEFAULT else union_index(union).wrapped_branch(value)
        if position is not None:
            return encode_varint(position) + self._value(union.branches[position], next(iter(value.values())))
        candidates = self._candidates(union, value)
        if len(candidates) == 1:
            return encode_varint(candidates[0]) + self._value(union.branches[candidates[0]], value)
        rounded, mismatches = None, []
        for position in candidates:
            branch = union.branches[position]
            if self._failed_branches > MAX_FAILED_BRANCHES:
                raise ValueError(
                    'the value has too many ambiguous unions; name their branches, as in {"Name": {...}}'
                )
            self._was_rounded = False
            outcome = self._outcomes.get((branch, id(value)))
            if outcome is None:
                try:
                    outcome = self._value(branch, value)
                except TypeMismatch as mismatch:
                    outcome = mismatch.with_traceback(None)
                if isinstance(value, dict):
                    self._outcomes[branch, id(value)] = outcome
            if isinstance(outcome, TypeMismatch):
                mismatches.append(outcome)
                self._failed_branches += 1
            elif self._was_rounded and branch.kind in FLOAT_BITS:
                rounded = (
                    encode_varint(position) + outcome
                    if rounded is None or branch.kind == "double"
                    else rounded
                )
            else:
                return encode_varint(position) + outcome
        if rounded is not None:
            return rounded
        raise max(mismatches, key=lambda mismatch: len(mismatch.path))  # the branch that fitted furthest

    def _candidates(self, union: Union, value: Json) -> list[int]:
        """Return the branches that may hold an unwrapped value, those that are printed in its shape first."""
        if self._form is JsonForm.AVRO_JSON and value is not None:
            raise TypeMismatch(
                union, value, f'write {{"TYPE": value}}, where TYPE is one of {branch_names(union)}'
            )
        shape = shape_of_value(value)
        by_shape = union_index(union).by_shape
        candidates = by_shape.get(shape, [])
        if shape == "number":
            candidates = candidates + numeric_logical_branches(union)
        elif is_base64(value):
            candidates = candidates + by_shape.get("object", [])
        elif isinstance(value, dict) and value and len(candidates) > 1:
            by_field, maps = object_branches(union)
            candidates = sorted([*by_field.get(next(iter(value)), ()), *maps]) or candidates[:1]
        elif isinstance(value, str) and value in NON_FINITE:
            candidates = candidates + by_shape.get("number", [])
        if not candidates:
            raise TypeMismatch(union, value, f"use one of {branch_names(union)}")
        return candidates

    def _scalar(self, kind: AvroType, value: Json) -> bytes:
        """Encode a primitive, enum or fixed value.

        Raises:
            ValueError: The value does not match the type. The message may be empty.
        """
        if isinstance(kind, Enum):
            if not isinstance(value, str) or value not in symbol_positions(kind):
                raise ValueError(f"use one of {shorten(', '.join(kind.symbols[:80]), 80)}")
            return encode_varint(symbol_positions(kind)[value])
        if kind.kind == "null" and value is None:
            return b""
        if kind.kind == "boolean" and isinstance(value, bool):
            return bytes([value])
        if kind.kind in INTEGER_BITS:
            return encode_varint(self._integer(kind, value))
        if kind.kind in FLOAT_BITS:
            return struct.pack(FLOAT_FORMATS[kind.kind], self._float(kind, value))
        if kind.kind not in ("string", "bytes", "fixed"):
            raise ValueError
        data = self._bytes(kind, value)
        is_uuid = kind.kind == "string" and kind.properties.get("logicalType") == "uuid"
        if is_uuid and self._checks_logical_types and not UUID_TEXT.fullmatch(data):
            raise ValueError("write a UUID such as 123e4567-e89b-12d3-a456-426614174000")
        if not isinstance(kind, Fixed):
            return encode_varint(len(data)) + data
        if len(data) != kind.size:
            raise ValueError(f"it has {len(data)} bytes instead of {kind.size}")
        return data

    def _integer(self, kind: AvroType, value: Json) -> int:
        unit = time_type(kind)
        if isinstance(value, str) and unit is not None:
            value = parse_time(unit, value)
        if type(value) is not int:
            raise ValueError
        if (value if value >= 0 else ~value).bit_length() >= INTEGER_BITS[kind.kind]:
            raise ValueError("it is out of range")
        if unit is not None and self._checks_logical_types and isinstance(format_time(unit, value), int):
            valid = "a time of day" if unit.name == "time" else "in the years 1 to 9999"
            raise ValueError(f"it is not {valid}; check its unit, or write it as {unit.example}")
        return value

    def _float(self, kind: AvroType, value: Json) -> float:
        if isinstance(value, str) and value in NON_FINITE:
            return float(value)
        if shape_of_value(value) != "number":
            raise ValueError
        number, is_exact = nearest_float(value, FLOAT_BITS[kind.kind])
        self._was_rounded = not is_exact
        return number

    def _bytes(self, kind: AvroType, value: Json) -> bytes:
        is_readable = self._form is JsonForm.READABLE
        decimal = decimal_type(kind) if is_readable else None
        if is_readable and is_base64(value):
            return within_precision(kind, a2b_base64(value["base64"], strict_mode=True))
        if decimal is not None and shape_of_value(value) in ("number", "string"):
            unscaled = parse_decimal(decimal, value)
            size = (unscaled if unscaled >= 0 else ~unscaled).bit_length() // 8 + 1
            if isinstance(kind, Fixed):
                size = max(size, kind.size)
            self._count_expansion(size)
            return unscaled.to_bytes(size, signed=True)
        if not isinstance(value, str):
            raise ValueError
        if is_readable and is_binary_uuid(kind):
            return UUID(value).bytes
        encoding = "utf-8" if is_readable or kind.kind == "string" else "latin-1"
        try:
            data = value.encode(encoding)
        except UnicodeEncodeError as error:
            raise ValueError(f"{error.object[error.start]!a} cannot be encoded in {encoding}") from None
        return within_precision(kind, data) if self._form is JsonForm.DEFAULT else data


STRING = AvroType("string")


def within_precision(kind: AvroType, data: bytes) -> bytes:
    """Return the bytes.

    Raises:
        ValueError: They are a decimal with more digits than its type allows.
    """
    decimal = decimal_type(kind)
    if decimal is not None and (text := format_decimal(decimal, data)) is not None:
        parse_decimal(decimal, text)
    return data


def check_field_names(record: Record, value: dict[str, Json]) -> None:
    """Reject fields that the record does not declare.

    Raises:
        TypeMismatch: The value has such a field.
    """
    for name in value:
        if name not in field_names(record):
            raise TypeMismatch(
                None, None, f"has the field {name[:80]!r}, which {type_name(record)} does not have"
            )


@lru_cache(maxsize=10_000)
def field_names(record: Record) -> frozenset[str]:
    return frozenset(field.name for field in record.fields)


@lru_cache(maxsize=10_000)
def symbol_positions(kind: Enum) -> dict[str, int]:
    return {symbol: position for position, symbol in enumerate(kind.symbols)}


@lru_cache(maxsize=10_000)
def numeric_logical_branches(union: Union) -> list[int]:
    """Return the branches that are printed as strings but also accept a number: times and decimals."""
    return [
        position
        for position, branch in enumerate(union.branches)
        if time_type(branch) or decimal_type(branch)
    ]


@lru_cache(maxsize=10_000)
def object_branches(union: Union) -> tuple[dict[str, list[int]], list[int]]:
    """Return the record branches by the names of their fields, and the map branches."""
    by_field: dict[str, list[int]] = {}
    for position, branch in enumerate(union.branches):
        for field in branch.fields if isinstance(branch, Record) else ():
            by_field.setdefault(field.name, []).append(position)
    return by_field, [position for position, branch in enumerate(union.branches) if branch.kind == "map"]


def branch_names(union: Union) -> str:
    return shorten(", ".join(map(type_name, union.branches[:40])), 80)


@lru_cache(maxsize=10_000)
def encoded_default(field: Field) -> bytes | str:
    """Return the bytes of a default, or why it is unusable.

    The result is cached because a record's default may consist of further defaults, which can double at each level.
    """
    try:
        data = AvroWriter(JsonForm.DEFAULT).encode(field.type, field.default, "its default")
    except ValueError as error:
        return shorten(str(error), 300)
    return data if len(data) <= MAX_DEFAULT_BYTES else f"its default has more than {MAX_DEFAULT_BYTES} bytes"
