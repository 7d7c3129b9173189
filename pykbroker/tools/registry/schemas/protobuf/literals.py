r"""String and number literals of the Protobuf language.

A string literal may hold arbitrary bytes. It is represented as a `str` in which a non-ASCII byte that was written as an
escape (`\303`) is a lone surrogate, as with Python's `surrogateescape` error handler. It is printed as an escape again.
"""

from __future__ import annotations

import math
import re
import struct

ESCAPE = re.compile(
    r"""\\(?:(?P<octal>[0-7]{1,3})
        |[xX](?P<hex>[0-9a-fA-F]{1,2})
        |u(?P<surrogates>[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2})
        |(?P<unicode>u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})
        |(?P<other>.))""",
    re.VERBOSE | re.DOTALL,
)
CONTROL_CHARACTERS = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
ESCAPED_BYTES = {0xDC00 + byte: byte for byte in range(0x80, 0x100)}
"""Maps the surrogate that represents a byte to that byte."""
QUOTING = {
    0: "\\000",  # protoc rejects a raw NUL
    **{ord(character): f"\\{letter}" for letter, character in CONTROL_CHARACTERS.items()},
    **{ord(character): f"\\{character}" for character in "\\'\""},
    **{surrogate: f"\\{byte:o}" for surrogate, byte in ESCAPED_BYTES.items()},
}
C_ESCAPES = {
    **{byte: f"\\{byte:03o}" for byte in range(256) if not 0x20 <= byte < 0x7F},
    **{ord(character): QUOTING[ord(character)] for character in "\n\r\t\\'\""},
}
INTEGER = re.compile(r"-?(?:(?P<hex>0[xX][0-9a-fA-F]{1,32})|(?P<octal>0[0-7]{1,32})|[0-9]{1,32})")


def unescape(text: str) -> str:
    """Resolve the escapes in the body of a string literal. An unknown escape loses its backslash, as in Confluent.

    Raises:
        ValueError: An escape is incomplete or is not a Unicode character.
    """
    return ESCAPE.sub(_resolve_escape, text) if "\\" in text else text


def _resolve_escape(match: re.Match[str]) -> str:
    kind = match.lastgroup
    assert kind is not None
    text = match[kind]
    if kind in ("octal", "hex"):
        return from_bytes(bytes([int(text, 8 if kind == "octal" else 16) & 0xFF]))
    if kind == "surrogates":
        return bytes.fromhex(text.replace("\\u", "")).decode("utf-16-be")
    if kind == "unicode":
        return int(text[1:], 16).to_bytes(4).decode("utf-32-be")
    if text in "xX":
        raise ValueError("a hexadecimal escape has no digits")
    return CONTROL_CHARACTERS.get(text, text)


def quote(value: str) -> str:
    return f'"{value.translate(QUOTING)}"'


def to_bytes(value: str) -> bytes:
    return value.encode("utf-8", "surrogateescape")


def from_bytes(data: bytes, *, is_text: bool = False) -> str:
    """Return the literal for `data`. Unless `is_text` is set, even valid UTF-8 stays escaped."""
    return data.decode("utf-8" if is_text else "ascii", "surrogateescape")


def c_escape(data: bytes) -> str:
    """Return the form in which a descriptor holds the default of a `bytes` field."""
    return data.decode("latin-1").translate(C_ESCAPES)


def parse_integer(text: str) -> int | None:
    """Return the value of a decimal, octal or hexadecimal literal, or None for anything else."""
    match = INTEGER.fullmatch(text)
    return match and int(text, 16 if match["hex"] else 8 if match["octal"] else 10)


def parse_float(text: str) -> float:
    """Return the value of any numeric literal, including `inf`, `nan` and `1.5f`.

    Raises:
        ValueError: The text is not a number.
    """
    if integer := parse_integer(text):
        return float(integer)
    return float(text if text.lower().endswith("inf") else text.rstrip("fF"))


def to_float32(value: float) -> float:
    try:
        rounded: float = struct.unpack("<f", struct.pack("<f", value))[0]
    except OverflowError:
        return math.copysign(math.inf, value)
    return rounded


def format_float(value: float, *, is_float32: bool) -> str:
    """Format a number as `protoc` does: with few digits if that is exact, and otherwise with all of them."""
    if is_float32:
        value = to_float32(value)
        short = f"{value:.6g}"
        return short if to_float32(float(short)) == value else f"{value:.9g}"
    short = f"{value:.15g}"
    return short if float(short) == value else f"{value:.17g}"
