r"""A parser for Java's .properties syntax, equivalent to java.util.Properties.load.

A line has a key, a separator (`=`, `:` or whitespace) and a value. A line whose first non-whitespace character is `#`
or `!` is a comment. A trailing backslash joins the next line, without its leading whitespace. Any other backslash
starts an escape: \t, \n, \r, \f, \uXXXX, or a literal character. If a key appears twice, the last value wins.

Java reads a file as Latin-1, but most editors save UTF-8. So a property is read as Latin-1 only if it is not valid UTF-8.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

_WHITESPACE = " \t\f"
_PRIVATE_KEY_END = re.compile("-----END [A-Z ]{0,20}PRIVATE KEY-----")
_ESCAPED_BYTE = re.compile("[\udc80-\udcff]")
_LATIN_1_CONTROL = re.compile("[\x80-\x9f]")
_ESCAPES = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def parse_properties(text: str) -> dict[str, str]:
    r"""Return the properties in file order.

    Raises:
        ValueError: A \uXXXX is malformed, or a private key spans several lines. Java reads the lines of such a key as
            property names, which callers would log as unknown.
    """
    return _parse_lines(line for _, line in _logical_lines(text))


def parse_properties_file(text: str) -> dict[str, str]:
    """Return the properties of a file that was decoded with `errors="surrogateescape"`.

    Raises:
        ValueError: As in `parse_properties`, or a property is neither UTF-8 nor Latin-1.
    """
    return _parse_lines(_decode_latin_1(number, line) for number, line in _logical_lines(text))


def _decode_latin_1(number: int, line: str) -> str:
    """Read a line again as Latin-1 if it is not valid UTF-8."""
    if not _ESCAPED_BYTE.search(line):
        return line
    line = line.encode("utf-8", "surrogateescape").decode("latin-1")
    # Windows-1252 has the euro sign, dashes and typographic quotes where Latin-1 has control characters.
    if _LATIN_1_CONTROL.search(line):
        raise ValueError(
            f"the property in line {number} is neither UTF-8 nor Latin-1, as with a euro sign in Windows-1252;"
            " save the file as UTF-8"
        )
    return line


def _parse_lines(lines: Iterable[str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for line in lines:
        if _PRIVATE_KEY_END.search(line) and "-----BEGIN " not in line:
            raise ValueError(
                "a private key continues over several lines; end each of its lines but the last with \\n\\ to join them"
            )
        key_end, value_start = _split_points(line)
        found[_unescape(line[:key_end])] = _unescape(line[value_start:])
    return found


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines with continuations joined, each with the number of its first part. Skip comments and empty lines."""
    pending = ""
    first_number = 0
    for number, natural in enumerate(text.replace("\r\n", "\n").replace("\r", "\n").split("\n"), 1):
        line = natural.lstrip(_WHITESPACE)
        if not pending:
            if not line or line[0] in "#!":
                continue
            first_number = number
        continuing = _ends_with_escape(line)
        pending += line[:-1] if continuing else line
        if not continuing:
            yield first_number, pending
            pending = ""
    if pending:
        yield first_number, pending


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
