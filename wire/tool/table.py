"""Format a decoded message as a table, and an error as a hex dump with a marker.

A row shows only its node's own bytes: the count of an array, and nothing for a struct. Offsets in decompressed data
start with "+". Long values are shortened; `--json` prints them in full.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, NamedTuple

from wire.errors import WireError
from wire.tool.decoding import Decoded
from wire.tool.json_format import uuid_text
from wire.tool.notes import annotate
from wire.tool.trace import TraceError, TraceNode

MAX_SHOWN_BYTES = 8
MAX_VALUE_CHARS = 60
BYTES_PER_LINE = 16
MAX_DUMP_LINES = 4


class TableRow(NamedTuple):
    offset: str
    bytes: str
    field: str
    type: str
    value: str


HEADINGS = TableRow("offset", "bytes", "field", "type", "value")


def message_table(decoded: Decoded, paths: bool = False) -> Iterator[str]:
    """Yield the title and table of a message. With `paths`, show full field paths instead of indenting."""
    yield f"{decoded.title}, {count_text(len(decoded.data), 'byte')}"
    yield from columns([HEADINGS, *_parts(decoded, paths)], right=1)


def columns(rows: list[Any], right: int = 0) -> Iterator[str]:
    """Yield aligned lines. The first `right` columns are right-aligned."""
    widths = [max(map(len, cells)) for cells in zip(*rows, strict=True)]
    for row in rows:
        cells = [
            cell.rjust(width) if column < right else cell.ljust(width)
            for column, (cell, width) in enumerate(zip(row, widths, strict=True))
        ]
        yield "  ".join(cells).rstrip()


def _parts(decoded: Decoded, paths: bool) -> Iterator[TableRow]:
    for part in decoded.parts:
        if part.name in ("header", "body"):
            yield TableRow(str(part.start), "", part.type, "", f"({part.note})" if part.note else "")
            for inner in part.children:
                yield from _rows(inner, decoded.data, "", "" if paths else "  ", paths)
        else:
            yield from _rows(part, decoded.data, "", "", paths)


def _rows(node: TraceNode, data: bytes, plus: str, prefix: str, paths: bool) -> Iterator[TableRow]:
    """Yield the rows of a node and its children. `prefix` is the parent's path or the indentation."""
    name = f"tag {node.name}" if node.shape == "tag" else node.name
    if paths:
        name = f"{prefix}{name}" if not prefix or name.startswith("[") else f"{prefix}.{name}"
    else:
        name = prefix + name
    own = data[node.start : node.head]
    yield TableRow(f"{plus}{node.start}", hex_text(own), name, node.type, value_text(node))
    if node.data is not None:
        data = node.data
        plus = "+"
    child_prefix = name if paths else prefix + "  "
    if paths and node.shape in ("tag", "tags"):
        child_prefix = prefix  # Tagged fields belong to their struct.
    for inner in node.children:
        yield from _rows(inner, data, plus, child_prefix, paths)


def hex_text(data: bytes) -> str:
    return data[:MAX_SHOWN_BYTES].hex(" ") + (" .." if len(data) > MAX_SHOWN_BYTES else "")


def value_text(node: TraceNode) -> str:
    text = _shape_text(node)
    note = node.note or annotate(node)
    parts = [text, f"({note})" if note else "", f"<-- {node.error.message}" if node.error else ""]
    return "  ".join(part for part in parts if part)


def _shape_text(node: TraceNode) -> str:
    value = node.value
    if value is None:
        return "null"
    if node.shape == "struct":
        return ""
    if node.shape == "list":
        return count_text(value, "element")
    if node.shape == "tags":
        return count_text(value, "field") if value else "none"
    if node.shape == "tag":
        return count_text(value[1], "byte")
    if node.shape == "batches":
        return f"{count_text(len(value), 'byte')}, {count_text(len(node.children), 'batch', 'batches')}"
    if node.shape == "messages":
        return count_text(len(node.children), "message")
    return _scalar_text(node.type, value)


def _scalar_text(type_: str, value: Any) -> str:
    if type_ == "uuid":
        return uuid_text(value)
    if isinstance(value, str):
        return shorten(json.dumps(value, ensure_ascii=not value.isprintable()))
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list):
        return shorten(str(value[:MAX_VALUE_CHARS]), f", {len(value)} in total")
    if isinstance(value, bytes):
        try:
            text = value[: 4 * MAX_VALUE_CHARS].decode()
        except UnicodeDecodeError:
            text = "\0"
        shown = (
            json.dumps(text, ensure_ascii=False)
            if text.isprintable()
            else f"0x{value[:MAX_VALUE_CHARS].hex()}"
        )
        return shorten(shown, f", {count_text(len(value), 'byte')}")
    return str(value)


def shorten(text: str, suffix: str = "") -> str:
    """Shorten long text, and append `suffix` only in that case."""
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[: MAX_VALUE_CHARS - 3]}...{suffix}"


def count_text(number: int, singular: str, plural: str = "") -> str:
    """Format a count with its noun: "1 byte", "2 bytes"."""
    return f"{number} {singular if number == 1 else plural or singular + 's'}"


def error_lines(error: WireError, data: bytes, context: str = "") -> Iterator[str]:
    """Yield the error message and a hex dump that marks the offending bytes."""
    where = f"{error.path}: " if error.path else ""
    inside = f" of {context}" if context else ""
    if error.position is None:
        yield f"error{inside}: {where}{error.message}"
        return
    start = error.start if isinstance(error, TraceError) else error.position
    stop = max(error.position, start + 1)
    yield f"error at byte {start} ({start:#x}){inside}: {where}{error.message}"
    first = start // BYTES_PER_LINE
    last = (stop - 1) // BYTES_PER_LINE
    numbers = [number for number in range(max(0, first - 1), last + 1) if number < first + MAX_DUMP_LINES]
    width = len(str((numbers[-1]) * BYTES_PER_LINE))
    for number in numbers:
        at = number * BYTES_PER_LINE
        yield f"  {at:>{width}}  {data[at : at + BYTES_PER_LINE].hex(' ')}".rstrip()
        marked = range(max(start, at), min(stop, at + BYTES_PER_LINE))
        if marked:
            marks = " " * (3 * (marked[0] - at)) + "^" * (3 * len(marked) - 1)
            yield f"  {'':{width}}  {marks}{' the input ends here' if start >= len(data) else ''}"
