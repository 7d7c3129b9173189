"""A JSON Schema of draft 4, 6, 7, 2019-09 or 2020-12."""

from __future__ import annotations

from collections.abc import Collection, Sequence

import jsonschema_rs as rs

from pykbroker.tools.registry.schemas import java_json
from pykbroker.tools.registry.schemas.json_schema.compatibility import incompatibilities
from pykbroker.tools.registry.schemas.json_schema.constraints import ConstraintBuilder
from pykbroker.tools.registry.schemas.json_schema.keywords import Json, is_schema
from pykbroker.tools.registry.schemas.json_schema.resolver import Resolver, declared_id, join_uri
from pykbroker.tools.registry.schemas.json_schema.validation import quoted, validate
from pykbroker.tools.registry.schemas.json_schema.validators import (
    TRANSLATED_OPTIONS,
    VALUE_OPTIONS,
    Bundle,
    compile_schema,
    compile_unchecked,
)
from pykbroker.tools.registry.schemas.schema import (
    Incompatibility,
    InvalidSchema,
    Reference,
    Schema,
    transitive_references,
)


class JsonSchema(Schema):
    """A parsed JSON Schema. `node` is its JSON document, and `documents` are those of its transitive references."""

    type = "JSON"

    def __init__(self, text: str, references: Sequence[Reference], node: Json) -> None:
        super().__init__(text, references)
        self.node = node
        self.documents: list[tuple[str, Json]] = []
        for name, schema in transitive_references(references):
            if not isinstance(schema, JsonSchema):
                raise InvalidSchema(f"the reference {quoted(name)} is not a JSON Schema")
            self.documents.append((name, schema.node))
        # In Python 3.11, cached_property has one lock for all instances, so one large schema would block the others.
        self._resolver: Resolver | None = None

    @classmethod
    def parse(cls, text: str, references: Sequence[Reference], is_stored: bool) -> JsonSchema:
        node = java_json.loads(text, is_json_schema=True)
        schema = cls(java_json.dumps(node), references, node)
        if not is_stored:
            if not is_schema(node):
                raise InvalidSchema("a JSON Schema must be an object, true or false")
            java_json.check_depth(node)
            validate(schema.resolver)
        return schema

    @property
    def resolver(self) -> Resolver:
        if self._resolver is None:
            self._resolver = Resolver(self.node, self.documents)
        return self._resolver

    @property
    def normalized(self) -> str:
        return java_json.dumps(java_json.sort_keys(self.node))

    def equivalent_texts(self, *, normalize: bool, for_lookup: bool) -> Collection[str]:
        return java_json.legacy_texts(self.normalized if normalize else self.text)

    @property
    def field_names(self) -> Collection[str]:
        properties = self.node.get("properties") if isinstance(self.node, dict) else None
        return properties if isinstance(properties, dict) else ()

    def _incompatibilities(self, writer: Schema, is_lenient: bool = False) -> list[Incompatibility]:
        assert isinstance(writer, JsonSchema)
        # A builder creates constraints on demand and is not thread-safe, so each comparison has its own.
        reader_root, writer_root = (ConstraintBuilder(each.resolver).of(each.node) for each in (self, writer))
        return incompatibilities(reader_root, writer_root, is_lenient)

    def _lenient_incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        return self._incompatibilities(writer, is_lenient=True)


def validation_error(schema: JsonSchema, value: Json) -> str:
    """Return why a value does not conform to the schema, or an empty string if it does."""
    try:
        validator = validator_for(schema)
    except ValueError as error:
        return f"the schema cannot be used to validate values: {getattr(error, 'message', error)}"
    try:
        validator.validate(value)
    except rs.ValidationError as error:
        path = "".join(f"[{step!r}]" for step in error.instance_path)
        return f"the value{path}: {error.message}"
    return ""


def validator_for(schema: JsonSchema) -> rs.Validator:
    """Compile the schema as it is, or else a repaired copy. Raise ValueError if both fail."""
    draft = schema.resolver.draft
    base = join_uri("", declared_id(schema.node, draft))
    documents = {join_uri(base, name): node for name, node in reversed(schema.documents)}
    try:
        return compile_schema(schema.node, documents.items(), draft, VALUE_OPTIONS)
    except ValueError:
        return compile_unchecked(Bundle(schema.resolver).document(), draft, TRANSLATED_OPTIONS)
