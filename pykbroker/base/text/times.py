"""Parsing of dates, relative times and Unix timestamps, and the short form of an age."""

from __future__ import annotations

import re
from datetime import datetime, tzinfo

# For each unit: the smallest accepted timestamp, and the factor and divisor that convert it to milliseconds.
UNITS = (
    (10**9, 1000, 1),  # seconds
    (10**12, 1, 1),
    (10**15, 1, 1000),  # microseconds
    (10**18, 1, 1_000_000),
)

SECONDS_PER_UNIT = {"s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 7 * 86_400}
RELATIVE_TIME = re.compile(
    r"(\d+(?:\.\d+)?) ?(s|sec|seconds?|m|min|minutes?|h|hours?|d|days?|w|weeks?)(?: ago)?", re.IGNORECASE
)
YEAR_LAST = re.compile(r"(\d\d?)([/.-])(\d\d?)\2(\d{4})(.*)", re.DOTALL)
EXAMPLE = "2026-12-20T08:00"


def epoch_to_ms(number: float) -> int | None:
    """Convert a Unix timestamp in seconds, milliseconds, microseconds or nanoseconds to milliseconds.

    Return None if the number is outside the years 2001 to 2286 in every unit. The caller then decides what it means.
    """
    for minimum, factor, divisor in UNITS:
        if minimum <= number < 10 * minimum:
            return round(number * factor) // divisor
    return None


def parse_time(text: str, now_ms: int, zone: tzinfo | None = None) -> int:
    """Parse an ISO date, `1h ago`, `now` or a Unix timestamp, and return milliseconds since the epoch.

    Args:
        zone: The time zone for a date without one. The default is the local zone.

    Raises:
        ValueError: The text is not a time, or is ambiguous. The message then gives both meanings.
    """
    text = " ".join(text.strip(" \t\r\n\"'").split())
    if text.lower() == "now":
        return now_ms
    if (age_ms := parse_age(text)) is not None:
        return now_ms - age_ms
    if re.fullmatch(r"\d{9,19}(\.\d+)?", text):
        found = epoch_to_ms(float(text) if "." in text else int(text))
        if found is not None:
            return found
    try:
        moment = datetime.fromisoformat(to_iso(text))
        return int((moment if moment.tzinfo else moment.replace(tzinfo=zone)).timestamp() * 1000)
    except AmbiguousTime:
        raise
    except (ValueError, OverflowError, OSError):
        raise ValueError(f"not a time; give one such as {EXAMPLE}, or 1h ago") from None


def parse_age(text: str) -> int | None:
    """Return the milliseconds of an age such as `90s` or `1h ago`, or None for other text. Raise AmbiguousTime."""
    span = RELATIVE_TIME.fullmatch(text)
    if span is None:
        return None
    if span[2] == "M":
        raise AmbiguousTime(f"it could mean {span[1]} minutes or months; write {span[1]}min, or a date")
    return round(float(span[1]) * SECONDS_PER_UNIT[span[2][0].lower()] * 1000)


def format_age(seconds: float) -> str:
    """Return an age in its two largest units, rounded down: `42s`, `3m07s`, `5h00m` or `2d03h`."""
    minutes, seconds = divmod(int(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    if days:
        return f"{days}d{hours:02}h"
    if hours:
        return f"{hours}h{minutes:02}m"
    if minutes:
        return f"{minutes}m{seconds:02}s"
    return f"{seconds}s"


class AmbiguousTime(ValueError):
    pass


def to_iso(text: str) -> str:
    """Convert a date with the year first or last to ISO format. Raise AmbiguousTime if day and month could be swapped."""
    if found := YEAR_LAST.fullmatch(text):
        first, second, year, rest = int(found[1]), int(found[3]), found[4], found[5]
        if first != second and max(first, second) <= 12:
            one, other = f"{year}-{second:02}-{first:02}", f"{year}-{first:02}-{second:02}"
            raise AmbiguousTime(f"it could mean {one} or {other}; write one of these")
        month, day = min(first, second), max(first, second)
        text = f"{year}-{month:02}-{day:02}{rest}"
    text = re.sub(r"^(\d{4})/(\d\d)/(\d\d)", r"\1-\2-\3", text)
    text = re.sub(r" ?(UTC|GMT)$", "+00:00", text)
    return re.sub(r" (?=[+-]\d\d:?\d\d$)", "", text)
