"""Printing rows as an aligned table or as JSON."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from pykbroker.base.text.terminal import display_width, escape_line, escape_lines, terminal_width
from pykbroker.tools.client.errors import print_notice

GAP = "  "


def print_rows(
    rows: Sequence[Mapping[str, Any]], output: str, *, indent: str = "", if_none: str = ""
) -> None:
    """Print rows that all have the same keys. The keys are the JSON names and, in upper case, the column headings.

    `if_none` is printed instead of an empty table.
    """
    if output == "json":
        print_json(rows)
        return
    if not rows:
        if if_none:
            print_notice(if_none)
        return
    headings = [key.upper().replace("_", " ") for key in rows[0]]
    lines = [headings, *([format_cell(value) for value in row.values()] for row in rows)]
    sizes = [[display_width(text) for text in column] for column in zip(*lines, strict=True)]
    widths = [max(column) for column in sizes]
    if available := terminal_width(sys.stdout):
        widths = fit_widths(sizes, available - len(indent) - len(GAP) * (len(headings) - 1)) or widths
    is_number = [all(isinstance(row[key], int | None) for row in rows) for key in rows[0]]
    for line in lines:
        aligned = (
            " " * (width - display_width(text)) + text
            if number
            else text + " " * (width - display_width(text))
            for text, width, number in zip(line, widths, is_number, strict=True)
        )
        print(indent + GAP.join(aligned).rstrip())


def fit_widths(sizes: Sequence[Sequence[int]], available: int) -> list[int] | None:
    """Return column widths with which most rows fit, or None if there are none.

    A single long name then overflows its own row without widening all others. `sizes` holds the width of each cell by
    column, starting with the heading.
    """
    steps = [sorted({max(size, heading) for size in cells}) for heading, *cells in sizes]
    while sum(column[-1] for column in steps) > available:
        widest = max((column for column in steps if len(column) > 1), default=None, key=lambda each: each[-1])
        if widest is None:
            return None
        widest.pop()
    return [column[-1] for column in steps]


def print_json(data: object) -> None:
    print(json.dumps(data, indent=2))


def format_cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return ",".join(map(format_cell, value))
    return escape_line(str(value)) or '""'


def print_line(line: str) -> None:
    """Print a line that may contain untrusted text."""
    print(escape_line(line))


def print_lines(text: str) -> None:
    """Print untrusted text, keeping its tabs and newlines."""
    print(escape_lines(text))
