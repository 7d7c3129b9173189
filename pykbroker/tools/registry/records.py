"""The records of the `_schemas` topic, byte for byte as Confluent's registry writes them. Keys and values are JSON.

    key type        key fields           value
    SCHEMA          subject, version     a version of a subject: its ID, its text, and whether it is soft-deleted
    CONFIG, MODE    subject or context   the config or mode; without a subject, the global one
    DELETE_SUBJECT  subject              soft-deletes the subject's versions up to a given one
    CLEAR_SUBJECT   subject              hard-deletes the subject's soft-deleted versions
    CONTEXT         tenant, context      the context exists
    NOOP            -                    changes nothing for other registries; store_writer.py describes ours

A tombstone removes what its key names. The topic is compacted, so a key must have the same bytes every time.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from hashlib import md5
from typing import Any, NamedTuple
from uuid import UUID

from pykbroker.tools.registry.contracts import (
    METADATA_FIELDS,
    RULE_FIELDS,
    config_fields,
    parse_metadata,
    parse_rule_set,
    rules_of,
)
from pykbroker.tools.registry.fields import Document, read_fields

TOPIC = "_schemas"
SCHEMA, CONFIG, MODE, CONTEXT, NOOP = "SCHEMA", "CONFIG", "MODE", "CONTEXT", "NOOP"
DELETE_SUBJECT, CLEAR_SUBJECT = "DELETE_SUBJECT", "CLEAR_SUBJECT"
TENANT = "default"
AVRO = "AVRO"
MALFORMED = (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError)
"""What parsing a malformed record can raise."""


class Key(NamedTuple):
    """The key of a record. `name` is a subject or a context, or None for the global scope."""

    kind: str
    name: str | None = None
    version: int = 0


class StoreRecord(NamedTuple):
    """A record to be written. A `value` of None is a tombstone."""

    key: Key
    value: Document | None


class Reference(NamedTuple):
    """A stored schema reference. `name` is what the referring schema calls the other one."""

    name: str
    subject: str
    version: int


class Version(NamedTuple):
    """One version of a subject (Confluent's SchemaValue).

    Attributes:
        md5: The digest that the version was registered with, or empty to compute it. It differs from `content_digest` if
            the metadata or rules were stored in another form, and so keeps the GUID that clients know.
    """

    subject: str
    version: int
    id: int
    text: str
    type: str = AVRO
    references: tuple[Reference, ...] = ()
    metadata: Document | None = None
    rule_set: Document | None = None
    is_deleted: bool = False
    timestamp_ms: int = 0
    md5: bytes = b""

    @property
    def key(self) -> Key:
        return Key(SCHEMA, self.subject, self.version)

    @property
    def content_digest(self) -> bytes:
        return digest_of(self.text, self.references, self.metadata, self.rule_set)

    @property
    def digest(self) -> bytes:
        return self.md5 or self.content_digest

    @property
    def guid(self) -> str:
        return str(UUID(bytes=self.digest))

    def to_record(self) -> StoreRecord:
        """Return the record that stores this version."""
        value: dict[str, Any] = {"subject": self.subject, "version": self.version, "id": self.id}
        if self.guid != self._replace(md5=b"").guid:
            value["md5"] = b64encode(self.md5).decode()
        if self.type != AVRO:
            value["schemaType"] = self.type
        if self.references:
            value["references"] = [reference._asdict() for reference in self.references]
        if self.metadata is not None:
            value["metadata"] = self.metadata
        if self.rule_set is not None:
            value["ruleSet"] = self.rule_set
        return StoreRecord(self.key, {**value, "schema": self.text, "deleted": self.is_deleted})


def settings_record(kind: str, scope: str | None, fields: Document) -> StoreRecord:
    """Return a record whose value repeats the subject of its key."""
    return StoreRecord(Key(kind, scope), fields if scope is None else {"subject": scope, **fields})


def serialize_value(document: Any) -> bytes:
    """Serialize a record's value. An unpaired surrogate becomes a JSON escape."""
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def serialize_key(key: Key) -> bytes:
    fields: dict[str, Any] = {"keytype": key.kind}
    if key.kind == CONTEXT:
        return serialize_value({**fields, "tenant": TENANT, "context": key.name, "magic": 0})
    if key.name is not None:
        fields["subject"] = key.name
    if key.kind == SCHEMA:
        return serialize_value({**fields, "version": key.version, "magic": 1})
    return serialize_value({**fields, "magic": 0})


def parse_key(data: bytes | None) -> Key | None:
    """Parse a record's key. Return None if it is malformed."""
    try:
        fields = json.loads(data or b"null")
        kind = fields["keytype"]
        name = fields.get("context" if kind == CONTEXT else "subject")
        key = Key(str(kind), name, int(fields["version"]) if kind == SCHEMA else 0)
    except MALFORMED:
        return None
    return key if isinstance(name, str) or (name is None and kind != SCHEMA) else None


def parse_value(data: bytes | None) -> Document | None:
    """Parse a record's value. Return None for a tombstone, and an empty object for malformed JSON."""
    try:
        value = json.loads(data) if data else None
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else None


def read_version(value: Document, timestamp_ms: int) -> Version:
    """Parse the value of a SCHEMA record. Raise one of MALFORMED if another program wrote something else."""
    text, subject = value["schema"], value["subject"]
    if not isinstance(text, str) or not isinstance(subject, str):
        raise TypeError("the schema and the subject must be strings")
    references = tuple(
        Reference(str(each["name"]), str(each["subject"]), int(each["version"]))
        for each in value.get("references") or ()
    )
    metadata, rule_set = value.get("metadata"), value.get("ruleSet")
    digest = b64decode(value.get("md5") or "")
    return Version(
        subject,
        int(value["version"]),
        int(value["id"]),
        text,
        str(value.get("schemaType") or AVRO),
        references,
        None if metadata is None else parse_metadata(metadata, is_stored=True),
        None if rule_set is None else parse_rule_set(rule_set, is_stored=True),
        bool(value.get("deleted", False)),
        timestamp_ms,
        digest if len(digest) == 16 else digest_of(text, references, metadata, rule_set),
    )


def read_config(value: Document) -> Document:
    fields = {name: item for name, item in value.items() if name != "subject"}
    return read_fields(fields, config_fields(is_stored=True), is_stored=True)


def needs_repair(key: Key, value: Document) -> bool:
    """Return whether a record has metadata or rules that are not in Confluent's form.

    Early builds of version 0.1.0 stored them as clients sent them. Confluent's registry fails on some, such as
    a rule without `kind`.
    """
    converters = {
        **dict.fromkeys(("metadata", "defaultMetadata", "overrideMetadata"), parse_metadata),
        **dict.fromkeys(("ruleSet", "defaultRuleSet", "overrideRuleSet"), parse_rule_set),
    }
    present = [
        (value[name], parse) for name, parse in converters.items() if isinstance(value.get(name), dict)
    ]
    return key.kind in (SCHEMA, CONFIG) and any(
        parse(field, is_stored=True) != field for field, parse in present
    )


def digest_of(
    text: str, references: Sequence[Reference], metadata: Document | None, rule_set: Document | None
) -> bytes:
    """Return the MD5 that Confluent's registry computes for this content. It is also the schema's GUID."""
    digest = md5(hashed_bytes(text), usedforsecurity=False)
    for name, subject, version in references:
        digest.update(hashed_bytes(name + subject) + version.to_bytes(4, "big", signed=True))
    if metadata is not None:
        digest.update(b"\x01")
        for field in METADATA_FIELDS:
            digest.update(hashed_bytes(metadata.get(field)))
    if rule_set is not None:
        digest.update(b"\x01")
        for rule in rules_of(rule_set):
            digest.update(
                b"".join(hashed_bytes(rule.get(field)) for field in RULE_FIELDS if field != "disabled")
            )
            digest.update(b"\x01" * bool(rule.get("disabled")))
        digest.update(hashed_bytes(rule_set.get("enableAt")))
    return digest.digest()


def hashed_bytes(value: Any) -> bytes:
    """Concatenate the strings in a value, with maps and sets sorted. As in Java, an unpaired surrogate becomes "?"."""
    if isinstance(value, Mapping):
        return b"".join(hashed_bytes(name) + hashed_bytes(value[name]) for name in sorted(value))
    if isinstance(value, list):
        return b"".join(sorted(hashed_bytes(str(item)) for item in value))
    return b"" if value is None else str(value).encode(errors="replace")
