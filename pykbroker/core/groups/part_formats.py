"""The stored parts that several modern group types share, and their formats."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from pykbroker.core.groups.commands import JoinProtocol
from wire.schema import Group, Message, WireStruct

if TYPE_CHECKING:
    from wire.stored.share_groups import TopicPartitions

EMPTY_MAP: Mapping[Any, Any] = {}
Assignment = Mapping[bytes, frozenset[int]]
"""Partitions by topic ID."""
Row = TypeVar("Row")

# The parts that every modern group has. Each member has three: its metadata, target assignment and current assignment.
EPOCH = "epoch"
TARGET_EPOCH = "target epoch"
MEMBER = "member"
TARGET = "target"
CURRENT = "current"


class GroupEpoch(NamedTuple):
    """The group epoch, with the metadata hash of the subscribed topics at that epoch (0 if there are none)."""

    epoch: int
    metadata_hash: int = 0


class TargetEpoch(NamedTuple):
    """The assignment epoch and the time of its computation. With a time of 0, the next one need not wait (KIP-1263)."""

    epoch: int
    computed_ms: int = 0


class MemberState(IntEnum):
    """A member's progress towards its target assignment."""

    STABLE = 0  # It has its full assignment for its epoch.
    UNREVOKED = 1  # It must revoke part of its assignment before it moves to the next epoch.
    UNRELEASED = 2  # It waits for other members to revoke part of its target.
    UNKNOWN = 126  # A newer Kafka wrote the state.


class ClassicMetadata(NamedTuple):
    """The metadata of a consumer group member that uses the classic protocol."""

    session_timeout_ms: int
    protocols: tuple[JoinProtocol, ...]


class Subscriber(NamedTuple):
    """A member's metadata. `topics` is sorted, and `pattern` is a regular expression or "".

    Share group members have only a rack, a client ID and host, and topics.
    """

    instance_id: str | None = None
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()
    pattern: str = ""
    rebalance_timeout_ms: int = -1
    assignor: str | None = None
    classic: ClassicMetadata | None = None


class PartFormat(NamedTuple):
    """The format of one part: its key and value messages, and the conversions between `stored` and the value.

    An obsolete record type, which is only read and deleted, has only a key.
    """

    record_type: int
    key: Message
    value: Message | None = None
    to_wire: Callable[[Any], WireStruct] | None = None
    from_wire: Callable[[Any], object] | None = None


def group_epoch_format(record_type: int, key: Message, value: Message) -> PartFormat:
    return PartFormat(
        record_type,
        key,
        value,
        lambda stored: value(epoch=stored.epoch, metadata_hash=stored.metadata_hash),
        lambda fields: GroupEpoch(fields.epoch, fields.metadata_hash),
    )


def target_epoch_format(record_type: int, key: Message, value: Message) -> PartFormat:
    return PartFormat(
        record_type,
        key,
        value,
        lambda stored: value(assignment_epoch=stored.epoch, assignment_timestamp=stored.computed_ms),
        lambda fields: TargetEpoch(fields.assignment_epoch, fields.assignment_timestamp),
    )


def target_format(record_type: int, key: Message, value: Message, row: Group) -> PartFormat:
    """Return the format of a member's target assignment. `row` is the message for one topic's partitions."""
    return PartFormat(
        record_type,
        key,
        value,
        lambda stored: value(topic_partitions=partition_rows(row, stored)),
        lambda fields: read_partitions(fields.topic_partitions),
    )


def partition_rows(row: Callable[..., Row], partitions: Assignment) -> list[Row]:
    return [row(topic_id=topic_id, partitions=sorted(each)) for topic_id, each in partitions.items()]


def read_partitions(rows: Iterable[TopicPartitions]) -> Assignment:
    return {bytes(row.topic_id): frozenset(row.partitions) for row in rows}
