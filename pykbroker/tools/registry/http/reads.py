"""Handlers that only read. Each works on the current state and waits for neither the leader nor the topic.

If an unqualified subject is not in the default context, it is looked up in the other contexts too, and so are its IDs.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from importlib import metadata
from typing import Any, TypeVar

from pykbroker.errors import StartError
from pykbroker.tools.registry.contracts import rules_of
from pykbroker.tools.registry.decisions.commands import LATEST
from pykbroker.tools.registry.decisions.compatibility import check_compatibility
from pykbroker.tools.registry.decisions.loader import invalid_schema_errors, load
from pykbroker.tools.registry.decisions.lookup import look_up, prepare
from pykbroker.tools.registry.errors import (
    RegistryError,
    config_not_found,
    mode_not_found,
    schema_not_found,
    store_unavailable,
    subject_not_found,
    version_not_found,
)
from pykbroker.tools.registry.http.request import RestRequest
from pykbroker.tools.registry.names import (
    CONTEXT_WILDCARD,
    DEFAULT_CONTEXT,
    QualifiedSubject,
    context_of,
    parse_subject,
    qualify_with_parent,
)
from pykbroker.tools.registry.records import Version
from pykbroker.tools.registry.schemas import TYPES, Schema
from pykbroker.tools.registry.subjects import has_prefix

MAX_SCHEMAS = 1000  # In one response.
FORMATS: dict[str, Callable[[Schema], str]] = {
    "resolved": lambda schema: schema.resolved_text,
    "serialized": lambda schema: schema.serialized,
    "ignore_extensions": lambda schema: schema.without_extensions,
}

T = TypeVar("T")


def to_json(version: Version, *omitted: str) -> dict[str, Any]:
    """Return a version as a response has it, without its empty fields and those in `omitted`."""
    fields = {
        "subject": version.subject,
        "version": version.version,
        "id": version.id,
        "guid": version.guid,
        "schemaType": version.type,
        "references": [reference._asdict() for reference in version.references] or None,
        "metadata": version.metadata,
        "ruleSet": version.rule_set,
        "schema": version.text,
        "ts": version.timestamp_ms or None,
        "deleted": version.is_deleted,
    }
    return {name: value for name, value in fields.items() if value is not None and name not in omitted}


def formatted(request: RestRequest, version: Version) -> Version:
    """Apply the `format` and `referenceFormat` parameters, which keep the GUID. An unknown format changes nothing."""
    if (format_schema := FORMATS.get(request.param("format").lower())) is not None:
        with invalid_schema_errors(version.type):
            version = version._replace(
                text=format_schema(load(request.subjects, version)), md5=version.digest
            )
    elif (
        request.client_version.startswith("go/")
        and version.type == "PROTOBUF"
        and "map_entry" in version.text
    ):
        # Confluent's Go deserializer cannot parse the option map_entry, which Java and Python clients register.
        with suppress(RegistryError), invalid_schema_errors(version.type):
            version = version._replace(
                text=load(request.subjects, version).with_map_syntax, md5=version.digest
            )
    if request.param("referenceFormat") == "qualified":
        references = tuple(
            each._replace(subject=qualify_with_parent(version.subject, each.subject))
            for each in version.references
        )
        version = version._replace(references=references, md5=version.digest)
    return version


def in_any_context(request: RestRequest, subject: str, find: Callable[[str], T | None]) -> T | None:
    """Call `find` with the subject and, if it is unqualified, with its name in each context until one has a result."""
    found = find(subject)
    if found is None and context_of(subject) == DEFAULT_CONTEXT:
        for context in sorted(request.subjects.contexts):
            found = find(str(QualifiedSubject(context, subject)))
            if found is not None:
                break
    return found


def version_in_path(request: RestRequest, include_deleted: bool) -> Version:
    number, subjects = request.version(), request.subjects

    def find(name: str) -> Version | None:
        return subjects.latest(name) if number == LATEST else subjects.version(name, number, include_deleted)

    version = in_any_context(request, request.subject, find)
    if version is None:
        if subjects.has_subjects(request.subject, include_deleted):
            raise version_not_found(number)
        raise subject_not_found(request.subject)
    return version


def subject_prefix(request: RestRequest, default: str) -> str:
    if request.context == DEFAULT_CONTEXT and "subjectPrefix" not in request.query:
        return default
    prefix = request.param("subjectPrefix")
    return prefix if prefix.startswith(CONTEXT_WILDCARD) else request.qualify(prefix)


# /subjects and /compatibility


def list_subjects(request: RestRequest) -> Any:
    deleted_only = request.flag("deletedOnly")
    names = request.subjects.names(
        deleted_only or request.flag("deleted"), subject_prefix(request, CONTEXT_WILDCARD)
    )
    if deleted_only:
        names = [name for name in names if not request.subjects.versions(name)]
    return request.page(names)


def list_versions(request: RestRequest) -> Any:
    deleted_only, as_negative = request.flag("deletedOnly"), request.flag("deletedAsNegative")
    include_deleted = deleted_only or request.flag("deleted")
    if not request.subjects.has_subjects(request.subject, include_deleted):
        raise subject_not_found(request.subject)
    versions = request.subjects.versions(request.subject, include_deleted or as_negative)
    if as_negative:
        return request.page([-each.version if each.is_deleted else each.version for each in versions])
    return request.page([each.version for each in versions if each.is_deleted or not deleted_only])


def get_version(request: RestRequest) -> Any:
    return to_json(formatted(request, version_in_path(request, request.flag("deleted"))))


def get_version_text(request: RestRequest) -> Any:
    return formatted(request, version_in_path(request, request.flag("deleted"))).text


def list_referrer_ids(request: RestRequest) -> Any:
    version = version_in_path(request, include_deleted=True)
    referrers = request.subjects.referrers(version.subject, version.version, request.flag("deleted"))
    return request.page(sorted({referrer.id for referrer in referrers}), MAX_SCHEMAS)


def get_latest_with_metadata(request: RestRequest) -> Any:
    wanted = dict(zip(request.query.get("key", []), request.query.get("value", []), strict=False))
    versions = request.subjects.versions(request.subject, request.flag("deleted"))
    for version in reversed(versions):
        if version.metadata is not None and wanted.items() <= version.metadata.get("properties", {}).items():
            return to_json(formatted(request, version))
    raise schema_not_found() if versions else subject_not_found(request.subject)


def look_up_schema(request: RestRequest) -> Any:
    subjects, subject = request.subjects, request.subject
    include_deleted, wanted = request.flag("deleted"), request.schema_request()

    def find(name: str) -> Version | None:
        if name != subject and not subjects.versions(name, include_deleted):
            return None
        try:
            return look_up(subjects, name, wanted, request.should_normalize(name), include_deleted)
        except RegistryError:
            if name == subject:
                raise
            return None  # Another context may lack the referenced subjects.

    version = in_any_context(request, subject, find)
    if version is None:
        raise (
            schema_not_found()
            if subjects.has_subjects(subject, include_deleted)
            else subject_not_found(subject)
        )
    return to_json(formatted(request, version))


def check_schema(request: RestRequest) -> Any:
    """Check a schema against the version in the path or, without one, as a registration would."""
    subjects, subject = request.subjects, request.subject
    earlier = subjects.versions(subject)
    if len(request.path_params) > 1:
        number = request.version()
        earlier = earlier[-1:] if number == LATEST else [each for each in earlier if each.version == number]
        if not earlier and number != LATEST:
            raise version_not_found(number)
    try:
        as_new = bool(subjects.setting(subject, "validateNewSchemas"))
        normalize = request.should_normalize(subject)
        candidate = prepare(subjects, subject, request.schema_request(), normalize, as_new=as_new)
        messages = check_compatibility(subjects, candidate, earlier)
    except RegistryError as error:
        if not request.flag("verbose") or error.status != 422:
            raise
        messages = [str(error)]
    return {"is_compatible": not messages, **({"messages": messages} if request.flag("verbose") else {})}


# /schemas


def list_schemas(request: RestRequest) -> Any:
    subjects, prefix, include_deleted = request.subjects, subject_prefix(request, ""), request.flag("deleted")
    aliases = aliases_by_subject(request, prefix) if request.flag("aliases") else {}
    versions = []
    for name in sorted({*subjects.names(include_deleted, prefix), *aliases}):
        versions += subjects.versions(name, include_deleted)[-1 if request.flag("latestOnly") else 0 :]
    if rule_type := request.param("ruleType"):
        versions = [
            each
            for each in versions
            if any(rule.get("type") == rule_type for rule in rules_of(each.rule_set))
        ]
    return [
        to_json(version) | ({"aliases": aliases[version.subject]} if version.subject in aliases else {})
        for version in request.page(versions, MAX_SCHEMAS)
    ]


def aliases_by_subject(request: RestRequest, prefix: str) -> dict[str, list[str]]:
    """Return the aliases that start with `prefix`, by the subject that they stand for."""
    aliases = defaultdict(list)
    for name in sorted(name for name in [*request.subjects.configs] if name and has_prefix(name, prefix)):
        if (target := request.resolve_alias(name)) != name:
            aliases[target].append(name)
    return aliases


def list_schema_types(request: RestRequest) -> Any:
    return [*TYPES]


def version_by_id(request: RestRequest) -> Version:
    """Return a version with the ID in the path, preferably one of the `subject` parameter."""
    subjects, schema_id = request.subjects, request.schema_id()
    name = request.resolve_alias(request.qualify(request.param("subject")))
    version = None
    if parse_subject(name).subject:
        version = in_any_context(
            request, name, lambda each: subjects.by_id(schema_id, context_of(each), each)
        )
    version = version or subjects.by_id(schema_id, context_of(name))
    if version is None:
        raise schema_not_found(schema_id)
    return version


def get_schema(request: RestRequest) -> Any:
    version = version_by_id(request)
    response = to_json(formatted(request, version), "id")
    if request.flag("fetchMaxId"):
        response["maxId"] = request.subjects.highest_ids[context_of(version.subject)]
    return response


def get_schema_text(request: RestRequest) -> Any:
    return formatted(request, version_by_id(request)).text


def list_versions_by_id(request: RestRequest) -> Any:
    context = context_of(version_by_id(request).subject)
    versions = request.subjects.all_by_id(request.schema_id(), context, request.flag("deleted"))
    return [{"subject": each.subject, "version": each.version} for each in request.page(versions)]


def list_subjects_by_id(request: RestRequest) -> Any:
    return [each["subject"] for each in list_versions_by_id(request)]


def ids_by_guid(request: RestRequest) -> Iterator[tuple[str, int]]:
    """Yield each context that has the GUID in the path, with the schema's ID in it."""
    try:
        digest = bytes.fromhex(request.path_params[0].replace("-", ""))
    except ValueError:
        return
    for context in [DEFAULT_CONTEXT, *sorted(request.subjects.contexts)]:
        schema_id = request.subjects.id_by_digest(digest, context)
        if schema_id is not None:
            yield context, schema_id


def get_schema_by_guid(request: RestRequest) -> Any:
    for context, schema_id in ids_by_guid(request):
        version = request.subjects.by_id(schema_id, context)
        if version is not None:
            return to_json(formatted(request, version), "subject", "version", "id")
    raise schema_not_found(request.path_params[0][:100])


def list_ids_by_guid(request: RestRequest) -> Any:
    return [{"context": context, "id": schema_id} for context, schema_id in ids_by_guid(request)]


# /config, /mode, /contexts and /v1/metadata


def get_config(request: RestRequest) -> Any:
    subjects, scope = request.subjects, request.scope
    config = subjects.effective_config(scope) if request.flag("defaultToGlobal") else subjects.config(scope)
    if config is None:
        raise config_not_found(scope or "")
    return config


def get_mode(request: RestRequest) -> Any:
    subjects, scope = request.subjects, request.scope
    mode = subjects.effective_mode(scope) if request.flag("defaultToGlobal") else subjects.mode(scope)
    if mode is None:
        raise mode_not_found(scope or "")
    return {"mode": mode}


def list_contexts(request: RestRequest) -> Any:
    contexts = [DEFAULT_CONTEXT, *sorted(request.subjects.contexts)]
    return request.page([name for name in contexts if name.startswith(request.param("contextPrefix"))])


def get_root(request: RestRequest) -> Any:
    return {}


def get_cluster_id(request: RestRequest) -> Any:
    try:
        kafka_cluster, group = request.cluster_ids()
    except StartError as error:
        raise store_unavailable(str(error)) from None
    clusters = {"kafka-cluster": kafka_cluster, "schema-registry-cluster": group}
    return {"scope": {"path": [], "clusters": clusters}}


def get_server_version(request: RestRequest) -> Any:
    return {"version": metadata.version("pykbroker"), "commitId": "unknown"}


def get_deployment(request: RestRequest) -> Any:
    return {"attributes": []}
