r"""A parser for Java's .properties syntax, equivalent to java.util.Properties.load.

A line has a key, a separator (`=`, `:` or whitespace) and a value. A line whose first non-whitespace character is `#`
or `!` is a comment. A trailing backslash joins the next line, without its leading whitespace. Any other backslash
starts an escape: \t, \n, \r, \f, \uXXXX, or a literal character. If a key appears twice, the last value wins.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

_WHITESPACE = " \t\f"
_PRIVATE_KEY_END = re.compile("-----END [A-Z ]{0,20}PRIVATE KEY-----")
_ESCAPES = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def parse_properties(text: str) -> dict[str, str]:
    r"""Return the properties in file order.

    Raises:
        ValueError: A \uXXXX is malformed, or a private key spans several lines. Java reads the lines of such a key as
            property names, which callers would log as unknown.
    """
    found: dict[str, str] = {}
    for line in _logical_lines(text):
        if _PRIVATE_KEY_END.search(line) and "-----BEGIN " not in line:
            raise ValueError(
                "a private key continues over several lines; end each of its lines but the last with \\n\\ to join them"
            )
        key_end, value_start = _split_points(line)
        found[_unescape(line[:key_end])] = _unescape(line[value_start:])
    return found


def _logical_lines(text: str) -> Iterator[str]:
    """Yield the lines with continuations joined, skipping comments and empty lines."""
    pending = ""
    for natural in text.replace("\r\n", "\n").replace("\r", "\n").split("\n"):
        line = natural.lstrip(_WHITESPACE)
        if not pending and (not line or line[0] in "#!"):
            continue
        continuing = _ends_with_escape(line)
        pending += line[:-1] if continuing else line
        if not continuing:
            yield pending
            pending = ""
    if pending:
        yield pending


def _ends_with_escape(line: str) -> bool:
    """Return whether the line ends with an unescaped backslash."""
    return (len(line) - len(line.rstrip("\\"))) % 2 == 1


def _split_points(line: str) -> tuple[int, int]:
    """Return the end of the key and the start of the value."""
    end = 0
    while end < len(line) and line[end] not in "=:" + _WHITESPACE:
        end += 2 if line[end] == "\\" else 1
    end = min(end, len(line))
    start = end
    while start < len(line) and line[start] in _WHITESPACE:
        start += 1
    if start < len(line) and line[start] in "=:":
        start += 1
        while start < len(line) and line[start] in _WHITESPACE:
            start += 1
    return end, start


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    out: list[str] = []
    position = 0
    while position < len(text):
        char = text[position]
        position += 1
        if char == "\\" and position < len(text):
            char = text[position]
            position += 1
            if char == "u":
                digits = text[position : position + 4]
                if len(digits) < 4 or any(digit not in "0123456789abcdefABCDEF" for digit in digits):
                    raise ValueError(
                        f"malformed \\u{digits}: four hexadecimal digits must follow; in a path write / or each \\ twice"
                    )
                char = chr(int(digits, 16))
                position += 4
            else:
                char = _ESCAPES.get(char, char)
        out.append(char)
    return "".join(out)
