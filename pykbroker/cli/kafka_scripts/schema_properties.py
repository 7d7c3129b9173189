"""The properties of Confluent's console producers and consumers: the registry's client, and the schemas to write with."""

from __future__ import annotations

import json
import struct
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import quote

from pykbroker.base.text.files import read_text
from pykbroker.cli.kafka_scripts.script import parse_bool_property
from pykbroker.tools.client.connection import tls_context
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.schemas.avro.types import Named
from pykbroker.tools.registry.values.client import Document, RegistryClient, schema_document
from pykbroker.tools.registry.values.serde import Serializer

if TYPE_CHECKING:
    from pykbroker.tools.registry.schemas import Schema

Properties = Mapping[str, str | None]
Serialize = Callable[[bytes], bytes]

PREFIX = "schema.registry."
TLS_NAMES = (
    *(
        f"ssl.{store}.{name}"
        for store in ("truststore", "keystore")
        for name in ("location", "password", "type")
    ),
    "ssl.key.password",
    "ssl.endpoint.identification.algorithm",
)
CLIENT_DEFAULTS = {
    "schema.registry.url": "http://localhost:8081",
    "basic.auth.credentials.source": "",
    "basic.auth.user.info": "",
    "schema.registry.basic.auth.user.info": "",
    "bearer.auth.credentials.source": "",
    "bearer.auth.token": "",
    "avro.use.logical.type.converters": "false",  # This affects only Java objects, not the bytes.
    **{PREFIX + name: "" for name in TLS_NAMES},
    "schema.registry.ssl.endpoint.identification.algorithm": "https",
}
READER_DEFAULTS = {
    **CLIENT_DEFAULTS,
    **{
        f"{part}.{name}": ""
        for part in ("key", "value")
        for name in (
            "schema",
            "schema.file",
            "schema.id",
            "schema.full.name",
            "refs",
            "subject.name.strategy",
        )
    },
    "key.serializer": "",
    "auto.register": "",
    "auto.register.schemas": "true",
    "use.latest.version": "false",
    # With use.latest.version, lines are parsed with the latest schema itself.
    "latest.compatibility.strict": "true",
    "normalize.schemas": "false",
}
SCHEMA_READERS = {
    "AvroMessageReader": "AVRO",
    "JsonSchemaMessageReader": "JSON",
    "ProtobufMessageReader": "PROTOBUF",
}
INTEGER_SERIALIZERS = {"ShortSerializer": ">h", "IntegerSerializer": ">i", "LongSerializer": ">q"}
SUBJECT_FORMATS = {
    "TopicNameStrategy": "{topic}-{part}",
    "RecordNameStrategy": "{record}",
    "TopicRecordNameStrategy": "{topic}-{record}",
}


def registry_client(properties: Properties) -> RegistryClient:
    """Create the client that CLIENT_DEFAULTS and the user's properties describe."""
    url = (properties["schema.registry.url"] or "").split(",")[0]
    if (
        credentials := properties["basic.auth.user.info"]
        or properties["schema.registry.basic.auth.user.info"]
    ):
        scheme, _, rest = url.rpartition("://")
        user, _, password = credentials.partition(":")
        url = f"{scheme or 'http'}://{quote(user, safe='')}:{quote(password, safe='')}@{rest}"
    tls = {name: properties[PREFIX + name] or "" for name in TLS_NAMES}
    tls = {name: value for name, value in tls.items() if value or name.endswith("algorithm")}
    context = tls_context(ClientSettings(tls)) if url.lower().startswith("https:") else None
    try:
        return RegistryClient(url, context, token=properties["bearer.auth.token"] or "")
    except ValueError as error:
        raise CommandError(f"schema.registry.url: {error}", 2) from None


def line_serializers(properties: Properties, schema_type: str, topic: str) -> tuple[Serialize, Serialize]:
    """Return the serializers of keys and values. This registers their schemas unless auto.register.schemas is false."""
    source = registry_client(properties)
    if properties["key.serializer"] or not parse_bool_property("parse.key", properties["parse.key"]):
        keys = plain_serializer(properties["key.serializer"] or "StringSerializer")
    else:
        keys = schema_serializer(source, properties, schema_type, topic, "key")
    return keys, schema_serializer(source, properties, schema_type, topic, "value")


def plain_serializer(java_class: str) -> Serialize:
    name = java_class.rpartition(".")[2]
    if name == "StringSerializer":
        return bytes
    if name not in INTEGER_SERIALIZERS:
        raise CommandError(
            f"key.serializer={java_class}: use StringSerializer, {', '.join(INTEGER_SERIALIZERS)}", 2
        )

    def serialize(text: bytes) -> bytes:
        try:
            return struct.pack(INTEGER_SERIALIZERS[name], int(text))
        except (ValueError, struct.error):
            raise ValueError(f"the key {text[:60].decode(errors='replace')!r} does not fit {name}") from None

    return serialize


def schema_serializer(
    source: RegistryClient, properties: Properties, schema_type: str, topic: str, part: str
) -> Serialize:
    register_name = "auto.register" if properties["auto.register"] else "auto.register.schemas"
    registers, uses_latest, normalize = (
        parse_bool_property(name, properties[name])
        for name in (register_name, "use.latest.version", "normalize.schemas")
    )
    message_type = properties[f"{part}.schema.full.name"] or None
    try:
        document = given_schema(source, properties, schema_type, part)
        if document is None and not uses_latest:
            raise CommandError(
                f"give the {part} schema in {part}.schema, {part}.schema.file or {part}.schema.id", 2
            )
        subject = subject_name(properties, topic, part, partial(record_name, source, document, message_type))
        if document is None or (uses_latest and not registers):
            schema = source.latest(subject)
        else:
            schema = (source.register if registers else source.look_up)(subject, document, normalize)
        if schema.schema.type == "PROTOBUF":
            message_type = message_type or type_name(schema.schema)
    except ValueError as error:
        raise CommandError(f"the {part} schema: {error}") from None
    return Serializer(lambda: schema, part, message_type, is_confluent_form=True).serialize


def given_schema(
    source: RegistryClient, properties: Properties, schema_type: str, part: str
) -> Document | None:
    """Return the schema that the properties give by ID, as text or as a file."""
    if schema_id := properties[f"{part}.schema.id"]:
        if not schema_id.strip().isdecimal():
            raise ValueError(f"{part}.schema.id={schema_id} is not a number")
        stored = source.document_by_id(int(schema_id))
        fields = "schema", "schemaType", "references", "metadata", "ruleSet"
        return {name: stored[name] for name in fields if stored.get(name)}
    text, path = properties[f"{part}.schema"], properties[f"{part}.schema.file"]
    if not text and path:
        text = read_text(path, f"{part}.schema.file")
    try:
        references = json.loads(properties[f"{part}.refs"] or "[]")
    except ValueError:
        raise ValueError(
            f'{part}.refs must be JSON: [{{"name": ..., "subject": ..., "version": 1}}]'
        ) from None
    return schema_document(schema_type, text, references) if text else None


def subject_name(properties: Properties, topic: str, part: str, record: Callable[[], str]) -> str:
    """Apply the subject name strategy. `record` returns the name of the schema's type."""
    strategy = properties[f"{part}.subject.name.strategy"] or "TopicNameStrategy"
    pattern = SUBJECT_FORMATS.get(strategy.rpartition(".")[2])
    if pattern is None:
        raise ValueError(f"{part}.subject.name.strategy must be one of {', '.join(SUBJECT_FORMATS)}")
    return pattern.format(topic=topic, part=part, record=record() if "{record}" in pattern else "")


def record_name(source: RegistryClient, document: Document | None, message_type: str | None) -> str:
    """Return the name for the record name strategies."""
    name = message_type or (None if document is None else type_name(source.parse(document)))
    if name is None:
        raise ValueError("this subject name strategy needs a schema with a record name, a message or a title")
    return name


def type_name(schema: Schema) -> str | None:
    """Return the name of an Avro record, the title of a JSON Schema, or the first Protobuf message."""
    if isinstance(schema, AvroSchema):
        return schema.root.name.full if isinstance(schema.root, Named) else None
    if schema.type == "JSON":
        node = json.loads(schema.text)
        return str(node["title"]) if isinstance(node, dict) and "title" in node else None
    from pykbroker.tools.registry.values.protobuf_data import message_types  # noqa: PLC0415

    return next((name for name, _ in message_types(schema)), None)  # type: ignore[arg-type]
