"""Plans the registration of schemas.

The registry decides whether a new version is compatible. It cannot do so for a schema that imports another new one, so
that is compared here, with the versions that the subject's compatibility level selects.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

from pykbroker.base.text.words import join_first
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.project.plan import Plan
from pykbroker.tools.project.schemas import DeclaredSchema
from pykbroker.tools.registry.decisions.compatibility import LEVELS
from pykbroker.tools.registry.schemas import Incompatibility, Schema
from pykbroker.tools.registry.schemas.avro.schema import AvroSchema
from pykbroker.tools.registry.schemas.avro.types import AvroType, Record, Union, type_name
from pykbroker.tools.registry.values.client import (
    SCHEMA_NOT_FOUND,
    SUBJECT_NOT_FOUND,
    RegistryClient,
    SchemaUnavailable,
)

MAX_REASONS = 3


class SchemaPlanner:
    """Adds to a plan."""

    def __init__(self, plan: Plan, registry: RegistryClient) -> None:
        self._plan = plan
        self._registry = registry
        self._versions: dict[str, int] = {}  # of the folder's schemas that the registry has

    def add(self, schemas: Mapping[str, DeclaredSchema]) -> None:
        """Compare the schemas with the registry. Raise CommandError if it cannot be read."""
        for subject, declared in schemas.items():
            try:
                self._compare(declared)
            except SchemaUnavailable as error:
                raise CommandError(f"subject {subject}: {error}") from None

    def _compare(self, declared: DeclaredSchema) -> None:
        subject = declared.subject
        existing = self._existing_versions(subject)
        has_all_imports = all(each in self._versions for each in declared.imported_subjects)
        if existing and has_all_imports and (version := self._look_up(declared)) is not None:
            self._versions[subject] = version
            if version != existing[-1]:
                self._plan.notices.append(
                    f"{subject} has the folder's schema as version {version}, but its latest version is {existing[-1]}."
                )
            return

        if reasons := self._incompatibilities(declared, existing, has_all_imports):
            self._plan.add_problem(f"{subject} is incompatible: {join_first(reasons, MAX_REASONS)}")
        elif (mode := self._registry.mode(subject)) not in (None, "READWRITE"):
            self._plan.add_problem(f"{subject} cannot be registered, because its mode is {mode}")
        else:
            line = (
                f"~ schema {subject}: a new version after {existing[-1]}"
                if existing
                else f"+ schema {subject}"
            )
            self._plan.lines.append(line)
            self._plan.steps.append(partial(self._register, declared))

    def _existing_versions(self, subject: str) -> list[int]:
        try:
            return sorted(self._registry.versions(subject))
        except SchemaUnavailable as error:
            if error.error_code != SUBJECT_NOT_FOUND:
                raise
            return []

    def _look_up(self, declared: DeclaredSchema) -> int | None:
        try:
            return self._registry.version_of(declared.subject, declared.document(self._versions))
        except SchemaUnavailable as error:
            if error.error_code != SCHEMA_NOT_FOUND:
                raise
            return None

    def _incompatibilities(
        self, declared: DeclaredSchema, existing: list[int], has_all_imports: bool
    ) -> list[str]:
        if not existing:
            return []
        messages: list[str] = []
        if has_all_imports:
            messages = self._registry.incompatibilities(declared.subject, declared.document(self._versions))
            if not messages:
                return []
        # The registry's own messages locate a field only by its position.
        return [*dict.fromkeys(self._compare_locally(declared, existing))] or messages

    def _compare_locally(self, declared: DeclaredSchema, existing: list[int]) -> Iterator[str]:
        level = LEVELS.get(self._registry.compatibility(declared.subject) or "", LEVELS["BACKWARD"])
        new = declared.schema
        compared_versions = existing if level.is_transitive else existing[-1:]
        for version in compared_versions:
            old = self._registry.parse(self._registry.document_of_version(declared.subject, version))
            if level.new_reads_old:
                yield from (
                    explain(each, new, old, is_reader_new=True) for each in new.incompatibilities(old)
                )
            if level.old_reads_new:
                yield from (
                    explain(each, old, new, is_reader_new=False) for each in old.incompatibilities(new)
                )

    def _register(self, declared: DeclaredSchema) -> str:
        declared.register(self._registry, self._versions)
        return f"Registered {declared.subject} as version {self._versions[declared.subject]}."


def explain(found: Incompatibility, reader: Schema, writer: Schema, is_reader_new: bool) -> str:
    """Describe an incompatibility as a change from the old schema to the new one."""
    location = found.path
    if isinstance(reader, AvroSchema) and isinstance(writer, AvroSchema):
        names, reader_type, writer_type = follow_fields(found.path, reader.root, writer.root)
        location = ".".join(names) or "the schema"
        if writer_type is None and found.type == "READER_FIELD_MISSING_DEFAULT_VALUE":
            return f"{location} is {'added' if is_reader_new else 'removed'} without a default"
        if writer_type is not None and describe_type(reader_type) != describe_type(writer_type):
            old, new = (writer_type, reader_type) if is_reader_new else (reader_type, writer_type)
            return f"{location} changes from {describe_type(old)} to {describe_type(new)}"

    reader_name, writer_name = ("new", "old") if is_reader_new else ("old", "new")
    sentence = found.description.replace("{reader}", reader_name).replace("{writer}", writer_name)
    detail = f" ({found.detail})" if found.detail else ""
    return f"{location}: {sentence[:1].lower()}{sentence[1:]}{detail}"


def follow_fields(
    path: str, reader: AvroType, writer: AvroType | None
) -> tuple[list[str], AvroType, AvroType | None]:
    """Follow a path such as /fields/0/type through nested records. Return the names of the fields, and the last types."""
    names = []
    steps = path.split("/")[1:]
    while steps[:1] == ["fields"] and isinstance(reader, Record) and isinstance(writer, Record):
        field = reader.fields[int(steps[1])]
        names.append(field.name)
        reader = field.type
        writer = next(
            (each.type for each in writer.fields if each.name in (field.name, *field.aliases)), None
        )
        steps = steps[3:]
    return names, reader, writer


def describe_type(kind: AvroType) -> str:
    return f"[{', '.join(map(type_name, kind.branches))}]" if isinstance(kind, Union) else type_name(kind)
