"""An Avro schema."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from pykbroker.tools.registry.schemas import java_json
from pykbroker.tools.registry.schemas.avro.compatibility import incompatibilities
from pykbroker.tools.registry.schemas.avro.parser import SchemaParser, quoted
from pykbroker.tools.registry.schemas.avro.types import AvroType, Named, Record
from pykbroker.tools.registry.schemas.avro.writer import SchemaWriter
from pykbroker.tools.registry.schemas.schema import (
    Incompatibility,
    InvalidSchema,
    Reference,
    Schema,
    transitive_references,
)


class AvroSchema(Schema):
    """A parsed Avro schema. `named` holds every named type that it or its references declare, by full name."""

    type = "AVRO"

    def __init__(
        self, text: str, references: Sequence[Reference], root: AvroType, named: dict[str, Named]
    ) -> None:
        super().__init__(text, references)
        self.root = root
        self.named = named

    @classmethod
    def parse(cls, text: str, references: Sequence[Reference], is_stored: bool) -> AvroSchema:
        known: dict[str, Named] = {}
        for schema, name in {schema: name for name, schema in references}.items():
            if not isinstance(schema, AvroSchema):
                raise InvalidSchema(f"the reference {quoted(name)} is not an Avro schema")
            known |= schema.named
        declaration = java_json.loads(text, allow_comments=True)
        if not is_stored:
            java_json.check_depth(declaration)
        parser = SchemaParser(known, is_stored)
        root = parser.parse(declaration)
        canonical = SchemaWriter(referenced_roots(references), is_normalized=False).to_json(root)
        if not is_stored:
            # Forward references make the canonical form deeper than the text that the client sent.
            java_json.check_depth(canonical)
        return cls(java_json.dumps(canonical), references, root, parser.named)

    @property
    def normalized(self) -> str:
        writer = SchemaWriter(referenced_roots(self.references), is_normalized=True)
        return java_json.dumps(writer.to_json(self.root))

    @property
    def resolved_text(self) -> str:
        return java_json.dumps(SchemaWriter((), is_normalized=False).to_json(self.root))

    @property
    def identity(self) -> str:
        """The resolved schema with sorted keys: Java's `Schema.equals` ignores the order of properties."""
        resolved = SchemaWriter((), is_normalized=False).to_json(self.root)
        return java_json.dumps(java_json.sort_keys(resolved))

    def equivalent_texts(self, *, normalize: bool, for_lookup: bool) -> Collection[str]:
        return java_json.legacy_texts(self.identity)

    @property
    def field_names(self) -> Collection[str]:
        return {field.name for field in self.root.fields} if isinstance(self.root, Record) else ()

    def _incompatibilities(self, writer: Schema) -> list[Incompatibility]:
        assert isinstance(writer, AvroSchema)
        return incompatibilities(self.root, writer.root)


def referenced_roots(references: Iterable[Reference]) -> set[str]:
    """Return the full names of the referenced schemas' root types. Confluent writes their nested types out again."""
    schemas = (reference.schema for reference in transitive_references(references))
    return {
        schema.root.name.full
        for schema in schemas
        if isinstance(schema, AvroSchema) and isinstance(schema.root, Named)
    }
