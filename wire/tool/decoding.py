"""Decode frames, headers and bodies, keeping everything that was read before an error.

A length prefix is assumed if the first four bytes equal the number of bytes that follow. For a request, it is also
assumed if they are not a valid API key and version.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from wire.api_keys import API_VERSIONS
from wire.catalog import apis
from wire.errors import ErrorCode, WireError
from wire.framing import describe_foreign_protocol
from wire.headers import request_header_version, response_header_version
from wire.messages.headers import RequestHeader, ResponseHeader
from wire.schema import Message
from wire.tool.record_batches import RecordsExpander
from wire.tool.trace import TraceError, TraceNode, trace

LENGTH_BYTES = 4
FRAMED = {"auto": None, "yes": True, "no": False}


@dataclass(slots=True)
class Decoded:
    """One message, as far as it could be read.

    Attributes:
        parts: Those of "length", "header", "version", "body" and "rest" that are present, in order.
        error: The reason why decoding stopped early.
    """

    data: bytes
    parts: list[TraceNode] = field(default_factory=list)
    message: Message | None = None
    version: int = -1
    error: TraceError | None = None

    def part(self, name: str) -> TraceNode | None:
        return next((part for part in self.parts if part.name == name), None)

    def value(self, name: str) -> object:
        """Return the value of a header field."""
        header = self.part("header")
        return next((node.value for node in header.children if node.name == name), None) if header else None

    @property
    def title(self) -> str:
        return f"{self.message.name} v{self.version}" if self.message else "unknown message"


class _Reader:
    """Reads the parts of one message, and raises TraceError at the first error."""

    def __init__(self, data: bytes) -> None:
        self.result = Decoded(data)
        self.pos = 0
        self.end = len(data)  # The end of the frame.
        self.expand = RecordsExpander()

    def fail(self, text: str, start: int, end: int, path: str = "") -> None:
        raise TraceError(text, path, start, end)

    def length(self) -> None:
        """Read the length prefix. If it does not match the input, add a note."""
        data = self.result.data
        if len(data) < LENGTH_BYTES:
            self.fail(f"{len(data)} bytes cannot hold the length prefix", 0, len(data))
        stated = int.from_bytes(data[:LENGTH_BYTES], "big", signed=True)
        node = TraceNode("length", "int32", "value", 0, LENGTH_BYTES, LENGTH_BYTES, stated)
        self.result.parts.append(node)
        self.pos = LENGTH_BYTES
        if foreign := describe_foreign_protocol(data[:LENGTH_BYTES]):
            self.fail(foreign, 0, LENGTH_BYTES, "length")
        if stated < 0:
            self.fail("a negative length", 0, LENGTH_BYTES, "length")
        if stated != len(data) - LENGTH_BYTES:
            node.note = f"{len(data) - LENGTH_BYTES} bytes follow"
            self.end = min(self.end, LENGTH_BYTES + stated)

    def declared_part(self, name: str, message: Message, version: int) -> TraceNode:
        """Read a header or body."""
        if version not in message.versions:
            self.fail(
                f"{message.name} has no version {version} (valid: {message.versions})", self.pos, self.pos
            )
        part = TraceNode(name, f"{message.name} v{version}", "struct", self.pos, self.pos, self.pos, 1)
        self.result.parts.append(part)
        self.pos = trace(message, version, self.result.data[: self.end], self.pos, part, self.expand)
        return part

    def body(self, message: Message, version: int) -> None:
        self.result.message = message
        self.result.version = version
        self.declared_part("body", message, version)
        self.trailing()

    def trailing(self) -> None:
        data = self.result.data
        if self.pos < len(data):
            end = len(data)
            trailing = TraceNode("rest", "bytes", "value", self.pos, end, end, data[self.pos :])
            trailing.note = f"{end - self.pos} bytes after the message"
            self.result.parts.append(trailing)

    def request(self) -> None:
        data = self.result.data
        start = self.pos
        if len(data) - start < 8:
            self.fail(
                f"{len(data) - start} bytes: too short for a request header",
                start,
                len(data),
                "request header",
            )
        key = int.from_bytes(data[start : start + 2], "big", signed=True)
        version = int.from_bytes(data[start + 2 : start + 4], "big", signed=True)
        api = apis().get(key)
        if api is None:
            self.fail(f"unknown API key {key}", start, start + 2, "request_api_key")
            return
        self.declared_part("header", RequestHeader, request_header_version(key, version))
        if version not in api[0].versions:
            text = f"{api[0].name} has no version {version} (valid: {api[0].versions})"
            self.fail(text, start + 2, start + 4, "request_api_version")
        self.body(api[0], version)

    def response(self, message: Message, version: int) -> None:
        assert message.key is not None
        self.declared_part("header", ResponseHeader, response_header_version(message.key, version))
        unsupported = ErrorCode.UNSUPPORTED_VERSION.to_bytes(2, "big")
        if message.key == API_VERSIONS and self.result.data[self.pos : self.pos + 2] == unsupported:
            self.result.parts[-1].note = "the request version is unsupported, so the response is v0 (KIP-511)"
            version = 0
        self.body(message, version)

    def prefixed(self, message: Message) -> None:
        """Read an int16 version and the body that follows it."""
        data = self.result.data
        start = self.pos
        if len(data) - start < 2:
            self.fail(f"{len(data) - start} bytes cannot hold a version", start, len(data), "version")
        version = int.from_bytes(data[start : start + 2], "big", signed=True)
        self.pos += 2
        self.result.parts.append(TraceNode("version", "int16", "value", start, self.pos, self.pos, version))
        if version not in message.versions:
            text = f"{message.name} has no version {version} (valid: {message.versions})"
            self.fail(text, start, self.pos, "version")
        self.body(message, version)


def decode_request(data: bytes, framed: bool | None = None) -> Decoded:
    """Decode a request. `framed` says whether it has a length prefix; None detects that."""
    reader = _Reader(data)
    try:
        if framed is None:
            framed = has_exact_length_prefix(data) or not starts_like_request(data)
        if framed:
            reader.length()
        reader.request()
    except TraceError as error:
        reader.result.error = error
    return reader.result


def decode_response(data: bytes, message: Message, version: int, framed: bool | None = None) -> Decoded:
    reader = _Reader(data)
    try:
        if framed or (framed is None and has_exact_length_prefix(data)):
            reader.length()
        reader.response(message, version)
    except TraceError as error:
        reader.result.error = error
    return reader.result


def decode_body(data: bytes, message: Message, version: int | None) -> Decoded:
    """Decode a body without a header. If `version` is None, it is read from an int16 prefix."""
    reader = _Reader(data)
    try:
        if version is None:
            reader.prefixed(message)
        else:
            reader.body(message, version)
    except TraceError as error:
        reader.result.error = error
    return reader.result


def has_exact_length_prefix(data: bytes) -> bool:
    return (
        len(data) >= LENGTH_BYTES and int.from_bytes(data[:LENGTH_BYTES], "big") == len(data) - LENGTH_BYTES
    )


def starts_like_request(data: bytes) -> bool:
    """Return whether the first four bytes are a valid API key and version."""
    api = apis().get(int.from_bytes(data[:2], "big", signed=True))
    return api is not None and int.from_bytes(data[2:4], "big", signed=True) in api[0].versions


def collect_errors(decoded: Decoded) -> list[tuple[WireError, bytes]]:
    """Return the non-fatal errors with their full paths, each with the buffer that its position refers to."""
    errors: list[tuple[WireError, bytes]] = []

    def visit(node: TraceNode, data: bytes, path: str) -> None:
        inner = data if node.data is None else node.data
        if node.error:
            errors.append((WireError(node.error.message, path, node.error.position), inner))
        for child in node.children:
            step = child.name if child.name.startswith("[") or not path else f".{child.name}"
            visit(child, inner, path if child.shape in ("tag", "tags") else path + step)

    for part in decoded.parts:
        visit(part, decoded.data, "")
    return errors
