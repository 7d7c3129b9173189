"""What a browser has asked for, checked: a request of the page, or of somebody who made one up."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from pykbroker.cli.web_console.shown_bytes import octets, utf8
from pykbroker.machine.web_server import HttpRefusal
from wire.records.record import Header

if TYPE_CHECKING:
    from pykbroker.registry.values.source import SchemaSource

LARGEST = 2**63 - 1


class AskedValues:
    """values: of the query, or of the JSON that was sent. schemas: of the records, if the console knows where they are."""

    def __init__(self, values: Mapping[str, Any], schemas: SchemaSource | None = None) -> None:
        self._values = values
        self.schemas = schemas

    def text(self, name: str, default: str | None = None) -> str:
        value = self._values.get(name, default)
        if not isinstance(value, str):
            raise HttpRefusal(400, f"{name} is missing" if value is None else f"{name} is text")
        return value

    def number(self, name: str, default: int | None = None, lowest: int = 0, highest: int = LARGEST) -> int:
        value = self._values.get(name)
        if value is None and default is not None:
            return default
        if (
            isinstance(value, str)
            and value.isascii()
            and value.removeprefix("-").isdigit()
            and len(value) < 20
        ):
            value = int(value)
        if not isinstance(value, int) or isinstance(value, bool) or not lowest <= value <= highest:
            raise HttpRefusal(400, f"{name} is a number from {lowest} to {highest}")
        return value

    def number_if_any(self, name: str, lowest: int = 0) -> int | None:
        """None: it is not said."""
        return None if self._values.get(name) in (None, "") else self.number(name, lowest=lowest)

    def one_of(self, name: str, *known: str) -> str:
        """The first is the default."""
        value = self.text(name, known[0])
        if value not in known:
            raise HttpRefusal(400, f"{name} is one of {', '.join(known)}")
        return value

    def has(self, name: str) -> bool:
        """null is none."""
        return self._values.get(name) is not None

    def require(self, name: str) -> None:
        """It may be null."""
        if name not in self._values:
            raise HttpRefusal(400, f"{name} is missing")

    def part_if_any(self, name: str) -> AskedValues | None:
        """Values that belong together."""
        part = self._values.get(name)
        if part is None:
            return None
        if not isinstance(part, dict):
            raise HttpRefusal(400, f"{name} is an object")
        return AskedValues(part)

    def octets(self, name: str, default: bytes | None) -> bytes | None:
        """default: where it is not said; null is said."""
        return octets(self._values[name], name) if name in self._values else default

    def by_schema(self, name: str, subject: str, default: bytes | None) -> bytes | None:
        """The same, and also {"schema": JSON}, which is written by the newest schema of a subject."""
        given = self._values.get(name)
        text = given.get("schema") if isinstance(given, dict) else None
        if not isinstance(text, str):
            return self.octets(name, default)
        if self.schemas is None:
            raise HttpRefusal(400, "this console knows no schemas; start it with --schema-registry URL")
        from pykbroker.registry.values.serde import Serializer

        try:
            return Serializer(partial(self.schemas.latest, subject), name).serialize(text)
        except ValueError as error:
            raise HttpRefusal(400, str(error)) from None

    def _rows(self, name: str) -> list[tuple[str, Any]]:
        """Of a list of [name, value]."""
        rows = self._values.get(name, [])
        if not isinstance(rows, list) or not all(
            isinstance(row, list) and len(row) == 2 and isinstance(row[0], str) for row in rows
        ):
            raise HttpRefusal(400, f"{name} is a list of names with their values")
        return [(title, value) for title, value in rows]

    def headers(self, name: str, default: Sequence[Header]) -> Sequence[Header]:
        """Of a list of [name, bytes]."""
        if name not in self._values:
            return default
        rows = self._rows(name)
        for title, _ in rows:
            utf8(title, "the name of a header", "surrogateescape")  # as Kafka takes any bytes there
        return [(title, octets(value, f"header {title[:100]}")) for title, value in rows]

    def pairs(self, name: str) -> list[tuple[str, str]]:
        rows = self._rows(name)
        if not all(isinstance(value, str) for _, value in rows):
            raise HttpRefusal(400, f"{name} is a list of names with their values")
        return rows
