"""Redaction of the secrets in messages: passwords, SASL tokens, delegation tokens and sensitive config values."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from pykbroker.config.broker import base_setting
from pykbroker.config.group import GROUP
from pykbroker.config.topic import TOPIC
from wire.api_keys import (
    ALTER_CONFIGS,
    ALTER_USER_SCRAM_CREDENTIALS,
    CREATE_DELEGATION_TOKEN,
    CREATE_TOPICS,
    DESCRIBE_CONFIGS,
    DESCRIBE_DELEGATION_TOKEN,
    ENVELOPE,
    EXPIRE_DELEGATION_TOKEN,
    FETCH,
    FETCH_SNAPSHOT,
    INCREMENTAL_ALTER_CONFIGS,
    RENEW_DELEGATION_TOKEN,
    SASL_AUTHENTICATE,
)

HIDDEN = "(hidden)"
SECRET_FIELDS = {
    SASL_AUTHENTICATE: ("auth_bytes",),
    CREATE_DELEGATION_TOKEN: ("hmac",),
    RENEW_DELEGATION_TOKEN: ("hmac",),
    EXPIRE_DELEGATION_TOKEN: ("hmac",),
    DESCRIBE_DELEGATION_TOKEN: ("hmac",),
    ALTER_USER_SCRAM_CREDENTIALS: ("salt", "salted_password"),
    ENVELOPE: ("request_data", "response_data"),  # It can wrap any client request.
    FETCH_SNAPSHOT: ("unaligned_records",),  # It returns all metadata, including credentials.
}
"""The secret byte fields of each API key."""
APIS_WITH_CONFIGS = frozenset((CREATE_TOPICS, DESCRIBE_CONFIGS, ALTER_CONFIGS, INCREMENTAL_ALTER_CONFIGS))
METADATA_TOPIC, METADATA_TOPIC_ID = "__cluster_metadata", bytes(15) + b"\1"


def has_secrets(key: int) -> bool:
    return key in SECRET_FIELDS or key in APIS_WITH_CONFIGS


def redact(key: int, body: Any) -> bool:
    """Remove the secrets from a request or response body in place, and return whether there were any."""
    if key == FETCH:
        return drop_records(body, is_metadata_topic)
    if not has_secrets(key):
        return False
    changed = False
    for struct in walk_structs(body):
        for name in SECRET_FIELDS.get(key, ()):
            if getattr(struct, name, None):
                setattr(struct, name, HIDDEN.encode())
                changed = True
        if key in APIS_WITH_CONFIGS and getattr(struct, "value", None) and is_sensitive(struct.name):
            struct.value = HIDDEN
            changed = True
    return changed


def walk_structs(struct: Any) -> Iterator[Any]:
    """Yield a struct and, recursively, the structs in its arrays."""
    yield struct
    for field in struct._group.fields:
        value = getattr(struct, field.name)
        if isinstance(value, list):
            for row in value:
                if hasattr(row, "_group"):
                    yield from walk_structs(row)


def is_sensitive(setting: str) -> bool:
    """Return whether a setting is sensitive. An unknown setting could hold a password, so it counts as sensitive."""
    if setting in TOPIC or setting in GROUP:
        return False
    known = base_setting(setting)
    return known is None or known.sensitive


def drop_records(body: Any, is_selected: Callable[[Any], bool] = lambda topic: True) -> bool:
    """Remove the records from a fetch response in place, and return whether there were any."""
    changed = False
    for topic in filter(is_selected, getattr(body, "responses", ())):
        for partition in getattr(topic, "partitions", ()):
            if getattr(partition, "records", None):
                partition.records = b""
                changed = True
    return changed


def is_metadata_topic(topic: Any) -> bool:
    """Return whether this is the KRaft metadata topic, whose records include credentials and tokens."""
    return bool(topic.topic == METADATA_TOPIC or topic.topic_id == METADATA_TOPIC_ID)
