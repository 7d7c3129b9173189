"""Restore the schema registry's topic.

Records name their schemas by ID, so each schema must keep its ID. The new cluster may already have a registry, and even
some of the schemas. So the topic is merged and not copied: it gets the versions and the settings that it lacks. A running
registry reads them like those of another registry. The restore of one topic adds only the versions that its records use.

A topic's subjects are often hard-deleted together with it. So the restore of one topic also searches the records that came
before their tombstones, and adds such a version as a soft-deleted one, which consumers can still get by its ID.

A schema is written after those that it refers to, because Karapace drops one whose references it has not read yet.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hmac import compare_digest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.backups.manifest import Generation, Manifest
from pykbroker.tools.backups.restored_records import read_partition
from pykbroker.tools.backups.source import SCHEMAS, read_offset_ranges
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.client.topic_requests import topic_exists
from pykbroker.tools.registry.names import context_of, parse_subject
from pykbroker.tools.registry.records import (
    CONFIG,
    CONTEXT,
    MODE,
    NOOP,
    TENANT,
    TOPIC,
    Key,
    StoreRecord,
    Version,
    parse_key,
    parse_value,
    serialize_key,
    serialize_value,
    settings_record,
)
from pykbroker.tools.registry.subjects import HIGHEST_IDS, Subjects, reference_targets
from wire.records.record import Record

ID_HEADERS = ("__key_schema_id", "__value_schema_id")
ID_MAGIC = 0
GUID_MAGIC = 1
SCHEMAS_DELETED = "schemas were hard-deleted"
"""The stored `end_reason` of a generation that is kept only for its hard-deleted schemas."""


def copies_of_registry(manifest: Manifest) -> list[Generation]:
    """Return the last generation of the registry's topic, after those that it continues.

    Any earlier one has another history, in which the same IDs may mean other schemas.
    """
    generations = manifest.generations_of(TOPIC)
    first = len(generations) - 1
    while first > 0 and generations[first - 1].end_reason == SCHEMAS_DELETED:
        first -= 1
    return generations[first:]


def missing_schema_records(cluster: Cluster, saved_records: Iterable[Record]) -> list[Record]:
    """Return the records that the registry's topic needs. Raise CommandError if it contradicts the saved ones."""
    saved = replay(saved_records)
    present = replay(read_topic(cluster))
    now_ms = SystemClock().now_ms()

    records = [to_record(each, now_ms) for each in missing_highest_ids(saved, present)]
    records += [to_record(each, now_ms) for each in missing_settings(saved, present)]
    return records + missing_versions(saved.versions_in_scope(None), saved, present)


def missing_schemas_of_topic(
    cluster: Cluster,
    saved_records: Iterable[Record],
    history: Iterable[Record],
    topic: str,
    topic_records: Iterable[Record],
) -> list[Record]:
    """Like `missing_schema_records`, for only the schemas that a topic's records use.

    Args:
        history: All records that the backup has of the registry's topic, including those of earlier copies.
    """
    saved = replay(saved_records)
    present = replay(read_topic(cluster))
    registered = [each._replace(is_deleted=True) for each in registered_versions(history).values()]
    hard_deleted = [each for each in registered if not has_same_schema(each, saved)]
    versions = [*saved.versions_in_scope(None), *hard_deleted]
    # The topic's own registry usually has them all, and then its records need not be decoded.
    if all(has_same_schema(each, present) for each in versions):
        return []

    names = schema_names(topic_records)
    used = [each for each in versions if each.id in names or each.digest in names]
    # Other subjects can share an ID, or have it for another schema in another context.
    own = [each for each in used if parse_subject(each.subject).subject in (f"{topic}-key", f"{topic}-value")]
    own_ids = {each.id for each in own}

    # The references of a hard-deleted version may be hard-deleted too.
    for version in reversed(registered):
        if saved.version(version.subject, version.version, include_deleted=True) is None:
            saved.apply(*version.to_record(), version.timestamp_ms)
    return missing_versions(own + [each for each in used if each.id not in own_ids], saved, present)


def registered_versions(records: Iterable[Record]) -> dict[tuple[Key, int], Version]:
    """Return every version that these records have registered, by its key and its ID, whatever became of it."""
    versions = (version for record in records for version in replay([record]).versions_in_scope(None))
    return {(each.key, each.id): each for each in versions}


def schema_names(records: Iterable[Record]) -> set[int | bytes]:
    """Return the IDs and the GUIDs that Confluent's serializers have put before keys and values, or into headers."""
    names: set[int | bytes] = set()
    for _, _, key, value, headers in records:
        for data in (key, value):
            if data and data[0] == ID_MAGIC and len(data) >= 5:
                names.add(int.from_bytes(data[1:5]))
        for name, data in headers:
            if name in ID_HEADERS and data and data[0] == GUID_MAGIC:
                names.add(data[1:17])
    return names


def missing_versions(versions: Iterable[Version], saved: Subjects, present: Subjects) -> list[Record]:
    """Return the records for the missing ones of these versions and of their references, in the order of their use."""
    records = []
    visited_ids: dict[Key, int] = {}
    # A version is on the stack twice: to add its references, and then to be written.
    stack = [(each, False) for each in reversed(list(versions))]
    while stack:
        version, is_ready = stack.pop()
        if is_ready:
            if is_missing(version, present):
                records.append(to_record(version.to_record(), version.timestamp_ms))
        elif version.key not in visited_ids:
            visited_ids[version.key] = version.id
            stack.append((version, True))
            for subject, number in sorted(reference_targets(version)):
                if (target := saved.version(subject, number, include_deleted=True)) is not None:
                    stack.append((target, False))
        elif visited_ids[version.key] != version.id:
            raise CommandError(
                f"the records need the schema IDs {visited_ids[version.key]} and {version.id}, but both were version"
                f" {version.version} of subject {version.subject}, which was hard-deleted in between; give --without"
                f" {SCHEMAS}, and restore the current schemas with --topic {TOPIC}"
            )
    return records


def read_topic(cluster: Cluster) -> Iterator[Record]:
    if not topic_exists(cluster, TOPIC):
        return
    (topic,) = require_topics(cluster, [TOPIC])
    yield from read_partition(cluster, TOPIC, 0, read_offset_ranges(cluster, topic)[0])


def replay(records: Iterable[Record]) -> Subjects:
    subjects = Subjects()
    for record in records:
        if (key := parse_key(record.key)) is not None:
            subjects.apply(key, parse_value(record.value), record.timestamp)
    return subjects


def has_same_schema(version: Version, present: Subjects) -> bool:
    """Return whether the version's ID means the same schema in the cluster's registry."""
    holder = present.by_id(version.id, context_of(version.subject))
    return holder is not None and compare_digest(holder.content_digest, version.content_digest)


def is_missing(version: Version, present: Subjects) -> bool:
    is_taken = present.by_id(version.id, context_of(version.subject)) is not None
    if is_taken and not has_same_schema(version, present):
        raise conflict(f"the schema ID {version.id} of subject {version.subject} belongs to another schema")
    existing = present.version(version.subject, version.version, include_deleted=True)
    if existing is not None and existing.id != version.id:
        raise conflict(
            f"version {version.version} of subject {version.subject} has the ID {existing.id} instead of {version.id}"
        )
    return existing is None


def missing_highest_ids(saved: Subjects, present: Subjects) -> Iterator[StoreRecord]:
    """Keep the IDs of hard-deleted schemas from being assigned again, because restored records may still have them."""
    higher_ids = {
        context: schema_id
        for context, schema_id in saved.highest_ids.items()
        if schema_id > present.highest_ids.get(context, 0)
    }
    if higher_ids:
        # Compaction keeps only the last record of this key, so that needs the IDs of all contexts.
        yield StoreRecord(Key(NOOP), {HIGHEST_IDS: present.highest_ids | higher_ids})


def missing_settings(saved: Subjects, present: Subjects) -> Iterator[StoreRecord]:
    for context in saved.contexts:
        if context not in present.contexts:
            yield StoreRecord(Key(CONTEXT, context), {"tenant": TENANT, "context": context})
    for scope, config in saved.configs.items():
        if scope not in present.configs:
            yield settings_record(CONFIG, scope, config)
        elif present.configs[scope] != config:
            raise conflict(f"the config of {scope or 'the registry'} is another one")
    for scope, mode in saved.modes.items():
        if scope not in present.modes:
            yield settings_record(MODE, scope, {"mode": mode})
        elif present.modes[scope] != mode:
            raise conflict(
                f"the mode of {scope or 'the registry'} is {present.modes[scope]} instead of {mode}"
            )


def conflict(what: str) -> CommandError:
    return CommandError(
        f"in this cluster's schema registry, {what}; restore into a cluster with an empty registry,"
        f" or leave the schemas out with --without {SCHEMAS}"
    )


def to_record(stored: StoreRecord, timestamp_ms: int) -> Record:
    return Record(0, timestamp_ms, serialize_key(stored.key), serialize_value(stored.value), ())
