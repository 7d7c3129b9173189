"""Conversion of many lines at once, if they are exactly as `pykbroker export` writes them.

Checking each field as a column is much faster than `record_from_json`, and gives the same records. Anything unusual,
including every error, is left to that function.

Most of the remaining time is the parsing of JSON. The pass that checks a file before anything is written avoids that too,
because the topic, the partition and the timestamp are at the start of each line.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from operator import itemgetter
from typing import Any

from pykbroker.tools.client.record_chunks import RecordChunk, chunks_of_columns
from wire.records.json_lines import (
    CREATE_TIME,
    FIELDS,
    LOG_APPEND_TIME,
    MAX_INT64,
    MAX_PARTITION,
    bytes_of,
    header_of,
)
from wire.records.record import Record

LINE_START = re.compile(
    rb'{"topic": "([\w.-]++)", "partition": (\d{1,9}+), "offset": \d++, "timestamp": (\d{1,18}+), "timestamp_type"'
)

Converted = tuple[set[object], list[RecordChunk]]
"""The values of the field `topic`, and the chunks."""

all_fields = itemgetter(
    "topic", "partition", "offset", "timestamp", "timestamp_type", "key", "value", "headers"
)


def convert_export(documents: Sequence[Any]) -> Converted | None:
    """Convert parsed lines, or return None if a document has another form."""
    try:
        topics, partitions, offsets, timestamps, types, keys, values, headers = zip(
            *map(all_fields, documents), strict=True
        )
        is_export = (
            {*map(len, documents)} == {len(FIELDS)}
            and are_integers(partitions, 0, MAX_PARTITION)
            and are_integers(offsets, -1, MAX_INT64)
            and are_integers(timestamps, -1, MAX_INT64)
            and {*types} <= {CREATE_TIME, LOG_APPEND_TIME}
            and {*map(type, headers)} == {list}
        )
        if not is_export:
            return None
        columns = (
            offsets,
            timestamps,
            [None if key is None else bytes_of(key, "key") for key in keys],
            [value.encode() if type(value) is str else bytes_of(value, "value") for value in values],
            [tuple(map(header_of, each)) if each else () for each in headers],
        )
        return {*topics}, chunks_of_columns(partitions, types, columns)
    except (KeyError, TypeError, ValueError):
        return None


def outline_export(lines: Sequence[bytes]) -> Converted | None:
    """Summarize unparsed lines, or return None if one has another form.

    Each chunk has its partition and its count, but only one empty record, with the oldest timestamp of all lines.
    """
    starts = [match.groups() for match in map(LINE_START.match, lines) if match]
    if len(starts) < len(lines):
        return None
    topics, partitions, timestamps = zip(*starts, strict=True)
    oldest = Record(-1, min(map(int, timestamps)), None, None)
    chunks = [
        RecordChunk(int(partition), -1, count, [oldest]) for partition, count in Counter(partitions).items()
    ]
    return {topic.decode() for topic in {*topics}}, chunks


def are_integers(column: Sequence[Any], lowest: int, highest: int) -> bool:
    return {*map(type, column)} == {int} and lowest <= min(column) and max(column) <= highest
