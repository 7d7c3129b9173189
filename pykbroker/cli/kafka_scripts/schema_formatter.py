"""The formatter of Confluent's console consumers, which prints keys and values as JSON with the schemas of a registry."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pykbroker.cli.kafka_scripts.console_formatter import DEFAULT_PROPERTIES, MessageFormatter
from pykbroker.cli.kafka_scripts.schema_properties import CLIENT_DEFAULTS, registry_client
from pykbroker.cli.kafka_scripts.script import parse_bool_property
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.registry.values.exact_json import to_json
from pykbroker.tools.registry.values.framing import parse_frame
from pykbroker.tools.registry.values.serde import decode

if TYPE_CHECKING:
    from pykbroker.tools.client.record_receiver import ConsumedRecord

SCHEMA_FORMATTERS = "AvroMessageFormatter", "JsonSchemaMessageFormatter", "ProtobufMessageFormatter"
SCHEMA_DESERIALIZERS = "KafkaAvroDeserializer", "KafkaJsonSchemaDeserializer", "KafkaProtobufDeserializer"
FORMATTER_DEFAULTS = {
    **DEFAULT_PROPERTIES,
    **CLIENT_DEFAULTS,
    "preserve.json.field.name": "false",
    "print.schema.ids": "false",
    "schema.id.separator": "\t",
}


class SchemaFormatter(MessageFormatter):
    """Decodes keys and values with their schemas, unless the properties name another deserializer for them."""

    def __init__(self, properties: Mapping[str, str], to_terminal: bool) -> None:
        self._uses_schema = {
            part: properties[f"{part}.deserializer"].rpartition(".")[2] in ("", *SCHEMA_DESERIALIZERS)
            for part in ("key", "value")
        }
        plain = {f"{part}.deserializer": "" for part, uses_schema in self._uses_schema.items() if uses_schema}
        super().__init__({**properties, **plain}, to_terminal)
        self.registry = registry_client(properties)
        self._keep_field_names, self._prints_ids = (
            parse_bool_property(name, properties[name])
            for name in ("preserve.json.field.name", "print.schema.ids")
        )
        self._id_separator = properties["schema.id.separator"].encode()

    def _key_text(self, record: ConsumedRecord) -> bytes:
        return (
            self._json("key", record.key, record) if self._uses_schema["key"] else super()._key_text(record)
        )

    def _value_text(self, record: ConsumedRecord) -> bytes:
        return (
            self._json("value", record.value, record)
            if self._uses_schema["value"]
            else super()._value_text(record)
        )

    def _json(self, part: str, data: bytes | None, record: ConsumedRecord) -> bytes:
        text = schema_id = self._null
        if data is not None:
            try:
                frame = parse_frame(part, data, record.headers)
                if frame is None:
                    hint = f"for text, add --property {part}.deserializer=StringDeserializer"
                    raise ValueError(f"it names no schema (unknown magic byte); {hint}")
                schema = self.registry.by_id(frame.schema_id, f"{record.topic}-{part}")
                value = decode(schema, frame, avro_json=True, keep_field_names=self._keep_field_names)
            except ValueError as error:
                where = f"{record.topic}-{record.partition} at offset {record.offset}"
                raise CommandError(f"cannot decode the {part} of {where}: {error}") from None
            line = to_json(value, ensure_ascii=False, separators=(",", ":"))
            text, schema_id = (
                self._text(bytes, line.encode(errors="backslashreplace")),
                str(frame.schema_id).encode(),
            )
        return text + self._id_separator + schema_id if self._prints_ids else text
