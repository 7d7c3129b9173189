"""Parse and compare Avro, JSON Schema and Protobuf schemas. This package does no I/O and never fetches a reference.

The library for a schema type is imported with the first schema of that type. Parsing or comparing a schema of the maximum
size can take seconds, so an event loop must do both in a worker thread.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pykbroker.base.installation.install_commands import extra_install_command
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.schemas.schema import Incompatibility, InvalidSchema, Reference, Schema

__all__ = ["TYPES", "Incompatibility", "InvalidSchema", "Reference", "Schema", "parse"]

TYPES = ("AVRO", "JSON", "PROTOBUF")
MAX_LENGTH = 1024 * 1024
"""The length limit of a new schema. By default, a topic accepts no larger record."""
MAX_STORED_LENGTH = 4 * MAX_LENGTH
"""The length limit of a stored schema, whose canonical text can be longer than the text that the client sent."""


def parse(
    schema_type: str, text: str, references: Sequence[Reference] = (), is_stored: bool = False
) -> Schema:
    """Parse a schema.

    Args:
        references: The resolved references, in the order of the request.
        is_stored: Skip the validation that only a new schema must pass, such as that of Avro defaults. This is for
            schemas that are already in a registry or are being imported.

    Raises:
        InvalidSchema
    """
    limit = MAX_STORED_LENGTH if is_stored else MAX_LENGTH
    if len(text) > limit:
        raise InvalidSchema(f"the schema has {len(text)} characters; the limit is {limit}")
    try:
        return parser_for(schema_type)(text, references, is_stored)
    except RecursionError:
        raise InvalidSchema("the schema is nested too deeply") from None
    except UnicodeEncodeError:
        raise InvalidSchema("the schema contains an unpaired surrogate, such as \\ud800") from None


def parser_for(schema_type: str) -> Callable[[str, Sequence[Reference], bool], Schema]:
    """Import the parser for a schema type. Raise InvalidSchema if the type is unknown or its library is missing."""
    try:
        match schema_type:
            case "AVRO":
                return AvroSchema.parse
            case "JSON":
                from pykbroker.tools.registry.schemas.json_schema.schema import JsonSchema  # noqa: PLC0415

                return JsonSchema.parse
            case "PROTOBUF":
                from pykbroker.tools.registry.schemas.protobuf.schema import ProtobufSchema  # noqa: PLC0415

                return ProtobufSchema.parse
    except ImportError as error:
        cause = f"schemas of the type {schema_type} need {error.name}, which is not installed"
        raise InvalidSchema(f"{cause}; run `{extra_install_command('registry')}`") from None
    raise InvalidSchema(f"unknown schema type {schema_type!r:.100}; use one of {', '.join(TYPES)}")
