"""Register a schema as a new version of a subject, or return the version that already has it."""

from __future__ import annotations

from pykbroker.tools.registry.contracts import merge_metadata, property_of
from pykbroker.tools.registry.decisions.commands import LATEST, Decision, Register, SchemaRequest
from pykbroker.tools.registry.decisions.compatibility import check_compatibility
from pykbroker.tools.registry.decisions.lookup import (
    CONFLUENT_VERSION,
    IMPORT_MODES,
    find_any,
    id_of,
    prepare,
    with_inherited,
)
from pykbroker.tools.registry.errors import incompatible_schema, invalid_schema, not_permitted
from pykbroker.tools.registry.fields import MAX_INT, Document
from pykbroker.tools.registry.names import DEFAULT_CONTEXT, context_of
from pykbroker.tools.registry.records import CONTEXT, TENANT, Key, StoreRecord, Version
from pykbroker.tools.registry.subjects import Subjects

READ_ONLY_MODES = ("READONLY", "READONLY_OVERRIDE")


def require_writable(subjects: Subjects, scope: str | None) -> None:
    if subjects.effective_mode(scope) in READ_ONLY_MODES:
        context = "" if scope is None else context_of(scope)
        raise not_permitted(f"Subject {scope} in context {context} is in read-only mode")


def already_registered(subjects: Subjects, command: Register) -> Version | None:
    """Return the version that makes this registration a repetition, if there is one.

    A repetition succeeds in every mode and needs no leader (Confluent's registerOrForward). A request with an ID repeats
    only a version with that ID. A request for version -1 repeats only the latest version, and a request for another
    number only that version.
    """
    subject, request, normalize, _ = command
    latest = subjects.latest(subject)
    if latest is None:
        return None
    only = None
    if request.version != 0:
        only = latest if request.version == LATEST else subjects.version(subject, request.version)
        if only is None or (request.version > 0 and request.id < 0):
            return None
    requests = [request]
    if subjects.effective_mode(subject) not in IMPORT_MODES:
        config = subjects.effective_config(subject)
        completed = with_inherited(config, with_latest_schema(request, latest), latest)
        must_complete = (
            any(name.startswith(("default", "override")) for name in config) or not request.text.strip()
        )
        requests = [completed] if must_complete or completed == request else [request, completed]
    if not requests[0].text.strip():
        return None
    found = find_any(subjects, subject, requests, normalize, only=only)
    return found if found is not None and (request.id < 0 or request.id == found.id) else None


def register(subjects: Subjects, command: Register) -> Decision:
    """Decide a registration. The result is the new or existing Version."""
    existing = already_registered(subjects, command)
    if existing is not None:
        return Decision((), existing)
    subject, request, normalize, force = command
    check_mode(subjects, subject, request)
    is_import = subjects.effective_mode(subject) in IMPORT_MODES
    history = subjects.versions(subject, include_deleted=True)
    earlier = [version for version in history if not version.is_deleted]
    number = history[-1].version + 1 if history else 1
    if not is_import:
        request = completed_request(subjects.effective_config(subject), request, earlier, number)
    as_new = request.id < 0 and bool(subjects.setting(subject, "validateNewSchemas"))
    candidate = prepare(subjects, subject, request, normalize, as_new=as_new)
    if not is_import and not force and (reasons := check_compatibility(subjects, candidate, earlier)):
        raise incompatible_schema(subject, f"[{', '.join(reasons)}]")
    if request.version > 0 and request.version != number and not is_import:
        raise invalid_schema("Version is not one more than previous version")
    new = candidate.version._replace(
        version=request.version if request.version > 0 else number,
        id=assign_id(subjects, candidate.version, request.id),
        md5=candidate.version.digest,
    )
    if max(new.id, new.version) > MAX_INT:
        raise not_permitted(
            f"The next schema ID or version number for subject {subject} would exceed {MAX_INT}"
        )
    # A soft-deleted schema that is registered again gets a new version number, and the old version is removed.
    tombstones = [
        StoreRecord(version.key, None)
        for version in history
        if version.is_deleted and version.id == new.id and version.version < new.version
        if not subjects.referrers(subject, version.version, include_deleted=True)
    ]
    return Decision((*create_context(subjects, subject), *tombstones, new.to_record()), new)


def check_mode(subjects: Subjects, subject: str, request: SchemaRequest) -> None:
    require_writable(subjects, subject)
    mode = subjects.effective_mode(subject)
    prefix = f"Subject {subject} in context {context_of(subject)}"
    if request.id >= 0 and mode not in IMPORT_MODES:
        raise not_permitted(f"{prefix} is not in import mode")
    if request.id < 0 and mode != "READWRITE":
        raise not_permitted(f"{prefix} is not in read-write mode")


def with_latest_schema(request: SchemaRequest, latest: Version | None) -> SchemaRequest:
    """Give a request without a schema that of the latest version. Clients use this to change only metadata or rules."""
    if latest is None or request.text.strip():
        return request
    return request._replace(text=latest.text, type=latest.type, references=latest.references)


def completed_request(
    config: Document, request: SchemaRequest, earlier: list[Version], number: int
) -> SchemaRequest:
    """Fill in what the client omitted. `number` is the version number that the schema will get."""
    latest = earlier[-1] if earlier else None
    request = with_inherited(config, with_latest_schema(request, latest), latest)
    if request.version == 0 and property_of(request.metadata, CONFLUENT_VERSION) is None:
        return request
    return request._replace(
        metadata=merge_metadata(request.metadata, {"properties": {CONFLUENT_VERSION: str(number)}})
    )


def create_context(subjects: Subjects, subject: str) -> list[StoreRecord]:
    context = context_of(subject)
    if context == DEFAULT_CONTEXT or context in subjects.contexts:
        return []
    return [StoreRecord(Key(CONTEXT, context), {"tenant": TENANT, "context": context})]


def assign_id(subjects: Subjects, wanted: Version, requested_id: int) -> int:
    """Return the ID that an import requests, or else the ID of the same schema in this context, or else a new one."""
    context = context_of(wanted.subject)
    if requested_id < 0:
        existing = id_of(subjects, wanted)
        return subjects.highest_ids.get(context, 0) + 1 if existing is None else existing
    holder = subjects.by_id(requested_id, context)
    if holder is not None and (holder.type, holder.content_digest) != (wanted.type, wanted.digest):
        raise not_permitted(
            f"Overwrite new schema with id {requested_id} in context {context} is not permitted."
        )
    return requested_id
