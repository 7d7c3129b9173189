"""The records of __consumer_offsets, and their encoding in Kafka's format.

A key starts with its record type, an int16: 0 and 1 are offsets, and 2 is a whole classic group. A modern group is
stored in *parts* with one record each, so that a heartbeat writes only what it changes. The package of each group type
defines the formats of its parts (part_formats.py). Unknown record types are skipped.

A value starts with its version. Offsets use version 4, which has the topic ID and which Kafka reads since 3.5. An emulated
release may need version 3, and an old client's retention time needs version 1. The topic ID then follows the last field,
where other readers ignore it. Classic groups use version 3, which Kafka 3.9 writes and every Kafka since 2.3 reads.

Kafka counterparts: GroupCoordinatorRecordHelpers, GroupCoordinatorRecordSerde.
"""

from __future__ import annotations

from functools import lru_cache
from struct import Struct
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.partition_ids import NO_TOPIC_ID
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.groups.consumer import records as consumer
from pykbroker.core.groups.group_types import CLASSIC, CONSUMER, SHARE, STREAMS
from pykbroker.core.groups.share import records as share
from pykbroker.core.groups.streams import records as streams
from pykbroker.core.version_prefix import INT16, read_prefix
from wire.stored.group_metadata import GroupMetadataKey, GroupMetadataValue, MemberMetadata
from wire.stored.offset_commit import OffsetCommitKey, OffsetCommitValue

if TYPE_CHECKING:
    from pykbroker.core.groups.group import Group

OFFSET_RECORD_TYPES = (0, 1)
OFFSET_RECORD_TYPE = 1
GROUP_RECORD_TYPE = 2
OFFSET_VALUE_VERSION = 4
OFFSET_VALUE_VERSION_WITH_EXPIRY = 1
GROUP_VALUE_VERSION = 3
PART_VALUE_VERSION = 0

INT32 = Struct(">i")
# Nearly every offset has empty metadata and a topic ID. Its value then has this fixed layout, which is several times
# faster than the general codec: version, offset, leader epoch, metadata, commit timestamp, tagged fields.
PLAIN_OFFSET_VALUE = Struct(">hqiBq3s16s")
EMPTY_METADATA = 1  # The length prefix of an empty compact string.
TOPIC_ID_TAG = b"\x01\x00\x10"  # One tagged field, with tag 0 and 16 bytes.

PART_FORMATS = {CONSUMER: consumer.FORMS, SHARE: share.FORMS, STREAMS: streams.FORMS}
PARTS_BY_RECORD_TYPE = {
    form.record_type: (group_type, part)
    for group_type, forms in PART_FORMATS.items()
    for part, form in forms.items()
}


class StoredOffset(NamedTuple):
    """A committed offset.

    Attributes:
        expire_timestamp_ms: If it is -1, `offsets.retention.minutes` applies.
        topic_id: The ID that the topic had at the commit, or NO_TOPIC_ID if the record has none.
    """

    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp_ms: int
    expire_timestamp_ms: int = -1
    topic_id: bytes = NO_TOPIC_ID

    def is_stale(self, topic: TopicImage | None) -> bool:
        """Return whether the offset was committed for a deleted topic whose name `topic` has taken."""
        return topic is not None and self.topic_id != topic.topic_id and self.topic_id != NO_TOPIC_ID


class OffsetRecord(NamedTuple):
    """An offset commit, or a tombstone if `stored` is None."""

    group_id: str
    topic: str
    partition: int
    stored: StoredOffset | None


class StoredMember(NamedTuple):
    """A member of a classic group. `subscription` is its metadata for the selected protocol."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    subscription: bytes
    assignment: bytes


class StoredGroup(NamedTuple):
    """One generation of a classic group. `state_timestamp_ms` is the time of the last state change, or -1."""

    protocol_type: str
    generation: int
    protocol_name: str | None
    leader: str | None
    state_timestamp_ms: int
    members: tuple[StoredMember, ...] = ()


class GroupRecord(NamedTuple):
    """A classic group, or a tombstone if `stored` is None."""

    group_id: str
    stored: StoredGroup | None

    @property
    def group_type(self) -> str:
        return CLASSIC


class PartRecord(NamedTuple):
    """One part of a modern group, or a tombstone if `stored` is None. The tombstone of `EPOCH` deletes the group.

    `name` distinguishes records of the same part: it is a member ID, a regular expression, or "".
    """

    group_type: str
    part: str
    group_id: str
    name: str
    stored: Any  # Its type depends on the group type and the part.


class EncodedRecord(NamedTuple):
    """A record with its encoded key and value.

    If the decision was offloaded, `group` is the copy with all of the decision's records applied.
    """

    record: OffsetRecord | GroupRecord | PartRecord
    key: bytes
    value: bytes | None
    group: Group | None = None


Record = OffsetRecord | GroupRecord | PartRecord | EncodedRecord


def encode(record: Record, offset_version: int = OFFSET_VALUE_VERSION) -> tuple[bytes, bytes | None]:
    """Return the record's key and value. A tombstone's value is None."""
    if isinstance(record, EncodedRecord):
        return record.key, record.value
    if isinstance(record, OffsetRecord):
        return encode_offset(record, offset_version)
    if isinstance(record, PartRecord):
        return encode_part(record)
    key = INT16.pack(GROUP_RECORD_TYPE) + b"".join(
        GroupMetadataKey.build(GROUP_RECORD_TYPE, GroupMetadataKey(group=record.group_id))
    )
    stored = record.stored
    if stored is None:
        return key, None
    value = GroupMetadataValue(
        protocol_type=stored.protocol_type,
        generation=stored.generation,
        protocol=stored.protocol_name,
        leader=stored.leader,
        current_state_timestamp=stored.state_timestamp_ms,
        members=[
            MemberMetadata(
                member_id=member.member_id,
                group_instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                rebalance_timeout=member.rebalance_timeout_ms,
                session_timeout=member.session_timeout_ms,
                subscription=member.subscription,
                assignment=member.assignment,
            )
            for member in stored.members
        ],
    )
    return key, INT16.pack(GROUP_VALUE_VERSION) + b"".join(
        GroupMetadataValue.build(GROUP_VALUE_VERSION, value)
    )


@lru_cache(16)
def offset_key_prefix(group_id: str, topic: str) -> bytes:
    """Return an offset's key without the partition, which is its last field. A commit has many partitions per topic."""
    fields = OffsetCommitKey(group=group_id, topic=topic, partition=0)
    return (
        INT16.pack(OFFSET_RECORD_TYPE)
        + b"".join(OffsetCommitKey.build(OFFSET_RECORD_TYPE, fields))[: -INT32.size]
    )


def encode_offset(record: OffsetRecord, version: int = OFFSET_VALUE_VERSION) -> tuple[bytes, bytes | None]:
    key = offset_key_prefix(record.group_id, record.topic) + INT32.pack(record.partition)
    stored = record.stored
    if stored is None:
        return key, None
    offset, leader_epoch, metadata, committed_ms, expires_ms, topic_id = stored
    if expires_ms >= 0:
        version = OFFSET_VALUE_VERSION_WITH_EXPIRY
    if not metadata and version == OFFSET_VALUE_VERSION and topic_id != NO_TOPIC_ID:
        return key, PLAIN_OFFSET_VALUE.pack(
            OFFSET_VALUE_VERSION, offset, leader_epoch, EMPTY_METADATA, committed_ms, TOPIC_ID_TAG, topic_id
        )
    value = OffsetCommitValue(
        offset=offset,
        leader_epoch=leader_epoch,
        metadata=metadata,
        commit_timestamp=committed_ms,
        expire_timestamp=expires_ms,
        topic_id=topic_id,
    )
    suffix = b"" if version == OFFSET_VALUE_VERSION or topic_id == NO_TOPIC_ID else TOPIC_ID_TAG + topic_id
    return key, INT16.pack(version) + b"".join(OffsetCommitValue.build(version, value)) + suffix


def decode(key: bytes, value: bytes | None) -> Record | None:
    """Decode a record, or return None if its type is unknown. Raise `WireError` if it is malformed."""
    record_type = read_prefix(key)
    if record_type in OFFSET_RECORD_TYPES:
        offset_key, _ = OffsetCommitKey.parse(record_type, key, 2)
        return OffsetRecord(offset_key.group, offset_key.topic, offset_key.partition, decode_offset(value))
    if record_type == GROUP_RECORD_TYPE:
        group_key, _ = GroupMetadataKey.parse(record_type, key, 2)
        return GroupRecord(group_key.group, decode_group(value))
    return decode_part(record_type, key, value) if record_type in PARTS_BY_RECORD_TYPE else None


def encode_part(record: PartRecord) -> tuple[bytes, bytes | None]:
    form = PART_FORMATS[record.group_type][record.part]
    names = (record.group_id, record.name)[: len(form.key.fields)]
    key = INT16.pack(form.record_type) + b"".join(form.key.build(form.record_type, form.key(*names)))
    if record.stored is None:
        return key, None
    assert form.value is not None, "only tombstones are written for an obsolete record type"
    assert form.to_wire is not None
    value = form.value.build(PART_VALUE_VERSION, form.to_wire(record.stored))
    return key, INT16.pack(PART_VALUE_VERSION) + b"".join(value)


def decode_part(record_type: int, key: bytes, value: bytes | None) -> PartRecord:
    group_type, part = PARTS_BY_RECORD_TYPE[record_type]
    form = PART_FORMATS[group_type][part]
    fields, _ = form.key.parse(record_type, key, 2)
    group_id, *name = (getattr(fields, field.name) for field in form.key.fields)
    stored: object = None
    if value is not None and form.value and form.from_wire:
        fields, _ = form.value.parse(read_prefix(value), value, 2)
        stored = form.from_wire(fields)
    elif value is not None:
        stored = True
    return PartRecord(group_type, part, group_id, name[0] if name else "", stored)


def decode_offset(value: bytes | None) -> StoredOffset | None:
    if value is None:
        return None
    if len(value) == PLAIN_OFFSET_VALUE.size:
        version, offset, leader_epoch, metadata, committed_ms, tag, topic_id = PLAIN_OFFSET_VALUE.unpack(
            value
        )
        if version == OFFSET_VALUE_VERSION and metadata == EMPTY_METADATA and tag == TOPIC_ID_TAG:
            return StoredOffset(offset, leader_epoch, "", committed_ms, -1, topic_id)
    fields, end = OffsetCommitValue.parse(read_prefix(value), value, 2)
    has_suffix = value[end : -len(NO_TOPIC_ID)] == TOPIC_ID_TAG
    return StoredOffset(
        fields.offset,
        fields.leader_epoch,
        fields.metadata,
        fields.commit_timestamp,
        fields.expire_timestamp,
        bytes(value[-len(NO_TOPIC_ID) :] if has_suffix else fields.topic_id),
    )


def decode_group(value: bytes | None) -> StoredGroup | None:
    if value is None:
        return None
    fields, _ = GroupMetadataValue.parse(read_prefix(value), value, 2)
    members = tuple(
        StoredMember(
            member.member_id,
            member.group_instance_id,
            member.client_id,
            member.client_host,
            # Version 0 has no rebalance timeout, so the session timeout is used.
            member.rebalance_timeout if member.rebalance_timeout > 0 else member.session_timeout,
            member.session_timeout,
            bytes(member.subscription),
            bytes(member.assignment),
        )
        for member in fields.members
    )
    return StoredGroup(
        fields.protocol_type,
        fields.generation,
        fields.protocol,
        fields.leader,
        fields.current_state_timestamp,
        members,
    )
