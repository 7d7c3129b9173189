"""Decodes keys and values with their schemas, for `broker.records(topic, decoded=True)`."""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.testing.security import certificates
from pykbroker.tools.registry.values.client import SCHEMA_NOT_FOUND, RegistryClient, SchemaUnavailable
from pykbroker.tools.registry.values.framing import parse_frame
from pykbroker.tools.registry.values.serde import deserialize

if TYPE_CHECKING:
    from pykbroker.testing.data.contents import StoredRecord
    from pykbroker.testing.security import Security
    from wire.records.record import Header


class DecodedRecord(NamedTuple):
    """Like `StoredRecord`, but `key` and `value` are decoded with their schemas into JSON values, such as `{"id": 7}`.

    Data without a schema becomes a string, or `{"base64": "..."}` if it is not UTF-8.

    Other data can begin like a schema ID, as a Java Long does. So data that cannot be decoded raises ValueError only if
    it should have a schema: a header or a registered GUID names one, the subject `TOPIC-key` or `TOPIC-value` exists for
    that part of the record, or the ID belongs to a subject with neither suffix, as with RecordNameStrategy. A failure of
    the registry always raises ValueError.
    """

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: Any
    value: Any
    headers: tuple[Header, ...]


def registry_client(url: str, security: Security) -> RegistryClient:
    trust = ssl.create_default_context(cafile=certificates().ca) if security.tls else None
    return RegistryClient(url, trust)


def decoded_records(records: Iterable[StoredRecord], source: RegistryClient) -> list[DecodedRecord]:
    """Decode records. A ValueError names the record that cannot be decoded."""
    __tracebackhide__ = True
    decoded = []
    for record in records:
        parts = {}
        for part, data in (("key", record.key), ("value", record.value)):
            result = deserialize(source, part, data, record.headers, f"{record.topic}-{part}")
            if result.error and _expects_schema(source, record, part, result.schema_id):
                where = f"the {part} of {record.topic}-{record.partition} at offset {record.offset}"
                raise ValueError(f"{where} cannot be decoded: schema {result.schema_id}: {result.error}")
            parts[part] = result.value
        decoded.append(DecodedRecord(*record)._replace(**parts))
    return decoded


def _expects_schema(
    source: RegistryClient, record: StoredRecord, part: str, schema_id: int | str | None
) -> bool:
    """Return whether a key or value that could not be decoded should have a schema, by the rule of `DecodedRecord`."""
    assert schema_id is not None
    has_schema_header = parse_frame(part, b"", record.headers) is not None
    try:
        if has_schema_header or source.has_subject(f"{record.topic}-{part}"):
            return True
        source.by_id(schema_id)
        if isinstance(schema_id, str):  # Other data does not match a registered GUID by chance.
            return True
        return not all(each.endswith(("-key", "-value")) for each in source.subjects_of(schema_id))
    except SchemaUnavailable as error:
        return error.error_code != SCHEMA_NOT_FOUND
