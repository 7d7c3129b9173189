"""Records as the page lists them, decoded and searched, and one of them whole."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from pykbroker.cli.web_console.asked import AskedValues
from pykbroker.cli.web_console.record_course import Course, PartitionCourse
from pykbroker.cli.web_console.record_pieces import Pieces
from pykbroker.cli.web_console.shown_bytes import shown_octets
from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import Missing
from pykbroker.client.offset_target import Target, spans
from pykbroker.client.topic_lookup import EARLIEST, LATEST, NEWEST, answers_at, topics_named
from pykbroker.machine.clock import SystemClock
from pykbroker.machine.web_server import HttpRefusal
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.registry.values.source import SchemaSource
    from wire.messages.metadata import MetadataResponseTopic

MOST_ROWS = 200
USUAL_ROWS = 50
MOST_PARTITIONS = 100  # looked through at once
MOST_OF_KEY, MOST_OF_VALUE, MOST_OF_HEADERS = 100, 300, 5  # in a list
IN_SIGHT = 60  # bytes of a value that stand on a narrow screen
BEFORE_FOUND = 20  # bytes that are shown before what was looked for
MOST_SHOWN = 256 * 1024  # bytes of one value
MOST_HEADERS, MOST_OF_HEADER = 100, 2000

MOST_READERS = 4
WAIT_S = 10.0
readers = threading.BoundedSemaphore(MOST_READERS)
"""Records can be large: not more browsers read at once than there is memory for."""


@contextmanager
def room_to_read() -> Iterator[None]:
    if not readers.acquire(timeout=WAIT_S):
        raise HttpRefusal(503, "others are reading large records; try again in a moment")
    try:
        yield
    finally:
        readers.release()


def list_records(cluster: Cluster, asked: AskedValues) -> Any:
    """topic; partition: all if it is missing; order: newest or oldest first; offset or time_ms: where to begin;
    search: text; cursor: as the last answer had it; limit."""
    (topic,) = topics_named(cluster, [asked.text("topic")])
    newest_first = asked.one_of("order", "newest", "oldest") == "newest"
    parts, omitted = parts_of(cluster, topic, asked, newest_first)
    leaders = {each.partition_index: each.leader_id for each in topic.partitions}
    course = Course(parts, Pieces(cluster, topic.name or "", leaders), newest_first, SystemClock())
    with room_to_read():
        limit = asked.number("limit", USUAL_ROWS, 1, MOST_ROWS)
        rows = course.rows(described_if_found(asked.text("search", ""), asked.schemas), limit)
    return {
        "rows": [row.document for row in rows],
        "cursor": ",".join(f"{part.number}:{part.left()}" for part in parts) if course.has_more else None,
        "searched": sum(part.scanned for part in parts),
        "searched_to_ms": course.searched_to_ms(),
        "omitted_partitions": omitted,
    }


def parts_of(
    cluster: Cluster, topic: MetadataResponseTopic, asked: AskedValues, newest_first: bool
) -> tuple[list[PartitionCourse], int]:
    """The partitions that are looked through, and how many others have records, too.

    If there are too many, it takes those that were written to last.
    """
    target = wanted_beginning(asked, newest_first)
    only = asked.number_if_any("partition")
    found = {number: span for (_, number), span in spans(cluster, [topic], target, None).items()}
    if only is not None:
        if only not in found:
            raise Missing(f"partition {only} of {topic.name} is not there, or has no leader")
        found = {only: found[only]}
    places = positions(asked.text("cursor", ""))
    parts = []
    for number, span in sorted(found.items()):
        at = span.target
        if places:
            at = min(max(places.get(number, span.first if newest_first else span.end), span.first), span.end)
        first, end = (span.first, at) if newest_first else (at, span.end)
        if first < end or number in places:
            parts.append(PartitionCourse(number, first, end, newest_first))
    omitted = len(parts[MOST_PARTITIONS:])
    if omitted and newest_first and not places:
        newest = answers_at(cluster, [topic], NEWEST)
        parts.sort(key=lambda part: -newest[topic.name or "", part.number].timestamp)
    return parts[:MOST_PARTITIONS], omitted


def wanted_beginning(asked: AskedValues, newest_first: bool) -> Target:
    offset, time = asked.number_if_any("offset"), asked.number_if_any("time_ms")
    if offset is not None:
        return Target(offset=offset + 1 if newest_first else offset)  # that record is the first
    if time is not None:
        return Target(time=time)
    return Target(time=LATEST if newest_first else EARLIEST)


def positions(cursor: str) -> Mapping[int, int]:
    """Partition -> offset."""
    found = {}
    for each in cursor.split(",") if cursor else ():
        number, _, offset = each.partition(":")
        if not (each.isascii() and number.isdigit() and offset.isdigit() and len(each) < 40):
            raise HttpRefusal(400, "cursor is what the last answer had")
        found[int(number)] = int(offset)
    return found


def described_if_found(
    text: str, schemas: SchemaSource | None = None
) -> Callable[[int, Record], Mapping[str, Any] | None]:
    """For records with this text in key, value or headers, whatever the case of its letters; "": for all."""
    wanted = text.encode("utf-8", "replace").lower()

    def describe(partition: int, record: Record) -> Mapping[str, Any] | None:
        if not wanted:
            return record_row(partition, record, 0, schemas)
        found = (record.value or b"").lower().find(wanted)
        if found < 0 and not has(record, wanted):
            return None
        start = found - BEFORE_FOUND if found + len(wanted) > IN_SIGHT else 0
        return record_row(partition, record, start, schemas)

    return describe


def has(record: Record, wanted: bytes) -> bool:
    """In its key or headers."""
    return wanted in (record.key or b"").lower() or any(
        wanted in name.encode("utf-8", "surrogateescape").lower() or wanted in (value or b"").lower()
        for name, value in record.headers
    )


def shown_part(
    record: Record,
    part: str,
    most: int,
    schemas: SchemaSource | None,
    start: int = 0,
    indent: int | None = None,
) -> dict[str, Any] | None:
    """Key or value. Beside the bytes stands what they are by their schema, or why that cannot be told. indent: of JSON."""
    data = record.key if part == "key" else record.value
    shown = shown_octets(data, most, start)
    if shown is None or schemas is None:
        return shown
    from pykbroker.registry.values.exact_json import to_json
    from pykbroker.registry.values.serde import deserialize

    found = deserialize(schemas, part, data, record.headers)
    if found.error:
        return shown | {"reason": f"schema {found.schema_id}: {found.error}"}
    if found.schema_id is None:
        return shown
    text = to_json(found.value, ensure_ascii=False, indent=indent).encode("utf-8", "replace")
    return shown | {"decoded": shown_octets(text, most)}


def record_row(
    partition: int, record: Record, start: int = 0, schemas: SchemaSource | None = None
) -> dict[str, Any]:
    """The beginning of a record; start: where that of its value is."""
    return {
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": shown_part(record, "key", MOST_OF_KEY, schemas),
        "value": shown_part(record, "value", MOST_OF_VALUE, schemas, max(start, 0)),
        "headers": headers(record, MOST_OF_HEADERS, MOST_OF_KEY),
        "header_count": len(record.headers),
    }


def headers(record: Record, most: int, most_bytes: int) -> list[Any]:
    return [[name[:most_bytes], shown_octets(value, most_bytes)] for name, value in record.headers[:most]]


def show_record(cluster: Cluster, asked: AskedValues) -> Any:
    """topic, partition, offset."""
    number = asked.number("partition")
    found = record_at(cluster, asked.text("topic"), number, asked.number("offset"))
    return record_row(number, found) | {
        "key": shown_part(found, "key", MOST_SHOWN, asked.schemas, indent=2),
        "value": shown_part(found, "value", MOST_SHOWN, asked.schemas, indent=2),
        "headers": headers(found, MOST_HEADERS, MOST_OF_HEADER),
        "has_all_headers": len(found.headers) <= MOST_HEADERS
        and all(max(len(name), len(value or b"")) <= MOST_OF_HEADER for name, value in found.headers),
    }


def record_at(cluster: Cluster, name: str, number: int, offset: int) -> Record:
    """One record of a topic, whole."""
    (topic,) = topics_named(cluster, [name])
    leaders = {each.partition_index: each.leader_id for each in topic.partitions}
    if leaders.get(number, -1) < 0:
        raise Missing(f"partition {number} of {name} is not there, or has no leader")
    with room_to_read():
        piece = Pieces(cluster, name, leaders).read({number: (offset, offset + 1)}, True)[number]
    found = next((record for record in piece.records if record.offset == offset), None)
    if found is None:
        raise Missing(f"offset {offset} of {name}-{number}: {piece.trouble or 'this record is gone'}")
    return found
