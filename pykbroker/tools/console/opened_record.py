"""One record with all of its parts, as the page shows it when it is opened and before it is produced."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import NotFound
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.console.chunk_reader import ChunkReader
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.records import headers_to_json, part_to_json, read_slot, record_position
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.registry.names import parse_subject
from pykbroker.tools.registry.values.serde import find_payload

MAX_VALUE_BYTES = 256 * 1024  # for the key, the value and each header
MAX_HEADERS = 100
MAX_SUBJECTS = 5


def show_record(cluster: Cluster, params: Params) -> Any:
    """Return a record as for `read_record`. With `whole=1`, none of its parts is truncated."""
    record = read_record(cluster, params)
    return record_position(record) | record_document(record, is_whole=params.number("whole", 0, 0, 1) == 1)


def read_record(cluster: Cluster, params: Params) -> DecodedRecord:
    """Read the record at `topic`, `partition` and `offset`. If a `digest` is given, the record must still have it."""
    name = params.text("topic")
    number = params.number("partition")
    offset = params.number("offset")
    (topic,) = require_topics(cluster, [name])
    leaders = {each.partition_index: each.leader_id for each in topic.partitions}
    if leaders.get(number, -1) < 0:
        raise NotFound(f"partition {number} of {name} does not exist or has no leader")

    with read_slot():
        chunk = ChunkReader(cluster, name, leaders).read({number: (offset, offset + 1)}, True)[number]
    found = next((record for record in chunk.records if record.offset == offset), None)
    if found is None:
        raise NotFound(f"offset {offset} of {name}-{number}: {chunk.error or 'the record no longer exists'}")

    record = DecodedRecord(name, number, found, params.schemas)
    if params.has("digest") and params.text("digest") != record.digest():
        raise NotFound(f"offset {offset} of {name}-{number} has another record now; refresh the list")
    return record


def record_document(record: DecodedRecord, is_whole: bool = False) -> dict[str, Any]:
    """Return the key, the value and the headers as JSON."""
    max_bytes = sys.maxsize if is_whole else MAX_VALUE_BYTES
    max_headers = sys.maxsize if is_whole else MAX_HEADERS
    document: dict[str, Any] = {
        "headers": headers_to_json(record.record, max_headers, max_bytes),
        "header_count": len(record.record.headers),
    }
    for part in ("key", "value"):
        encoded = part_to_json(record, part, max_bytes, indent=2)
        if encoded is not None and record.schema_id(part) is not None:
            encoded["schema"] = describe_schema(record, part)
        document[part] = encoded
    return document


def describe_schema(record: DecodedRecord, part: str) -> dict[str, Any]:
    """Return what is known about the schema that a part names."""
    assert record.schemas is not None
    description: dict[str, Any] = {"id": record.schema_id(part), "versions": [], "message_type": None}
    # If the registry or the data is at fault, the part has the reason why it is not decoded.
    with suppress(ValueError):
        description["versions"] = schema_versions(record, part)[:MAX_SUBJECTS]
        payload = find_payload(
            record.schemas, part, record.data(part) or b"", record.record.headers, record.subject(part)
        )
        description["message_type"] = payload.message_type
    return description


def schema_versions(record: DecodedRecord, part: str) -> list[tuple[str, int]]:
    """Return the subjects and versions of a part's schema: those of the topic's own subject if it has any, or else all."""
    schema_id = record.schema_id(part)
    if record.schemas is None or schema_id is None:
        return []
    versions = record.schemas.versions_of(schema_id, record.subject(part))
    own = [(subject, version) for subject, version in versions if is_own_subject(record, part, subject)]
    return own or versions


def is_own_subject(record: DecodedRecord, part: str, subject: str) -> bool:
    """Return whether a subject is that of the record's topic, in any context."""
    return parse_subject(subject).subject == record.subject(part)
