"""Parsing of hand-written or pasted JSON, with errors that name the line."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NoReturn

from pykbroker.errors import shorten

MAX_EXCERPT_CHARS = 40
MIN_READ_CHARS = 64 * 1024
# An error this close to the end of the buffer may come from an incomplete escape or word.
INCOMPLETE_TOKEN_CHARS = 16
WHITESPACE, ARRAY_SEPARATOR = re.compile(r"\s*"), re.compile(r"[\s,]*")


def parse_json(text: str, line: int = 1, parse_float: Callable[[str], Any] | None = None) -> Any:
    """Parse a document whose first line has the number `line`, or raise a ValueError that begins with the faulty line."""
    try:
        return json.loads(text, parse_constant=reject_constant, parse_float=parse_float)
    except json.JSONDecodeError as error:
        raise explain_error(error, line) from None
    except ValueError as error:
        # The library gives no position for a number that it rejects.
        raise ValueError(f"line {line}: {error}") from None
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
                first_line = line - text.count("\n", 0, at)
                raise explain_error(error, first_line) from None
            text, at = text[at:], 0
            if len(text) > max_chars:
                raise ValueError(f"line {line}: it is too long for one record") from None
            more = read_chars(source, max(len(text), MIN_READ_CHARS))
            is_at_end = not more
            text += more
        except ValueError as error:
            raise ValueError(f"line {line}: {error}") from None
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


def explain_error(error: json.JSONDecodeError, first_line: int) -> ValueError:
    """Return an error that begins with the faulty line. `first_line` is the number of the parsed text's first line."""
    return ValueError(f"line {first_line + error.lineno - 1}: invalid JSON: {describe_error(error)}")


def describe_error(error: json.JSONDecodeError) -> str:
    """Return the library's message with the text at its position, because one line can hold a whole document."""
    rest = error.doc[error.pos :].partition("\n")[0]
    position = repr(shorten(rest, MAX_EXCERPT_CHARS)) if rest else "the end of the line"
    return f"{error.msg.removesuffix(' at')} at {position}"


def reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number; write null")
