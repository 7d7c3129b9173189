"""Search the text that the console displays for a record: its decoded form, its text, or the hex of binary data.

A search ignores case, Unicode composition and the layout of white space, because the list and the opened record lay out the
same JSON differently.
"""

from __future__ import annotations

import json
import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple
from unicodedata import normalize

from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.decoding.readable_text import CONTROL_CHARACTER, readable_text

MAX_PATTERN_CHARS = 300  # A longer search is literal, because a pattern can take its length times the text's.
# An excerpt has the start of the text, the context before the match, and a tail after it.
HEAD_CHARS = 100
CONTEXT_CHARS = 20
TAIL_CHARS = 200
CONTEXT_BYTES = 8
BLOCK_CHARS = 4096
PUNCTUATION = "{}[]:,"
SEARCH_TOKEN = re.compile(rf"\s*([{re.escape(PUNCTUATION)}])\s*|(\s+)|(\S)")
JSON_ESCAPES = re.compile(r'(?:\\(?:u[0-9a-fA-F]{4}|["\\/bfnrt]))++')
NEVER_COMBINING = re.compile(r"[\x00-\u02ff]")  # Text can be split before these and folded in parts.
WHITE_SPACE = re.compile(r"\s+")
VIEW_TITLES = {"integer": "key as integer", "uuid": "key as UUID"}


class Match(NamedTuple):
    """An excerpt with the matching `text`.

    Attributes:
        place: "key" or "value" for the text in that column of the list, and otherwise a title such as "header trace".
    """

    place: str
    before: str
    text: str
    after: str


def fold(text: str) -> str:
    return normalize("NFC", text.casefold())


def compile_search(text: str) -> re.Pattern[str]:
    """Return a pattern for folded text, in which white space is optional around JSON's punctuation."""
    if len(text) > MAX_PATTERN_CHARS:
        return re.compile(re.escape(text))
    pattern = "".join(
        rf"\s*+{re.escape(mark)}\s*+" if mark else r"\s++" if space else re.escape(other)
        for mark, space, other in SEARCH_TOKEN.findall(text)
    )
    return re.compile(pattern.removeprefix(r"\s*+").removesuffix(r"\s*+"))


class TextSearch:
    """Finds a text that is not blank in the keys, values and headers of records."""

    def __init__(self, text: str) -> None:
        text = text.strip()
        self._pattern = compile_search(fold(text))
        self._may_be_escaped = not (text.isascii() and text.isalnum())
        self._bytes = b""
        with suppress(ValueError):
            self._bytes = bytes.fromhex(text)

    def matches(self, record: DecodedRecord) -> list[Match]:
        """Return the first match in the key, in the value, and in the headers."""
        places = self._in_part(record, "key"), self._in_part(record, "value"), self._in_headers(record)
        return [match for place in places if (match := next(filter(None, place), None))]

    def _in_part(self, record: DecodedRecord, part: str) -> Iterator[Match | None]:
        data = record.data(part)
        if data is None:
            return
        if (decoded := record.decoded(part)) is None:
            if part == "key":
                for view, value in record.binary_key_views().items():
                    yield self._in_text(VIEW_TITLES[view], str(value))
            yield from self._in_bytes(part, f"{part} as text", data)
        else:
            is_view = part == "key" and record.viewed_key is not None
            yield from self._in_json(part, str(decoded.value) if is_view else decoded.to_text())
            yield self._in_text(f"{part} as text", data.decode(errors="replace"))

    def _in_headers(self, record: DecodedRecord) -> Iterator[Match | None]:
        for name, value in record.record.headers:
            yield self._in_text("header", name)
            if value:
                place = f"header {name[:HEAD_CHARS]}"
                yield from self._in_bytes(place, place, value)

    def _in_bytes(self, place: str, place_as_text: str, data: bytes) -> Iterator[Match | None]:
        """Search text, or binary data both as hex and for the text in it."""
        if (text := readable_text(data, True)) is not None:
            yield from self._in_json(place, text)
            return
        if self._bytes and (start := data.find(self._bytes)) >= 0:
            end = start + len(self._bytes)
            before = "…" * (start > CONTEXT_BYTES) + data[max(start - CONTEXT_BYTES, 0) : start].hex(" ")
            after = data[end : end + TAIL_CHARS // 3].hex(" ")
            yield Match(place, before and f"{before} ", self._bytes.hex(" "), after and f" {after}")
        yield self._in_text(place_as_text, data.decode(errors="replace"))

    def _in_json(self, place: str, text: str) -> Iterator[Match | None]:
        """Search text that may be JSON, in which many producers write non-ASCII characters as escapes."""
        yield self._in_text(place, text)
        if self._may_be_escaped and "\\" in text:
            yield self._in_text(place, JSON_ESCAPES.sub(lambda escapes: json.loads(f'"{escapes[0]}"'), text))

    def _in_text(self, place: str, text: str) -> Match | None:
        found = self._pattern.search(fold(text))
        if found is None:
            return None
        start, end = found.span() if text.isascii() else original_span(text, *found.span())
        before = text[:start]
        if start > HEAD_CHARS + CONTEXT_CHARS:
            before = f"{text[:HEAD_CHARS]}…{text[start - CONTEXT_CHARS : start]}"
        end = min(end, start + TAIL_CHARS)
        return Match(place, *map(one_line, (before, text[start:end], text[end : end + TAIL_CHARS])))


def original_span(text: str, start: int, end: int) -> tuple[int, int]:
    """Convert a span of the folded text to one of `text`. Folding can change the length: "ß" becomes "ss"."""
    if len(text) == len(text.casefold()) == len(fold(text)):
        return start, end
    skipped = 0  # Each step of a bisection folds the text before it, so skip whole blocks first.
    while boundary := NEVER_COMBINING.search(text, skipped + BLOCK_CHARS):
        length = len(fold(text[skipped : boundary.start()]))
        if length > start:
            break
        skipped, start, end = boundary.start(), start - length, end - length

    def folded_length(index: int) -> int:
        return len(fold(text[skipped:index]))

    indexes = range(len(text) + 1)
    end = folded_length(bisect_left(indexes, end, skipped, key=folded_length))  # Complete the last character.
    start, end = (bisect_right(indexes, each, skipped, key=folded_length) - 1 for each in (start, end))
    return start, end


def one_line(text: str) -> str:
    return WHITE_SPACE.sub(" ", CONTROL_CHARACTER.sub("·", text))
