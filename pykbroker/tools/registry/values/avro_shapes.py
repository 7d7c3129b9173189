"""The JSON form of each Avro type, which the reader and the writer share.

The readable form differs from Avro's own JSON encoding:

    {"id": 7, "price": "12.50", "at": "2026-12-20T08:00:00.123Z", "note": null}

Dates, times and decimals are strings. A union's value appears alone, unless it could be mistaken for another branch: then it
is wrapped, as in {"long": 7}. Bytes that are not UTF-8 are {"base64": "..."}.
"""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time, timedelta
from functools import lru_cache
from typing import NamedTuple

from pykbroker.tools.registry.schemas.avro.types import AvroType, Fixed, Record, Union, type_name
from pykbroker.tools.registry.values.exact_json import MAX_DIGITS, Json, decimal_of

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
SECONDS_PER_DAY = 86_400
INTEGER_BITS = {"int": 32, "long": 64}
FLOAT_BITS = {"float": 32, "double": 64}
FLOAT_FORMATS = {"float": "<f", "double": "<d"}
FRACTION = re.compile(r"(?P<whole>(?:.*[T ])?\d\d:?\d\d:?\d\d)[.,](?P<digits>\d+)(?P<zone>\D.*)?", re.ASCII)


class TimeType(NamedTuple):
    """`name` is date, time, timestamp or local-timestamp. `digits` is the precision of a fraction of a second."""

    name: str
    digits: int

    @property
    def example(self) -> str:
        examples = {"date": "2026-12-20", "time": "08:00:00", "timestamp": "2026-12-20T08:00:00Z"}
        return examples.get(self.name, "2026-12-20T08:00:00")


TIME_TYPES = {
    ("int", "date"): TimeType("date", 0),
    ("int", "time-millis"): TimeType("time", 3),
    ("long", "time-micros"): TimeType("time", 6),
    **{
        ("long", f"{name}-{unit}"): TimeType(name, digits)
        for name in ("timestamp", "local-timestamp")
        for unit, digits in (("millis", 3), ("micros", 6), ("nanos", 9))
    },
}


class DecimalType(NamedTuple):
    precision: int
    scale: int


def time_type(kind: AvroType) -> TimeType | None:
    logical = kind.properties.get("logicalType")
    return TIME_TYPES.get((kind.kind, logical)) if isinstance(logical, str) else None


def decimal_type(kind: AvroType) -> DecimalType | None:
    """Return None also for an invalid decimal, which Avro treats as plain bytes, and for a scale past the limit."""
    if kind.kind not in ("bytes", "fixed") or kind.properties.get("logicalType") != "decimal":
        return None
    precision, scale = kind.properties.get("precision"), kind.properties.get("scale", 0)
    if type(precision) is not int or type(scale) is not int or not 0 <= scale <= precision or precision < 1:
        return None
    if scale > MAX_DIGITS // 2 or (
        isinstance(kind, Fixed) and precision > (8 * kind.size - 1) * 0.30102999566398120
    ):
        return None
    return DecimalType(precision, scale)


def is_binary_uuid(kind: AvroType) -> bool:
    return isinstance(kind, Fixed) and kind.size == 16 and kind.properties.get("logicalType") == "uuid"


def is_base64(value: Json) -> bool:
    return isinstance(value, dict) and len(value) == 1 and isinstance(value.get("base64"), str)


def shape_of_type(kind: AvroType) -> str:
    """Return the kind of JSON value that represents a type: null, boolean, number, string, array or object."""
    if isinstance(kind, Record) or kind.kind == "map":
        return "object"
    if kind.kind in FLOAT_BITS or (kind.kind in INTEGER_BITS and time_type(kind) is None):
        return "number"
    return kind.kind if kind.kind in ("null", "boolean", "array") else "string"


def shape_of_value(value: Json) -> str:
    if isinstance(value, dict):
        return "string" if is_base64(value) else "object"
    if isinstance(value, str):
        return "string"
    return {bool: "boolean", list: "array", type(None): "null"}.get(type(value), "number")


class UnionIndex(NamedTuple):
    """The positions of a union's branches, by type name and by shape."""

    by_name: dict[str, int]
    by_shape: dict[str, list[int]]

    def wrapped_branch(self, value: Json) -> int | None:
        """Return the branch that a value such as {"long": 7} names."""
        return self.by_name.get(next(iter(value))) if isinstance(value, dict) and len(value) == 1 else None


@lru_cache(maxsize=10_000)
def union_index(union: Union) -> UnionIndex:
    index = UnionIndex({}, {})
    for position, branch in enumerate(union.branches):
        index.by_name.setdefault(type_name(branch), position)
        index.by_shape.setdefault(shape_of_type(branch), []).append(position)
    return index


def format_time(kind: TimeType, number: int) -> str | int:
    """Return ISO 8601, or the number itself if it is not a time of day or not in the years 1 to 9999."""
    try:
        if kind.name == "date":
            return (EPOCH.date() + timedelta(days=number)).isoformat()
        seconds, rest = divmod(number, 10**kind.digits)
        moment = (EPOCH + timedelta(seconds=seconds)).replace(tzinfo=None)
    except OverflowError:
        return number
    fraction = f".{rest:0{kind.digits}}" if rest else ""
    if kind.name == "time":
        return moment.time().isoformat() + fraction if 0 <= seconds < SECONDS_PER_DAY else number
    return moment.isoformat() + fraction + ("Z" if kind.name == "timestamp" else "")


def parse_time(kind: TimeType, text: str) -> int:
    """Parse ISO 8601. A timestamp without an offset is in UTC.

    Raises:
        ValueError: The text is malformed, or the type cannot store it exactly.
    """
    # `fromisoformat` drops digits after the sixth, so the fraction is parsed here.
    text, digits = text.upper(), ""
    if (match := FRACTION.fullmatch(text)) is not None:
        text, digits = match["whole"] + (match["zone"] or ""), match["digits"].rstrip("0")
    try:
        if kind.name == "date" and match is None:
            return (date.fromisoformat(text) - EPOCH.date()).days
        if kind.name == "time":
            moment = datetime.combine(EPOCH.date(), time.fromisoformat(text))
        else:
            moment = datetime.fromisoformat(text)
        offset = moment.utcoffset() or timedelta()
        if kind.name == "date" or moment.microsecond or offset.microseconds or "." in text or "," in text:
            raise ValueError(text)
    except ValueError:
        raise ValueError(f"write it as {kind.example}") from None
    if offset and kind.name != "timestamp":
        raise ValueError(f"a {kind.name} cannot store a UTC offset; write it as {kind.example}")
    if len(digits) > kind.digits:
        raise ValueError(f"it stores only {kind.digits} digits of a fraction of a second")
    seconds = (moment.replace(tzinfo=UTC) - EPOCH - offset) // timedelta(seconds=1)
    units: int = seconds * 10**kind.digits + int(digits.ljust(kind.digits, "0"))
    return units


class UnionValue(dict[str, Json]):
    """A value under the name of its union's branch, which a field filter need not give."""


class DecimalText(str):
    """A decimal. It is a string in JSON, but can be compared as a number."""

    __slots__ = ()


def format_decimal(kind: DecimalType, data: bytes) -> DecimalText | None:
    """Return None if the number has too many digits to print."""
    unscaled = int.from_bytes(data, signed=True)
    if unscaled.bit_length() > MAX_DIGITS * 3:
        return None
    digits = str(abs(unscaled)).rjust(kind.scale + 1, "0")
    text = f"{digits[: -kind.scale]}.{digits[-kind.scale :]}" if kind.scale else digits
    return DecimalText(f"-{text}" if unscaled < 0 else text)


def parse_decimal(kind: DecimalType, value: Json) -> int:
    """Return the unscaled value of a number or of a string that contains one.

    Raises:
        ValueError: The value is not a number, or has more digits than the type allows.
    """
    numerator, denominator = decimal_of(value).as_integer_ratio()
    unscaled, remainder = divmod(numerator * 10**kind.scale, denominator)
    if remainder:
        raise ValueError(f"it has more than {kind.scale} digits after the decimal point")
    max_digits = min(kind.precision, MAX_DIGITS)
    if abs(unscaled) >= 10**max_digits:
        raise ValueError(f"it has more than {max_digits - kind.scale} digits before the decimal point")
    return int(unscaled)
