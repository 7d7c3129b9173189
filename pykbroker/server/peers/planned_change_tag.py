"""The planned changes in an UpdateMetadata request and its response (server/controller/planned_changes.py).

Kafka has no request for them, so they are in a tagged field of an UpdateMetadata request without partitions. The same
field of the response has the changes that are not safe yet. Apache Kafka and pykbroker up to 1.8.0 skip the field, and
so report none. It is a sequence of topic IDs, each followed by the partition, its leader epoch and the successor (INT32).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from struct import Struct
from typing import NamedTuple

from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TAG = 9662  # Kafka assigns tags from 0 upwards.
ENTRY = Struct(">16siii")


class PlannedChange(NamedTuple):
    """The controller is about to end `leader_epoch`.

    A leader that receives this with another broker as the `successor` is about to be replaced by that one. The successor
    itself receives it if other replicas are about to be deleted, so that it has to flush.
    """

    topic_id: bytes
    partition: int
    leader_epoch: int
    successor: int


def planned_change_tag(changes: Iterable[PlannedChange]) -> dict[int, bytes]:
    """Return the message's `unknown_tags`."""
    return {TAG: b"".join(ENTRY.pack(*change) for change in changes)}


def tagged_changes(tags: Mapping[int, bytes] | None) -> list[PlannedChange]:
    """Return the message's changes, or raise INVALID_REQUEST if they are malformed."""
    data = (tags or {}).get(TAG, b"")
    if len(data) % ENTRY.size:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The list of planned leader changes is truncated.")
    return list(map(PlannedChange._make, ENTRY.iter_unpack(data)))
