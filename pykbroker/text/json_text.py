"""Parsing of hand-written or pasted JSON, with errors that explain common mistakes."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NoReturn

from pykbroker.errors import shorten

MAX_EXCERPT_CHARS = 40
MIN_READ_CHARS = 64 * 1024
INCOMPLETE_TOKEN_CHARS = (
    16  # An error this close to the end of the buffer may come from an incomplete escape or word.
)
WHITESPACE, ARRAY_SEPARATOR = re.compile(r"\s*"), re.compile(r"[\s,]*")
FOREIGN_LITERALS = {"True": "true", "False": "false", "None": "null", "undefined": "null"}
"""Literals of Python and JavaScript, with their JSON equivalents."""

QUOTES = "'\N{LEFT SINGLE QUOTATION MARK}\N{RIGHT SINGLE QUOTATION MARK}“”„«"


def parse_json(text: str, line: int = 1, parse_float: Callable[[str], Any] | None = None) -> Any:
    """Parse a document whose first line has the number `line`, or raise a ValueError that begins with the faulty line."""
    try:
        return json.loads(text, parse_constant=reject_constant, parse_float=parse_float)
    except json.JSONDecodeError as error:
        raise explain_error(text, error, line) from None
    except RecursionError:
        raise ValueError(f"line {line}: it is nested too deeply") from None


def parse_json_stream(
    lines: Iterable[str],
    max_chars: int,
    line: int = 1,
    parse_float: Callable[[str], Any] | None = None,
    on_value: Callable[[Any, str], None] | None = None,
) -> Iterator[tuple[int, Any]]:
    """Yield the line number and value of each document in a stream. Top-level arrays yield their elements.

    Args:
        max_chars: The maximum length of one value.
        line: The number of the first line.
        on_value: Is called with each value and its text, before the value is yielded.

    Raises:
        ValueError: As in `parse_json`.
    """
    source = iter(lines)
    decoder = json.JSONDecoder(parse_constant=reject_constant, parse_float=parse_float)
    text, at = "", 0
    is_in_array = is_at_end = False
    while True:
        begin = (ARRAY_SEPARATOR if is_in_array else WHITESPACE).match(text, at)
        assert begin is not None  # The pattern also matches an empty string.
        line += text.count("\n", at, begin.end())
        at = begin.end()
        if at < len(text) and text[at] == ("]" if is_in_array else "["):
            is_in_array = not is_in_array
            at += 1
            continue
        try:
            value, end = decoder.raw_decode(text, at)
        except json.JSONDecodeError as error:
            if is_at_end and at == len(text):
                if is_in_array:
                    raise ValueError(f"line {line}: the JSON is incomplete: a ] is missing") from None
                return
            # More input may fix an error near the end.
            if is_at_end or (
                error.pos < len(text) - INCOMPLETE_TOKEN_CHARS and "Unterminated" not in error.msg
            ):
                raise explain_error(
                    text[at:], json.JSONDecodeError(error.msg, text[at:], error.pos - at), line
                ) from None
            text, at = text[at:], 0
            if len(text) > max_chars:
                raise ValueError(f"line {line}: it is too long for one record") from None
            more = read_chars(source, max(len(text), MIN_READ_CHARS))
            is_at_end = not more
            text += more
        except RecursionError:
            raise ValueError(f"line {line}: it is nested too deeply") from None
        else:
            if on_value is not None:
                on_value(value, text[at:end])
            yield line, value
            line += text.count("\n", at, end)
            at = end


def read_chars(lines: Iterator[str], min_chars: int) -> str:
    """Read lines until they total `min_chars` characters or the input ends."""
    chunks: list[str] = []
    size = 0
    for line in lines:
        chunks.append(line)
        size += len(line)
        if size >= min_chars:
            break
    return "".join(chunks)


def explain_error(text: str, error: json.JSONDecodeError, line: int) -> ValueError:
    """Return a readable version of `error`. `line` is the number of the text's first line."""
    position, cause = diagnose(text, error)
    return ValueError(f"line {line + text.count(chr(10), 0, position)}: {cause}")


def reject_constant(name: str) -> NoReturn:
    raise ValueError(f"line 1: {name} is not a JSON number; write null")


def diagnose(text: str, error: json.JSONDecodeError) -> tuple[int, str]:
    """Return the position of the mistake, and a message that says how to fix it."""
    before = text[: error.pos].rstrip()
    after = text[error.pos :]
    rest = after.lstrip(", \t\r\n")
    word = re.match(r"\w*", after)
    excerpt = repr(shorten(after.partition("\n")[0], MAX_EXCERPT_CHARS))
    if not text.strip():
        return 0, "it is empty"
    if rest[:1] and rest[0] in "]}" and (before.endswith(",") or after.startswith(",")):
        # From Python 3.13 on, the error's position is that of the comma. Before, it is that of the bracket.
        return len(before) - 1 if before.endswith(
            ","
        ) else error.pos, f"trailing comma before {rest[0]}; remove it"
    if error.msg == "Extra data":
        return error.pos, f"{excerpt} follows the end of the JSON; give only one document"
    if not after.strip():
        return len(before), "the JSON is incomplete: a } or ] is missing"
    if after[0] in QUOTES:
        return error.pos, f'JSON strings need double quotes, as in "a book", but found {excerpt}'
    if word and word[0] in FOREIGN_LITERALS:
        return error.pos, f"{word[0]} is not JSON; write {FOREIGN_LITERALS[word[0]]}"
    if after.startswith(("#", "//", "/*", "```")):
        return error.pos, f"JSON has no comments; remove {excerpt}"
    if "delimiter" in error.msg:
        return error.pos, f"{error.msg[10:13]} is missing before {excerpt}"
    if "control character" in error.msg:
        return error.pos, "a string contains a line break or tab; write it as \\n or \\t"
    if "Unterminated" in error.msg:
        return error.pos, f"unterminated string: a double quote is missing after {excerpt}"
    if "escape" in error.msg:
        return error.pos, "invalid escape; write a backslash in a string twice"
    return error.pos, f"{excerpt} is not JSON"
