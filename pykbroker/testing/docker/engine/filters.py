"""The `filters` parameter of list requests."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime

from pykbroker.base.web.web_server import HttpError

Filters = Mapping[str, Sequence[str]]
DURATION_PART = r"([0-9]{1,18}(?:\.[0-9]+)?)(ns|us|ms|s|m|h)"
UNITS_S = {"ns": 1e-9, "us": 1e-6, "ms": 0.001, "s": 1, "m": 60, "h": 3600}


def parse_filters(text: str) -> Filters:
    """Parse {"label": ["a=b"]} or {"label": {"a=b": true}}.

    Raises:
        HttpError: The filter is malformed.
    """
    try:
        return {name: [*map(str, values)] for name, values in (json.loads(text or "{}") or {}).items()}
    except (ValueError, TypeError, AttributeError, RecursionError):
        raise HttpError(400, f"invalid filters: {text[:200]}") from None


def matches(filters: Filters, labels: Mapping[str, str], **tests: Callable[[str], object]) -> bool:
    """Return whether an object has all labels of the filters, and one of the values of each other filter."""
    wanted = (each.partition("=") for each in filters.get("label", ()))
    return all(
        name in labels and (not equals or labels[name] == value) for name, equals, value in wanted
    ) and all(any(map(tests[name], values)) for name, values in filters.items() if values and name != "label")


def matches_name(name: str, pattern: str) -> bool:
    """Test a `name` filter, which is a regular expression.

    Raises:
        HttpError: The filter is malformed.
    """
    try:
        return any(re.search(pattern, each) for each in (name, f"/{name}"))
    except re.error as error:
        raise HttpError(400, f"invalid name filter {pattern!r}: {error}") from None


def is_true(fact: bool) -> Callable[[str], bool]:
    """Return the test of a filter whose value is true or false."""
    return lambda value: (value.lower() in ("true", "1")) == fact


def parse_time(text: str) -> float:
    """Parse an `until` filter, which is an age such as 1h30m, a Unix time or an ISO 8601 time.

    Raises:
        HttpError: The filter is malformed.
    """
    if re.fullmatch(f"(?:{DURATION_PART})+|0", text):
        parts = re.findall(DURATION_PART, text)
        return time.time() - sum(float(number) * UNITS_S[unit] for number, unit in parts)
    if re.fullmatch(r"[0-9]{1,18}(\.[0-9]+)?", text):
        return float(text)
    try:
        return datetime.fromisoformat(text).timestamp()
    except (ValueError, OverflowError, OSError):
        raise HttpError(400, f"invalid filter 'until={text[:200]}'") from None
