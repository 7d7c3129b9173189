"""A record in its decoded forms, for the field filter, and for the console's list, search and download."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256
from typing import TYPE_CHECKING, Any, NamedTuple
from uuid import UUID

from pykbroker.tools.decoding.internal_topics import decode_internal
from pykbroker.tools.decoding.readable_text import readable_text
from pykbroker.tools.registry.values.exact_json import to_json
from pykbroker.tools.registry.values.framing import parse_frame
from pykbroker.tools.registry.values.serde import deserialize
from wire.records.record import Record

if TYPE_CHECKING:
    from pykbroker.tools.registry.values.client import RegistryClient

KEY_VIEWS = "auto", "integer", "uuid"
DIGEST_DIGITS = 16


class Decoded(NamedTuple):
    """A decoded key or value. `value` is None for JSON's null."""

    value: Any

    def to_text(self, indent: int | None = None) -> str:
        return to_json(self.value, ensure_ascii=False, indent=indent)


def key_views(key: bytes | None) -> dict[str, int | str]:
    """Return the views that fit a key's length. Integers are signed and big-endian, as Kafka's serializers write them."""
    if key and len(key) in (2, 4, 8):
        return {"integer": int.from_bytes(key, signed=True)}
    return {"uuid": str(UUID(bytes=key))} if key and len(key) == 16 else {}


@dataclass
class DecodedRecord:
    """Decodes the parts of a record, "key" and "value", when they are first needed.

    Attributes:
        key_view: One of KEY_VIEWS.
    """

    topic: str
    partition: int
    record: Record
    schemas: RegistryClient | None = None
    key_view: str = "auto"

    def __post_init__(self) -> None:
        self._decoded: dict[str, Decoded | None] = {}
        self._schema_ids: dict[str, int | str | None] = {}
        self._parts_without_schema: set[str] = set()
        self.errors: dict[str, str] = {}
        """Why a part that was needed could not be decoded."""

    def data(self, part: str) -> bytes | None:
        return self.record.key if part == "key" else self.record.value

    def subject(self, part: str) -> str:
        return f"{self.topic}-{part}"

    def digest(self) -> str:
        """Return a hash of the content. An offset gets another record if its topic is recreated or its log truncated."""
        record = self.record
        parts = [record.key, record.value]
        for name, value in record.headers:
            parts += [name.encode(errors="surrogateescape"), value]
        sizes = [None if part is None else len(part) for part in parts]
        hashed = sha256(repr((record.timestamp, sizes)).encode())
        for part in parts:
            hashed.update(part or b"")
        return hashed.hexdigest()[:DIGEST_DIGITS]

    def schema_id(self, part: str) -> int | str | None:
        """Return the ID or the GUID of the schema that a part names, even if the part does not match it."""
        self.decoded(part)
        return self._schema_ids.get(part)

    def lacks_schema(self, part: str) -> bool:
        """Return whether a part names a schema, and there is no registry or the registry has not returned it."""
        if self.schemas is None:
            return parse_frame(part, self.data(part) or b"", self.record.headers) is not None
        self.decoded(part)
        return part in self._parts_without_schema

    def text(self, part: str) -> str | None:
        """Return the stored bytes as text, or None if they are null or binary."""
        data = self.data(part)
        return None if data is None else readable_text(data, True)

    @cached_property
    def viewed_key(self) -> int | str | None:
        """The key in the selected view, or None if there is none or the key's length does not fit."""
        return key_views(self.record.key).get(self.key_view)

    def binary_key_views(self) -> dict[str, int | str]:
        """Return the views of a key that would otherwise be shown as hex."""
        is_binary = self.viewed_key is None and self.text("key") is None and self.decoded("key") is None
        return key_views(self.record.key) if is_binary else {}

    def decoded(self, part: str) -> Decoded | None:
        """Decode a part with the key view, the format of an internal topic, or its schema. Return None if none applies."""
        if part not in self._decoded:
            try:
                self._decoded[part] = self._decode(part)
            except ValueError as error:
                self._decoded[part], self.errors[part] = None, str(error)
        return self._decoded[part]

    def _decode(self, part: str) -> Decoded | None:
        data = self.data(part)
        if data is None:
            return None
        if part == "key" and self.viewed_key is not None:
            return Decoded(self.viewed_key)
        if (fields := decode_internal(self.topic, self.record, part)) is not None:
            return Decoded(fields)
        if self.schemas is None:
            return None
        result = deserialize(self.schemas, part, data, self.record.headers, self.subject(part))
        if result.error and len(data) in (8, 16) and not may_have_subject(self.schemas, self.subject(part)):
            return None  # A Long or a UUID can begin like a schema ID.
        self._schema_ids[part] = result.schema_id
        if result.lacks_schema:
            self._parts_without_schema.add(part)
        if result.error:
            raise ValueError(f"schema {result.schema_id}: {result.error}")
        return None if result.schema_id is None else Decoded(result.value)


def may_have_subject(schemas: RegistryClient, subject: str) -> bool:
    try:
        return schemas.has_subject(subject)
    except ValueError:  # The registry is unavailable.
        return True
