"""Request encoding and response parsing with the schemas in `wire`."""

from __future__ import annotations

from importlib import import_module
from typing import Any

from wire.catalog import all_messages
from wire.headers import build_request_header, parse_response_header, request_header_version
from wire.schema import Array, Group, Message


def message_of(request: Any) -> Message:
    """Return the schema of a message object."""
    message = request._group
    assert isinstance(message, Message), f"{message.name} is a nested struct, not a message"
    return message


def response_of(request: Message) -> Message:
    name = request.name.removesuffix("Request")
    module = "".join("_" + c.lower() if c.isupper() else c for c in name).lstrip("_")
    response_type = getattr(import_module(f"wire.messages.{module}"), name + "Response")
    assert isinstance(response_type, Message)
    return response_type


def make(group: Group, values: dict[str, Any]) -> Any:
    """Build a message from nested dicts, or raise TypeError for an unknown field.

    Example: `make(ListOffsetsRequest, {"replica_id": -1, "topics": [{"name": "t"}]})`.
    """
    types = {field.name: field.type for field in group.fields}
    return group(**{name: _convert(types.get(name), value) for name, value in values.items()})


def _convert(kind: Any, value: Any) -> Any:
    if isinstance(kind, Array) and value is not None:
        return [_convert(kind.element, item) for item in value]
    return make(kind, value) if isinstance(kind, Group) and isinstance(value, dict) else value


def all_requests() -> list[Message]:
    requests = [message for message in all_messages() if message.kind == "request"]
    return sorted(requests, key=lambda message: message.key or 0)


def frame(
    request: Any,
    version: int,
    correlation_id: int = 1,
    client_id: str | None = "conformance",
    *,
    header_tags: bytes = b"",
    trailing: bytes = b"",
) -> bytes:
    """Encode a request with its header and length prefix.

    Args:
        header_tags: Replaces the empty tagged-field section of header v2, including its count.
        trailing: Bytes to append to the body, inside the frame.
    """
    message = message_of(request)
    assert message.key is not None
    header = build_request_header(message.key, version, correlation_id, client_id)
    if header_tags:
        assert request_header_version(message.key, version) == 2, "only header v2 has tagged fields"
        header = header[:-1] + header_tags
    body = b"".join([header, *(bytes(part) for part in message.build(version, request)), trailing])
    return len(body).to_bytes(4, "big") + body


def parse_response(request: Message, version: int, data: bytes) -> tuple[int, Any]:
    """Return (correlation ID, response) from a frame without its length prefix.

    Raises WireError if the frame does not match the schema, and AssertionError for trailing bytes.
    """
    assert request.key is not None
    correlation_id, pos = parse_response_header(request.key, version, data)
    response, end = response_of(request).parser(version)(data, pos)
    trailing_bytes = data[end:]
    assert not trailing_bytes, (
        f"{len(trailing_bytes)} unexpected bytes after the end of the response: {trailing_bytes[:32].hex(' ')}"
    )
    return correlation_id, response


def error_codes(response: Any) -> set[int]:
    """Return the error codes other than 0 at every level of a response."""
    found: set[int] = set()
    for field in response._group.fields:
        value = getattr(response, field.name)
        if field.name.endswith("error_code") and value:
            found.add(int(value))
        items = value if isinstance(value, list | tuple) else (value,)
        for item in items:
            if hasattr(item, "_group"):
                found |= error_codes(item)
    return found
