"""Parse schemas together with the schemas that they refer to."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache

from pykbroker.tools.registry import schemas
from pykbroker.tools.registry.decisions.commands import LATEST
from pykbroker.tools.registry.decisions.request_cache import reserve_large_slot
from pykbroker.tools.registry.errors import invalid_schema
from pykbroker.tools.registry.names import qualify_with_parent
from pykbroker.tools.registry.records import Key, Reference, Version
from pykbroker.tools.registry.schemas import InvalidSchema, Schema
from pykbroker.tools.registry.subjects import Subjects

CACHE_SIZE = 500
MAX_CACHED_LENGTH = 16 * 1024
"""In characters, references included. Only small schemas are cached, so that clients cannot fill the memory."""
LARGE_LENGTH = 100_000
MAX_REFERENCED_LENGTH = 8 * 1024 * 1024
"""The limit for the total length of the schemas that one schema refers to."""

parse_cached = lru_cache(CACHE_SIZE)(schemas.parse)


@contextmanager
def invalid_schema_errors(schema_type: str) -> Iterator[None]:
    """Report a schema's failure as error 42201. A stored or imported schema can fail late, when it is first used."""
    try:
        yield
    except (InvalidSchema, RecursionError) as error:
        reason = (
            error if isinstance(error, InvalidSchema) else "it is nested too deeply, or its references are"
        )
        raise invalid_schema(f"Invalid schema of type {schema_type:.100}, details: {reason}") from None


def referenced_version(
    subjects: Subjects, referrer: str, reference: Reference, include_deleted: bool = True
) -> Version:
    """Return the version that a reference of the subject `referrer` names, or raise RegistryError."""
    name = qualify_with_parent(referrer, reference.subject)
    if reference.version == LATEST:
        version = subjects.latest(name)
    else:
        version = subjects.version(name, reference.version, include_deleted)
    if version is None:
        raise invalid_schema(
            f'No schema reference found for subject "{name}" and version {reference.version}'
        )
    return version


def load(subjects: Subjects, version: Version, is_stored: bool = True) -> Schema:
    """Parse a version with its references, or raise RegistryError. See `schemas.parse` for `is_stored`."""
    with invalid_schema_errors(version.type):
        return SchemaLoader(subjects).load(version, is_stored)


class SchemaLoader:
    """Load one schema. Each of its transitive references is parsed once, however many schemas refer to it."""

    def __init__(self, subjects: Subjects) -> None:
        self._subjects = subjects
        self._loaded: dict[Key, Schema | None] = {}
        self._length = 0

    def load(self, version: Version, is_stored: bool) -> Schema:
        self._length += len(version.text)
        if self._length > MAX_REFERENCED_LENGTH:
            raise InvalidSchema(f"with its references, it has more than {MAX_REFERENCED_LENGTH} characters")
        if self._length > LARGE_LENGTH:
            reserve_large_slot()
        references = tuple([self._resolve(version.subject, reference) for reference in version.references])
        return parse(version.type, version.text, references, is_stored)

    def _resolve(self, referrer: str, reference: Reference) -> schemas.Reference:
        target = referenced_version(self._subjects, referrer, reference)
        if target.key not in self._loaded:
            self._loaded[target.key] = None  # In progress.
            self._loaded[target.key] = self.load(target, is_stored=True)
        schema = self._loaded[target.key]
        if schema is None:
            raise InvalidSchema(f"its references form a cycle through subject {target.subject}")
        return schemas.Reference(reference.name, schema)


def parse(schema_type: str, text: str, references: Sequence[schemas.Reference], is_stored: bool) -> Schema:
    length = len(text) + sum(len(name) + schema.total_length for name, schema in references)
    parser = parse_cached if length <= MAX_CACHED_LENGTH else schemas.parse
    return parser(schema_type, text, references, is_stored)
