"""Records with their keys and values as their schemas say, for `broker.records(topic, decoded=True)`."""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.registry.values.serde import deserialize
from pykbroker.registry.values.source import SchemaSource
from pykbroker.testing.logins import certificates

if TYPE_CHECKING:
    from pykbroker.testing.contents import StoredRecord
    from pykbroker.testing.logins import Protection
    from wire.records.record import Header


class DecodedRecord(NamedTuple):
    """As StoredRecord. key, value: as JSON has them, {"id": 7}; what names no schema is text, or {"base64": "..."}."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: Any
    value: Any
    headers: tuple[Header, ...]


def decoded_records(records: Iterable[StoredRecord], url: str, protection: Protection) -> list[DecodedRecord]:
    """url, protection: of the schema registry. Raises: ValueError."""
    __tracebackhide__ = True
    trust = ssl.create_default_context(cafile=certificates().ca) if protection.tls else None
    source = SchemaSource(url, trust)
    found = []
    for record in records:
        parts = {}
        for part, data in (("key", record.key), ("value", record.value)):
            result = deserialize(source, part, data, record.headers)
            if result.error:
                where = f"the {part} of {record.topic}-{record.partition} at offset {record.offset}"
                raise ValueError(f"{where} cannot be decoded: schema {result.schema_id}: {result.error}")
            parts[part] = result.value
        found.append(DecodedRecord(*record)._replace(**parts))
    return found
