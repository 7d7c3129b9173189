"""Encodes keys and values with their schemas, for `produce` and `load` with `encoded=True`."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence

from pykbroker.errors import StartError
from pykbroker.tools.client.record_files.schema_encoding import Encoders
from pykbroker.tools.registry.values.client import RegisteredSchema, RegistryClient
from pykbroker.tools.registry.values.schema_files import SchemaFiles
from pykbroker.tools.registry.values.serde import Serializer

SchemaPath = str | os.PathLike[str] | None


def encode_all(
    source: RegistryClient, topic: str, part: str, items: Sequence[object], path: SchemaPath
) -> list[bytes | None]:
    """Encode keys or values, as `part` says, with the schema in a file or else with the latest one. Raise ValueError."""
    __tracebackhide__ = True
    schema = find_schema(source, f"{topic}-{part}", path)
    serializer = Serializer(lambda: schema, part)
    return [None if item is None else serializer.serialize(json.dumps(item)) for item in items]


def file_encoders(
    source: RegistryClient, topic: str, encodes_values: bool, value_path: SchemaPath, key_path: SchemaPath
) -> Encoders:
    """Return the encoders for `load`. Keys have one if they have a schema. Raise ValueError."""
    __tracebackhide__ = True
    schemas = {}
    if encodes_values:
        schemas["value"] = find_schema(source, f"{topic}-value", value_path)
    if key_path is not None or source.has_subject(f"{topic}-key"):
        schemas["key"] = find_schema(source, f"{topic}-key", key_path)
    return lambda _topic, part: Serializer(lambda: schemas[part], part).serialize if part in schemas else None


def find_schema(source: RegistryClient, subject: str, path: SchemaPath) -> RegisteredSchema:
    __tracebackhide__ = True
    if path is None:
        return source.latest(subject)
    try:
        return source.register(
            subject, SchemaFiles(os.fspath(path), "the schema").register_dependencies(source)
        )
    except (ValueError, StartError) as error:
        raise ValueError(f"{path}: {error}") from None
