"""Kafka's data types as construct types, for the reference codec.

Classic versions prefix a string with an int16 length, and bytes and arrays with an int32; -1 means null. Flexible
versions (KIP-482) use the compact encoding, an unsigned varint of length + 1, where 0 means null, and end every struct
with tagged fields.

As in Kafka, any negative length means null, and a string has at most 32,767 bytes. Unlike Kafka, this code enforces
KIP-482's rules that tags ascend and that each field matches its declared size. Every length and count is checked
against the remaining input before anything is read or allocated.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import Any, NamedTuple

from construct import Construct, FormatField, Renamed, Struct
from construct.core import stream_read

from wire import resolve, schema
from wire.errors import WireError
from wire.runtime import MAX_INT32, MAX_STRING_BYTES, check_tag, tag_section, uvarint
from wire.schema import Group

TAGS = "tagged fields"  # The section's name within a Struct. It cannot collide with a field name.


def remaining(stream: io.BytesIO) -> int:
    return stream.getbuffer().nbytes - stream.tell()


class UnsignedVarint(Construct):  # type: ignore[misc]
    """A length, count, tag or size from 0 to 2**31 - 1, in at most 5 bytes of 7 bits each, low bits first."""

    def _parse(self, stream: Any, context: Any, path: str) -> int:
        value = 0
        for shift in range(0, 35, 7):
            byte: int = stream_read(stream, 1, path)[0]
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                if value > MAX_INT32:
                    raise WireError(f"varint {value} exceeds the int32 range", path)
                return value
        raise WireError("varint is longer than 5 bytes", path)

    def _build(self, obj: int, stream: Any, context: Any, path: str) -> int:
        stream.write(uvarint(obj))
        return obj


def number(fmt: str) -> Any:
    """Return the big-endian number type for a `struct` format letter."""
    return FormatField(">", fmt)


Int16 = number("h")
Int32 = number("l")
UVarint = UnsignedVarint()


class Uuid(Construct):  # type: ignore[misc]
    """A UUID, represented as 16 bytes."""

    def _parse(self, stream: Any, context: Any, path: str) -> bytes:
        data: bytes = stream_read(stream, 16, path)
        return data

    def _build(self, obj: Any, stream: Any, context: Any, path: str) -> Any:
        if not isinstance(obj, bytes | bytearray) or len(obj) != 16:
            raise WireError(f"a UUID must be 16 bytes, got {obj!r:.60}", path)
        stream.write(obj)
        return obj


class Sized(Construct):  # type: ignore[misc]
    """The base of all types with a length or count prefix."""

    classic_length = Int32

    def __init__(self, compact: bool, nullable: bool) -> None:
        super().__init__()
        self.compact = compact
        self.nullable = nullable

    def _read_length(self, stream: Any, context: Any, path: str) -> int | None:
        if self.compact:
            length: int = UVarint._parsereport(stream, context, path) - 1
        else:
            length = self.classic_length._parsereport(stream, context, path)
        if length < 0:
            if not self.nullable:
                raise WireError("null in a non-nullable field", path)
            return None
        return length

    def _read_bytes(self, length: int, stream: Any, path: str) -> bytes:
        if length > remaining(stream):
            raise WireError(f"a length of {length}; bytes left: {remaining(stream)}", path)
        data: bytes = stream_read(stream, length, path)
        return data

    def _write_length(self, length: int | None, stream: Any, context: Any, path: str) -> None:
        if length is None and not self.nullable:
            raise WireError("None in a non-nullable field", path)
        if self.compact:
            UVarint._build(0 if length is None else length + 1, stream, context, path)
        else:
            self.classic_length._build(-1 if length is None else length, stream, context, path)


class String(Sized):
    classic_length = Int16
    max_bytes = MAX_STRING_BYTES

    def _parse(self, stream: Any, context: Any, path: str) -> str | None:
        length = self._read_length(stream, context, path)
        if length is None:
            return None
        if length > self.max_bytes:
            raise WireError(f"a string of {length} bytes exceeds the limit of {self.max_bytes}", path)
        data = self._read_bytes(length, stream, path)
        try:
            return data.decode()
        except UnicodeDecodeError as error:
            raise WireError(f"not UTF-8: {error.reason} at byte {error.start} of the string", path) from error

    def _build(self, obj: Any, stream: Any, context: Any, path: str) -> Any:
        if obj is not None and not isinstance(obj, str):
            raise WireError(f"expected str, got {type(obj).__name__}", path)
        data = None if obj is None else obj.encode()
        if data is not None and len(data) > self.max_bytes:
            raise WireError(f"a string of {len(data)} bytes exceeds the limit of {self.max_bytes}", path)
        self._write_length(None if data is None else len(data), stream, context, path)
        stream.write(data or b"")
        return obj


class Text(String):
    """A string with an int32 length prefix."""

    classic_length = Int32
    max_bytes = MAX_INT32


class Bytes(Sized):
    def _parse(self, stream: Any, context: Any, path: str) -> bytes | None:
        length = self._read_length(stream, context, path)
        if length is None:
            return None
        return self._read_bytes(length, stream, path)

    def _build(self, obj: Any, stream: Any, context: Any, path: str) -> Any:
        data = None if obj is None else bytes(memoryview(obj))
        self._write_length(None if data is None else len(data), stream, context, path)
        stream.write(data or b"")
        return obj


class Records(Bytes):
    """Record batches. Generated code parses them as a view of the input, and builds them without copying."""

    def _build(self, obj: Any, stream: Any, context: Any, path: str) -> Any:
        is_file_part = hasattr(obj, "__bytes__")
        return super()._build(bytes(obj) if is_file_part else obj, stream, context, path)


class Array(Sized):
    """An array, represented as a list."""

    def __init__(self, subcon: Any, min_element_size: int, compact: bool, nullable: bool) -> None:
        super().__init__(compact, nullable)
        self.subcon = subcon
        self.min_element_size = min_element_size

    def _parse(self, stream: Any, context: Any, path: str) -> list[Any] | None:
        count = self._read_length(stream, context, path)
        if count is None:
            return None
        if count * self.min_element_size > remaining(stream):
            raise WireError(f"{count} elements cannot fit into {remaining(stream)} bytes", path)
        return [self.subcon._parsereport(stream, context, path) for _ in range(count)]

    def _build(self, obj: Any, stream: Any, context: Any, path: str) -> Any:
        self._write_length(None if obj is None else len(obj), stream, context, path)
        for element in obj or ():
            self.subcon._build(element, stream, context, path)
        return obj


class NullableStruct(Construct):  # type: ignore[misc]
    """A struct or None, preceded by `marker`: an int8 (negative for None), or in a tagged field a varint (0 for None)."""

    def __init__(self, subcon: Struct, marker: Any) -> None:
        super().__init__()
        self.subcon = subcon
        self.marker = marker
        self.tagged = marker is UVarint

    def _parse(self, stream: Any, context: Any, path: str) -> Any:
        mark = self.marker._parsereport(stream, context, path)
        if mark < self.tagged:
            return None
        return self.subcon._parsereport(stream, context, path)

    def _build(self, obj: Any, stream: Any, context: Any, path: str) -> Any:
        none = 0 if self.tagged else -1
        self.marker._build(none if obj is None else 1, stream, context, path)
        if obj is not None:
            self.subcon._build(obj, stream, context, path)
        return obj


class TaggedField(NamedTuple):
    """A known tagged field. It is omitted if `is_default(value)`."""

    tag: int
    name: str
    subcon: Any
    is_default: Callable[[Any], bool]


class TagSection(Construct):  # type: ignore[misc]
    """The tagged fields at the end of a flexible struct.

    The value is a dict of the known fields that are present, by name. Its key UNKNOWN holds {tag: bytes} or None.
    """

    UNKNOWN = "unknown_tags"

    def __init__(self, fields: list[TaggedField]) -> None:
        super().__init__()
        self.fields = fields
        self.by_tag = {field.tag: field for field in fields}

    def _parse(self, stream: Any, context: Any, path: str) -> dict[str, Any]:
        count = UVarint._parsereport(stream, context, path)
        if count * 2 > remaining(stream):
            raise WireError(f"{count} tagged fields cannot fit into {remaining(stream)} bytes", path)
        values: dict[str, Any] = {self.UNKNOWN: None}
        unknown: dict[int, bytes] = {}
        last = -1
        for _ in range(count):
            tag = UVarint._parsereport(stream, context, path)
            size = UVarint._parsereport(stream, context, path)
            check_tag(tag, last, size, remaining(stream), path)
            last = tag
            field = self.by_tag.get(tag)
            if field is None:
                unknown[tag] = stream_read(stream, size, path)
                continue
            before = stream.tell()
            inside = f"{path} -> {field.name}"
            values[field.name] = field.subcon._parsereport(stream, context, inside)
            if stream.tell() - before != size:
                raise WireError(f"tag {tag} has {stream.tell() - before} bytes but declares {size}", inside)
        values[self.UNKNOWN] = unknown or None
        return values

    def _build(self, obj: dict[str, Any], stream: Any, context: Any, path: str) -> Any:
        known: dict[int, list[bytes]] = {}
        for field in self.fields:
            value = obj[field.name]
            if not field.is_default(value):
                body = io.BytesIO()
                field.subcon._build(value, body, context, f"{path} -> {field.name}")
                known[field.tag] = [body.getvalue()]
        stream.write(b"".join(tag_section(known, obj[self.UNKNOWN])))
        return obj


class GroupStruct(Struct):  # type: ignore[misc]
    """A Struct that knows its Group, and thus the class of its parsed objects."""

    def __init__(self, group: Group, subcons: list[Any]) -> None:
        super().__init__(*subcons)
        self.group = group


SIZED = {schema.String: String, schema.Text: Text, schema.Bytes: Bytes, schema.Records: Records}


def struct_of(shape: resolve.Struct) -> GroupStruct:
    """Return the construct Struct for a shape."""
    subcons = [Renamed(construct_of(each), name) for name, each in shape.fields]
    if shape.tagged is not None:
        tagged = [
            TaggedField(each.tag, each.name, construct_of(each.shape), each.is_default)
            for each in shape.tagged
        ]
        subcons.append(Renamed(TagSection(tagged), TAGS))
    return GroupStruct(shape.group, subcons)


def construct_of(shape: Any) -> Any:
    match shape:
        case resolve.UUID:
            return Uuid()
        case resolve.Number(letter):
            return number(letter)
        case resolve.Struct():
            return struct_of(shape)
        case resolve.Nullable(struct, tagged):
            return NullableStruct(struct_of(struct), UVarint if tagged else number("b"))
        case resolve.List(element, compact, nullable):
            return Array(construct_of(element), resolve.min_size(element), compact, nullable)
    return SIZED[shape.type](shape.compact, shape.nullable)
