"""Convert the lines of standard input to records, for `pykbroker produce`."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from pykbroker.base.text.lines import InputLines
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.plain_values import split_key
from pykbroker.tools.client.record_sender import OutgoingRecord


class LineFormat(NamedTuple):
    """How a line becomes a record.

    Attributes:
        unit: What an error message calls one input: "line" or "value".
        key: The key of all records.
        separator: Separates the key from the value. If it is empty, a line has no key.
        null: The text that stands for a null value, and for a null key if keys have a schema.
        serialize_key: Converts JSON with a schema, and raises ValueError. With None, the text is written unchanged.
        serialize_value: Likewise.
    """

    unit: str
    key: bytes | None
    separator: bytes
    null: bytes | None
    headers: Sequence[tuple[str, bytes]]
    serialize_key: Callable[[bytes], bytes] | None = None
    serialize_value: Callable[[bytes], bytes] | None = None

    @property
    def is_verbatim(self) -> bool:
        """Whether each line is a record's value as it is."""
        return (
            not self.separator and self.null is None and not self.serialize_key and not self.serialize_value
        )

    def skips(self, line: bytes) -> bool:
        """Return whether a line is blank where JSON is expected."""
        return self.serialize_value is not None and not line.strip() and line != self.null

    def record(self, line: bytes, number: int) -> OutgoingRecord:
        key, value = self._split(line, number) if self.separator else (self.key, line)
        if key is not None and self.serialize_key is not None:
            try:
                key = None if key == self.null else self.serialize_key(key)
            except ValueError as error:
                hint = "keys of this topic have a schema, and --plain-key writes them as text instead"
                raise CommandError(f"{self.unit} {number}: {error} ({hint})") from None
        if value == self.null:
            return OutgoingRecord(key, None, self.headers)
        if self.serialize_value is not None:
            try:
                value = self.serialize_value(value)
            except ValueError as error:
                raise CommandError(f"{self.unit} {number}: {error}") from None
        return OutgoingRecord(key, value, self.headers)

    def _split(self, line: bytes, number: int) -> tuple[bytes, bytes]:
        parts = split_key(line, self.separator, is_json_key=self.serialize_key is not None)
        if parts is None:
            where = f"{self.unit} {number}"
            raise CommandError(
                f"there is no {excerpt(self.separator)!r} between key and value in {where}: '{excerpt(line)}'"
            )
        return parts


def excerpt(line: bytes) -> str:
    return line[:60].decode(errors="replace")


def line_blocks(read: Callable[[int], bytes]) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the lines of standard input as they arrive, with the number of the first. `read` is passed to `InputLines`."""
    lines = InputLines(read)
    while not lines.is_at_end:
        first_number = lines.count + 1
        try:
            block = lines.read_lines()
        except ValueError as error:
            raise CommandError(f"standard input: {error}") from None
        yield first_number, block


def numbered_lines(read: Callable[[int], bytes]) -> Iterator[tuple[int, bytes]]:
    """Yield the lines of `line_blocks` one by one, numbered from 1."""
    for first_number, block in line_blocks(read):
        yield from enumerate(block, first_number)


def to_unicode(name: str) -> str:
    """Replace the invalid bytes in a header name, which librdkafka would reject."""
    return os.fsencode(name).decode(errors="replace")
