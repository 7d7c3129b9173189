"""The schemas of a project's folder. They are parsed without a registry, so that an invalid one changes nothing."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.registry.schemas import InvalidSchema, Reference, Schema, parse
from pykbroker.tools.registry.values.client import Document, RegistryClient
from pykbroker.tools.registry.values.schema_files import SchemaFiles


class DeclaredSchema(NamedTuple):
    """A file and the subject under which it is registered. The references in `template` have no versions yet."""

    subject: str
    path: Path
    template: Document
    schema: Schema

    @property
    def imported_subjects(self) -> list[str]:
        return [reference["subject"] for reference in self.template.get("references", ())]

    def document(self, versions: Mapping[str, int]) -> Document:
        """Return the body of a request, given the version that each imported subject has in the registry."""
        references = [
            reference | {"version": versions[reference["subject"]]}
            for reference in self.template.get("references", ())
        ]
        return self.template | ({"references": references} if references else {})

    def register(self, registry: RegistryClient, versions: dict[str, int]) -> int:
        """Register the schema, add its version to those of the imported subjects, and return its ID. Raise CommandError."""
        document = self.document(versions)
        try:
            schema_id = registry.register(self.subject, document).id
            versions[self.subject] = registry.version_of(self.subject, document)
        except ValueError as error:
            raise CommandError(f"cannot register {self.subject}: {error}") from None
        return schema_id


def read_schemas(paths: Mapping[str, str]) -> dict[str, DeclaredSchema]:
    """Read the file of each subject. Return them by subject, each after the files that it imports. Raise StartError."""
    schemas: dict[str, DeclaredSchema] = {}

    def add(subject: str, path: Path, template: Document) -> int:
        if subject in schemas and schemas[subject].path != path:
            raise ValueError(f"{schemas[subject].path} already has the subject {subject}")
        references = [
            Reference(each["name"], schemas[each["subject"]].schema)
            for each in template.get("references", ())
        ]
        try:
            schema = parse(template.get("schemaType", "AVRO"), template["schema"], references)
        except InvalidSchema as error:
            raise ValueError(str(error)) from None
        schemas[subject] = DeclaredSchema(subject, path, template, schema)
        return 0

    for subject, path in paths.items():
        files = SchemaFiles(path, "the schema", missing_hint="add that file")
        try:
            add(subject, files.main, files.document(add))
        except ValueError as error:
            raise CommandError(f"{path}: {error}") from None
    return schemas
