"""JSON for the records of __consumer_offsets, __transaction_state and __share_group_state, with Kafka's field names.

`dump_key_and_value` imitates kafka-dump-log.sh, and `format_internal_record` the console consumer's formatters. Unlike
those, it ends each record with a newline.

    {"key":{"type":1,"data":{"group":"readers","topic":"orders","partition":0}},"value":{"version":3,"data":{"offset":7,...
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from functools import cache
from types import ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.uuids import format_uuid
from pykbroker.core.transactions.states import STATE_BY_NUMBER
from pykbroker.core.version_prefix import read_prefix
from pykbroker.tools.client.errors import CommandError
from wire.errors import WireError
from wire.schema import Array, Field, Group, Message, Uuid
from wire.stored import (
    consumer_groups,
    group_metadata,
    offset_commit,
    share_groups,
    share_state,
    streams_groups,
    transaction_log,
)
from wire.stored.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription

if TYPE_CHECKING:
    from pykbroker.tools.client.record_receiver import ConsumedRecord

OFFSETS, TRANSACTIONS, SHARE_STATES = "offsets", "transactions", "share states"
"""The internal topics."""

CONSUMER_PROTOCOL_FIELDS = {
    "subscription": ConsumerProtocolSubscription,
    "assignment": ConsumerProtocolAssignment,
}


class StoredMessages(NamedTuple):
    key: Message
    value: Message


@cache
def stored_messages(topic: str) -> Mapping[int, StoredMessages]:
    """Return a topic's key and value schemas, by the record type with which a key starts."""
    modules: dict[str, tuple[ModuleType, ...]] = {
        OFFSETS: (offset_commit, group_metadata, consumer_groups, share_groups, streams_groups),
        TRANSACTIONS: (transaction_log,),
        SHARE_STATES: (share_state,),
    }
    messages = [
        each for module in modules[topic] for each in vars(module).values() if isinstance(each, Message)
    ]
    values = {each.key: each for each in messages if each.kind == "value"}
    return {
        number: StoredMessages(each, values[each.key])
        for each in messages
        if each.kind == "key"
        for number in range(each.versions.first, each.versions.last + 1)
    }


def dump_key_and_value(topic: str, key: bytes, value: bytes | None) -> tuple[str, str]:
    """Return a record's key and value as text, or raise WireError."""
    number = read_prefix(key)
    schemas = stored_messages(topic).get(number)
    if schemas is None:
        return f"unknown::{number}", "<DELETE>" if value is None else ""
    key_json = compact_json({"type": str(number), "data": message_json(schemas.key, number, key)})
    if value is None:
        return key_json, "<DELETE>"
    version = read_prefix(value)
    data = message_json(schemas.value, version, value)
    if data.get("protocolType") == "consumer":
        for member in data["members"]:
            member |= {
                name: consumer_protocol_json(message, member[name])
                for name, message in CONSUMER_PROTOCOL_FIELDS.items()
            }
    return key_json, compact_json({"version": str(version), "data": data})


def compact_json(data: object) -> str:
    return json.dumps(data, separators=(",", ":"), ensure_ascii=False)


def message_json(message: Message, version: int, data: bytes) -> dict[str, Any]:
    """Decode a key or value, which starts after its two-byte type or version."""
    return fields_json(message.parse(version, data, 2)[0], message, version)


def fields_json(value: Any, group: Group, version: int) -> dict[str, Any]:
    """Convert a struct to JSON with Kafka's field names. Tagged fields with their default value are omitted."""
    fields = {}
    for field in group.fields:
        content = getattr(value, field.name)
        if version in field.versions and not (field.tag is not None and is_default(content, field)):
            name = field.kafka_name[:1].lower() + field.kafka_name[1:]
            fields[name] = value_json(content, field.type, version)
            if field.name == "transaction_status" and content in STATE_BY_NUMBER:
                fields[name] = STATE_BY_NUMBER[content].label
    return fields


def is_default(content: Any, field: Field) -> bool:
    return bool(content == field.default) or (isinstance(content, list | tuple) and not content)


def value_json(content: Any, kind: Any, version: int) -> Any:
    if content is None:
        return None
    if isinstance(kind, Array):
        return [value_json(each, kind.element, version) for each in content]
    if isinstance(kind, Group):
        return fields_json(content, kind, version)
    if kind is Uuid:
        return format_uuid(content)
    return b64encode(content).decode() if isinstance(content, bytes | memoryview) else content


def consumer_protocol_json(message: Message, encoded: str) -> Any:
    """Decode a member's subscription or assignment from Base64, or return it unchanged if it is malformed."""
    data = b64decode(encoded)
    try:
        return message_json(message, min(read_prefix(data), message.versions.last), data)
    except WireError:
        return encoded


FORMATTERS = {
    "OffsetsMessageFormatter": (OFFSETS, range(2)),
    "GroupMetadataMessageFormatter": (OFFSETS, range(2, 3)),
    "ShareGroupMessageFormatter": (OFFSETS, range(10, 16)),
    "ShareGroupStateMessageFormatter": (SHARE_STATES, range(2)),
    "TransactionLogMessageFormatter": (TRANSACTIONS, range(1)),
}
"""For each formatter class, its topic and the record types that it prints."""


def format_internal_record(formatter: str, record: ConsumedRecord) -> bytes:
    """Format a record as one of FORMATTERS does. Return b"" for a record of another type."""
    topic, types = FORMATTERS[formatter]
    if not record.key:
        return b""
    try:
        kind = read_prefix(record.key)
        if kind not in types:
            return b""
        schemas = stored_messages(topic)[kind]
        document: dict[str, Any] = {
            "key": {"type": kind, "data": message_json(schemas.key, kind, record.key)},
            "value": None,
        }
        if record.value is not None:
            version = read_prefix(record.value)
            document["value"] = {
                "version": version,
                "data": message_json(schemas.value, version, record.value),
            }
    except WireError as error:
        raise CommandError(f"{record.topic}-{record.partition} at offset {record.offset}: {error}") from None
    return compact_json(document).encode("utf-8", "backslashreplace") + b"\n"
