"""Parse and print JSON without changing its numbers."""

from __future__ import annotations

import json
import math
import re
import struct
from collections.abc import Callable
from decimal import Decimal
from secrets import token_hex
from typing import Any, NoReturn

from pykbroker.base.text.json_text import describe_error
from pykbroker.errors import shorten

Json = Any
MAX_DEPTH = 400
"""The deepest nesting of a value. The codecs use about one Python frame per level."""
MAX_DIGITS = 4000
"""The limit for the digits and for the exponent of a number, which bounds the cost of exact arithmetic."""
NUMBER = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,9})?", re.ASCII)
TOO_DEEP = f"it is nested more than {MAX_DEPTH} levels deep"


class ExactFloat(float):
    """A float that remembers the text it was parsed from, because `repr` would print something else."""

    __slots__ = ("text",)
    text: str


def parse_float(text: str) -> float:
    """Return a float, or an `ExactFloat` if printing would change the text.

    Raises:
        ValueError: The number has too many digits, or its exponent is out of range.
    """
    number = float(text)
    if repr(number) == text:
        return number
    decimal_of(text)  # checks the limits
    exact = ExactFloat(number)
    exact.text = text
    return exact


def parse_int(text: str) -> int:
    """Parse an integer of at most MAX_DIGITS digits.

    Raises:
        ValueError: It has more digits.
    """
    return int(text if len(text) <= MAX_DIGITS else decimal_of(text))


def decimal_of(value: Json) -> Decimal:
    """Return the exact value of a number, or of a string that contains one.

    Raises:
        ValueError: The value is not a number, has too many digits, or has an exponent out of range.
    """
    text = value.text if isinstance(value, ExactFloat) else str(value)
    if len(text) > MAX_DIGITS or not NUMBER.fullmatch(text):
        raise ValueError(f"{shorten(text, 40)} is not a number of at most {MAX_DIGITS} digits")
    number = Decimal(text)
    if abs(number.adjusted()) > MAX_DIGITS:
        raise ValueError(f"the exponent of {shorten(text, 40)} is out of range")
    return number


def shortest_float32(number: float) -> float:
    """Return the number with the fewest digits that has the same 32 bits.

    Raises:
        OverflowError: The number is too large for 32 bits.
    """
    bits = struct.pack("<f", number)
    for digits in range(1, 10):
        shorter = float(f"{number:.{digits}g}")
        if abs(shorter) < 3.40282356e38 and struct.pack("<f", shorter) == bits:
            return shorter
    return number


def nearest_float(value: Json, bits: int) -> tuple[float, bool]:
    """Round a number to 32 or 64 bits. Also return whether the result still represents the typed digits.

    Raises:
        ValueError: The number is out of range, or it is an integer that the rounding would change.
    """
    if bits == 64 and type(value) is float:
        return value, True
    typed = decimal_of(value)
    number = printed = float(typed)
    try:
        if bits == 32:
            (number,) = struct.unpack("<f", struct.pack("<f", number))
            printed = shortest_float32(number)
    except OverflowError:
        number = math.inf
    if math.isinf(number) or (typed and not number):
        raise ValueError(f"it is out of the range of a {bits}-bit float")
    is_exact = typed in (Decimal(repr(printed)), Decimal(repr(number)), Decimal(number))
    if isinstance(value, int) and not is_exact:
        raise ValueError(f"a {bits}-bit float would round it to {number:.0f}")
    return number, is_exact


def parse_typed(text: str) -> Json:
    """Parse JSON that a person typed. A duplicate key is an error, since one value would be lost.

    Raises:
        ValueError: The JSON is invalid or nested too deeply.
    """
    try:
        value = json.loads(
            text,
            parse_float=parse_float,
            parse_int=parse_int,
            parse_constant=reject_constant,
            object_pairs_hook=unique_keys,
        )
    except json.JSONDecodeError as error:
        raise ValueError(describe_error(error)) from None
    except RecursionError:
        raise ValueError(TOO_DEEP) from None
    return within_depth(value)


def parse_stored(data: bytes) -> Json:
    """Parse the JSON of a record. NaN and Infinity, which some producers write, become strings.

    Raises:
        ValueError: The JSON is invalid or nested too deeply.
    """
    try:
        return within_depth(
            json.loads(data, parse_float=parse_float, parse_int=parse_int, parse_constant=str)
        )
    except RecursionError:
        raise ValueError(TOO_DEEP) from None


def reject_constant(name: str) -> NoReturn:
    raise ValueError(f'{name} is not a JSON number; for a float or double field write "{name}"')


def unique_keys(pairs: list[tuple[str, Json]]) -> dict[str, Json]:
    fields = {}
    for name, value in pairs:
        if name in fields:
            raise ValueError(f"the key {shorten(name, 40)!r} appears twice in one object")
        fields[name] = value
    return fields


def within_depth(value: Json) -> Json:
    """Return the value.

    Raises:
        ValueError: It is nested too deeply.
    """
    level = [value]
    for _ in range(MAX_DEPTH + 1):
        containers = [
            each.values() if isinstance(each, dict) else each
            for each in level
            if isinstance(each, dict | list)
        ]
        if not containers:
            return value
        level = [item for container in containers for item in container]
    raise ValueError(TOO_DEEP)


def map_floats(value: Json, convert: Callable[[float], Any]) -> Json:
    """Return a copy of the value in which `convert` has replaced every float."""
    if isinstance(value, float):
        return convert(value)
    if not isinstance(value, dict | list):
        return value
    copy = value.copy()
    keys = value if isinstance(value, dict) else range(len(value))
    # A comprehension would need another frame.
    for key in keys:
        copy[key] = map_floats(value[key], convert)
    return copy


PLACEHOLDER = token_hex(16)
PLACEHOLDER_PATTERN = re.compile(f'"{PLACEHOLDER}([^"]*)"')


def to_json(value: Json, **options: Any) -> str:
    """Like `json.dumps`, but print each `ExactFloat` as it was written."""
    # The json module has no hook for floats, so they pass through it as marked strings.
    marked = map_floats(
        value, lambda number: PLACEHOLDER + number.text if isinstance(number, ExactFloat) else number
    )
    return PLACEHOLDER_PATTERN.sub(r"\1", json.dumps(marked, **options))


def preview(value: Json) -> str:
    """Return the beginning and the end of a value, for an error message."""
    return shorten(to_json(value, ensure_ascii=False), 80)
