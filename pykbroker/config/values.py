"""Parsing, validation and formatting of setting values, as Kafka's ConfigDef does them.

A rule is written as text, so that a table row fits on one line and the docs can print it:

    >=1                a minimum
    0..9               a range, including both ends
    1..9 or -1         a range and one extra value
    one of a, b        one of these words
    any case of a, b   one of these words, in any case
    any of a, b        a list of some of these words, in which repetitions are ignored
    not empty          a non-empty string or list
    replicas           `partition:broker,...` or `*`
    duration           latest, earliest or by_duration:P...

Numbers follow Java: `1_000` is invalid, and each integer type has a fixed width.
"""

from __future__ import annotations

import re
from decimal import Decimal

from pykbroker.base.text.words import parse_bool

Value = bool | int | float | str | list[str] | None


class TypedValues:
    """Typed accessors for settings. An unknown name raises KeyError and a wrong type TypeError; both are bugs."""

    __slots__ = ()

    def parsed(self, name: str) -> Value:
        """Return the effective value, or None if there is none."""
        raise NotImplementedError

    def integer(self, name: str) -> int:
        """Return an int, short or long setting, which must have a value."""
        value = self.parsed(name)
        if isinstance(value, int):
            return value
        raise TypeError(f"{name} is {value!r}, not an integer")

    def number(self, name: str) -> float:
        value = self.parsed(name)
        if isinstance(value, float):
            return value
        raise TypeError(f"{name} is {value!r}, not a number")

    def boolean(self, name: str) -> bool:
        value = self.parsed(name)
        if isinstance(value, bool):
            return value
        raise TypeError(f"{name} is {value!r}, not a boolean")

    def text(self, name: str) -> str | None:
        """Return a string, class or password setting, or None if it has no value."""
        value = self.parsed(name)
        if value is None or isinstance(value, str):
            return value
        raise TypeError(f"{name} is {value!r}, not a string")

    def listing(self, name: str) -> list[str]:
        """Return a list setting, which is empty if it has no value."""
        value = self.parsed(name)
        if value is None or isinstance(value, list):
            return value or []
        raise TypeError(f"{name} is {value!r}, not a list")


TYPE_CODES = {
    "boolean": 1,
    "string": 2,
    "int": 3,
    "short": 4,
    "long": 5,
    "double": 6,
    "list": 7,
    "class": 8,
    "password": 9,
}
"""The type codes of DescribeConfigs v3 and later (Kafka's DescribeConfigsResponse.ConfigType). 0 means unknown."""

_WIDTH_BITS = {"short": 16, "int": 32, "long": 64}


def parse(kind: str, text: str) -> Value:
    """Parse a value of type `kind`, or raise a ValueError whose message can follow "name=value: "."""
    text = text.strip()
    if kind in _WIDTH_BITS:
        return _parse_integer(text, _WIDTH_BITS[kind])
    if kind == "boolean":
        return parse_bool(text)
    if kind == "double":
        try:
            if text.strip("+-.0123456789eE"):  # float() also accepts 1_0, inf and nan.
                raise ValueError
            return float(text)
        except ValueError:
            raise ValueError("not a number") from None
    if kind == "list":
        return [part.strip() for part in text.split(",")] if text else []
    return text


def _parse_integer(text: str, bits: int) -> int:
    digits = text[1:] if text[:1] in ("+", "-") else text
    if not (digits.isascii() and digits.isdigit()):
        raise ValueError("not a whole number")
    if len(digits) > 40:  # int() is slow for huge input, and has a limit of its own.
        raise ValueError(f"does not fit in {bits} bits")
    number = int(text)
    if not -(1 << bits - 1) <= number < 1 << bits - 1:
        raise ValueError(f"does not fit in {bits} bits")
    return number


def render(value: Value) -> str | None:
    """Format a value as Kafka prints it. None stays None."""
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return _java_double(value)
    if isinstance(value, list):
        return ",".join(value)
    return str(value)


def _java_double(value: float) -> str:
    """Format like Java's Double.toString: plain from 1e-3 to below 1e7, and otherwise in scientific notation."""
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    if value != value or value in (float("inf"), float("-inf")):
        return {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}[repr(value)]
    is_negative, digits, exponent = Decimal(repr(value)).normalize().as_tuple()
    first, *rest = map(str, digits)
    return f"{'-' * is_negative}{first}.{''.join(rest) or '0'}E{int(exponent) + len(rest)}"


# --- rules -----------------------------------------------------------------------------------------------------


def _match(pattern: str, text: str) -> tuple[str | None, ...] | None:
    """Return the groups of a full match. Compiling the patterns at import would add 3 ms to startup."""
    found = re.fullmatch(pattern, text)
    return found and found.groups()


_REPLICAS = r"\d+:\d+(?:,\d+:\d+)*"
_DURATION = r"by_duration:(?i:P(?=[\dT])(?:\d+D)?(?:T(?=\d)(?:\d+H)?(?:\d+M)?(?:\d+(?:\.\d+)?S)?)?)"


def _range(rule: str) -> tuple[float, float, int | None] | None:
    """Return the bounds and the extra value of `1..9` or `1..9 or -1`, or None for any other rule."""
    low, dots, rest = rule.partition("..")
    if not dots:
        return None
    high, _, extra = rest.partition(" or ")
    return float(low), float(high), int(extra) if extra else None


def check(rule: str, value: Value) -> None:
    """Validate a parsed value against a rule, or raise a ValueError that says what to write instead."""
    if not rule:
        return
    if rule.startswith(">="):
        if not isinstance(value, int | float) or not value >= float(rule[2:]):
            raise ValueError(f"too small; give {rule[2:]} or more")
    elif bounds := _range(rule):
        low, high, extra = bounds
        inside = isinstance(value, int | float) and low <= value <= high
        if not inside and (extra is None or value != extra):
            raise ValueError(f"out of range; give {describe_rule(rule)}")
    else:
        _check_words(rule, value)


def _check_words(rule: str, value: Value) -> None:
    words = [word.strip() for word in rule.partition(" of ")[2].split(",")]
    if rule.startswith("any case of "):
        if str(value).lower() not in words:
            raise ValueError(f"unknown value; give {describe_rule(rule)}")
    elif rule.startswith("one of "):
        if value not in words:
            raise ValueError(f"unknown value; give {describe_rule(rule)}")
    elif rule.startswith("any of "):
        assert isinstance(value, list)
        if unknown := [part for part in value if part not in words]:
            raise ValueError(f"unknown value {unknown[0]!r}; give {describe_rule(rule)}")
    elif rule == "not empty":
        if not value or value == [""]:
            raise ValueError("empty; give a value or leave the setting out")
    elif rule == "replicas":
        assert isinstance(value, list)
        text = ",".join(value)
        if text not in ("", "*") and _match(_REPLICAS, text) is None:
            raise ValueError("not a list of replicas; give partition:broker,partition:broker,... or *")
    else:
        assert rule == "duration", rule
        if value not in ("latest", "earliest") and _match(_DURATION, str(value)) is None:
            raise ValueError("unknown value; give latest, earliest or by_duration:PnDTnHnMn.nS")


def describe_rule(rule: str) -> str:
    """Describe a rule in words, for error messages and the docs."""
    if rule.startswith(">="):
        return f"{rule[2:]} or more"
    if ".." in rule:
        return rule.replace("..", " to ").replace(" or ", ", or ")
    if rule == "replicas":
        return "partition:broker,... or *"
    if rule == "duration":
        return "latest, earliest or by_duration:PnDTnHnMn.nS"
    return rule.replace("any case of", "one of")


def describe_valid_values(kind: str, rule: str) -> str:
    """Describe the valid values of a type and rule, for error messages."""
    if rule:
        return describe_rule(rule)
    if kind in _WIDTH_BITS:
        return "a whole number"
    return {"boolean": "true or false", "double": "a number such as 0.5"}.get(kind, "a string")
