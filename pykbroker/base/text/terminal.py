"""Escaping of untrusted text for a terminal: names, headers, records and brokers' error messages.

A terminal executes escape sequences, and bidirectional control characters can make one name look like another.
"""

from __future__ import annotations

import os
import re
from typing import TextIO
from unicodedata import combining, east_asian_width

CONTROL_CHARACTERS = re.compile(
    "[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
CONTROL_CHARACTERS_IN_LINES = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
PLAIN_ASCII = bytes([*b"\t\n", *range(0x20, 0x7F)])


def escape_line(text: str) -> str:
    """Escape all control characters, including newlines."""
    return text if text.isprintable() else CONTROL_CHARACTERS.sub(escape_match, text)


def escape_lines(text: str) -> str:
    """Escape control characters other than tabs and newlines."""
    return text if text.isprintable() else CONTROL_CHARACTERS_IN_LINES.sub(escape_match, text)


def escape_utf8_lines(data: bytes) -> bytes:
    """Apply `decode_for_display` and `escape_lines`, which take much longer than finding that nothing needs them."""
    if not data.translate(None, PLAIN_ASCII):
        return data
    return escape_lines(decode_for_display(data)).encode()


def escape_match(match: re.Match[str]) -> str:
    return repr(match[0])[1:-1]


def terminal_width(stream: TextIO) -> int:
    """Return the width of the stream's terminal, or 0 if it is not a terminal or reports none."""
    return os.get_terminal_size(stream.fileno()).columns if stream.isatty() else 0


def display_width(text: str) -> int:
    """Return the number of terminal cells that the text occupies."""
    if text.isascii():
        return len(text)
    return sum(0 if combining(character) else 1 + (east_asian_width(character) in "FW") for character in text)


def decode_for_display(data: bytes) -> str:
    r"""Decode UTF-8, and write invalid bytes as \xff."""
    return data.decode("utf-8", "backslashreplace")
