"""Records in CSV, as spreadsheets and databases write them. The header line names the fields, and must include `value`.

    key;value;timestamp
    42;"a book; used";2026-02-01 10:00

Keys and values are text. An empty key is null. An empty value could be an empty string or null, so it is rejected.
"""

from __future__ import annotations

import csv
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

from pykbroker.cli.record_files.foreign_records import INTEGER_FIELDS, canonical_field
from pykbroker.text.json_text import parse_json
from pykbroker.text.words import strip_quotes

SEPARATORS = ",;\t"


def detect_separator(header: str) -> str | None:
    """Detect the separator from the header line. Return None if no column is called `value`."""
    return next((each for each in SEPARATORS if "value" in column_names(header, each)), None)


def column_names(header: str, separator: str) -> list[str]:
    return [canonical_field(strip_quotes(name)) for name in header.split(separator)]


def read_csv(
    lines: Iterable[str], separator: str, max_field_chars: int
) -> Iterator[tuple[int, dict[str, Any]]]:
    """Yield each row as a document, with the number of its last line. Raise ValueError, which names the line."""
    csv.field_size_limit(max_field_chars)
    source = iter(lines)
    header = next(source)
    has_spaces = f"{separator} " in header  # Then a space after a separator is not part of the field.
    rows = csv.reader(source, delimiter=separator, strict=True, skipinitialspace=has_spaces)
    names = column_names(header, separator)
    while True:
        try:
            row = next(rows, None)
        except csv.Error as error:
            raise ValueError(f"line {rows.line_num + 1}: {error}") from None
        if row is None:
            return
        if any(map(str.strip, row)):
            try:
                yield rows.line_num + 1, csv_document(names, row)
            except ValueError as error:
                raise ValueError(f"line {rows.line_num + 1}: {error}") from None


def csv_document(names: list[str], row: list[str]) -> dict[str, Any]:
    if len(row) != len(names):
        hint = "put text that contains the separator in double quotes"
        raise ValueError(f"it has {len(row)} fields, but the header has {len(names)}; {hint}")
    document: dict[str, Any] = {name: text for name, text in zip(names, row, strict=True) if text}
    if "value" not in document:
        meanings = 'an empty string ({"value": ""}) or a tombstone ({"value": null})'
        raise ValueError(f"its value is empty, which could be {meanings}; use JSON Lines instead")
    for name in INTEGER_FIELDS:
        with suppress(ValueError):
            document[name] = float(document.get(name, "none"))
    if "headers" in document:
        document["headers"] = parse_json(document["headers"])
    return document
