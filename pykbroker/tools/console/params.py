"""Validation of the parameters of an API request, which are untrusted input."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.console.json_bytes import bytes_from_json, encode_utf8
from wire.records.record import Header

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient

MAX_INT64 = 2**63 - 1


class Params:
    """The query parameters or JSON body of a request, and the schema registry, if any. Invalid values raise HTTP 400."""

    def __init__(self, values: Mapping[str, Any], schemas: RegistryClient | None = None) -> None:
        self._values = values
        self.schemas = schemas

    def text(self, name: str, default: str | None = None) -> str:
        value = self._values.get(name, default)
        if not isinstance(value, str):
            raise HttpError(400, f"{name} is missing" if value is None else f"{name} must be a string")
        return value

    def number(
        self, name: str, default: int | None = None, minimum: int = 0, maximum: int = MAX_INT64
    ) -> int:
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
        if not isinstance(value, int) or isinstance(value, bool) or not minimum <= value <= maximum:
            raise HttpError(400, f"{name} must be an integer from {minimum} to {maximum}")
        return value

    def optional_number(self, name: str, minimum: int = 0, maximum: int = MAX_INT64) -> int | None:
        if self._values.get(name) in (None, ""):
            return None
        return self.number(name, minimum=minimum, maximum=maximum)

    def one_of(self, name: str, *allowed: str) -> str:
        """Return one of the allowed values. The first is the default."""
        value = self.text(name, allowed[0])
        if value not in allowed:
            raise HttpError(400, f"{name} must be one of {', '.join(allowed)}")
        return value

    def has(self, name: str) -> bool:
        """Return whether a parameter is present and not null."""
        return self._values.get(name) is not None

    def require(self, name: str) -> None:
        """Check that a parameter is present. It may be null."""
        if name not in self._values:
            raise HttpError(400, f"{name} is missing")

    def optional_object(self, name: str) -> Params | None:
        part = self._values.get(name)
        if part is None:
            return None
        if not isinstance(part, dict):
            raise HttpError(400, f"{name} must be an object")
        return Params(part, self.schemas)

    def octets(self, name: str, default: bytes | None) -> bytes | None:
        """Return a parameter as bytes, None if it is null, or `default` if it is absent."""
        return bytes_from_json(self._values[name], name) if name in self._values else default

    def schema_json(self, name: str) -> str | None:
        """Return the JSON text of a parameter {"schema": JSON}, or None if it has another form."""
        value = self._values.get(name)
        text = value.get("schema") if isinstance(value, dict) else None
        return text if isinstance(text, str) else None

    def _rows(self, name: str) -> list[tuple[str, Any]]:
        """Parse a list of [name, value] pairs."""
        rows = self._values.get(name, [])
        if not isinstance(rows, list) or not all(
            isinstance(row, list) and len(row) == 2 and isinstance(row[0], str) for row in rows
        ):
            raise HttpError(400, f"{name} must be a list of [name, value] pairs")
        return [(key, value) for key, value in rows]

    def headers(self, name: str, default: Sequence[Header]) -> Sequence[Header]:
        """Parse a list of [name, bytes] pairs as record headers."""
        if name not in self._values:
            return default
        rows = self._rows(name)
        for key, _ in rows:
            # Kafka accepts any bytes in a header name.
            encode_utf8(key, "the name of a header", "surrogateescape")
        return [(key, bytes_from_json(value, f"header {key[:100]}")) for key, value in rows]

    def pairs(self, name: str) -> list[tuple[str, str]]:
        rows = self._rows(name)
        if not all(isinstance(value, str) for _, value in rows):
            raise HttpError(400, f"{name} must be a list of [name, value] pairs of strings")
        return rows
