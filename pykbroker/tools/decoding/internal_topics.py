"""The keys and values of Kafka's internal topics as JSON."""

from __future__ import annotations

from typing import Any

from pykbroker.core.version_prefix import read_prefix
from pykbroker.tools.client.internal_records import (
    OFFSETS,
    SHARE_STATES,
    TRANSACTIONS,
    message_json,
    stored_messages,
)
from wire.errors import WireError
from wire.records.record import Record

FORMATS = {
    "__consumer_offsets": OFFSETS,
    "__transaction_state": TRANSACTIONS,
    "__share_group_state": SHARE_STATES,
}
MAX_BYTES = 256 * 1024  # A larger key or value is shown as bytes.


def decode_internal(topic: str, record: Record, part: str) -> dict[str, Any] | None:
    """Decode the "key" or the "value" of a record. Return None for other topics and for empty data.

    Raises:
        ValueError: The data is too large, or not in one of Kafka's formats.
    """
    data = record.key if part == "key" else record.value
    if topic not in FORMATS or not record.key or not data:
        return None
    if len(data) > MAX_BYTES:
        raise ValueError(f"the {part} is larger than {MAX_BYTES // 1024} KB")
    try:
        schemas = stored_messages(FORMATS[topic]).get(read_prefix(record.key))
        if schemas is None:
            raise ValueError(f"the record type {read_prefix(record.key)} is unknown")
        if part == "value":
            return message_json(schemas.value, read_prefix(data), data)
        return message_json(schemas.key, read_prefix(data), data) | {
            "type": schemas.key.name.removesuffix("Key")
        }
    except WireError as error:
        raise ValueError(f"the {part} is not in Kafka's format: {error}") from None
