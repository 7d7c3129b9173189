"""Restore the schema registry's topic.

Records name their schemas by ID, so each schema must keep its ID. The new cluster may already have a registry, and even
some of the schemas. So the topic is merged and not copied: it gets the versions and the settings that it lacks. A running
registry reads them like those of another registry.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hmac import compare_digest

from pykbroker.base.machine.clock import SystemClock
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.topic_lookup import offset_bounds, require_topics
from pykbroker.tools.client.topic_requests import topic_exists
from pykbroker.tools.registry.names import context_of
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
from pykbroker.tools.registry.subjects import HIGHEST_IDS, Subjects
from wire.records.record import Record


def missing_schema_records(cluster: Cluster, saved_records: Iterable[Record]) -> list[Record]:
    """Return the records that the registry's topic needs. Raise CommandError if it contradicts the saved ones."""
    saved = replay(saved_records)
    present = replay(read_topic(cluster))
    now_ms = SystemClock().now_ms()

    records = [to_record(each, now_ms) for each in missing_highest_ids(saved, present)]
    records += [to_record(each, now_ms) for each in missing_settings(saved, present)]
    for subject in saved.names(include_deleted=True):
        for version in saved.versions(subject, include_deleted=True):
            if is_missing(version, present):
                records.append(to_record(version.to_record(), version.timestamp_ms))
    return records


def read_topic(cluster: Cluster) -> Iterator[Record]:
    if not topic_exists(cluster, TOPIC):
        return
    starts, ends = offset_bounds(cluster, require_topics(cluster, [TOPIC]))
    if (TOPIC, 0) not in ends or (TOPIC, 0) not in starts:
        raise CommandError(f"topic {TOPIC} has no leader")
    reader = RecordReader(cluster, TOPIC, {0: starts[TOPIC, 0]}, {0: ends[TOPIC, 0]}, skips_deleted=True)
    while reader.unfinished_partitions():
        yield from (each.record for each in reader.poll())


def replay(records: Iterable[Record]) -> Subjects:
    subjects = Subjects()
    for record in records:
        if (key := parse_key(record.key)) is not None:
            subjects.apply(key, parse_value(record.value), record.timestamp)
    return subjects


def is_missing(version: Version, present: Subjects) -> bool:
    holder = present.by_id(version.id, context_of(version.subject))
    if holder is not None and not compare_digest(holder.content_digest, version.content_digest):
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
        f" or leave the schemas out with --exclude-topic {TOPIC}"
    )


def to_record(stored: StoreRecord, timestamp_ms: int) -> Record:
    return Record(0, timestamp_ms, serialize_key(stored.key), serialize_value(stored.value), ())
