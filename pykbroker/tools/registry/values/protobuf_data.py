"""Convert between Protobuf messages and their canonical JSON form."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from google.protobuf import (
    any_pb2,
    duration_pb2,
    empty_pb2,
    field_mask_pb2,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)
from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from pykbroker.errors import shorten
from pykbroker.tools.registry.values.exact_json import MAX_DEPTH, TOO_DEEP, Json, within_depth
from pykbroker.tools.registry.values.framing import Frame, encode_indexes, read_indexes, read_unsigned_varint
from pykbroker.tools.registry.values.protobuf_checks import checked_message

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor

    from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema

MAX_REASONS = 3
MAX_FIELDS = 3_000_000
"""The limit for the fields of one value. Unset fields are printed too, so two bytes can expand to thousands of them."""
VARINT, LENGTH_DELIMITED, FIXED_SIZES = 0, 2, {1: 8, 5: 4}  # wire types
WELL_KNOWN_TYPES = {
    descriptor.full_name: descriptor
    for module in (any_pb2, duration_pb2, empty_pb2, field_mask_pb2, struct_pb2, timestamp_pb2, wrappers_pb2)
    for descriptor in module.DESCRIPTOR.message_types_by_name.values()
}


class AnyTypes:
    """Finds the type of an `Any`: in the schema and its imports, or else among Protobuf's well-known types."""

    def __init__(self, schema: ProtobufSchema) -> None:
        self._pool = schema.pool

    def FindMessageTypeByName(self, name: str) -> Descriptor:
        """Return the descriptor of a type.

        Raises:
            ValueError: The schema neither declares nor imports the type.
        """
        with suppress(KeyError):
            descriptor: Descriptor = self._pool.FindMessageTypeByName(name)
            return descriptor
        if name not in WELL_KNOWN_TYPES:
            raise ValueError(
                f"an Any contains {shorten(name, 100)!r}, which the schema neither declares nor imports"
            )
        return WELL_KNOWN_TYPES[name]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._pool, name)


class DecodedMessage(NamedTuple):
    """A message as JSON, the indexes of its type, and its bytes without those indexes."""

    value: Json
    indexes: list[int]
    data: bytes


def decode_message(schema: ProtobufSchema, frame: Frame, keep_field_names: bool) -> DecodedMessage:
    """Decode a message. Without `keep_field_names`, fields get JSON names such as fieldName.

    Raises:
        ValueError: The data is not a valid message of the schema.
    """

    def decode(indexes: list[int], data: bytes) -> DecodedMessage:
        return DecodedMessage(message_to_json(schema, indexes, data, keep_field_names), indexes, data)

    try:
        indexes, rest = read_indexes(frame.data if frame.indexes is None else frame.indexes)
        return decode(indexes, rest if frame.indexes is None else frame.data)
    except ValueError as error:
        with suppress(ValueError):  # the KafkaJS client omits the message indexes
            return decode([0], frame.data)
        raise error


def message_to_json(
    schema: ProtobufSchema, indexes: Sequence[int], data: bytes, keep_field_names: bool
) -> Json:
    """Decode the message type that the indexes select.

    Raises:
        ValueError: The data is not a valid message of the schema.
    """
    message = new_message(schema, indexes)
    try:
        # A message takes at least two bytes and a field ten characters, so most data needs no counting.
        if len(data) * schema.total_length > 20 * MAX_FIELDS:
            check_field_count(message.DESCRIPTOR, data, AnyTypes(schema))
        message.ParseFromString(data)
        value = MessageToDict(
            message,
            preserving_proto_field_name=keep_field_names,
            always_print_fields_with_no_presence=True,
            descriptor_pool=AnyTypes(schema),
        )
    except Exception as error:  # the library raises many unrelated types
        raise ValueError(f"it is not a valid {message.DESCRIPTOR.full_name}: {reason_of(error)}") from None
    return within_depth(value)


def check_field_count(root: Descriptor, data: bytes, types: AnyTypes) -> None:
    """Count the fields of all messages in the data before the library allocates them.

    Raises:
        ValueError: There are too many fields, or they are nested too deeply.
    """
    remaining = MAX_FIELDS
    pending: list[tuple[Any, memoryview, int]] = [(root, memoryview(data), 0)]
    while pending:
        descriptor, view, depth = pending.pop()
        remaining -= len(descriptor.fields)
        if remaining < 0 or depth > MAX_DEPTH:
            raise ValueError(f"it has more than {MAX_FIELDS} fields" if remaining < 0 else TOO_DEEP)
        parts = [*length_delimited_fields(view)]
        if descriptor.full_name == "google.protobuf.Any":
            fields = dict(parts)
            if url := bytes(fields.get(1, b"")).decode():
                packed = types.FindMessageTypeByName(url.rpartition("/")[2])
                pending.append((packed, fields.get(2, view[:0]), depth + 1))
        for number, part in parts:
            field = descriptor.fields_by_number.get(number)
            if field is not None and field.message_type is not None:
                pending.append((field.message_type, part, depth + 1))


def length_delimited_fields(view: memoryview) -> Iterator[tuple[int, memoryview]]:
    """Yield the number and the bytes of each length-delimited field of a message.

    Raises:
        ValueError: The data is truncated or malformed.
    """
    position = 0
    while position < len(view):
        tag, position = read_unsigned_varint(view, position)
        number, wire_type = divmod(tag, 8)
        if wire_type in (VARINT, LENGTH_DELIMITED):
            length, position = read_unsigned_varint(view, position)
            if wire_type == LENGTH_DELIMITED:
                yield number, view[position : position + length]
                position += length
        position += FIXED_SIZES.get(wire_type, 0)


def encode_message(schema: ProtobufSchema, value: Json, type_name: str | None, name: str) -> bytes:
    """Return the message indexes and the message.

    Without a `type_name`, use the first top-level message that accepts the value. `name` is what error messages call it.

    Raises:
        ValueError: No message type accepts the value.
    """
    candidates = [[index] for index in range(len(schema.resolved.message_type))]
    reasons = []
    for indexes in candidates if type_name is None else [find_message(schema, type_name)]:
        message, types = new_message(schema, indexes), AnyTypes(schema)
        try:
            checked = checked_message(message.DESCRIPTOR, value, types.FindMessageTypeByName)
            ParseDict(checked, message, descriptor_pool=types)
            data: bytes = message.SerializeToString(deterministic=True)
            return encode_indexes(indexes) + data
        except Exception as error:  # the library raises many unrelated types
            reasons.append(f"{name} is not a valid {message.DESCRIPTOR.full_name}: {reason_of(error)}")
    raise ValueError("; ".join(reasons[:MAX_REASONS]) or "the schema declares no message")


def has_unknown_fields(schema: ProtobufSchema, type_name: str, data: bytes) -> bool:
    message = new_message(schema, find_message(schema, type_name))
    message.ParseFromString(data)
    whole_size = message.ByteSize()
    message.DiscardUnknownFields()
    return bool(message.ByteSize() < whole_size)


def reason_of(error: Exception) -> str:
    return TOO_DEEP if isinstance(error, RecursionError) else shorten(" ".join(str(error).split()), 400)


def message_types(schema: ProtobufSchema) -> Iterator[tuple[str, list[int]]]:
    """Yield the full name and the indexes of each message type that the schema declares, top-level types first."""
    pending: list[tuple[str, list[int], Any]] = [(schema.resolved.package, [], schema.resolved.message_type)]
    for scope, indexes, messages in pending:  # the list grows during the loop
        for index, message in enumerate(messages):
            name = f"{scope}.{message.name}".lstrip(".")
            if not message.options.map_entry:
                yield name, [*indexes, index]
                pending.append((name, [*indexes, index], message.nested_type))


def find_message(schema: ProtobufSchema, name: str) -> list[int]:
    """Return the indexes of a message type, named with or without its package.

    Raises:
        ValueError: The schema declares no such message.
    """
    types = dict(message_types(schema))
    indexes = types.get(name.lstrip(".")) or types.get(f"{schema.resolved.package}.{name}")
    if indexes is None:
        raise ValueError(f"the schema declares no message {name!r}, only {shorten(', '.join(types), 200)}")
    return indexes


def new_message(schema: ProtobufSchema, indexes: Sequence[int]) -> Message:
    """Return an empty message of the type that the indexes select.

    Raises:
        ValueError: The schema declares no such message.
    """
    name = schema.resolved.package
    types: Sequence[Any] = schema.resolved.message_type
    for index in indexes:
        if not 0 <= index < len(types):
            raise ValueError(
                f"it selects message index {index}, but the schema has {len(types)} messages there"
            )
        # Go's serializers count the entry types of maps, and Java's do not.
        if types[index].options.map_entry:
            types = sorted(types, key=lambda each: not each.options.map_entry)
        name = f"{name}.{types[index].name}".lstrip(".")
        types = types[index].nested_type
    message: Message = GetMessageClass(schema.pool.FindMessageTypeByName(name))()
    return message
