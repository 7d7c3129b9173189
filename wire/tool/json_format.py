"""Convert messages to JSON, and back to the same bytes.

    {"message": "FetchRequest", "version": 12, "framed": true,
     "header": {"request_api_key": 1, ..., "client_id": "me"},
     "body": {"max_wait_ms": 500, "topics": [...], "unknown_tags": {"9": {"hex": "00ff"}}}}

`framed` adds a length prefix, and `prefixed` an int16 version. `header` is optional. Absent tagged fields are omitted.

Bytes are {"text": "orders"} if they are printable UTF-8, or else {"hex": "00ff"}; input may also use {"base64": "AP8="}. A
UUID is 22 base64 characters, as in Kafka's tools; input may also use dashes. NaN and infinity are {"hex": ...}.

If the fields cannot reproduce the input (an overlong varint, trailing bytes, a truncated message), `raw` holds the
bytes in hex. It takes precedence when encoding.
"""

from __future__ import annotations

import base64
import binascii
import math
import struct
import uuid
from difflib import get_close_matches
from typing import Any

from wire import schema
from wire.catalog import messages_by_name
from wire.errors import WireError
from wire.headers import request_header_version, response_header_version
from wire.messages.headers import RequestHeader, ResponseHeader
from wire.primitives import TAGS
from wire.schema import UNKNOWN_TAGS, Array, Field, Group, Message, Type
from wire.tool import records_json
from wire.tool.decoding import Decoded, collect_errors
from wire.tool.trace import TraceNode

Json = dict[str, Any]

MEMBERS = {"message", "version", "framed", "prefixed", "header", "body", "errors", "raw"}


# Decoding


def to_json(decoded: Decoded) -> Json:
    result: Json = {}
    if decoded.message:
        result |= {"message": decoded.message.name, "version": decoded.version}
    for part in decoded.parts:
        if part.name == "length":
            result["framed"] = True
        elif part.name == "version":
            result["prefixed"] = True
        elif part.name in ("header", "body"):
            result[part.name] = node_to_json(part)
    problems = [str(decoded.error)] if decoded.error else []
    problems += [str(fault) for fault, _ in collect_errors(decoded)]
    if problems:
        result["errors"] = problems
    try:
        exact = not decoded.error and to_bytes(result) == decoded.data
    except WireError:
        exact = False
    if not exact:
        result["raw"] = decoded.data.hex()
    return result


def node_to_json(node: TraceNode) -> Any:
    if node.shape == "value":
        return value_to_json(node.type, node.value)
    if node.value is None:
        return None
    if node.shape == "list":
        return [node_to_json(inner) for inner in node.children]
    if node.shape == "batches":
        return records_json.records_to_json(node)
    result: Json = {}
    for inner in node.children:
        if inner.name == TAGS:
            result |= _tags_to_json(inner)
        else:
            result[inner.name] = node_to_json(inner)
    return result


def _tags_to_json(node: TraceNode) -> Json:
    result: Json = {}
    unknown = {}
    for label in node.children:
        for inner in label.children:
            if inner.name == label.name:
                unknown[inner.name] = records_json.bytes_to_json(inner.value)
            else:
                result[inner.name] = node_to_json(inner)
    if unknown:
        result[UNKNOWN_TAGS] = unknown
    return result


def value_to_json(type_: str, value: Any) -> Any:
    if type_ == "uuid":
        return uuid_text(value)
    if isinstance(value, list):
        return [value_to_json("", element) for element in value]
    if isinstance(value, bytes):
        return records_json.bytes_to_json(value)
    if isinstance(value, float) and not math.isfinite(value):
        return {"hex": struct.pack(">d", value).hex()}
    return value


def uuid_text(data: bytes) -> str:
    """Format a UUID as Kafka's tools do."""
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


# Encoding


def to_bytes(data: Json) -> bytes:
    """Encode one message. Raises WireError with the path of the invalid JSON value."""
    if not isinstance(data, dict):
        raise WireError(f"expected an object with message, version and body, got {_describe_type(data)}")
    if "raw" in data:
        return records_json.hex_bytes(data["raw"], "raw")
    if unknown := sorted(set(data) - MEMBERS):
        raise WireError(f"unknown member {unknown[0]!r}{suggest_name(unknown[0], sorted(MEMBERS))}")
    message = _message(data.get("message"))
    version = _integer(data.get("version"), "version")
    if version not in message.versions:
        raise WireError(f"{message.name} has no version {version} (valid: {message.versions})", "version")
    body = b"".join(message.build(version, struct_from_json(message, version, data.get("body", {}), "body")))
    if data.get("prefixed"):
        body = struct.pack(">h", version) + body
    if "header" in data:
        body = _header(message, version, data["header"]) + body
    return len(body).to_bytes(4, "big") + body if data.get("framed") else body


def _message(name: Any) -> Message:
    names = messages_by_name()
    if name not in names:
        raise WireError(f"unknown message {name!r}{suggest_name(str(name), list(names))}", "message")
    return names[name]


def _header(message: Message, version: int, data: Any) -> bytes:
    if message.kind == "request" and isinstance(data, dict):
        data = {"request_api_key": message.key, "request_api_version": version, **data}
    if message.key is None or message.kind not in ("request", "response"):
        raise WireError(f"{message.name} has no header", "header")
    declared = RequestHeader if message.kind == "request" else ResponseHeader
    number = (request_header_version if message.kind == "request" else response_header_version)(
        message.key, version
    )
    return b"".join(declared.build(number, struct_from_json(declared, number, data, "header")))


def struct_from_json(group: Group, version: int, data: Any, path: str) -> Any:
    if not isinstance(data, dict):
        raise WireError(
            f"expected an object with the fields of {group.name}, got {_describe_type(data)}", path
        )
    result = group()
    fields = {field.name: field for field in group.fields}
    for name, value in data.items():
        where = f"{path}.{name}"
        if name == UNKNOWN_TAGS:
            result.unknown_tags = _unknown_tags(value, where)
        elif name not in fields:
            raise WireError(f"{group.name} has no such field{suggest_name(name, list(fields))}", where)
        elif version not in fields[name].versions:
            raise WireError(f"the field exists in versions {fields[name].versions}, not in {version}", where)
        else:
            setattr(result, name, _field(fields[name], version, value, where))
    return result


def _unknown_tags(value: Any, path: str) -> dict[int, bytes]:
    if not isinstance(value, dict) or not all(tag.isdecimal() for tag in value):
        raise WireError("expected an object with tag numbers as keys", path)
    return {int(tag): records_json.bytes_from_json(data, f"{path}.{tag}") for tag, data in value.items()}


def _field(field: Field, version: int, value: Any, path: str) -> Any:
    if value is None:
        if version not in field.nullable:
            raise WireError(f"null is not allowed in version {version}", path)
        return None
    kind = field.type
    if not isinstance(kind, Array):
        return _value(kind, version, value, path)
    if not isinstance(value, list):
        raise WireError(f"expected an array, got {_describe_type(value)}", path)
    return [_value(kind.element, version, item, f"{path}[{index}]") for index, item in enumerate(value)]


def _value(kind: Type | Group, version: int, value: Any, path: str) -> Any:
    if isinstance(kind, Group):
        return struct_from_json(kind, version, value, path)
    if kind is schema.Bool:
        return _expect(value, bool, "true or false", path)
    if kind is schema.Float64:
        if isinstance(value, dict):
            data = records_json.bytes_from_json(value, path)
            if len(data) != 8:
                raise WireError(f"a float64 has 8 bytes, not {len(data)}", path)
            return struct.unpack(">d", data)[0]
        return float(_expect(value, (int, float), "a number", path))
    if kind.fmt:
        return _integer(value, path)
    if kind is schema.String:
        return _expect(value, str, "a string", path)
    if kind is schema.Uuid:
        return parse_uuid(_expect(value, str, "a UUID", path), path)
    if kind is schema.Records:
        return records_json.records_from_json(value, path)
    return records_json.bytes_from_json(value, path)


def parse_uuid(text: str, path: str) -> bytes:
    """Parse a UUID in base64 or with dashes."""
    try:
        if len(text) == 22:
            return base64.b64decode(text.replace("-", "+").replace("_", "/") + "==", validate=True)
        return uuid.UUID(text).bytes
    except (ValueError, binascii.Error):
        raise WireError(f"{text!r} is not a valid UUID", path) from None


def _integer(value: Any, path: str) -> int:
    result: int = _expect(value, int, "an integer", path)
    return result


def _expect(value: Any, types: Any, expected: str, path: str) -> Any:
    if not isinstance(value, types) or (isinstance(value, bool) and types is not bool):
        raise WireError(f"expected {expected}, got {_describe_type(value)}", path)
    return value


def _describe_type(value: Any) -> str:
    names = {
        dict: "an object",
        list: "an array",
        str: "a string",
        bool: "a boolean",
        type(None): "nothing",
    }
    return names.get(type(value), "a number")


def suggest_name(name: str, names: list[str]) -> str:
    """Return a suggestion to append to an error message, or ""."""
    close = get_close_matches(name, names, 1)
    return f"; nearest: {close[0]}" if close else ""
