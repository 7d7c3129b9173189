"""Conversion of records that other tools wrote as JSON or Parquet to the format of `pykbroker export`.

kcat -J         payload, ts and tstype; header names and values alternate in one list; bytes that are not UTF-8
rpk, Spark      headers have a `key`; the timestamp type may be a number; a null value is omitted
pandas          one object of columns; the other attributes of kafka-python's records; integers as 1.0
people          Key, Timestamp; times in seconds, microseconds or text; a key or a value that is itself JSON
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import UTC
from functools import cache
from typing import Any, Self

from pykbroker.base.text.times import epoch_to_ms, parse_time
from pykbroker.errors import shorten
from wire.records.batch import NO_TIMESTAMP
from wire.records.json_lines import CREATE_TIME, FIELDS, KNOWN_FIELDS, LOG_APPEND_TIME, to_json_value

FIELD_ALIASES = {
    "payload": "value",
    "ts": "timestamp",
    "tstype": "timestamp_type",
    "broker": "",
} | dict.fromkeys(
    ("leaderepoch", "checksum", "serializedkeysize", "serializedvaluesize", "serializedheadersize"), ""
)
"""Maps other tools' field names, without separators, to ours. An empty name means that the field is ignored."""
TIMESTAMP_TYPES = {"create": CREATE_TIME, "createtime": CREATE_TIME, "0": CREATE_TIME} | dict.fromkeys(
    ("logappend", "logappendtime", "append", "1"), LOG_APPEND_TIME
)
INTEGER_FIELDS = "partition", "offset"
SCALAR_FIELDS = frozenset(("topic", "partition", "offset", "timestamp", "timestamp_type"))
SPARK_FIELD = "timestampType"  # Spark writes a number there, and a dump of Java's ConsumerRecord a name.
KCAT_FIELDS = frozenset(("tstype", "ts", "payload"))
MAX_EXCERPT_CHARS = 40

encode_scalar = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode


class JsonNumber(float):
    """A number with a fraction or an exponent, which keeps its text so that 19.90 is not stored as 19.9."""

    text: str

    def __new__(cls, text: str) -> Self:
        number = super().__new__(cls, text)
        number.text = text
        return number


class NotARecord(ValueError):
    """A document is something else, such as an event that was meant as a record's value."""


class JsonObject(dict[str, Any]):
    """A key that is an object, with its text in the file (json_keys.py)."""

    text: str


class JsonArray(list[Any]):
    """A key that is an array, with its text in the file."""

    text: str


@cache
def canonical_field(name: str) -> str:
    """Return our name for a field, or the name itself if it is unknown."""
    letters = strip_separators(name)
    return FIELD_ALIASES.get(letters) or next(
        (each for each in FIELDS if strip_separators(each) == letters), name
    )


def is_ignored_field(name: str) -> bool:
    """Return whether another tool's field describes how it has read the record, and is no part of the record."""
    return FIELD_ALIASES.get(strip_separators(name)) == ""


def strip_separators(name: str) -> str:
    return name.lower().replace("_", "").replace(" ", "").replace("-", "")


def is_export(document: Mapping[str, Any]) -> bool:
    """Return whether a document needs no conversion. An export's timestamp is in milliseconds, whichever year that gives."""
    timestamp_type = document.get("timestamp_type")
    has_named_type = isinstance(timestamp_type, str) and not timestamp_type.isdecimal()
    return has_named_type and type(document.get("timestamp")) is not str and KNOWN_FIELDS.issuperset(document)


def is_from_topic(fields: Mapping[str, Any]) -> bool:
    """Return whether a program has read the record from a topic, as opposed to a person who has typed it."""
    return "offset" in fields


def normalize_record(document: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a document to the fields of an export. A tombstone may still lack its value. Raise ValueError."""
    fields: dict[str, Any] = {}
    for name, value in document.items():
        if canonical_field(name) in fields:
            raise ValueError(f"it has the field {canonical_field(name)} twice, the second time as {name!r}")
        if not is_ignored_field(name):
            # A schema needs all digits of a key or a value.
            is_rounded = isinstance(value, JsonNumber) and canonical_field(name) not in ("key", "value")
            fields[canonical_field(name)] = float(value) if is_rounded else value
    if "value" not in fields and not is_from_topic(fields):
        raise NotARecord('this is not a record; expected an object such as {"key": "42", "value": "a book"}')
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


def rows_of_columns(document: Mapping[str, Any]) -> list[dict[str, Any]] | None:
    """Return the rows of a DataFrame that `to_json` has written with its defaults, or None for any other document.

    Such a document is {"key": {"0": "17", "1": "18"}, "value": {"0": "a lamp", "1": "a chair"}}.

    Raises:
        ValueError: It could also be one record whose value is an object.
    """
    columns = list(document.values())
    if not columns or not all(
        isinstance(each, dict) and each.keys() == columns[0].keys() for each in columns
    ):
        return None
    index = list(columns[0])
    has_scalar_field = not SCALAR_FIELDS.isdisjoint(map(canonical_field, document))
    if not index or not (has_scalar_field or all(label.isdecimal() for label in index)):
        return None
    if len(columns) == 1 and index != [str(number) for number in range(len(index))]:
        raise ValueError(
            'it could be a column of pandas, or one record whose value is an object; add "key": null to a record, or'
            ' write the DataFrame with orient="records"'
        )
    return [{name: column[label] for name, column in document.items()} for label in index]


def kcat_record(document: Any) -> dict[str, Any] | None:
    """Restore the bytes of a line of `kcat -J` that was decoded with surrogateescape. Return None for another line."""
    if not isinstance(document, dict) or not document.keys() >= KCAT_FIELDS:
        return None

    def restored(text: Any) -> Any:
        return to_json_value(text.encode("utf-8", "surrogateescape")) if isinstance(text, str) else text

    headers = parse_headers(document.get("headers") or [])
    return document | {
        "key": restored(document.get("key")),
        "payload": restored(document["payload"]),
        "headers": [{"name": restored(name), "value": restored(value)} for name, value in headers],
    }


def is_nested_json(value: Any) -> bool:
    """Return whether a key or a value is an array, or an object other than {"base64": ...}."""
    return isinstance(value, list) or (isinstance(value, dict) and value.keys() != {"base64"})


def with_json_as_text(fields: dict[str, Any]) -> dict[str, Any]:
    """Replace a key or a value that is nested JSON with its text. Raise ValueError."""
    for name in ("key", "value"):
        value = fields.get(name)
        if isinstance(value, JsonNumber):
            fields[name] = float(value)
        elif is_nested_json(value):
            try:
                fields[name] = json_text(value)
            except RecursionError:
                raise ValueError(f"its {name} is nested too deeply") from None
    return fields


def json_text(value: Any) -> str:
    """Return what `json.dumps` does, except for the parts that have kept their text."""
    if isinstance(value, JsonNumber | JsonObject | JsonArray):
        return value.text
    if isinstance(value, dict):
        members = (f"{json_text(name)}: {json_text(each)}" for name, each in value.items())
        return "{" + ", ".join(members) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(json_text, value)) + "]"
    return encode_scalar(value)


def parse_timestamp(value: Any, is_in_ms: bool) -> Any:
    """Convert a timestamp to milliseconds. Text without a time zone is in UTC, and raises ValueError if it is not a time.

    `is_in_ms` means that a Kafka client wrote it, so the unit is not guessed. Values of other types are returned unchanged.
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
    if letters.keys() == {"key"}:  # Spark omits a null value.
        return letters["key"], None
    raise ValueError('a header must have the form {"name": ..., "value": ...}')
