"""The options of `produce` and `import` that choose the schemas of keys and values."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from pykbroker.cli.common.decoded_records import REGISTRY_VARIABLE, registry_client, schema_registry
from pykbroker.cli.common.options import Options, flag, option
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.record_files.schema_encoding import Encode, Encoders, MissingSchema
from pykbroker.tools.registry.values.schema_files import SchemaFiles
from pykbroker.tools.registry.values.serde import Serializer

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient


class SchemaOptions(Options):
    registry: str | None = schema_registry(
        "Write JSON values with the latest schema of the subject TOPIC-value, and keys with that of TOPIC-key if it exists."
    )
    value_schema: str | None = option(
        "FILE", "Register and use this schema: .avsc for Avro, .json for JSON Schema, .proto for Protobuf."
    )
    key_schema: str | None = option("FILE", "The same for keys.")
    schema_path: tuple[str, ...] = option(
        "DIR", "Also search here for files that a schema refers to; may be repeated."
    )
    value_message: str | None = option("NAME", "The Protobuf message of the values. [the first that fits]")
    key_message: str | None = option("NAME", "The same for keys.")
    plain_key: bool = flag("Write keys as text, even if the subject TOPIC-key exists.")
    skip_conditions: bool = flag("Write although a schema has CONDITION rules, which pykbroker cannot check.")

    def are_on_command_line(self) -> bool:
        """Return whether any of these options was given. The environment variable alone does not count."""
        context = click.get_current_context()
        return any(context.get_parameter_source(name) is ParameterSource.COMMANDLINE for name in vars(self))

    def serializers(self, topic: str, has_keys: bool) -> tuple[Encode | None, Encode | None]:
        """Register the given schemas. Return the serializers of keys and values, or None for plain text."""
        given = [
            f"--{name.replace('_', '-')}"
            for name, value in vars(self).items()
            if value and name != "plain_key"
        ]
        source = registry_client(self.registry)
        if source is None:
            if given:
                raise CommandError(f"{given[0]} needs --schema-registry URL or {REGISTRY_VARIABLE}", 2)
            return None, None
        key_options = [name for name in given if name.startswith("--key-")]
        if key_options and (self.plain_key or not has_keys):
            raise CommandError(f"{key_options[0]} needs --key or --key-separator, and no --plain-key", 2)
        try:
            uses_key_schema = (
                has_keys and not self.plain_key and (key_options or source.has_subject(f"{topic}-key"))
            )
        except ValueError as error:
            raise CommandError(str(error)) from None
        keys = (
            self._serializer(source, topic, "key", self.key_schema, self.key_message)
            if uses_key_schema
            else None
        )
        return keys, self._serializer(source, topic, "value", self.value_schema, self.value_message)

    def encoders(self, topic: str) -> Encoders | None:
        """Like `serializers`, for a file that may also have bytes. Its values need no subject if its keys have one."""
        keys, values = self.serializers(topic, has_keys=True)
        source = registry_client(self.registry)
        if source is None:
            return None
        try:
            has_value_schema = source.has_subject(f"{topic}-value")
        except ValueError as error:
            raise CommandError(str(error)) from None

        by_part = {"key": keys, "value": values}
        problem = f"{source.name} has no subject {topic}-value"
        if not has_value_schema and keys is None:
            fix = "give --value-schema FILE, or omit --schema-registry to write the text"
            by_part["value"] = MissingSchema(f"{problem}; {fix}")
        elif not has_value_schema:
            print_notice(f"{problem}, so only the keys are encoded.")
            by_part["value"] = None
        return lambda _topic, part: by_part[part]

    def _serializer(
        self, source: RegistryClient, topic: str, part: str, path: str | None, message_type: str | None
    ) -> Encode:
        subject, name = f"{topic}-{part}", f"--{part}-schema"
        serializer = partial(
            Serializer, part=part, message_type=message_type, skips_conditions=self.skip_conditions
        )
        if path is None:
            return serializer(partial(source.latest, subject)).serialize
        try:
            schema = source.register(
                subject, SchemaFiles(path, name, self.schema_path).register_dependencies(source)
            )
        except ValueError as error:
            raise CommandError(f"{name} {path}: {error}") from None
        return serializer(lambda: schema).serialize
