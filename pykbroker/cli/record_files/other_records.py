"""Records as other tools write them to JSON and Parquet, brought into the form of `pykbroker export`.

kcat -J         payload, ts and tstype, and names and values of headers in one list
rpk, Spark      headers have a `key`; the kind of timestamp may be a number
pandas, people  Key, Timestamp; times in seconds, microseconds or as text; whole numbers as 1.0
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC
from functools import cache
from typing import Any

from pykbroker.errors import shortened
from pykbroker.text.times import ms_of, time_of
from wire.records.batch import NO_TIMESTAMP
from wire.records.json_lines import APPENDED, CREATED, FIELDS

OTHER_NAMES = {"payload": "value", "ts": "timestamp", "tstype": "timestamp_type", "broker": ""}
"""Without signs between the words. "": it says nothing of the record."""
KINDS = {"create": CREATED, "createtime": CREATED, "0": CREATED} | dict.fromkeys(
    ("logappend", "logappendtime", "append", "1"), APPENDED
)
NUMBERS = "partition", "offset"
SHOWN = 40  # characters


@cache
def own_name(name: str) -> str:
    """The field that is meant, or the name itself where none is."""
    letters = letters_of(name)
    return OTHER_NAMES.get(letters) or next((each for each in FIELDS if letters_of(each) == letters), name)


def letters_of(name: str) -> str:
    return name.lower().replace("_", "").replace(" ", "").replace("-", "")


def own_form(document: Any) -> Any:
    """What `record_of` takes; what is no record stays as it is. Raises: ValueError."""
    if not isinstance(document, dict) or ("timestamp_type" in document and document.keys() <= FIELDS):
        return document  # the timestamp of an export is what it is, whatever year that gives
    found: dict[str, Any] = {}
    for name, value in document.items():
        if own_name(name) in found:
            raise ValueError(f"it has {own_name(name)} twice, the second time as {name!r}")
        if OTHER_NAMES.get(letters_of(name)) != "":
            found[own_name(name)] = value
    if "value" not in found:
        other = "`pykbroker produce` makes a record of each line, as it stands"
        raise ValueError(
            f'this is not a record; expected an object such as {{"key": "42", "value": "a book"}}; {other}'
        )
    for name in NUMBERS:
        if type(found.get(name)) is float and found[name].is_integer():
            found[name] = int(found[name])
    kind = found.get("timestamp_type")
    if "timestamp" in found:
        found["timestamp"] = time_in(found["timestamp"], is_in_ms=kind is not None)
    if kind is not None:
        found["timestamp_type"] = kind_in(kind)
    if found.get("headers"):
        found["headers"] = [{"name": name, "value": value} for name, value in headers_in(found["headers"])]
    return found


def time_in(value: Any, is_in_ms: bool) -> Any:
    """Milliseconds since 1970; a text without a zone is in UTC. is_in_ms: Kafka's own clients have written it.

    What is no time stays as it is. Raises: ValueError.
    """
    if value is None:
        return NO_TIMESTAMP
    if isinstance(value, str):
        try:
            return time_of(value, 0, UTC)
        except ValueError as error:
            raise ValueError(f"timestamp {shortened(value, SHOWN)!r}: {error}") from None
    if is_in_ms or type(value) not in (int, float):
        return value
    found = ms_of(value)
    return value if found is None else found


def kind_in(value: Any) -> str:
    """Raises: ValueError."""
    found = KINDS.get(letters_of(str(value)))
    if found is None:
        raise ValueError(f"the type of its timestamp is {value!r}; give {CREATED} or {APPENDED}")
    return found


def headers_in(value: Any) -> list[tuple[Any, Any]]:
    """Names and values, whichever way they are put together. Raises: ValueError."""
    if isinstance(value, Mapping):
        return [*value.items()]
    if isinstance(value, list):
        if all(isinstance(each, Mapping) for each in value):
            return [header_parts(each) for each in value]
        if all(isinstance(each, list | tuple) and len(each) == 2 for each in value):
            return [(name, content) for name, content in value]
        if len(value) % 2 == 0 and all(each is None or isinstance(each, str) for each in value):
            return [*zip(value[::2], value[1::2], strict=True)]
    raise ValueError('its headers are no list of {"name": ..., "value": ...}')


def header_parts(header: Mapping[str, Any]) -> tuple[Any, Any]:
    """Raises: ValueError."""
    letters = {name.lower(): value for name, value in header.items()}
    for name in ("name", "key"):
        if letters.keys() == {name, "value"}:
            return letters[name], letters["value"]
    raise ValueError('a header must have the form {"name": ..., "value": ...}')
