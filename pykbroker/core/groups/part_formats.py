"""Record formats that several modern group types share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pykbroker.core.groups.membership import GroupEpoch, TargetEpoch
from pykbroker.core.groups.records import PartFormat
from pykbroker.core.groups.subscribers import Assignment


def group_epoch_format(record_type: int, key: Any, value: Any) -> PartFormat:
    def to_wire(stored: GroupEpoch) -> Any:
        return value(epoch=stored.epoch, metadata_hash=stored.metadata_hash)

    return PartFormat(
        record_type, key, value, to_wire, lambda fields: GroupEpoch(fields.epoch, fields.metadata_hash)
    )


def target_epoch_format(record_type: int, key: Any, value: Any) -> PartFormat:
    def to_wire(stored: TargetEpoch) -> Any:
        return value(assignment_epoch=stored.epoch, assignment_timestamp=stored.computed_ms)

    def from_wire(fields: Any) -> TargetEpoch:
        return TargetEpoch(fields.assignment_epoch, fields.assignment_timestamp)

    return PartFormat(record_type, key, value, to_wire, from_wire)


def target_format(record_type: int, key: Any, value: Any, row: Any) -> PartFormat:
    """Return the format of a member's target assignment. `row` is the message for one topic's partitions."""

    def to_wire(stored: Assignment) -> Any:
        return value(topic_partitions=partition_rows(row, stored))

    return PartFormat(
        record_type, key, value, to_wire, lambda fields: read_partitions(fields.topic_partitions)
    )


def partition_rows(row: Any, partitions: Assignment) -> list[Any]:
    return [row(topic_id=topic_id, partitions=sorted(each)) for topic_id, each in partitions.items()]


def read_partitions(rows: Iterable[Any]) -> Assignment:
    return {bytes(row.topic_id): frozenset(row.partitions) for row in rows}
