"""Find the version of a subject that has a given schema. Lookups and registrations match in the same way.

A version matches if it has the same references, metadata and rules, and an equivalent schema. The texts can differ, because
another registry or release may have formatted the same schema differently.
"""

from __future__ import annotations

from collections.abc import Hashable
from hashlib import sha256
from typing import NamedTuple

from pykbroker.tools.registry.contracts import merge_metadata, merge_rule_sets, property_of
from pykbroker.tools.registry.decisions.commands import SchemaRequest
from pykbroker.tools.registry.decisions.loader import invalid_schema_errors, load, referenced_version
from pykbroker.tools.registry.decisions.request_cache import cached
from pykbroker.tools.registry.errors import RegistryError, invalid_schema
from pykbroker.tools.registry.fields import Document
from pykbroker.tools.registry.names import context_of
from pykbroker.tools.registry.records import AVRO, Version, digest_of
from pykbroker.tools.registry.schemas import Schema
from pykbroker.tools.registry.subjects import Subjects

IMPORT_MODES = ("IMPORT", "FORWARD")
CONFLUENT_VERSION = "confluent:version"
"""A metadata property with the version number. It lets a subject have the same schema as several versions."""
MAX_CACHED_IDENTITIES = 20_000

identities: dict[Hashable, bytes | None] = {}
"""The identity hashes of stored versions, so that a registration does not parse the subject's history again."""


class Candidate(NamedTuple):
    """A requested schema, parsed.

    Attributes:
        version: The version as it would be stored, still without its number and ID.
        identity: The hash of `Schema.identity` for the text that would be stored.
    """

    version: Version
    schema: Schema
    identity: bytes
    is_normalized: bool


def unparsed_version(
    subjects: Subjects, subject: str, request: SchemaRequest, allow_deleted: bool
) -> Version:
    """Return the request as a version, with the actual number in each reference to a latest version."""
    references = tuple(
        reference._replace(version=referenced_version(subjects, subject, reference, allow_deleted).version)
        for reference in request.references
    )
    return Version(subject, 0, -1, request.text, request.type, references, request.metadata, request.rule_set)


def prepare(
    subjects: Subjects,
    subject: str,
    request: SchemaRequest,
    normalize: bool,
    *,
    as_new: bool,
    validate: bool = True,
) -> Candidate:
    """Parse and validate a requested schema, or raise RegistryError.

    Args:
        as_new: Apply the checks that `validateNewSchemas` controls: Avro's names and defaults must be valid, and
            referenced versions must not be soft-deleted.
        validate: Validate JSON Schema and Protobuf beyond their syntax. IMPORT mode skips this, and does not normalize.
    """
    if not request.text.strip():
        raise invalid_schema("Empty schema")
    is_import = subjects.effective_mode(subject) in IMPORT_MODES
    is_strict = as_new if request.type == AVRO else validate and not is_import
    normalize = normalize and not is_import
    version = unparsed_version(subjects, subject, request, allow_deleted=not as_new)

    def parse() -> tuple[str, Schema, bytes]:
        schema = load(subjects, version, is_stored=not is_strict)
        with invalid_schema_errors(version.type):
            text = schema.normalized if normalize else schema.text
            as_stored = schema if text == schema.text else load(subjects, version._replace(text=text))
            return text, schema, hash_text(as_stored.identity)

    text, schema, identity = cached(("parse", schema_key(subjects, version), is_strict, normalize), parse)
    references = tuple(sorted({*version.references})) if normalize else version.references
    return Candidate(version._replace(text=text, references=references), schema, identity, normalize)


def schema_key(subjects: Subjects, version: Version) -> Hashable:
    """Return a cache key for everything that determines the parsed form of a version."""
    targets = [referenced_version(subjects, version.subject, each).digest for each in version.references]
    content = version.md5 or digest_of(version.text, version.references, None, None)
    return version.type, content, sha256(b"".join(targets)).digest()


def hash_text(text: str) -> bytes:
    return sha256(text.encode(errors="surrogatepass")).digest()


def look_up(
    subjects: Subjects, subject: str, request: SchemaRequest, normalize: bool, include_deleted: bool = False
) -> Version | None:
    """Return the version that has the schema, or None. Raise RegistryError if the schema is invalid."""
    if not request.text.strip():
        return None
    requests = [request]
    if (latest := subjects.latest(subject)) is not None:
        requests.append(with_inherited(subjects.effective_config(subject), request, latest))
    found = find_any(subjects, subject, requests, normalize, include_deleted=include_deleted, for_lookup=True)
    if found is None:  # Validate only now, so that a stored schema is found even if it is invalid.
        prepare(subjects, subject, request, normalize, as_new=False)
    return found


def find_any(
    subjects: Subjects,
    subject: str,
    requests: list[SchemaRequest],
    normalize: bool,
    *,
    include_deleted: bool = False,
    for_lookup: bool = False,
    only: Version | None = None,
) -> Version | None:
    """Return the version that matches the first of the requests that has one. `only` restricts the search to it."""
    versions = subjects.versions(subject, include_deleted) if only is None else [only]
    for request in requests if versions else ():
        if not normalize and only is None:  # The stored text itself needs no parser.
            wanted = unparsed_version(subjects, subject, request, allow_deleted=True)
            if (found := find_by_digest(subjects, wanted, include_deleted)) is not None:
                return found
        candidate = prepare(subjects, subject, request, normalize, as_new=False, validate=False)
        found = find_by_digest(subjects, candidate.version, include_deleted) if only is None else None
        found = found or find_equivalent(subjects, candidate, versions, for_lookup)
        if found is not None:
            return found
    return None


def id_of(subjects: Subjects, wanted: Version) -> int | None:
    """Return the ID that this content has in its context. The digest omits the type, so that is compared too."""
    context = context_of(wanted.subject)
    schema_id = subjects.id_by_digest(wanted.digest, context)
    holder = None if schema_id is None else subjects.by_id(schema_id, context)
    return schema_id if holder is not None and holder.type == wanted.type else None


def find_by_digest(subjects: Subjects, wanted: Version, include_deleted: bool) -> Version | None:
    schema_id = id_of(subjects, wanted)
    found = (
        None if schema_id is None else subjects.by_id(schema_id, context_of(wanted.subject), wanted.subject)
    )
    return found if found is not None and (include_deleted or not found.is_deleted) else None


def find_equivalent(
    subjects: Subjects, candidate: Candidate, versions: list[Version], for_lookup: bool
) -> Version | None:
    """Return the latest version that matches. A request without references can be a stored schema with them inlined."""
    wanted = candidate.version
    comparable = [
        version
        for version in reversed(versions)
        if (wanted.type, wanted.rule_set) == (version.type, version.rule_set)
        and wanted.references in ((), version.references)
        and has_same_metadata(wanted.metadata, version)
    ]
    if not comparable:
        return None
    for version in comparable:
        if stored_identity(subjects, version) == candidate.identity:
            return version

    def other_identities() -> set[bytes]:
        with invalid_schema_errors(wanted.type):
            texts = candidate.schema.equivalent_texts(
                normalize=candidate.is_normalized, for_lookup=for_lookup
            )
        return {hash_text(text) for text in texts}

    others = cached(("equivalent", candidate.schema, candidate.is_normalized, for_lookup), other_identities)
    matches = (each for each in comparable if each.references == wanted.references)
    return (
        next((each for each in matches if stored_identity(subjects, each) in others), None)
        if others
        else None
    )


def stored_identity(subjects: Subjects, version: Version) -> bytes | None:
    """Return the identity hash of a stored version, or None if the version cannot be parsed."""
    try:
        key = schema_key(subjects, version)
    except RegistryError:
        return None

    def compute() -> bytes | None:
        try:
            with invalid_schema_errors(version.type):
                return hash_text(load(subjects, version).identity)
        except RegistryError as error:
            if error.status != 422:
                raise
            return None

    identity = identities.get(key) or cached(("identity", key), compute)
    if len(identities) >= MAX_CACHED_IDENTITIES:
        identities.clear()
    identities[key] = identity
    return identity


def has_same_metadata(metadata: Document | None, version: Version) -> bool:
    """Compare metadata. If only one side has `confluent:version`, that property is ignored where it is correct."""
    wanted, stored = (
        property_of(metadata, CONFLUENT_VERSION),
        property_of(version.metadata, CONFLUENT_VERSION),
    )
    if (wanted is None) == (stored is None):
        return metadata == version.metadata
    is_correct = wanted in (None, str(version.version))
    return is_correct and without_version(metadata) == without_version(version.metadata)


def without_version(metadata: Document | None) -> Document:
    fields = dict(metadata or {})
    fields["properties"] = {k: v for k, v in fields.get("properties", {}).items() if k != CONFLUENT_VERSION}
    return fields


def with_inherited(config: Document, request: SchemaRequest, latest: Version | None) -> SchemaRequest:
    """Take omitted metadata and rules from the latest version, and apply the config's defaults and overrides."""
    metadata, rule_set = request.metadata, request.rule_set
    if latest is not None:
        metadata = latest.metadata if metadata is None else metadata
        rule_set = latest.rule_set if rule_set is None else rule_set
    return request._replace(
        metadata=merge_metadata(config.get("defaultMetadata"), metadata, config.get("overrideMetadata")),
        rule_set=merge_rule_sets(config.get("defaultRuleSet"), rule_set, config.get("overrideRuleSet")),
    )
