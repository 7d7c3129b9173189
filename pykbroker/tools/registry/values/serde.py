"""Serialize and deserialize keys and values with the schemas of a registry."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple, cast

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas import Schema
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.values.avro_reader import AvroReader, format_bytes
from pykbroker.tools.registry.values.avro_writer import AvroWriter, JsonForm
from pykbroker.tools.registry.values.client import RegisteredSchema, RegistryClient, SchemaUnavailable
from pykbroker.tools.registry.values.exact_json import (
    Json,
    decimal_of,
    map_floats,
    parse_stored,
    parse_typed,
    to_json,
)
from pykbroker.tools.registry.values.framing import (
    ID_PREFIX_BYTES,
    Frame,
    Headers,
    parse_frame,
    read_indexes,
    with_schema_id,
)
from pykbroker.tools.registry.values.write_rules import WriteRule, reject_rules
from wire.records.json_lines import to_json_value

if TYPE_CHECKING:
    from pykbroker.tools.registry.schemas.json_schema.schema import JsonSchema
    from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema


class Deserialized(NamedTuple):
    """A key or a value as JSON.

    Attributes:
        value: The decoded value. If there is no schema, or an error, it is the bytes as text or base64.
        schema_id: The ID or the GUID, or None if the data names no schema.
        error: Why the data could not be decoded, or an empty string.
        lacks_schema: The registry has not returned the schema, so the data itself may be valid.
    """

    value: Json
    schema_id: int | str | None = None
    error: str = ""
    lacks_schema: bool = False


def deserialize(
    source: RegistryClient, part: str, data: bytes | None, headers: Headers = (), subject: str | None = None
) -> Deserialized:
    """Decode data to the readable form. `part` is "key" or "value", and `subject` selects the context of its schema ID."""
    frame = None if data is None else parse_frame(part, data, headers)
    if frame is None:
        return Deserialized(to_json_value(data))
    try:
        return Deserialized(decode(source.by_id(frame.schema_id, subject), frame), frame.schema_id)
    except ValueError as error:
        lacks_schema = isinstance(error, SchemaUnavailable)
        return Deserialized(to_json_value(data), frame.schema_id, str(error), lacks_schema)


def decode(schema: Schema, frame: Frame, *, avro_json: bool = False, keep_field_names: bool = True) -> Json:
    """Decode the data of a frame.

    Args:
        schema: The schema that the frame names.
        frame: The key or the value.
        avro_json: Return Avro's own JSON encoding instead of the readable form.
        keep_field_names: Name Protobuf fields as the schema does, instead of in lowerCamelCase.

    Raises:
        ValueError: The data does not match the schema.
    """
    if isinstance(schema, AvroSchema):
        # Confluent's serializers write a top-level bytes value without its length.
        if schema.root.kind == "bytes":
            return format_bytes(schema.root, frame.data, avro_json)
        return AvroReader(frame.data, avro_json).read(schema.root)
    if schema.type == "JSON":
        return parse_stored(frame.data)
    from pykbroker.tools.registry.values.protobuf_data import decode_message  # noqa: PLC0415

    return decode_message(cast("ProtobufSchema", schema), frame, keep_field_names).value


class Serializer(NamedTuple):
    """Converts JSON text to a key or a value.

    Attributes:
        schema: Returns the schema to write with. It is called for each record.
        part: "key" or "value".
        message_type: The Protobuf message to write. By default it is the first one that accepts the value.
        is_confluent_form: Read Avro's own JSON encoding and write JSON without spaces, as Confluent's tools do.
        skips_conditions: Write although the schema has rules that validate records.
    """

    schema: Callable[[], RegisteredSchema]
    part: str = "value"
    message_type: str | None = None
    is_confluent_form: bool = False
    skips_conditions: bool = False

    def serialize(self, text: str | bytes) -> bytes:
        """Return the schema ID followed by the encoded value.

        Raises:
            ValueError: The value cannot be encoded with the schema, or the schema has rules. The message says why.
        """
        name = f"the {self.part}"
        try:
            value = parse_typed(text if isinstance(text, str) else text.decode())
        except ValueError as error:
            raise ValueError(f"{name} is not valid JSON: {error}") from None
        schema_id, schema, rules = self.schema()
        reject_rules(rules, f"the schema of {name}", self.skips_conditions)
        if self.message_type is not None and schema.type != "PROTOBUF":
            raise ValueError(f"a message type is given, but the schema of {name} is not Protobuf")
        return with_schema_id(schema_id, self._encode(schema, value, name))

    def _encode(self, schema: Schema, value: Json, name: str) -> bytes:
        if isinstance(schema, AvroSchema):
            writer = AvroWriter(JsonForm.AVRO_JSON if self.is_confluent_form else JsonForm.READABLE)
            encode = writer.encode_unprefixed if schema.root.kind == "bytes" else writer.encode
            return encode(schema.root, value, name)
        if schema.type == "JSON":
            validate_json(cast("JsonSchema", schema), value, name)
            # A key's bytes decide its partition, so it is written like Confluent's Java serializer writes it.
            separators = (",", ":") if self.is_confluent_form or self.part == "key" else None
            return to_json(value, ensure_ascii=False, separators=separators).encode(errors="backslashreplace")
        from pykbroker.tools.registry.values.protobuf_data import encode_message  # noqa: PLC0415

        return encode_message(cast("ProtobufSchema", schema), value, self.message_type, name)


class Payload(NamedTuple):
    """The end of a key or a value that follows all of its framing. `message_type` is the full name of a Protobuf message."""

    schema: Schema
    data: bytes
    message_type: str | None = None

    def has_unknown_fields(self) -> bool:
        """Return whether this is a Protobuf message with fields that its schema lacks, and so its JSON too."""
        if self.message_type is None:
            return False
        from pykbroker.tools.registry.values.protobuf_data import has_unknown_fields  # noqa: PLC0415

        return has_unknown_fields(cast("ProtobufSchema", self.schema), self.message_type, self.data)


def message_names(schema: Schema) -> list[str]:
    """Return the full names of the messages that a Protobuf schema declares. Other schemas have none."""
    if schema.type != "PROTOBUF":
        return []
    from pykbroker.tools.registry.values.protobuf_data import message_types  # noqa: PLC0415

    return [name for name, _ in message_types(cast("ProtobufSchema", schema))]


def find_payload(source: RegistryClient, part: str, data: bytes, headers: Headers, subject: str) -> Payload:
    """Raise ValueError if the data names no known schema, or is not a valid Protobuf message of it."""
    frame = parse_frame(part, data, headers)
    if frame is None:
        raise ValueError(f"the {part} names no schema")
    schema = source.by_id(frame.schema_id, subject)
    if schema.type != "PROTOBUF":
        return Payload(schema, frame.data)
    from pykbroker.tools.registry.values.protobuf_data import decode_message, new_message  # noqa: PLC0415

    protobuf_schema = cast("ProtobufSchema", schema)
    message = decode_message(protobuf_schema, frame, keep_field_names=True)
    return Payload(schema, message.data, new_message(protobuf_schema, message.indexes).DESCRIPTOR.full_name)


def reserialize(old: Payload, part: str, data: bytes, text: str, rules: tuple[WriteRule, ...]) -> bytes:
    """Return a key or a value with other content, but with the same schema, message type and framing.

    `old` is the payload of `data`.

    Raises:
        ValueError: As for `Serializer.serialize`.
    """
    framing = data[: len(data) - len(old.data)]

    # The original's framing replaces the ID and the message indexes that the serializer writes.
    serializer = Serializer(lambda: RegisteredSchema(0, old.schema, rules), part, old.message_type)
    payload = serializer.serialize(text)[ID_PREFIX_BYTES:]
    if old.message_type is not None:
        _, payload = read_indexes(payload)
    return framing + payload


def validate_json(schema: JsonSchema, value: Json, name: str) -> None:
    """Validate a value, comparing its numbers exactly.

    Raises:
        ValueError: The value does not match the schema.
    """
    from pykbroker.tools.registry.schemas.json_schema.schema import validation_error  # noqa: PLC0415

    if reason := validation_error(schema, map_floats(value, decimal_of)):
        raise ValueError(shorten(reason.replace("the value", name, 1)))
