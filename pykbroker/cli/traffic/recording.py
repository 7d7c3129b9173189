"""The file format of a recording: one line of JSON per event, in order of time. docs/tap.md describes the lines.

Responses are matched to requests by correlation ID. Secrets are redacted (redaction.py). Responses are stored without
their records, which would be most of the file and which a replay does not need.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Iterator
from typing import Any, BinaryIO, NamedTuple

from pykbroker.cli.traffic.conversation import Exchange
from pykbroker.cli.traffic.hidden import drop_records, hide
from pykbroker.cli.traffic.messages import body_at, with_body
from wire.catalog import apis
from wire.errors import WireError

FORMAT = 1
FORMAT_KEY = "pykbroker_recording"
LARGEST_MESSAGE = 16 * 1024 * 1024
MAX_LINE_BYTES = LARGEST_MESSAGE // 3 * 4 + 1000
SASL_APIS = (17, 36)  # SaslHandshake, SaslAuthenticate
OPENED, REQUEST, ANSWER, CLOSED, LEFT_OUT = "opened", "request", "answer", "closed", "left_out"


class NoRecording(ValueError):
    """The file is not a recording, or is corrupt."""


class Event(NamedTuple):
    """One line of a recording.

    Attributes:
        ms: The time since the start of the recording.
        kind: OPENED, REQUEST, RESPONSE, CLOSED or LEFT_OUT.
        data: The message of a REQUEST or RESPONSE event.
        broker: The address of an OPENED event.
        began_ms: The start of the recording, since the epoch.
    """

    ms: float
    connection: int
    kind: str
    data: bytes = b""
    broker: str = ""
    began_ms: int = 0


def first_line(began_ms: int) -> bytes:
    return json.dumps({FORMAT_KEY: FORMAT, "began_ms": began_ms}).encode() + b"\n"


def event_line(event: Event) -> bytes:
    value: Any = True
    if event.kind == OPENED:
        value = event.broker
    elif event.kind in (REQUEST, ANSWER):
        value = b64encode(event.data).decode()
    return json.dumps({"ms": event.ms, "connection": event.connection, event.kind: value}).encode() + b"\n"


def events(file: BinaryIO) -> Iterator[Event]:
    """Yield the events of a recording, or raise `InvalidRecordingError`."""
    try:
        head = json.loads(file.readline(MAX_LINE_BYTES))
        version, began_ms = head[FORMAT_KEY], int(head["began_ms"])
    except (ValueError, KeyError, TypeError, RecursionError):
        raise NoRecording("the file was not written by `pykbroker record`") from None
    if version != FORMAT:
        raise NoRecording(
            f"the file has format {version!r:.20}, but this pykbroker supports only format {FORMAT}"
        )
    number = 1
    while line := file.readline(MAX_LINE_BYTES):
        number += 1
        if not line.endswith(b"\n"):
            return  # The recorder was killed, or the disk was full.
        try:
            yield parse_event(json.loads(line), began_ms)
        except (ValueError, KeyError, TypeError, RecursionError):
            raise NoRecording(f"line {number} is corrupt") from None


def parse_event(row: dict[str, Any], began_ms: int) -> Event:
    (kind,) = row.keys() & {OPENED, REQUEST, ANSWER, CLOSED, LEFT_OUT}
    data = b64decode(row[kind], validate=True) if kind in (REQUEST, ANSWER) else b""
    broker = str(row[kind]) if kind == OPENED else ""
    return Event(float(row["ms"]), int(row["connection"]), kind, data, broker, began_ms)


def recorded(exchange: Exchange, direction: int) -> bytes | None:
    """Return the request (0) or the response (1) as it is stored, or None if it must be omitted."""
    key, copy = exchange.key, (exchange.request, exchange.answer)[direction]
    if copy is None or not copy.is_whole or (copy.record_bytes and not direction):
        return None
    if key in SASL_APIS or key not in apis():
        return None
    try:
        start, version = body_at(key, direction, exchange.version, copy.data)
        body, _ = apis()[key][direction].parse(version, copy.data, start)
        if hide(key, body) | drop_records(body):
            return b"".join(with_body(key, direction, exchange.version, copy.data, body))
    except WireError:
        return None
    return copy.data
