"""Printing rows as an aligned table or as JSON."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Any

from pykbroker.cli.terminal_text import in_lines, on_one_line, room_on, width_of
from pykbroker.client.failure import note

GAP = "  "


def show(rows: Sequence[Mapping[str, Any]], output: str, *, indent: str = "", if_none: str = "") -> None:
    """Print rows that all have the same keys. The keys are the JSON names and, in upper case, the column headings.

    `if_none` is printed instead of an empty table.
    """
    if output == "json":
        show_json(rows)
        return
    if not rows:
        if if_none:
            note(if_none)
        return
    headings = [key.upper().replace("_", " ") for key in rows[0]]
    lines = [headings, *([cell(value) for value in row.values()] for row in rows)]
    sizes = [[width_of(text) for text in column] for column in zip(*lines, strict=True)]
    widths = [max(column) for column in sizes]
    if available := room_on(sys.stdout):
        widths = fit_widths(sizes, available - len(indent) - len(GAP) * (len(headings) - 1)) or widths
    is_number = [all(isinstance(row[key], int | None) for row in rows) for key in rows[0]]
    for line in lines:
        aligned = (
            " " * (width - width_of(text)) + text if number else text + " " * (width - width_of(text))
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


def show_json(data: object) -> None:
    import json

    print(json.dumps(data, indent=2))


def cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return ",".join(map(cell, value))
    return on_one_line(str(value)) or '""'


def say(line: str) -> None:
    """Print a line that may contain untrusted text."""
    print(on_one_line(line))


def say_lines(text: str) -> None:
    """Print untrusted text, keeping its tabs and newlines."""
    print(in_lines(text))
