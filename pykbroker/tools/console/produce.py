"""Build a record to produce, either a new one or an edited copy. pending_changes.py describes how it is then sent.

Bytes arrive in the encoding of json_bytes.py. When the page resends a record, it omits the parts that the user has not
edited, and the server copies them from the original. So they stay byte-identical, even if a browser cannot hold them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.key_placement import infer_placement
from pykbroker.tools.client.partitioner import CRC32, partition_for_key
from pykbroker.tools.client.record_writer import RecordWriter
from pykbroker.tools.client.topic_lookup import require_topics, select_partitions
from pykbroker.tools.console.opened_record import read_record, record_document, schema_versions
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.pending_changes import Change
from pykbroker.tools.console.schemas import registry_of
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.registry.values.framing import HEADERS
from pykbroker.tools.registry.values.serde import Serializer, reserialize
from wire.records.record import Header, Record

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

PARTS = "key", "value"
NO_ORIGINAL = DecodedRecord("", -1, Record(0, 0, None, None, []))


def show_topic_subjects(params: Params) -> Any:
    """Return whether topic `name` has a subject for its keys, and one for its values."""
    name = params.text("name")
    with registry_of(params) as registry:
        return {part: registry.has_subject(f"{name}-{part}") for part in PARTS}


def plan_record(cluster: Cluster, params: Params) -> Change:
    """Produce a record with `key`, `value` and `headers` to `topic`, and to `partition` if that is given.

    `like` names an existing record as for `read_record`, which supplies the absent parts. The key and the value
    can be {"schema": JSON}.
    """
    name = params.text("topic")
    (topic,) = require_topics(cluster, [name])
    like = params.optional_object("like")
    if like is None:
        original = NO_ORIGINAL
        params.require("value")
    else:
        original = read_record(cluster, like)

    headers = params.headers("headers", original.record.headers)
    key = build_part(params, "key", original, headers)
    value = build_part(params, "value", original, headers)
    partition, reason = choose_partition(
        cluster, topic, params.optional_number("partition"), key, value, original
    )
    built = DecodedRecord(name, partition, Record(0, 0, key, value, headers), params.schemas)

    def apply(cluster: Cluster) -> None:
        record = Record(0, SystemClock().now_ms(), key, value, headers)
        RecordWriter(cluster, name).write_records(partition, [record])

    preview = record_document(built) | {
        "topic": name,
        "partition": partition,
        "partition_reason": reason,
        "warnings": [*schema_warnings(built, original)],
    }
    header_bytes = sum(len(header) + len(data or b"") for header, data in headers)
    return Change(preview, apply, [topic], record_bytes=len(key or b"") + len(value or b"") + header_bytes)


def build_part(params: Params, part: str, original: DecodedRecord, headers: Sequence[Header]) -> bytes | None:
    """Return the bytes of the key or the value.

    JSON is encoded with the original's schema and framing. Without one, it gets the latest schema of the topic's subject.
    """
    text = params.schema_json(part)
    if text is None:
        return params.octets(part, original.data(part))
    registry = params.schemas
    if registry is None:
        raise HttpError(400, "the console has no schema registry; start it with --schema-registry URL")

    subject = f"{params.text('topic')}-{part}"
    schema_id = original.schema_id(part)
    # A deserializer prefers this header to a prefix, and would read garbage with another one than the data was written for.
    expected_headers = [] if schema_id is None else schema_headers(original.record.headers, part)
    if schema_headers(headers, part) != expected_headers:
        raise HttpError(
            400, f"the header {HEADERS[part]} selects the schema of the {part}, so it cannot change"
        )

    try:
        if schema_id is None:
            return Serializer(partial(registry.latest, subject), part).serialize(text)
        subjects = {subject, *(name for name, _ in schema_versions(original, part))}
        rules = registry.rules_of(schema_id, subjects)
        return reserialize(registry, part, original.data(part) or b"", headers, text, rules)
    except ValueError as error:
        raise HttpError(400, str(error)) from None


def schema_headers(headers: Sequence[Header], part: str) -> list[bytes | None]:
    return [value for name, value in headers if name == HEADERS[part]]


def choose_partition(
    cluster: Cluster,
    topic: MetadataResponseTopic,
    requested: int | None,
    key: bytes | None,
    value: bytes | None,
    original: DecodedRecord,
) -> tuple[int, str]:
    """Return the partition, and the reason for it: "requested", "original", "key", "key-crc32" or "random"."""
    if requested is not None:
        select_partitions(topic, [requested])
        return requested, "requested"
    # The original's producer may have another partitioner, and records with one key must stay together.
    if original.topic == topic.name and original.record.key == key:
        return original.partition, "original"
    if key is None:
        return partition_for_key(None, len(topic.partitions)), "random"

    placement = infer_placement(cluster, topic.name or "")
    if value is None and placement.misfit is not None:
        raise HttpError(
            400, f"a tombstone could miss its key, because {placement.misfit}; enter the key's partition"
        )
    reason = "key-crc32" if placement.partitioner == CRC32 else "key"
    return partition_for_key(key, len(topic.partitions), placement.partitioner), reason


def schema_warnings(built: DecodedRecord, original: DecodedRecord) -> Iterator[str]:
    """Yield a warning for each part without a schema, if its consumers probably expect one."""
    if built.schemas is None:
        return
    for part in PARTS:
        if built.data(part) is None or built.schema_id(part) is not None:
            continue
        subject = f"{built.topic}-{part}"
        try:
            if original.schema_id(part) is not None:
                yield f"The {part} has no schema, although the original has one. A deserializer will fail on it."
            elif built.schemas.has_subject(subject):
                yield f"The {part} has no schema, although the subject {subject} exists. A deserializer will fail on it."
        except ValueError as error:
            yield f"The {part} has no schema. Whether it needs one is unknown: {error}"
