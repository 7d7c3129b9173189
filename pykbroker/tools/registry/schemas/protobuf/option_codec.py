"""Convert options between the syntax tree and the binary form that descriptors hold.

An option is a field of a message such as `google.protobuf.FieldOptions`, and a custom option is an extension of it.
The Protobuf library can encode an extension only if every file involved compiles, which the registry does not require. So
options are encoded here, from the definitions in the symbol table.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from pykbroker.tools.registry.schemas.protobuf.elements import (
    MAX_FIELD_NUMBER,
    MAX_NESTING,
    FieldElement,
    FileElement,
    MessageElement,
    OptionElement,
    OptionValue,
    Word,
)
from pykbroker.tools.registry.schemas.protobuf.literals import (
    format_float,
    from_bytes,
    parse_float,
    parse_integer,
    to_bytes,
    to_float32,
)
from pykbroker.tools.registry.schemas.protobuf.symbols import (
    EnumSymbol,
    FieldSymbol,
    MessageSymbol,
    SymbolTable,
)
from pykbroker.tools.registry.schemas.schema import InvalidSchema

VARINT, FIXED64, LENGTH_DELIMITED, START_GROUP, END_GROUP, FIXED32 = range(6)
FIXED_FORMATS = {
    "fixed32": "<I",
    "sfixed32": "<i",
    "float": "<f",
    "fixed64": "<Q",
    "sfixed64": "<q",
    "double": "<d",
}
VARINT_RANGES = {
    **dict.fromkeys(("int32", "sint32"), range(-(2**31), 2**31)),
    **dict.fromkeys(("int64", "sint64"), range(-(2**63), 2**63)),
    "uint32": range(2**32),
    "uint64": range(2**64),
    "bool": range(2),
}
BOOLEANS = {"true": 1, "True": 1, "t": 1, "false": 0, "False": 0, "f": 0}

WireField = tuple[int, int, Any]
"""A field number, a wire type, and the payload: an integer, bytes, or the fields of a group."""


def field_type(field: FieldSymbol, symbols: SymbolTable) -> MessageSymbol | EnumSymbol | None:
    """Return the message or enum type of a field. The type of a map is its implicit entry message."""
    element = field.element
    if not element.key_type:
        return symbols.find_type(element.type, field.scope)
    members = [
        FieldElement("", element.key_type, "key", 1, []),
        FieldElement("", element.type, "value", 2, []),
    ]
    return MessageSymbol(field.scope, FileElement(), "", MessageElement("", members))


class OptionEncoder:
    """Encodes the options that are written in one scope."""

    def __init__(self, symbols: SymbolTable, scope: str) -> None:
        self._symbols = symbols
        self._scope = scope

    def encode(self, option: OptionElement, options_type: MessageSymbol) -> bytes:
        """Return an option as a serialized `options_type` message.

        Raises:
            ValueError: The option is undefined, or its value does not fit its type.
        """
        value = option.value
        for part in reversed(option.path):
            value = {f"[{part[1:-1]}]" if part.startswith("(") else part: value}
        return self._message(options_type, value)

    def _message(self, message: MessageSymbol, value: OptionValue) -> bytes:
        if not isinstance(value, dict):
            raise ValueError("expected a message")
        pieces = []
        for key, items in value.items():
            if "/" in key:
                pieces.append(self._any(key[1:-1], items))
            else:
                field = self._find_field(message, key)
                pieces += [
                    self._field(field, each) for each in (items if isinstance(items, list) else [items])
                ]
        return b"".join(pieces)

    def _any(self, type_url: str, value: OptionValue) -> bytes:
        message = self._symbols.find_type(type_url.rpartition("/")[2], "")
        if not isinstance(message, MessageSymbol):
            raise ValueError("undefined message")
        return encode_delimited(1, type_url.encode()) + encode_delimited(2, self._message(message, value))

    def _find_field(self, message: MessageSymbol, key: str) -> FieldSymbol:
        if key.startswith("["):
            extension = self._symbols.extensions.find(key[1:-1], self._scope)
            extendee = extension and self._symbols.find_type(extension.extendee, extension.scope)
            if extension and extendee and extendee.full_name == message.full_name:
                return extension
        elif field := message.fields_by_name.get(key):
            return field
        elif (field := message.fields_by_name.get(key.lower())) and field.element.group:
            return field  # The text format names a group by its type.
        raise ValueError("undefined field")

    def _field(self, field: FieldSymbol, value: OptionValue) -> bytes:
        number, type_name = field.element.number, field.element.type
        symbol = field_type(field, self._symbols)
        if isinstance(symbol, MessageSymbol):
            data = self._message(symbol, value)
            if field.element.group:
                return encode_tag(number, START_GROUP) + data + encode_tag(number, END_GROUP)
            return encode_delimited(number, data)
        if isinstance(value, str) and type_name in ("string", "bytes"):
            return encode_delimited(number, to_bytes(value))
        if not isinstance(value, Word):
            raise ValueError("expected a number or an identifier")
        if symbol is not None:
            return encode_number(number, "int32", str(symbol.numbers.get(value.text, value.text)))
        return encode_number(number, type_name, value.text)


def encode_number(field_number: int, type_name: str, text: str) -> bytes:
    integer = BOOLEANS[text] if type_name == "bool" and text in BOOLEANS else parse_integer(text)
    if layout := FIXED_FORMATS.get(type_name):
        value = parse_float(text) if type_name in ("float", "double") else integer
        try:
            data = struct.pack(layout, to_float32(parse_float(text)) if type_name == "float" else value)
        except struct.error as error:
            raise ValueError(error) from None
        return encode_tag(field_number, FIXED32 if len(data) == 4 else FIXED64) + data
    if integer is None or integer not in VARINT_RANGES.get(type_name, ()):
        raise ValueError("expected an integer in the range of the type")
    if type_name.startswith("sint"):
        integer = integer << 1 ^ integer >> 63
    return encode_tag(field_number, VARINT) + encode_varint(integer % 2**64)


def encode_delimited(field_number: int, data: bytes) -> bytes:
    return encode_tag(field_number, LENGTH_DELIMITED) + encode_varint(len(data)) + data


def encode_tag(field_number: int, wire_type: int) -> bytes:
    if not 1 <= field_number <= MAX_FIELD_NUMBER:
        raise ValueError("invalid field number")
    return encode_varint(field_number << 3 | wire_type)


def encode_varint(value: int) -> bytes:
    data = bytearray()
    while value > 0x7F:
        data.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*data, value])


class OptionDecoder:
    """Decodes serialized options. A field without a definition has no name to print, and is skipped."""

    def __init__(self, symbols: SymbolTable) -> None:
        self._symbols = symbols

    def decode(self, data: bytes, options_type: MessageSymbol) -> list[tuple[FieldSymbol, list[OptionValue]]]:
        """Return each field that is set, with its values, in the order of the field numbers.

        Raises:
            InvalidSchema: The data is malformed or nested too deeply.
        """
        try:
            return [*self._fields(options_type, split_fields(data), 0)]
        except (DecodeError, struct.error):
            raise InvalidSchema("the descriptor has a malformed option") from None

    def _fields(
        self, message: MessageSymbol, fields: Iterable[WireField], depth: int
    ) -> Iterator[tuple[FieldSymbol, list[OptionValue]]]:
        if depth > MAX_NESTING:
            raise InvalidSchema(f"an option is nested more than {MAX_NESTING} levels deep")
        payloads: dict[int, list[tuple[int, Any]]] = {}
        for number, wire_type, payload in fields:
            payloads.setdefault(number, []).append((wire_type, payload))
        extensions = self._symbols.extensions_by_number
        for number in sorted(payloads):
            field = message.fields_by_number.get(number) or extensions.get((message.full_name, number))
            if field and (values := self._values(field, payloads[number], depth)):
                yield field, values if field.is_repeated else values[-1:]

    def _values(self, field: FieldSymbol, payloads: list[tuple[int, Any]], depth: int) -> list[OptionValue]:
        symbol = field_type(field, self._symbols)
        type_name = field.element.type
        if isinstance(symbol, MessageSymbol):
            bodies = [
                payload if wire_type == START_GROUP else split_fields(payload)
                for wire_type, payload in payloads
                if wire_type in (START_GROUP, LENGTH_DELIMITED)
            ]
            if bodies and not field.is_repeated:  # The occurrences of a singular message are merged.
                bodies = [[each for body in bodies for each in body]]
            return [self._message(symbol, body, depth + 1) for body in bodies]
        if type_name in ("string", "bytes"):
            strings = [payload for wire_type, payload in payloads if wire_type == LENGTH_DELIMITED]
            return [from_bytes(each, is_text=type_name == "string") for each in strings]
        if symbol is not None:
            return [Word(symbol.names.get(int(each), each)) for each in decode_numbers("int32", payloads)]
        return [Word(each) for each in decode_numbers(type_name, payloads)]

    def _message(self, message: MessageSymbol, fields: Iterable[WireField], depth: int) -> OptionValue:
        return {
            text_format_key(field): values if field.is_repeated else values[0]
            for field, values in self._fields(message, fields, depth)
        }


def text_format_key(field: FieldSymbol) -> str:
    if field.extendee:
        return f"[{field.full_name}]"
    return field.element.type if field.element.group else field.element.name


def split_fields(data: bytes) -> list[WireField]:
    """Split a serialized message into its fields. To the `Empty` message, every field is unknown."""

    def convert(fields: Any) -> list[WireField]:
        return [
            (
                each.field_number,
                each.wire_type,
                convert(each.data) if each.wire_type == START_GROUP else each.data,
            )
            for each in fields
        ]

    return convert(UnknownFieldSet(Empty.FromString(data)))


def decode_numbers(type_name: str, payloads: list[tuple[int, Any]]) -> Iterator[str]:
    """Yield the literals for the packed or unpacked occurrences of a numeric field."""
    layout = FIXED_FORMATS.get(type_name)
    for wire_type, payload in payloads:
        if layout and wire_type in (FIXED32, FIXED64, LENGTH_DELIMITED):
            if wire_type != LENGTH_DELIMITED:
                payload = payload.to_bytes(4 if wire_type == FIXED32 else 8, "little")
            for (value,) in struct.iter_unpack(layout, payload):
                yield format_option_float(value, type_name) if isinstance(value, float) else str(value)
        elif type_name in VARINT_RANGES and wire_type in (VARINT, LENGTH_DELIMITED):
            for value in [payload] if wire_type == VARINT else decode_varints(payload):
                yield format_varint(value, type_name)


def format_option_float(value: float, type_name: str) -> str:
    text = format_float(value, is_float32=type_name == "float")
    return f"{text}.0" if text.lstrip("-").isdigit() else text  # Java clients write 1.0, not 1.


def format_varint(value: int, type_name: str) -> str:
    if type_name == "bool":
        return "true" if value else "false"
    if type_name.startswith("sint"):
        value = value >> 1 ^ -(value & 1)
    bounds = VARINT_RANGES[type_name]
    return str((value - bounds.start) % (bounds.stop - bounds.start) + bounds.start)


def decode_varints(data: bytes) -> Iterator[int]:
    value = shift = 0
    for byte in data:
        if shift >= 64:
            raise DecodeError("a varint is longer than ten bytes")
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            yield value
            value = shift = 0
