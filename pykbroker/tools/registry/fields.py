"""Read the fields of a JSON object with the type coercions of Jackson, which Confluent's registry uses.

Clients rely on them: they send a version as "1", a property value as a number, or a boolean as "true". Each converter
takes a value that is not null, and raises ValueError with what it expected.
"""

from __future__ import annotations

import json
import json.scanner
import re
from collections.abc import Callable, Mapping
from typing import Any, NoReturn, TypeVar

T = TypeVar("T")
Document = Mapping[str, Any]
Converter = Callable[[Any], Any]
MAX_INT = 2**31 - 1
MAX_C_PARSER_LENGTH = 100_000


class FloatLiteral(str):
    """A JSON number with a fraction or an exponent, kept as written. As a property value, 1.10 must stay "1.10"."""


class InvalidField(ValueError):
    """A field has the wrong type. The message names the field."""


def parse_json(text: str, parse_float: Callable[[str], Any] | None, allow_nan: bool = False) -> Any:
    """Parse JSON without stalling other threads. Raise ValueError or RecursionError.

    With `allow_nan`, NaN and Infinity become strings, which is how Jackson writes them.

    The C parser holds the GIL until it is done, which takes 300 ms for a megabyte of empty arrays. So a long text goes
    through the standard library's Python parser.
    """
    decoder = json.JSONDecoder(parse_float=parse_float, parse_constant=str if allow_nan else reject_constant)
    if len(text) > MAX_C_PARSER_LENGTH:
        decoder.scan_once = json.scanner.py_make_scanner(decoder)  # type: ignore[attr-defined]
    return decoder.decode(text)


def reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


def count_values(value: Any) -> int:
    """Return the number of JSON values in a document, including the objects and arrays."""
    values = [value]
    for item in values:  # The list grows during the loop.
        if isinstance(item, dict | list):
            values += item.values() if isinstance(item, dict) else item
    return len(values)


def read_field(document: Document, name: str, convert: Callable[[Any], T]) -> T | None:
    """Return a converted field, or None if it is missing or null. Raise InvalidField if it cannot be converted."""
    value = document.get(name)
    try:
        return None if value is None else convert(value)
    except InvalidField as error:
        raise InvalidField(f"{name}.{error}") from None
    except ValueError as error:
        raise InvalidField(f"{name} must be {error}") from None


def read_fields(document: Any, converters: Mapping[str, Converter], is_stored: bool) -> dict[str, Any]:
    """Convert the known fields of an object, in the converters' order, and omit the null ones and empty strings.

    A request loses its unknown fields, as in Confluent's registry. A stored record keeps them and never fails: a field that
    cannot be converted is kept if it is a string where a name was expected, and is otherwise dropped.
    """
    if not isinstance(document, dict):
        raise ValueError("an object")
    fields = {}
    for name, convert in converters.items():
        try:
            fields[name] = read_field(document, name, convert)
        except InvalidField:
            if not is_stored:
                raise
            if isinstance(convert, OneOf) and isinstance(document[name], str):
                fields[name] = document[name]
    if is_stored:
        fields |= {name: value for name, value in document.items() if name not in converters}
    return {name: value for name, value in fields.items() if value not in (None, "")}


def as_string(value: Any) -> str:
    if isinstance(value, dict | list):
        raise ValueError("a string")
    return str(value).lower() if isinstance(value, bool) else str(value)


def as_int(value: Any) -> int | None:
    text = str(value).strip()
    if not text:
        return None
    if isinstance(value, FloatLiteral | float) and abs(float(value)) <= MAX_INT:
        return int(float(value))
    if re.fullmatch("[-+]?[0-9]{1,10}", text) and -MAX_INT - 1 <= int(text) <= MAX_INT:
        return int(text)
    raise ValueError("a 32-bit integer")


def as_bool(value: Any) -> bool | None:
    if isinstance(value, int):
        return bool(value)
    if value in ("", "true", "True", "TRUE", "false", "False", "FALSE"):
        return value.lower() == "true" if value else None
    raise ValueError("true or false")


class OneOf:
    """A converter for the names of an enum."""

    def __init__(self, *names: str) -> None:
        self._names = names

    def __call__(self, value: Any) -> str:
        if not isinstance(value, str) or value.strip() not in self._names:
            raise ValueError(f"one of {', '.join(self._names)}")
        return value.strip()


def as_list(value: Any, convert: Callable[[Any], T], expected: str) -> list[T]:
    if not isinstance(value, list) or None in value:
        raise ValueError(expected)
    try:
        return [convert(item) for item in value]
    except InvalidField:
        raise
    except ValueError:
        raise ValueError(expected) from None


def as_string_set(value: Any) -> list[str] | None:
    """Return the sorted, distinct strings, or None if there are none."""
    return sorted(set(as_list(value, as_string, "an array of strings"))) or None


def as_map(value: Any, convert: Callable[[Any], T]) -> dict[str, T | None] | None:
    """Return an object with sorted keys and without null values, or None if it is empty."""
    if not isinstance(value, dict):
        raise ValueError("an object")
    return {
        name: read_field(value, name, convert) for name in sorted(value) if value[name] is not None
    } or None


def as_string_map(value: Any) -> Document | None:
    return as_map(value, as_string)
