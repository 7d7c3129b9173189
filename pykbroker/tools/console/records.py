"""API handlers that list and search records.

Producers set the timestamps, so these need not grow with the offsets. A broker finds only the first record after a time,
and records before that time can follow it anywhere in the log. Reading back from the end of a large log would take too long
for the first page. So a query up to a time has two passes: the first reads back from LOOKAHEAD_OFFSETS after that record,
and the second reads the rest of the log, its *tail*. A download must keep the order of the offsets, so it has one pass.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING, Any

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import NotFound
from pykbroker.tools.client.offset_target import OffsetRange, Target, resolve_target
from pykbroker.tools.client.read_ends import stable_ends
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    LATEST,
    MAX_TIMESTAMP,
    list_offsets_entries,
    require_topics,
)
from pykbroker.tools.console import topic_scan
from pykbroker.tools.console.chunk_reader import AbortedRecord, ChunkReader, PendingRecord
from pykbroker.tools.console.json_bytes import bytes_to_json
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.scan_cursor import TAIL_PREFIX, Cursor
from pykbroker.tools.console.text_search import Match, TextSearch
from pykbroker.tools.console.topic_scan import PartitionScan, Row, TopicScan
from pykbroker.tools.decoding.decoded_record import KEY_VIEWS, DecodedRecord, key_views
from pykbroker.tools.decoding.field_filter import FieldFilter
from wire.records.record import Record

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

MAX_ROWS = 200
DEFAULT_ROWS = 50
MAX_TIME_MS = 2**62
LOOKAHEAD_OFFSETS = 200
TRANSACTION_STATES = {AbortedRecord: "aborted", PendingRecord: "pending"}
TRANSACTION_WAIT_MS = 800  # A stream processor always has a transaction open, but ends each one soon.
MAX_BUFFERED_BYTES = 64 * 1024 * 1024  # per scan, after decompression
PREVIEW_KEY_BYTES, PREVIEW_VALUE_BYTES, PREVIEW_HEADERS = 100, 300, 5  # Limits of a row in the list.
VISIBLE_BYTES = 60  # A narrow screen shows about this much of a value.
CONTEXT_BYTES = 20  # The context that is shown before a search match.

MAX_CONCURRENT_READS = 4
READ_SLOT_TIMEOUT_S = 10.0
read_slots = threading.BoundedSemaphore(MAX_CONCURRENT_READS)
"""Limits concurrent reads, and with them the memory that large records take."""


@contextmanager
def read_slot() -> Iterator[None]:
    if not read_slots.acquire(timeout=READ_SLOT_TIMEOUT_S):
        raise HttpError(503, "too many reads of records are in progress; try again in a moment")
    try:
        yield
    finally:
        read_slots.release()


class RecordQuery:
    """One page of the records of `topic` that match the parameters, in the `order` "newest" or "oldest".

    `search` is a `TextSearch`, and `field` with `equals` a `FieldFilter`. `keys` is one of KEY_VIEWS, and `partition`
    selects one partition. The query starts at `offset` or at `time_ms`, and continues at the `cursor` of the previous page.
    """

    def __init__(self, cluster: Cluster, params: Params, is_download: bool = False) -> None:
        """A download reads as a `read_committed` consumer does."""
        (topic,) = require_topics(cluster, [params.text("topic")])
        self._topic, self._schemas = topic.name or "", params.schemas
        self._key_view = params.one_of("keys", *KEY_VIEWS)
        search, field = params.text("search", "").strip(), params.text("field", "").strip()
        self._search = TextSearch(search) if search else None
        self._filter = FieldFilter(field, params.text("equals", "").strip()) if field else None
        newest_first = params.one_of("order", "newest", "oldest") == "newest"

        leaders = {each.partition_index: each.leader_id for each in topic.partitions}
        target = start_target(params, newest_first)
        ranges = read_ranges(cluster, topic, target, params.optional_number("partition"))
        is_one_partition = params.optional_number("partition") is not None
        self._offline = 0 if is_one_partition else len(leaders) - len(ranges)

        cursor_text = params.text("cursor", "")
        self._is_in_tail = cursor_text.startswith(TAIL_PREFIX)
        self._timestamps = selected_timestamps(target, newest_first)
        self._deferred_offsets = 0
        is_up_to_time = newest_first and self._timestamps is not None
        if is_up_to_time and is_download:
            ranges = {number: span._replace(target=span.end) for number, span in ranges.items()}
        elif is_up_to_time:
            ranges = {number: range_of_pass(span, self._is_in_tail) for number, span in ranges.items()}
            self._deferred_offsets = sum(span.end - span.target for span in ranges.values())

        cursor = Cursor.parse(cursor_text.removeprefix(TAIL_PREFIX), ranges)
        started = [
            partition_scan(number, ranges[number], offset, newest_first)
            for number, offset in cursor.offsets.items()
        ]
        waiting = [
            partition_scan(number, ranges[number], ranges[number].target, newest_first)
            for number in cursor.waiting
        ]

        self._unstable = end_at_stable_offsets(cluster, self._topic, started + waiting) if is_download else 0
        waiting = [scan for scan in waiting if scan.needs_read]
        if newest_first and not started and len(waiting) > topic_scan.MAX_PARTITIONS:
            # The first round has the partitions that were written most recently.
            newest = list_offsets_entries(cluster, [topic], MAX_TIMESTAMP)
            waiting.sort(key=lambda scan: -newest[self._topic, scan.number].timestamp)

        round_size = min(len(started) + len(waiting), topic_scan.MAX_PARTITIONS)
        max_kept_bytes = MAX_BUFFERED_BYTES // max(round_size, 1)
        reader = ChunkReader(cluster, self._topic, leaders, max_kept_bytes, committed_only=is_download)
        self._scan = TopicScan(started, reader, newest_first, SystemClock(), waiting)
        self._undecoded = 0
        self._undecoded_example: str | None = None

    def rows(self, to_document: Callable[[DecodedRecord, list[Match]], Any]) -> Iterator[Row]:
        """Yield the matching records until the scan reaches a limit. The caller must hold a `read_slot`."""

        def describe(partition: int, stored: Record) -> Any:
            if self._timestamps is not None and stored.timestamp not in self._timestamps:
                return None
            record = DecodedRecord(self._topic, partition, stored, self._schemas, self._key_view)
            document = None
            if self._filter is None or self._filter.accepts(record):
                matches = self._search.matches(record) if self._search else []
                if matches or self._search is None:
                    document = to_document(record, matches)
            for part, reason in islice(record.errors.items(), 1):
                self._undecoded += 1
                example = f"partition {partition}, offset {stored.offset}, {part}: {reason}"
                self._undecoded_example = self._undecoded_example or example
            return document

        return self._scan.rows(describe)

    def progress(self) -> dict[str, Any]:
        """Return where the next page starts, and what this one has covered and left out."""
        scan = self._scan
        return {
            "cursor": self._next_cursor(),
            "searched": scan.searched,
            "searched_to_ms": scan.searched_to_ms if scan.has_more else None,
            "undecoded": self._undecoded,
            "undecoded_example": self._undecoded_example,
            "waiting_partitions": len(scan.waiting),
            "unstable_partitions": self._unstable,
            "offline_partitions": self._offline,
            "deferred_offsets": self._deferred_offsets,
        }

    def _next_cursor(self) -> str | None:
        scan = self._scan
        if not scan.has_more:
            return TAIL_PREFIX if self._deferred_offsets else None
        cursor = Cursor(
            offsets={part.number: part.cursor() for part in scan.partitions},
            waiting=[part.number for part in scan.waiting],
        )
        return (TAIL_PREFIX if self._is_in_tail else "") + cursor.format()


def list_records(cluster: Cluster, params: Params) -> Any:
    """List the previews of up to `limit` records of a `RecordQuery`."""
    query = RecordQuery(cluster, params)
    limit = params.number("limit", DEFAULT_ROWS, 1, MAX_ROWS)
    with read_slot():
        rows = [row.document for row in islice(query.rows(record_row), limit)]
    return {"rows": rows} | query.progress()


def read_ranges(
    cluster: Cluster, topic: MetadataResponseTopic, target: Target, only: int | None
) -> dict[int, OffsetRange]:
    """Return the offsets of the selected partitions whose leader responds, and where the query starts in each."""
    ranges = {number: span for (_, number), span in resolve_target(cluster, [topic], target, None).items()}
    if only is None:
        return ranges
    if only not in ranges:
        raise NotFound(f"partition {only} of {topic.name} does not exist, or has no leader that responds")
    return {only: ranges[only]}


def start_target(params: Params, newest_first: bool) -> Target:
    """Return the start of a query, which includes the record at `offset`, or the whole second of `time_ms`."""
    offset = params.optional_number("offset")
    time = params.optional_number("time_ms", maximum=MAX_TIME_MS)
    if offset is not None:
        return Target(offset=offset + 1 if newest_first else offset)
    if time is not None:
        second_ms = time - time % 1000
        return Target(time=second_ms + 1000 if newest_first else second_ms)
    return Target(time=LATEST if newest_first else EARLIEST)


def selected_timestamps(start: Target, newest_first: bool) -> range | None:
    """Return the timestamps that a query with this start selects, or None if it does not start at a time."""
    if start.time is None or start.time in (EARLIEST, LATEST):
        return None
    return range(-(2**63), start.time) if newest_first else range(start.time, 2**63)


def range_of_pass(span: OffsetRange, is_tail: bool) -> OffsetRange:
    """Return the offsets for one pass of a query up to a time. The pass reads back from `target` to `first`."""
    tail_start = min(span.target + LOOKAHEAD_OFFSETS, span.end)
    if is_tail:
        return span._replace(first=tail_start, target=span.end)
    return span._replace(target=tail_start)


def partition_scan(number: int, span: OffsetRange, start: int, newest_first: bool) -> PartitionScan:
    start = min(max(start, span.first), span.end)
    if newest_first:
        return PartitionScan(number, span.first, start, newest_first)
    return PartitionScan(number, start, span.end, newest_first)


def end_at_stable_offsets(cluster: Cluster, topic: str, scans: Sequence[PartitionScan]) -> int:
    """Keep the scans from reading past an open transaction. Return how many of them that has shortened."""
    unread = {(topic, scan.number): scan for scan in scans if scan.needs_read}
    ends = {partition: scan.end for partition, scan in unread.items()}
    stable = stable_ends(cluster, ends, TRANSACTION_WAIT_MS)
    for partition, scan in unread.items():
        scan.end = max(stable[partition], scan.first)
    return sum(stable[partition] < end for partition, end in ends.items())


def part_to_json(
    record: DecodedRecord, part: str, max_bytes: int, start: int = 0, indent: int | None = None
) -> dict[str, Any] | None:
    """Encode the "key" or the "value". Add its decoded JSON, or the reason why decoding failed."""
    encoded = bytes_to_json(record.data(part), max_bytes, start)
    if encoded is None:
        return None
    if part == "key":  # These are strings, because JavaScript would round a large integer.
        encoded |= {view: str(value) for view, value in key_views(record.record.key).items()}
        if record.viewed_key is not None:
            return encoded
    if (decoded := record.decoded(part)) is not None:
        return encoded | {
            "decoded": bytes_to_json(decoded.to_text(indent).encode("utf-8", "replace"), max_bytes)
        }
    return encoded | {"reason": record.errors[part]} if part in record.errors else encoded


def record_position(record: DecodedRecord) -> dict[str, Any]:
    """Return the fields that identify a record of a topic, and the state of its transaction unless that is committed."""
    return {
        "partition": record.partition,
        "offset": record.record.offset,
        "timestamp": record.record.timestamp,
        "digest": record.digest(),
        "transaction": TRANSACTION_STATES.get(type(record.record)),
    }


def record_row(record: DecodedRecord, matches: list[Match]) -> dict[str, Any]:
    """Return the preview of a record, with the excerpts that match the search."""
    return record_position(record) | {
        "key": part_to_json(record, "key", PREVIEW_KEY_BYTES),
        "value": part_to_json(record, "value", PREVIEW_VALUE_BYTES, preview_start(record, matches)),
        "headers": headers_to_json(record.record, PREVIEW_HEADERS, PREVIEW_KEY_BYTES),
        "header_count": len(record.record.headers),
        "matches": [match._asdict() for match in matches],
    }


def preview_start(record: DecodedRecord, matches: list[Match]) -> int:
    """Return the byte at which the preview of the stored value starts, so that it includes a match."""
    for match in matches:
        text = match.text.encode("utf-8", "replace")
        if (at := (record.record.value or b"").find(text)) >= 0 and at + len(text) > VISIBLE_BYTES:
            return max(at - CONTEXT_BYTES, 0)
    return 0


def headers_to_json(record: Record, max_count: int, max_bytes: int) -> list[Any]:
    return [[name[:max_bytes], bytes_to_json(value, max_bytes)] for name, value in record.headers[:max_count]]
