"""Parsing of lists, booleans and setting names, and formatting of lists and counts for messages."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from difflib import get_close_matches

QUOTES = {
    '"': '"',
    "'": "'",
    "“": "”",
    "„": "“",
    "«": "»",
    "\N{LEFT SINGLE QUOTATION MARK}": "\N{RIGHT SINGLE QUOTATION MARK}",
}
"""Opening and closing quotes, including the typographic ones of word processors and web pages."""


def strip_quotes(text: str) -> str:
    """Strip the surrounding quotes, which a shell removes but `docker run --env-file` and .properties files keep."""
    text = text.strip()
    end = QUOTES.get(text[:1])
    if end and len(text) > 1 and text.find(end, 1) == len(text) - 1:
        return text[1:-1].strip()
    return text


def parse_list(text: str, separators: str = ",") -> list[str]:
    """Split a list at line breaks and at each character of `separators`, dropping whitespace, quotes and empty items.

    Python's `['a', 'b']` is accepted too.
    """
    text = strip_quotes(text)
    if text.startswith("[") and text.find("]") == len(text) - 1:
        text = text[1:-1]
    parts = re.split(f"[{re.escape(separators)}\r\n]", text)
    return [part for part in map(strip_quotes, parts) if part]


def strip_list_spaces(text: str) -> str:
    """Remove the whitespace around the commas and colons of a list such as `a:0, b:0`."""
    return "".join(part.strip() for part in re.split("([,:])", text))


def parse_bool(text: str) -> bool:
    """Parse `true` or `false` in any case, as Kafka does, or raise ValueError."""
    word = text.strip().lower()
    if word not in ("true", "false"):
        raise ValueError("not true or false")
    return word == "true"


def match_name(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that `name` spells, such as `num.partitions` for `Num-Partitions` or `NUM_PARTITIONS`."""
    if name in known:
        return name
    normalized = normalize_name(name)
    return next((each for each in known if normalize_name(each) == normalized), None)


def closest_name(name: str, known: Iterable[str], cutoff: float = 0.6) -> str | None:
    """Return the most similar known name for a hint, or None if none reaches `cutoff` (1 means identical)."""
    return next(iter(get_close_matches(name, [*known], 1, cutoff)), None)


def normalize_name(name: str) -> str:
    return strip_quotes(name).lower().replace("_", ".").replace("-", ".")


def join_first(names: Sequence[str], limit: int = 10) -> str:
    """Join the first `limit` names for a message."""
    return ", ".join(names[:limit]) + (", ..." if len(names) > limit else "")


def pluralize(number: int, noun: str) -> str:
    """Format a count with its noun: "1 partition", "2 partitions"."""
    return f"{number} {noun}{'' if number == 1 else 's'}"


def format_bytes(size: int) -> str:
    """Format a size with decimal units: "512 B", "1.5 MB"."""
    for unit, factor in (("TB", 10**12), ("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if size >= factor:
            return f"{size / factor:.1f} {unit}"
    return f"{size} B"
