"""The ways in which other tools write bytes as text, and the detection of which one a file uses.

    encoding   example      written by
    base64     MTc=         Spark, as JSON
    hex        [31 37]      Spark, as CSV
    python     b'17'        pandas, as CSV

The first records that have a field decide its encoding. One cell without the form of an encoding rules that encoding out.
If all cells have the form:

- `python` is decoded. So is `hex` in a file with Spark's columns, while elsewhere [17] may be JSON.
- `base64` is never certain, because ordinary words such as "none" have that form. A file with Spark's columns is refused,
  since its columns may or may not have been cast to strings. Only the values of its headers are always binary.
- Anything else is text. If it looks encoded nevertheless, a notice names the option.
"""

from __future__ import annotations

import ast
import re
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto

TEXT = "text"
BASE64 = "base64"
HEX = "hex"
PYTHON = "python"
HEX_CELL = re.compile(r"\[(?:[0-9A-F]{2}(?: [0-9A-F]{2})*+)?\]")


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


def detect_encoding(field: str, cells: Sequence[str], origin: Origin, notify: Callable[[str], None]) -> str:
    """Return the encoding of a field, given some of its cells. Raise ValueError if it is ambiguous."""
    is_csv = origin in (Origin.CSV, Origin.SPARK_CSV)
    candidates = (PYTHON, HEX) if is_csv else (BASE64,)
    matching = (each for each in candidates if None not in map(DECODERS[each], cells))
    encoding = next(matching, TEXT)
    option = f"`pykbroker import --{field}-encoding"

    if encoding == TEXT:
        return TEXT
    if field == "headers":
        return BASE64 if origin is Origin.SPARK_JSON else TEXT
    if origin is Origin.SPARK_JSON:
        likewise = ", and likewise --key-encoding" if field == "value" else ""
        raise ValueError(
            f"the {field}s may be base64, as Spark writes binary columns, or text after a cast to strings;"
            f" give {option} base64` or `--{field}-encoding text`{likewise}"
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
