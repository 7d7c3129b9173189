"""The trace of a case's requests and responses, formatted for failure reports."""

from __future__ import annotations

import inspect
import time
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from wire.errors import ErrorCode
from wire.records.batch import CorruptBatch, InvalidRecord, iterate_batches
from wire.schema import Array, Group, WireStruct

MAX_TRACED = 40
MAX_REPORTED = 8
MAX_HEX_DUMP_BYTES = 768
MAX_KEPT_BYTES = 4096  # Limit for the one exchange that a report shows in full.
MAX_FORMATTED_BYTES = 1 << 20  # Larger messages are not formatted field by field.

# Limits for a formatted message.
LINES = 150
COLUMNS = 300

SECRET_FIELDS = {"auth_bytes", "hmac", "salted_password"}


@dataclass
class Exchange:
    """A request and its response, if any. Either may be raw bytes without a parsed object."""

    peer: str
    sent_at_s: float  # Relative to the start of the case.
    sent: bytes
    request: Any = None
    version: int | None = None
    received: bytes | None = None
    response: Any = None
    answered_at_s: float | None = None
    note: str = ""  # What was wrong with the response.
    # The file and line of each call that led to it.
    callers: list[tuple[str, int]] = field(default_factory=list)

    def note_callers(self) -> None:
        frame = inspect.currentframe()
        while frame is not None and frame.f_code.co_name != "pytest_pyfunc_call":
            self.callers.append((frame.f_code.co_filename, frame.f_lineno))
            frame = frame.f_back

    @property
    def api(self) -> str:
        """The name of the request's API, or "" for raw bytes."""
        return "" if self.request is None else str(self.request._group.name.removesuffix("Request"))

    @property
    def key(self) -> int:
        """The API key in the sent bytes."""
        return int.from_bytes(self.sent[4:6], "big", signed=True)

    def without_secrets(self, passwords: Iterable[str]) -> Exchange:
        """Return a copy whose bytes have asterisks instead of credentials."""
        secrets = [*_secrets_in(self.request), *_secrets_in(self.response)]
        if self.request is None:  # After SaslHandshake v0, the SASL messages are raw bytes.
            secrets += [password.encode() for password in passwords]
        sent = self.sent
        received = self.received
        for secret in filter(None, secrets):
            sent = sent.replace(secret, b"*" * len(secret))
            received = received and received.replace(secret, b"*" * len(secret))
        return replace(self, sent=sent, received=received)

    def full_hex(self) -> dict[str, str]:
        """Return both messages in hex, with "" for one that is too large."""
        both = {"sent": self.sent, "received": self.received or b""}
        return {name: data.hex() if len(data) <= MAX_KEPT_BYTES else "" for name, data in both.items()}

    def shown(self) -> dict[str, Any]:
        """Return the exchange as it appears in the JSON report."""
        latency_ms = None
        if self.answered_at_s is not None:
            latency_ms = round((self.answered_at_s - self.sent_at_s) * 1000, 1)
        return {
            "peer": self.peer,
            "sent_at_ms": round(self.sent_at_s * 1000, 1),
            "answered_after_ms": latency_ms,
            "request": format_message(self.request, self.version, self.sent) or "(raw bytes)",
            "sent_hex": hex_dump(self.sent),
            "response": format_message(self.response, self.version, self.received or b""),
            "received_hex": "" if self.received is None else hex_dump(self.received),
            "note": self.note,
        }


@dataclass
class Trace:
    """The most recent exchanges of all connections of one case."""

    started_s: float = field(default_factory=time.monotonic)
    exchanges: deque[Exchange] = field(default_factory=lambda: deque(maxlen=MAX_TRACED))
    needs: tuple[object, ...] = ()  # Those that the case declared while it ran.
    cluster_change: str = ""  # The API of a request that could change more than the run's own resources.

    def now_s(self) -> float:
        return time.monotonic() - self.started_s

    def add(self, exchange: Exchange) -> Exchange:
        exchange.note_callers()
        self.exchanges.append(exchange)
        return exchange

    def shown(
        self, about: int | None = None, passwords: Iterable[str] = (), culprit: Exchange | None = None
    ) -> list[dict[str, Any]]:
        """Return the last exchanges for the report, one of them with its full bytes.

        That is `culprit`, or else the last one whose API key is `about`.
        """
        last = list(self.exchanges)[-MAX_REPORTED:]
        if culprit is None:
            matching = [exchange for exchange in last if about is None or exchange.key == about]
            culprit = next(reversed(matching or last), None)
        elif not any(exchange is culprit for exchange in last):
            last[0] = culprit
        entries = []
        for exchange in last:
            public = exchange.without_secrets(passwords)
            entries.append(public.shown() | (public.full_hex() if exchange is culprit else {}))
        return entries


def structs_in(value: Any) -> Iterator[WireStruct]:
    """Yield a message and the structures in it, at any depth."""
    if isinstance(value, WireStruct):
        yield value
        for declared in value._group.fields:
            yield from structs_in(getattr(value, declared.name))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from structs_in(item)


def _secrets_in(message: Any) -> Iterator[bytes]:
    for struct in structs_in(message):
        for name in SECRET_FIELDS:
            yield bytes(getattr(struct, name, None) or b"")


def hex_dump(data: bytes) -> str:
    lines = []
    for start in range(0, min(len(data), MAX_HEX_DUMP_BYTES), 16):
        part = data[start : start + 16]
        text = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in part)
        lines.append(f"{start:04x}  {part.hex(' '):47}  {text}")
    if len(data) > MAX_HEX_DUMP_BYTES:
        lines.append(f"... {len(data)} bytes in total")
    return "\n".join(lines)


def format_message(obj: Any, version: int | None, data: bytes) -> str:
    """Format a message's fields, truncated because a report can hold hundreds of messages."""
    if obj is None:
        return ""
    if len(data) > MAX_FORMATTED_BYTES:
        return f"{obj._group.name}, {len(data)} bytes"
    lines = fields(obj, version).splitlines()
    shown = [line if len(line) <= COLUMNS else f"{line[:COLUMNS]} ..." for line in lines[:LINES]]
    if len(lines) > LINES:
        shown.append(f"... {len(lines)} lines in total")
    return "\n".join(shown)


def fields(obj: Any, version: int | None) -> str:
    """Format a message as an indented list of the fields in its version."""
    group = obj._group
    head = group.name if version is None else f"{group.name} v{version}"
    return "\n".join([head, *_struct_lines(group, obj, version, "  ")])


def _struct_lines(group: Group, obj: WireStruct, version: int | None, indent: str) -> list[str]:
    lines = []
    for declared in group.fields:
        if version is not None and version not in declared.versions:
            continue
        lines += _value_lines(declared.name, declared.type, getattr(obj, declared.name), version, indent)
    if getattr(obj, "unknown_tags", None):
        lines.append(f"{indent}unknown tagged fields: {obj.unknown_tags}")  # type: ignore[attr-defined]
    return lines


def _value_lines(name: str, kind: Any, value: Any, version: int | None, indent: str) -> list[str]:
    if isinstance(value, WireStruct):
        return [f"{indent}{name}:", *_struct_lines(value._group, value, version, indent + "  ")]
    if isinstance(kind, Array) and value is not None:
        if not isinstance(kind.element, Group) or not value:
            return [f"{indent}{name}: [{', '.join(_scalar(name, item) for item in value)}]"]
        lines = [f"{indent}{name}:"]
        for item in value:
            inner = _struct_lines(kind.element, item, version, indent + "    ")
            first = inner[0].lstrip() if inner else ""
            lines += [f"{indent}  - {first}", *inner[1:]]
        return lines
    return [f"{indent}{name}: {_scalar(name, value)}"]


def _scalar(name: str, value: Any) -> str:
    if value is None:
        return "null"
    if name == "error_code" and isinstance(value, int):
        return error_name(value)
    if isinstance(value, bytes | bytearray | memoryview):
        data = bytes(value)
        if name in SECRET_FIELDS:
            return f"{len(data)} bytes, not shown"
        if len(data) == 16 and name.endswith("id"):
            return data.hex()
        batches = _batches(data) if name == "records" else ""
        shown = data[:48].hex(" ") + (" ..." if len(data) > 48 else "")
        return f"{len(data)} bytes{': ' + shown if shown else ''}{batches}"
    return repr(value)


def _batches(data: bytes) -> str:
    try:
        return "".join(
            f"; batch {header.base_offset}-{header.last_offset}" for _, header in iterate_batches(data)
        )
    except (CorruptBatch, InvalidRecord) as error:
        return f"; {error}"


def error_name(code: int) -> str:
    known = ErrorCode(code)  # type: ignore[call-arg]
    return f"{code} {known.name}" if known == code else f"{code} (not a Kafka error code)"
