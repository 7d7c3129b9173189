"""Conversion of records that other tools wrote as JSON or Parquet to the format of `pykbroker export`.

kcat -J         payload, ts and tstype; header names and values alternate in one list
rpk, Spark      headers have a `key`; the timestamp type may be a number
pandas, people  Key, Timestamp; times in seconds, microseconds or text; integers as 1.0
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC
from functools import cache
from typing import Any

from pykbroker.errors import shorten
from pykbroker.text.times import epoch_to_ms, parse_time
from wire.records.batch import NO_TIMESTAMP
from wire.records.json_lines import CREATE_TIME, FIELDS, LOG_APPEND_TIME

FIELD_ALIASES = {"payload": "value", "ts": "timestamp", "tstype": "timestamp_type", "broker": ""}
"""Maps other tools' field names, without separators, to ours. An empty name means that the field is ignored."""
TIMESTAMP_TYPES = {"create": CREATE_TIME, "createtime": CREATE_TIME, "0": CREATE_TIME} | dict.fromkeys(
    ("logappend", "logappendtime", "append", "1"), LOG_APPEND_TIME
)
INTEGER_FIELDS = "partition", "offset"
MAX_EXCERPT_CHARS = 40


@cache
def canonical_field(name: str) -> str:
    """Return our name for a field, or the name itself if it is unknown."""
    letters = strip_separators(name)
    return FIELD_ALIASES.get(letters) or next(
        (each for each in FIELDS if strip_separators(each) == letters), name
    )


def strip_separators(name: str) -> str:
    return name.lower().replace("_", "").replace(" ", "").replace("-", "")


def normalize_record(document: Any) -> Any:
    """Convert a document to the format of an export. Return other JSON values unchanged. Raise ValueError."""
    if not isinstance(document, dict) or ("timestamp_type" in document and document.keys() <= FIELDS):
        return document  # An export's timestamp is in milliseconds, whichever year that gives.
    fields: dict[str, Any] = {}
    for name, value in document.items():
        if canonical_field(name) in fields:
            raise ValueError(f"it has the field {canonical_field(name)} twice, the second time as {name!r}")
        if FIELD_ALIASES.get(strip_separators(name)) != "":
            fields[canonical_field(name)] = value
    if "value" not in fields:
        alternative = "`pykbroker produce` writes each line as a record"
        raise ValueError(
            f'this is not a record; expected an object such as {{"key": "42", "value": "a book"}}; {alternative}'
        )
    for name in INTEGER_FIELDS:
        if type(fields.get(name)) is float and fields[name].is_integer():
            fields[name] = int(fields[name])
    timestamp_type = fields.get("timestamp_type")
    if "timestamp" in fields:
        fields["timestamp"] = parse_timestamp(fields["timestamp"], is_in_ms=timestamp_type is not None)
    if timestamp_type is not None:
        fields["timestamp_type"] = parse_timestamp_type(timestamp_type)
    if fields.get("headers"):
        fields["headers"] = [
            {"name": name, "value": value} for name, value in parse_headers(fields["headers"])
        ]
    return fields


def parse_timestamp(value: Any, is_in_ms: bool) -> Any:
    """Convert a timestamp to milliseconds. Text without a time zone is in UTC, and raises ValueError if it is not a
    time.

    `is_in_ms` means that a Kafka client wrote it, so the unit is not guessed. Values of other types are returned
    unchanged.
    """
    if value is None:
        return NO_TIMESTAMP
    if isinstance(value, str):
        try:
            return parse_time(value, 0, UTC)
        except ValueError as error:
            raise ValueError(f"timestamp {shorten(value, MAX_EXCERPT_CHARS)!r}: {error}") from None
    if is_in_ms or type(value) not in (int, float):
        return value
    milliseconds = epoch_to_ms(value)
    return value if milliseconds is None else milliseconds


def parse_timestamp_type(value: Any) -> str:
    timestamp_type = TIMESTAMP_TYPES.get(strip_separators(str(value)))
    if timestamp_type is None:
        raise ValueError(f"its timestamp type is {value!r}; give {CREATE_TIME} or {LOG_APPEND_TIME}")
    return timestamp_type


def parse_headers(value: Any) -> list[tuple[Any, Any]]:
    """Return the names and values of headers in any supported layout. Raise ValueError for other layouts."""
    if isinstance(value, Mapping):
        return [*value.items()]
    if isinstance(value, list):
        if all(isinstance(each, Mapping) for each in value):
            return [parse_header(each) for each in value]
        if all(isinstance(each, list | tuple) and len(each) == 2 for each in value):
            return [(name, content) for name, content in value]
        if len(value) % 2 == 0 and all(each is None or isinstance(each, str) for each in value):
            return [*zip(value[::2], value[1::2], strict=True)]
    raise ValueError('its headers are not a list of {"name": ..., "value": ...}')


def parse_header(header: Mapping[str, Any]) -> tuple[Any, Any]:
    letters = {name.lower(): value for name, value in header.items()}
    for name in ("name", "key"):
        if letters.keys() == {name, "value"}:
            return letters[name], letters["value"]
    raise ValueError('a header must have the form {"name": ..., "value": ...}')
