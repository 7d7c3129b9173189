"""The API handler for a download of records as JSON Lines, in the format of `pykbroker export`.

The page requests one piece after another and joins them, so a request has the limits of a search, whatever the file's size.
Like an export, a download has only committed records, because an import would commit the others.
"""

from __future__ import annotations

import json
from typing import Any

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.console.chunk_reader import AppendTimeRecord
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.records import RecordQuery, read_slot
from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.registry.values.exact_json import to_json
from wire.records.json_lines import to_json_line

MAX_PIECE_BYTES = 4 * 1024 * 1024  # The line that exceeds this is the last of its piece.
MAX_UNREADABLE = 100  # per piece


def list_lines(cluster: Cluster, params: Params) -> Any:
    """Return the lines for one page of a `RecordQuery`. They are strings, because JavaScript would round large integers."""
    query = RecordQuery(cluster, params, is_download=True)
    lines: list[str] = []
    unreadable: list[Any] = []
    size = 0
    with read_slot():
        for row in query.rows(lambda record, matches: record_line(record)):
            if row.is_unreadable:
                unreadable.append(row.document)
            else:
                lines.append(row.document)
                size += len(row.document)
            if size >= MAX_PIECE_BYTES or len(unreadable) >= MAX_UNREADABLE:
                break
    return {"lines": lines, "unreadable": unreadable} | query.progress()


def record_line(record: DecodedRecord) -> str:
    """Return a line with the stored bytes, and with the decoded key and value or the reason why they are missing."""
    fields = ""
    for part in ("key", "value"):
        if (decoded := record.decoded(part)) is not None:
            fields += f', "decoded_{part}": {to_json(decoded.value)}'
        elif part in record.errors:
            fields += f', "{part}_not_decoded": {json.dumps(record.errors[part])}'
    is_append_time = isinstance(record.record, AppendTimeRecord)
    return to_json_line(record.topic, record.partition, record.record, is_append_time, fields)
