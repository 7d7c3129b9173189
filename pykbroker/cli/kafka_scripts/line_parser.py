"""The parser for the input of kafka-console-producer. Kafka counterpart: LineMessageReader."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.cli.kafka_scripts.script import parse_bool_property
from pykbroker.cli.records.record_lines import excerpt
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_sender import OutgoingRecord

SEPARATORS = "key.separator", "headers.delimiter", "headers.separator", "headers.key.separator"
MUST_DIFFER = (
    ("headers.delimiter", "headers.separator"),
    ("headers.delimiter", "headers.key.separator"),
    ("headers.separator", "headers.key.separator"),
    *((name, "null.marker") for name in SEPARATORS),
)
"""Pairs of properties that must have different values."""


class LineParser:
    """Splits a line into optional headers, an optional key and the value."""

    def __init__(self, properties: Mapping[str, str | None]) -> None:
        self._has_key, self._has_headers, self._ignores_errors = (
            parse_bool_property(name, properties[name])
            for name in ("parse.key", "parse.headers", "ignore.error")
        )
        separators = {name: (properties[name] or "").encode() for name in SEPARATORS}
        if missing := [name for name, separator in separators.items() if not separator]:
            raise CommandError(
                f"{missing[0]} is empty; in a properties file, write a space as \\u0020", exit_code=2
            )
        self._key_separator, self._headers_delimiter, self._headers_separator, self._header_key_separator = (
            separators.values()
        )
        marker = properties["null.marker"]
        self._null = None if marker is None else marker.encode()
        for one, other in MUST_DIFFER:
            if (properties[one] or None) == properties[other]:
                raise CommandError(f"{one} and {other} may not be equal", exit_code=2)

    def parse(self, line: bytes, number: int) -> OutgoingRecord:
        headers = key = None
        rest = line
        if self._has_headers:
            headers, rest = self._split(rest, self._headers_delimiter, "headers delimiter", number, line)
        if self._has_key:
            key, rest = self._split(rest, self._key_separator, "key separator", number, line)
        parts = [] if headers is None or headers == self._null else headers.split(self._headers_separator)
        while parts and not parts[-1]:
            parts.pop()
        return OutgoingRecord(
            None if key == self._null else key,
            None if rest == self._null else rest,
            [self._header(part, number) for part in parts],
        )

    def _split(
        self, rest: bytes, separator: bytes, name: str, number: int, line: bytes
    ) -> tuple[bytes | None, bytes]:
        """Split at the first separator. With ignore.error, a missing separator gives None for the first part."""
        first, found, after = rest.partition(separator)
        if found:
            return first, after
        if self._ignores_errors:
            return None, rest
        raise CommandError(f"No {name} found on line number {number}: '{excerpt(line)}'")

    def _header(self, part: bytes, number: int) -> tuple[str, bytes | None]:
        name, found, value = part.partition(self._header_key_separator)
        if not found and not self._ignores_errors:
            raise CommandError(
                f"No header key separator found in pair '{excerpt(part)}' on line number {number}"
            )
        if name == self._null:
            raise CommandError(
                f"The name of a header is the null marker '{excerpt(name)}' on line number {number}"
            )
        return name.decode(errors="replace"), None if not found or value == self._null else value
