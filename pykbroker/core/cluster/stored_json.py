"""Validating parsers and small encoders for the JSON in znodes.

Anyone can write to the metadata store, by hand or with another version's tools. The values end up in requests and
responses, where a wrong type would fail long after it was read. So a value of the wrong type or range is rejected
immediately, and the caller decides what to do. The value parsers raise ValueError or TypeError, which `ZnodeJson`
converts to MalformedZnode.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

from pykbroker.errors import shorten

MAX_INT32 = 2**31 - 1
# In an ensemble, the upper half of a zxid is the leader's epoch, so even the first zxid exceeds MAX_INT32.
MAX_ZXID = 2**63 - 1
MAX_EXCERPT_CHARS = 200  # of a znode's data in an error message
# Parsing this much takes a millisecond, so callers use a worker thread where they can.
LARGE_DATA_BYTES = 10_000


class MalformedZnode(ValueError):
    """A znode's content is not in Kafka's format. `data` is None if the znode's name is the problem."""

    def __init__(self, path: str, data: bytes | None, reason: object) -> None:
        excerpt = (
            ""
            if data is None
            else f" (it holds {shorten(repr(data[: 2 * MAX_EXCERPT_CHARS]), MAX_EXCERPT_CHARS)})"
        )
        super().__init__(f"{path} cannot be read: {reason}{excerpt}")
        self.path = path
        self.data = data


def parse(path: str, data: bytes | None) -> dict[str, Any]:
    """Return the JSON object in a znode, or raise MalformedZnode."""
    try:
        value = json.loads(
            data or b"", object_hook=yield_gil if len(data or b"") > LARGE_DATA_BYTES else None
        )
        if data is not None and b"\\u" in data:  # Reject unpaired surrogates.
            json.dumps(value, ensure_ascii=False).encode()
    except (ValueError, RecursionError) as error:
        raise MalformedZnode(path, data, error) from None
    if not isinstance(value, dict):
        raise MalformedZnode(path, data, "expected a JSON object")
    return value


def yield_gil(value: dict[str, object]) -> dict[str, object]:
    """Return `value`. The C parser holds the GIL throughout, unless it has a Python hook like this one to call."""
    return value


class ZnodeJson:
    """A context manager that yields a znode's JSON object, and converts errors about its fields to MalformedZnode."""

    __slots__ = ("_data", "_path")

    def __init__(self, path: str, data: bytes | None) -> None:
        self._path = path
        self._data = data

    def __enter__(self) -> dict[str, Any]:
        return parse(self._path, self._data)

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, KeyError):
            raise MalformedZnode(self._path, self._data, f"no {error}") from None
        if isinstance(error, (AttributeError, TypeError, ValueError)):
            raise MalformedZnode(self._path, self._data, repr(error)) from None


def parse_int(value: object, minimum: int = 0, maximum: int = MAX_INT32) -> int:
    """Return `value` if it is an integer within the inclusive bounds."""
    if type(value) is not int or not minimum <= value <= maximum:
        raise ValueError(f"{value!r} is not an integer from {minimum} to {maximum}")
    return value


def parse_decimal(text: str) -> int:
    """Parse a znode name or JSON key that is a canonical decimal number."""
    if not (text.isascii() and text.isdecimal() and len(text) <= 10 and str(int(text)) == text):
        raise ValueError(f"{text!r} is not a number")
    return parse_int(int(text))


def parse_string(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError(f"{value!r} is not a string")
    return value


def broker_ids(value: Iterable[object]) -> tuple[int, ...]:
    """Parse a list of distinct broker IDs."""
    ids = tuple(map(parse_int, value))
    if len({*ids}) != len(ids):
        raise ValueError(f"{list(ids)} names a broker twice")
    return ids


def quote(text: str) -> str:
    """Encode a JSON string. As in Kafka, non-ASCII characters are not escaped."""
    if text.isascii() and text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    return json.dumps(text, ensure_ascii=False)


def format_ints(values: Iterable[int]) -> str:
    return "[" + ",".join(map(str, values)) + "]"


def format_object(items: Iterable[tuple[str, str]]) -> str:
    """Encode a JSON object from keys and already encoded values."""
    return "{" + ",".join(f"{quote(key)}:{value}" for key, value in items) + "}"
