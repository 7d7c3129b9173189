"""The two meanings of a CSV file's rows: the fields of a record, or a plain table.

In the first, the header names the fields, and must include `value`:

    key;value;timestamp
    42;"a book; used";2026-02-01 10:00

Keys and values are text. An empty key is null. An empty value could be an empty string or null, so it is rejected, unless
the values are encoded (byte_encodings.py). A first column of numbers without a name is the index of pandas, and is ignored.

In a plain table, each row becomes a JSON object. Its cells stay strings, because CSV does not say whether 007 is a number.
"""

from __future__ import annotations

import ast
import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain, islice
from typing import Any

from pykbroker.base.text.json_text import parse_json
from pykbroker.base.text.words import match_name
from pykbroker.errors import shorten
from pykbroker.tools.client.record_files.csv_rows import Header, Row, Table, cells_of
from pykbroker.tools.client.record_files.foreign_records import INTEGER_FIELDS, canonical_field
from wire.records.json_lines import FIELDS, to_json_value

MAX_NAMES_CHARS = 300
INDEX_COLUMN = "index"
EMPTY_CELL = object()
"""The value of a record whose cell is empty."""
Documents = Iterator[tuple[int, dict[str, Any]]]
"""Records in the format of an export, each with its line number."""


def find_record_header(lines: Sequence[str], separators: str) -> Header | None:
    """Find the line with a column `value`. Below a title, it must have only fields of a record, or it could be data."""
    for at, line in enumerate(lines):
        for separator in separators:
            names = [canonical_field(each) for each in cells_of(line, separator) if each]
            is_certain = {*names} <= FIELDS and (
                len(names) > 1 or not any(cells_of(lines[at - 1], separator))
            )
            if "value" in names and (at == 0 or is_certain):
                return Header(separator, at)
    return None


def record_documents(table: Table) -> Documents:
    """Yield the record that each row describes. Raise ValueError, which names the line."""
    names = [*map(canonical_field, table.names)]
    rows = table.rows if names[0] else map(without_index, table.rows)
    return documents(table._replace(names=names, rows=rows), record_document)


def without_index(row: Row) -> Row:
    return row._replace(cells=["", *row.cells[1:]]) if row.cells[0].isdecimal() else row


def without_doubled_backslashes(rows: Iterable[Row]) -> Iterator[Row]:
    """Yield the rows of a file from Spark whose escape is unknown, and raise ValueError at one that depends on it."""
    for row in rows:
        if any("\\\\" in cell for cell in row.cells):
            raise ValueError(
                f"line {row.line}: two backslashes stand for one if Spark wrote the file with its default escape;"
                " give `pykbroker import --csv-escape backslash`, or `--csv-escape quote` to keep both"
            )
        yield row


def table_documents(table: Table, key_column: str | None) -> Documents:
    """Yield a record for each row, with the row as a JSON object. Raise ValueError, which names the line."""
    table = with_named_index(table)
    key = None if key_column is None else match_name(key_column, table.names)
    if key_column is not None and not key:
        names = shorten(", ".join(filter(None, table.names)), MAX_NAMES_CHARS)
        raise ValueError(
            f"line {table.header_line}: --key-column {key_column} is not among the columns {names}"
        )
    return documents(table, partial(table_document, key))


def with_named_index(table: Table) -> Table:
    """Name a first column that has values but no name, as pandas writes its index. It may hold data, such as dates."""
    if table.names[0] or INDEX_COLUMN in table.names:
        return table
    first_rows = [*islice(table.rows, 1)]
    table = table._replace(rows=chain(first_rows, table.rows))
    if not any(row.cells[0].strip() for row in first_rows):
        return table
    return table._replace(names=[INDEX_COLUMN, *table.names[1:]])


def documents(table: Table, convert: Callable[[dict[str, str]], dict[str, Any]]) -> Documents:
    if repeated := [name for name, count in Counter(table.names).items() if name and count > 1]:
        raise ValueError(f"line {table.header_line}: two columns have the name {repeated[0]!r}; rename one")
    unnamed = [at for at, name in enumerate(table.names) if not name]
    for line, cells in table.rows:
        try:
            if used := [at + 1 for at in unnamed if cells[at].strip()]:
                raise ValueError(
                    f"column {used[0]} has a value, but no name in line {table.header_line}; name it"
                )
            yield line, convert({name: text for name, text in zip(table.names, cells, strict=True) if name})
        except ValueError as error:
            raise ValueError(f"line {line}: {error}") from None


def table_document(key: str | None, row: dict[str, str]) -> dict[str, Any]:
    return {"key": (row[key] or None) if key else None, "value": json.dumps(row, ensure_ascii=False)}


def record_document(row: dict[str, str]) -> dict[str, Any]:
    document: dict[str, Any] = {name: text for name, text in row.items() if text}
    document.setdefault("value", EMPTY_CELL)
    for name in INTEGER_FIELDS:
        with suppress(ValueError):
            document[name] = float(document.get(name, "none"))
    if "headers" in document:
        document["headers"] = parse_headers_cell(document["headers"])
    return document


def parse_headers_cell(cell: str) -> Any:
    """Parse JSON, or a list of pairs as Python prints it. Raise ValueError."""
    if not cell.startswith("[("):
        return parse_json(cell)
    try:
        pairs = ast.literal_eval(cell)
        return [[name, to_json_value(value) if isinstance(value, bytes) else value] for name, value in pairs]
    except (SyntaxError, TypeError, ValueError, MemoryError, RecursionError):
        raise ValueError("its headers are neither JSON nor a list of pairs") from None
