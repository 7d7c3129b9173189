"""Encode the key and the value of a record to produce with their schemas, and warn of what consumers may not read."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any

from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.console.opened_record import is_own_subject, schema_versions
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.records import RecordQuery, read_slot
from pykbroker.tools.console.schemas import registry_of
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.registry.names import context_of
from pykbroker.tools.registry.values.client import RegistryClient
from pykbroker.tools.registry.values.framing import HEADERS
from pykbroker.tools.registry.values.serde import (
    Payload,
    Serializer,
    find_payload,
    message_names,
    reserialize,
)
from wire.records.record import Header

PARTS = "key", "value"
RECENT_RECORDS = 50  # among which the message type of a topic is looked for


def show_topic_subjects(params: Params) -> Any:
    """Return the Protobuf messages that the keys and the values of topic `name` can be, or None for no subject."""
    subjects = {part: f"{params.text('name')}-{part}" for part in PARTS}
    with registry_of(params) as registry:
        return {
            part: message_names(registry.latest(subject).schema) if registry.has_subject(subject) else None
            for part, subject in subjects.items()
        }


def build_part(
    cluster: Cluster, params: Params, part: str, original: DecodedRecord, headers: Sequence[Header]
) -> bytes | None:
    """Return the bytes of the key or the value.

    JSON is encoded with the original's schema and framing. If the original has none, or is damaged, or if the user
    chooses a Protobuf message, it gets the latest schema of the topic's subject.
    """
    text = params.schema_json(part)
    if text is None:
        return params.octets(part, original.data(part))
    registry = params.schemas
    if registry is None:
        raise HttpError(400, "the console has no schema registry; start it with --schema-registry URL")

    topic = params.text("topic")
    subject = f"{topic}-{part}"
    message_type = params.text(f"{part}_message", "") or None
    payload = payload_of(original, part) if message_type is None else None
    schema_id = None if payload is None else original.schema_id(part)
    # A deserializer prefers this header to a prefix, and would read garbage with another one than the data was written for.
    expected_headers = [] if schema_id is None else schema_headers(original.record.headers, part)
    if schema_headers(headers, part) != expected_headers:
        advice = "it cannot change" if expected_headers else "remove it"
        raise HttpError(400, f"the header {HEADERS[part]} selects the schema of the {part}, so {advice}")

    try:
        if payload is not None and schema_id is not None:
            subjects = {subject, *(name for name, _ in schema_versions(original, part))}
            rules = registry.rules_of(registry.document_by_id(schema_id, original.subject(part)), subjects)
            return reserialize(payload, part, original.data(part) or b"", text, rules)
        if message_type is None and len(message_names(registry.latest(subject).schema)) > 1:
            message_type = recent_message_type(cluster, registry, topic, part)
        return Serializer(partial(registry.latest, subject), part, message_type).serialize(text)
    except ValueError as error:
        raise HttpError(400, str(error)) from None


def schema_headers(headers: Sequence[Header], part: str) -> list[bytes | None]:
    return [value for name, value in headers if name == HEADERS[part]]


def payload_of(record: DecodedRecord, part: str) -> Payload | None:
    """Return None if the part names no known schema, or is not a valid Protobuf message of it."""
    if record.schemas is not None:
        with suppress(ValueError):
            return find_payload(
                record.schemas, part, record.data(part) or b"", record.record.headers, record.subject(part)
            )
    return None


def recent_message_type(cluster: Cluster, registry: RegistryClient, topic: str, part: str) -> str | None:
    """Return the Protobuf message of the topic's newest record that has one, or None if the user can read none."""
    try:
        query = RecordQuery(cluster, Params({"topic": topic}, registry))
        with read_slot():
            for row in islice(query.rows(lambda record, _matches: record), RECENT_RECORDS):
                payload = None if row.is_unreadable else payload_of(row.document, part)
                if payload is not None and payload.message_type is not None:
                    return payload.message_type
    except CommandError as error:
        if not error.is_unauthorized:
            raise
    return None


def schema_warnings(built: DecodedRecord, original: DecodedRecord) -> Iterator[str]:
    """Yield a warning for each part that loses data, or that its consumers probably cannot read."""
    if built.schemas is None:
        return
    for part in PARTS:
        if built.data(part) is None:
            continue
        try:
            yield from part_warnings(built.schemas, built, original, part)
        except ValueError as error:
            yield f"Whether the {part} has the schema that its consumers need is unknown: {error}"


def part_warnings(
    registry: RegistryClient, built: DecodedRecord, original: DecodedRecord, part: str
) -> Iterator[str]:
    subject = built.subject(part)
    if built.schema_id(part) is None:
        if original.schema_id(part) is not None:
            yield f"The {part} has no schema, although the original has one. A deserializer will fail on it."
        elif registry.has_subject(subject):
            yield f"The {part} has no schema, although the subject {subject} exists. A deserializer will fail on it."
        return

    subjects = [name for name, _ in schema_versions(built, part)]
    is_foreign = bool(subjects) and not any(is_own_subject(built, part, name) for name in subjects)
    if is_foreign and registry.has_subject(subject):
        yield f"The schema of the {part} belongs to {subjects[0]}, not to {subject}. Consumers may fail on it."
    # In another topic, the same ID can select a schema of another context.
    original_subjects = [name for name, _ in schema_versions(original, part)]
    if original_subjects and built.schema_id(part) == original.schema_id(part):
        contexts = {context_of(name) for name in subjects}
        if contexts.isdisjoint(map(context_of, original_subjects)):
            yield (
                f"The schema of the {part} belongs to {original_subjects[0]}."
                f" Consumers of {built.topic} look for its ID in another context."
            )

    old = payload_of(original, part)
    if old is not None and built.data(part) != original.data(part) and old.has_unknown_fields():
        yield f"The original {part} has fields that its schema lacks. The edited {part} loses them."
