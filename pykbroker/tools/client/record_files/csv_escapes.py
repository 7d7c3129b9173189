r"""Spark's dialect of CSV, in which a quoted cell has \" for a quote and \\ for a backslash.

Standard CSV has "" for a quote, and a backslash is an ordinary character. A cell with a quote is valid in only one of the
two, but "a\\,b" is valid in both.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Iterator, Sequence

QUOTE = "quote"
BACKSLASH = "backslash"
ESCAPES = (QUOTE, BACKSLASH)
QUOTE_OR_ESCAPE = re.compile(r'\\["\\]|"')
STANDARD_FORMS = {'\\"': '""', "\\\\": "\\"}


def to_standard_csv(lines: Iterable[str]) -> Iterator[str]:
    """Rewrite the lines of Spark's dialect."""
    is_in_quotes = False

    def rewrite(match: re.Match[str]) -> str:
        nonlocal is_in_quotes
        if match[0] == '"':
            is_in_quotes = not is_in_quotes
            return '"'
        return STANDARD_FORMS[match[0]] if is_in_quotes else match[0]

    return (QUOTE_OR_ESCAPE.sub(rewrite, line) for line in lines)


def detect_escape(lines: Sequence[str], separator: str, is_whole_file: bool) -> str | None:
    """Return the escape that the header and the first rows prove, or None."""
    standard_cells = regular_cells(lines, separator, is_whole_file)
    if standard_cells is not None:
        return QUOTE if any('"' in cell for cell in standard_cells) else None
    has_escapes = any('\\"' in line for line in lines)
    if has_escapes and regular_cells(to_standard_csv(lines), separator, is_whole_file) is not None:
        return BACKSLASH
    return None


def regular_cells(lines: Iterable[str], separator: str, is_whole_file: bool) -> list[str] | None:
    """Return all cells if the lines are standard CSV with equally wide rows, or else None."""
    rows: list[list[str]] = []
    try:
        rows.extend(filter(None, csv.reader(lines, delimiter=separator, strict=True)))
    except csv.Error as error:
        # The last line may be within a quoted cell, if the file continues.
        if is_whole_file or "end of data" not in str(error):
            return None
    if any(len(row) != len(rows[0]) for row in rows):
        return None
    return [cell for row in rows for cell in row]
