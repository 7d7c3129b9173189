"""The write operations that clients can request. Subject names are normalized.

A `scope` is a subject, a context, or None for the global scope.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from pykbroker.tools.registry.fields import Document
from pykbroker.tools.registry.records import AVRO, Reference, StoreRecord

LATEST = -1
"""The version number that stands for a subject's latest version."""


class Decision(NamedTuple):
    """The records to write, and the result for the client once they have been applied."""

    changes: tuple[StoreRecord, ...]
    result: Any


class SchemaRequest(NamedTuple):
    """A schema as a client sends it. A `version` of 0 and an `id` of -1 let the registry choose."""

    text: str
    type: str = AVRO
    references: tuple[Reference, ...] = ()
    metadata: Document | None = None
    rule_set: Document | None = None
    version: int = 0
    id: int = -1


class Register(NamedTuple):
    """Register a schema. `force` skips the compatibility check."""

    subject: str
    request: SchemaRequest
    normalize: bool = False
    force: bool = False


class DeleteVersion(NamedTuple):
    """Soft-delete a version, or hard-delete a soft-deleted one if `permanent` is set."""

    subject: str
    version: int
    permanent: bool = False


class DeleteSubject(NamedTuple):
    subject: str
    permanent: bool = False


class UpdateConfig(NamedTuple):
    """Set the given config fields and keep the others. A value of None removes a field."""

    scope: str | None
    fields: Document


class DeleteConfig(NamedTuple):
    scope: str | None


class SetMode(NamedTuple):
    """Set a mode, or remove it if `mode` is None. `force` allows IMPORT although the scope has schemas."""

    scope: str | None
    mode: str | None
    force: bool = False


class DeleteMode(NamedTuple):
    """Remove a mode. For a context, `recursive` also removes the modes of its subjects."""

    scope: str | None
    recursive: bool = False


class DeleteContext(NamedTuple):
    context: str


Command = (
    Register
    | DeleteVersion
    | DeleteSubject
    | UpdateConfig
    | DeleteConfig
    | SetMode
    | DeleteMode
    | DeleteContext
)
