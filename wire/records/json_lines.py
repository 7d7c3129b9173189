"""Encode a record as one line of JSON, from which it can be restored byte for byte.

    {"topic": "orders", "partition": 0, "offset": 7, "timestamp": 1766217600000, "timestamp_type": "CreateTime",
     "key": "42", "value": {"base64": "/wo="}, "headers": [{"name": "source", "value": null}]}

Valid UTF-8 is written as a string, and other bytes as {"base64": "..."}. Null is distinct from the empty string. The lines
are ASCII, so that a record cannot send control sequences to the terminal that shows it.
"""

from __future__ import annotations

from binascii import a2b_base64, b2a_base64
from json.encoder import encode_basestring_ascii as quoted
from typing import Any

from wire.records.record import Header, Record

CREATE_TIME = "CreateTime"
LOG_APPEND_TIME = "LogAppendTime"
FIELDS = frozenset(["topic", "partition", "offset", "timestamp", "timestamp_type", "key", "value", "headers"])
IGNORED_FIELDS = frozenset(["decoded_key", "decoded_value", "key_not_decoded", "value_not_decoded"])
"""Fields that a line may have for its readers, and that are ignored when the record is restored."""
KNOWN_FIELDS = FIELDS | IGNORED_FIELDS
MAX_INT64 = (1 << 63) - 1
MAX_PARTITION = (1 << 31) - 1


def to_json_line(
    topic: str, partition: int, record: Record, is_append_time: bool, extra_fields: str = ""
) -> str:
    """Return the record's JSON line. This runs for each record of an export, and `json.dumps` would take four times as long.

    Args:
        is_append_time: The timestamp type is LogAppendTime.
        extra_fields: Further fields as JSON text, each preceded by a comma.
    """
    offset, timestamp, key, value, headers = record
    kind = LOG_APPEND_TIME if is_append_time else CREATE_TIME
    encoded_headers = [
        f'{{"name": {json_of(name.encode("utf-8", "surrogateescape"))}, "value": {json_of(content)}}}'
        for name, content in headers
    ]
    return (
        f'{{"topic": {quoted(topic)}, "partition": {partition}, "offset": {offset}, "timestamp": {timestamp}, '
        f'"timestamp_type": "{kind}", "key": {json_of(key)}, "value": {json_of(value)}, '
        f'"headers": [{", ".join(encoded_headers)}]{extra_fields}}}\n'
    )


def json_of(data: bytes | None) -> str:
    if data is None:
        return "null"
    try:
        return quoted(data.decode())
    except UnicodeDecodeError:
        return f'{{"base64": "{b2a_base64(data, newline=False).decode()}"}}'


def to_json_value(data: bytes | None) -> str | dict[str, str] | None:
    """Return the value that `json.dumps` encodes like `json_of(data)`."""
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": b2a_base64(data, newline=False).decode()}


def record_from_json(document: Any, now_ms: int) -> tuple[int | None, Record, bool]:
    """Restore a record from a parsed JSON line. A missing timestamp becomes `now_ms`, and a missing offset -1.

    Returns:
        The partition or None, the record, and whether its timestamp type is LogAppendTime.

    Raises:
        ValueError: The line is not a valid record. The message names the field.
    """
    if not isinstance(document, dict) or "value" not in document:
        raise ValueError('this is not a record; expected an object such as {"key": "42", "value": "a book"}')
    if not KNOWN_FIELDS.issuperset(document):
        unknown = sorted(document.keys() - FIELDS - IGNORED_FIELDS)[0]
        raise ValueError(f"unknown field {unknown!r}; the fields of a record are {', '.join(sorted(FIELDS))}")
    partition = document.get("partition")
    if partition is not None:
        partition = require_integer(partition, "partition", 0, MAX_PARTITION)
    timestamp = require_integer(document.get("timestamp", now_ms), "timestamp", -1, MAX_INT64)
    headers = document.get("headers") or []
    if not isinstance(headers, list):
        raise ValueError("headers must be a list")
    record = Record(
        require_integer(document.get("offset", -1), "offset", -1, MAX_INT64),
        timestamp,
        bytes_of(document.get("key"), "key"),
        bytes_of(document["value"], "value"),
        tuple(map(header_of, headers)),
    )
    return partition, record, document.get("timestamp_type") == LOG_APPEND_TIME


def require_integer(value: Any, name: str, lowest: int, highest: int) -> int:
    if type(value) is not int or not lowest <= value <= highest:
        raise ValueError(f"{name} must be an integer from {lowest} to {highest}")
    return value


def bytes_of(value: Any, name: str) -> bytes | None:
    if value is None:
        return None
    if type(value) is str:
        return value.encode()
    if isinstance(value, dict) and value.keys() == {"base64"} and isinstance(value["base64"], str):
        try:
            return a2b_base64(value["base64"], strict_mode=True)
        except ValueError as error:
            raise ValueError(f"{name} is not valid base64: {error}") from None
    if type(value) in (int, float):
        two = (
            f'"{value}" for the text, or {{"base64": "..."}} for the bytes that a serializer produces for it'
        )
        raise ValueError(f"{name} is the number {value}; write {two}")
    raise ValueError(f'{name} must be a string, null or {{"base64": "..."}}; write nested JSON as a string')


def header_of(value: Any) -> Header:
    if not isinstance(value, dict) or value.keys() != {"name", "value"}:
        raise ValueError('a header must have the form {"name": ..., "value": ...}')
    name = bytes_of(value["name"], "the name of a header")
    if name is None:
        raise ValueError("the name of a header must not be null")
    return name.decode("utf-8", "surrogateescape"), bytes_of(value["value"], "the value of a header")
