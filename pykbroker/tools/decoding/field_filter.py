"""Filter records by one field of their key or value, or by a header.

status, value.status    a field of the value        key, value      the whole key or value
lines.name              in any item of an array     key.id          a field of the key
lines.0.name            in the first item           header.trace    any header with this name

A path may omit the name of an Avro union's branch.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Iterator
from contextlib import suppress
from decimal import Decimal
from operator import attrgetter
from typing import Any

from pykbroker.tools.decoding.decoded_record import DecodedRecord
from pykbroker.tools.registry.values.avro_shapes import DecimalText, UnionValue
from pykbroker.tools.registry.values.exact_json import decimal_of, parse_stored
from wire.records.record import Record

MAX_JSON_BYTES = 4 * 1024 * 1024  # Parsed JSON takes many times the memory of its text.
LITERALS = {None: "null", True: "true", False: "false"}


class FieldFilter:
    """Accepts the records in which the field at `path` equals `expected`, or exists if `expected` is empty.

    `expected` matches a string with the same text, a number or a decimal with the same exact value, true, false or null.
    In double quotes, it is a JSON string and matches only strings.
    """

    def __init__(self, path: str, expected: str) -> None:
        self.part, _, self._path = path.partition(".")
        names_header = self.part == "header" and bool(self._path)
        names_part = self.part in ("key", "value") or names_header
        if not names_part:
            self.part = "value"
            self._path = path

        self._expected = expected
        self._string = expected
        self._number: Decimal | None = None
        with suppress(ValueError):
            if expected.startswith('"'):
                self._string = parse_stored(expected.encode())
            else:
                self._number = decimal_of(expected)
        self._search_spelling = self._spellings().search

    def _spellings(self) -> re.Pattern[bytes]:
        """Return a pattern that occurs in every JSON text with a match. An escape or an exponent could spell anything."""
        texts = [self._string, self._expected, "\\"]
        if self._number is not None:
            digits = f"{self._number.copy_abs():f}"
            texts.append(digits.rstrip("0").removesuffix(".") if "." in digits else digits)
        patterns = [re.escape(text.encode(errors="surrogatepass")) for text in dict.fromkeys(texts)]
        if self._number is not None:
            patterns.append(rb"[0-9][eE]")
        return re.compile(b"|".join(patterns))

    def candidates(self, records: list[Record], has_schemas: bool) -> list[Record]:
        """Omit most of the records that `accepts` would reject. Nothing is parsed, so this is many times faster."""
        if self.part == "header":
            return [each for each in records if any(name == self._path for name, _ in each.headers)]
        if has_schemas or not self._path:  # If a header names the schema, Avro can look like a JSON object.
            return records

        search = self._search_spelling
        parts = map(attrgetter(self.part), records)
        return [
            record
            for record, data in zip(records, parts, strict=True)
            if data and (search(data) or data[:1] != b"{" or data[-1:] != b"}")
        ]

    def accepts(self, record: DecodedRecord) -> bool:
        return any(not self._expected or self._equals(value) for value in self._values(record))

    def _values(self, record: DecodedRecord) -> Iterator[Any]:
        """Yield each value of the field. Data that is not decoded is yielded as bytes."""
        part = self.part
        if part == "header":
            yield from (data for name, data in record.record.headers if name == self._path)
        elif (decoded := record.decoded(part)) is not None:
            yield from values_at(decoded.value, self._path)
        elif not self._path:
            yield record.data(part)
            if part == "key":
                yield from record.binary_key_views().values()
        else:
            yield from values_at(parse_json(record, part), self._path)

    def _equals(self, value: Any) -> bool:
        if isinstance(value, list):
            return any(map(self._equals, value))
        if isinstance(value, UnionValue):
            return any(map(self._equals, value.values()))
        if isinstance(value, bytes):
            value = value.decode(errors="surrogateescape")
        if isinstance(value, DecimalText) and self._number is not None:
            return Decimal(value) == self._number
        if isinstance(value, str):
            return value == self._string
        if value is None or isinstance(value, bool):
            return LITERALS[value] == self._expected
        return (
            isinstance(value, int | float) and self._number is not None and decimal_of(value) == self._number
        )


def parse_json(record: DecodedRecord, part: str) -> Any:
    """Parse a part that has no schema. Return None if it has no fields, and record an error if it might have some."""
    data = record.data(part)
    if not data:
        return None
    if not data.removeprefix(BOM_UTF8).lstrip().startswith((b"{", b"[")):
        if record.text(part) is None:
            record.errors.setdefault(part, f"the {part} is binary, and no schema is known for it")
    elif len(data) > MAX_JSON_BYTES:
        record.errors.setdefault(part, f"the {part} is JSON of more than {MAX_JSON_BYTES // 2**20} MB")
    else:
        try:
            return parse_stored(data)
        except ValueError as error:
            record.errors.setdefault(part, f"the {part} is not valid JSON: {error}")
    return None


def values_at(document: Any, path: str) -> Iterator[Any]:
    """Yield the values at a dotted path. A field's own name can contain dots."""
    pending = [(document, path)]
    while pending:
        value, rest = pending.pop()
        if not rest:
            yield value
        elif isinstance(value, dict):
            pending += [
                (field, rest[len(name) + 1 :])
                for name, field in value.items()
                if rest == name or rest.startswith(f"{name}.")
            ]
            if isinstance(value, UnionValue):
                pending += [(inner, rest) for inner in value.values()]
        elif isinstance(value, list):
            index, _, after = rest.partition(".")
            pending += [(item, after if str(at) == index else rest) for at, item in enumerate(value)]
