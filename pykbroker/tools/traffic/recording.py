"""The file format of a recording: one line of JSON per event, in order of time. docs/tools/tap.md describes the lines.

Responses are matched to requests by correlation ID. Secrets are redacted (redaction.py). Responses are stored without
their records, which would be most of the file and which a replay does not need.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Iterator
from typing import Any, BinaryIO, NamedTuple

from pykbroker.tools.traffic.conversation import Exchange
from pykbroker.tools.traffic.messages import locate_body, replace_body
from pykbroker.tools.traffic.redaction import drop_records, redact
from wire.api_keys import SASL_AUTHENTICATE, SASL_HANDSHAKE
from wire.catalog import apis
from wire.errors import WireError

FORMAT_VERSION = 1
FORMAT_KEY = "pykbroker_recording"
MAX_MESSAGE_BYTES = 16 * 1024 * 1024
MAX_LINE_BYTES = MAX_MESSAGE_BYTES // 3 * 4 + 1000
SASL_APIS = (SASL_HANDSHAKE, SASL_AUTHENTICATE)

# The kinds of events.
OPENED = "opened"
REQUEST = "request"
RESPONSE = "answer"
CLOSED = "closed"
LEFT_OUT = "left_out"

# The reasons why a request is left out.
SASL = "sasl"
OVERSIZED = "oversized"
MALFORMED = "malformed"


class InvalidRecordingError(ValueError):
    """The file is not a recording, or is corrupt."""


class Event(NamedTuple):
    """One line of a recording.

    Attributes:
        ms: The time since the start of the recording.
        kind: OPENED, REQUEST, RESPONSE, CLOSED or LEFT_OUT.
        data: The message of a REQUEST or RESPONSE event.
        broker: The address of an OPENED event.
        began_ms: The start of the recording, since the epoch.
        reason: Why a request was LEFT_OUT: SASL, OVERSIZED or MALFORMED. It is empty in recordings of 2.0.0 and earlier.
    """

    ms: float
    connection: int
    kind: str
    data: bytes = b""
    broker: str = ""
    began_ms: int = 0
    reason: str = ""


def encode_header(began_ms: int) -> bytes:
    return json.dumps({FORMAT_KEY: FORMAT_VERSION, "began_ms": began_ms}).encode() + b"\n"


def encode_event(event: Event) -> bytes:
    value: Any = True
    if event.kind == OPENED:
        value = event.broker
    elif event.kind == LEFT_OUT:
        value = event.reason
    elif event.kind in (REQUEST, RESPONSE):
        value = b64encode(event.data).decode()
    return json.dumps({"ms": event.ms, "connection": event.connection, event.kind: value}).encode() + b"\n"


def read_events(file: BinaryIO) -> Iterator[Event]:
    """Yield the events of a recording, or raise `InvalidRecordingError`."""
    try:
        head = json.loads(file.readline(MAX_LINE_BYTES))
        version, began_ms = head[FORMAT_KEY], int(head["began_ms"])
    except (ValueError, KeyError, TypeError, RecursionError):
        raise InvalidRecordingError("the file was not written by `pykbroker record`") from None
    if version != FORMAT_VERSION:
        raise InvalidRecordingError(
            f"the file has format {version!r:.20}, but this pykbroker supports only format {FORMAT_VERSION}"
        )
    number = 1
    while line := file.readline(MAX_LINE_BYTES):
        number += 1
        if not line.endswith(b"\n"):
            return  # The recorder was killed, or the disk was full.
        try:
            yield parse_event(json.loads(line), began_ms)
        except (ValueError, KeyError, TypeError, RecursionError):
            raise InvalidRecordingError(f"line {number} is corrupt") from None


def parse_event(row: dict[str, Any], began_ms: int) -> Event:
    (kind,) = row.keys() & {OPENED, REQUEST, RESPONSE, CLOSED, LEFT_OUT}
    data = b64decode(row[kind], validate=True) if kind in (REQUEST, RESPONSE) else b""
    broker = str(row[kind]) if kind == OPENED else ""
    reason = row[kind] if kind == LEFT_OUT and isinstance(row[kind], str) else ""
    return Event(float(row["ms"]), int(row["connection"]), kind, data, broker, began_ms, reason)


def omission_reason(exchange: Exchange) -> str:
    """Return why `message_to_record` omits this request."""
    if exchange.key in SASL_APIS:
        return SASL
    return OVERSIZED if is_oversized_request(exchange) else MALFORMED


def is_oversized_request(exchange: Exchange) -> bool:
    """Return whether a replay needs this request, but its copy has exceeded a memory limit."""
    copy = exchange.request
    if copy is None or exchange.key in SASL_APIS or exchange.key not in apis():
        return False
    return not copy.is_complete or copy.record_bytes > 0


def message_to_record(exchange: Exchange, direction: int) -> bytes | None:
    """Return the request (0) or the response (1) as it is stored, or None if it must be omitted."""
    key, copy = exchange.key, (exchange.request, exchange.response)[direction]
    if copy is None or not copy.is_complete or (copy.record_bytes and not direction):
        return None
    if key in SASL_APIS or key not in apis():
        return None
    try:
        start, version = locate_body(key, direction, exchange.version, copy.data)
        body, _ = apis()[key][direction].parse(version, copy.data, start)
        if redact(key, body) | drop_records(body):
            return b"".join(replace_body(key, direction, exchange.version, copy.data, body))
    except WireError:
        return None
    return copy.data
