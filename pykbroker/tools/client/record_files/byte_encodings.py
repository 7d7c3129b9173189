"""The ways in which other tools write bytes as text, and the detection of which one a file uses.

    encoding   example      written by
    base64     MTc=         Spark, as JSON
    hex        [31 37]      Spark, as CSV
    python     b'17'        pandas, as CSV

The first records that have a field decide its encoding. One cell without the form of an encoding rules that encoding out.
If all cells have the form:

- `python` is decoded. So is `hex` in a file with Spark's columns, unless all cells are also JSON, such as [17].
- `base64` is never certain, because ordinary words such as "none" have that form. A file with Spark's columns is refused,
  since its columns may or may not have been cast to strings.
- In such a file, an ambiguous field is `hex` if another one is, and headers are `base64` if the user says so
  of another field.
- Anything else is text. If it looks encoded nevertheless, a notice names the option.
"""

from __future__ import annotations

import ast
import re
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto

TEXT = "text"
BASE64 = "base64"
HEX = "hex"
PYTHON = "python"
HEX_CELL = re.compile(r"\[(?:[0-9A-F]{2}(?: [0-9A-F]{2})*+)?\]")
JSON_CELL = re.compile(r"\[(?:[1-9][0-9])?\]")  # the cells in hex that are also JSON


class Origin(Enum):
    """What is known about the program that wrote a record."""

    JSON = auto()
    CSV = auto()
    KCAT = auto()
    SPARK_JSON = auto()
    SPARK_CSV = auto()


def from_base64(cell: str) -> bytes | None:
    with suppress(ValueError):
        data = a2b_base64(cell, strict_mode=True)
        if b2a_base64(data, newline=False).decode() == cell:
            return data
    return None


def from_hex(cell: str) -> bytes | None:
    return bytes.fromhex(cell[1:-1]) if HEX_CELL.fullmatch(cell) else None


def from_python(cell: str) -> bytes | None:
    if not cell.startswith(("b'", 'b"')):
        return None
    with suppress(ValueError, SyntaxError, MemoryError, RecursionError):
        data = ast.literal_eval(cell)
        if isinstance(data, bytes) and repr(data) == cell:
            return data
    return None


DECODERS: Mapping[str, Callable[[str], bytes | None]] = {
    BASE64: from_base64,
    HEX: from_hex,
    PYTHON: from_python,
}
"""Each returns None for a cell that does not have its form."""
ENCODINGS = (TEXT, *DECODERS)


def detect_encoding(
    field: str, cells: Sequence[str], origin: Origin, others: Collection[str], notify: Callable[[str], None]
) -> str:
    """Return the encoding of a field, given some cells and the `others`' encodings. Raise ValueError if it is ambiguous."""
    is_csv = origin in (Origin.CSV, Origin.SPARK_CSV)
    candidates = (PYTHON, HEX) if is_csv else (BASE64,)
    matching = (each for each in candidates if None not in map(DECODERS[each], cells))
    encoding = next(matching, TEXT)
    option = f"`pykbroker import --{field}-encoding"

    if encoding == TEXT:
        return TEXT
    if field == "headers":
        if origin is Origin.SPARK_JSON and BASE64 not in others:
            raise ValueError(
                "the values of its headers may be base64, as Spark writes them, or text;"
                " give `pykbroker import --header-encoding base64` or `--header-encoding text`"
            )
        return BASE64 if origin is Origin.SPARK_JSON else TEXT
    if origin is Origin.SPARK_JSON:
        likewise = ", and likewise --key-encoding" if field == "value" else ""
        raise ValueError(
            f"the {field}s may be base64, as Spark writes binary columns, or text after a cast to strings;"
            f" give {option} base64` or `--{field}-encoding text`{likewise}"
        )
    if origin is Origin.SPARK_CSV and HEX not in others and all(map(JSON_CELL.fullmatch, cells)):
        raise ValueError(
            f"the {field}s may be bytes in hex, as Spark writes binary columns, or JSON such as [17];"
            f" give {option} hex` or `--{field}-encoding text`"
        )
    if encoding == PYTHON or origin is Origin.SPARK_CSV:
        example = "b'17'" if encoding == PYTHON else "[31 37]"
        notify(
            f"Decoding the {field}s as bytes in the form {example}; {option} text` stores them as they are."
        )
        return encoding

    # Few words end with base64's padding, and few JSON arrays have spaces without commas.
    if any(cell.endswith("=") or " " in cell for cell in cells):
        notify(
            f"Storing the {field}s as text, although they look like {encoding}; {option} {encoding}` decodes them."
        )
    return TEXT
