"""The eligible leader replicas in LeaderAndIsr and UpdateMetadata requests and in AlterPartition responses.

Kafka has no field for them there, so they are in a tagged field of the partition's entry. Apache Kafka skips it.
The field is a sequence of broker IDs (INT32), each followed by its log incarnation (INT64).
"""

from __future__ import annotations

from collections.abc import Mapping
from struct import Struct

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.leader_election import NO_INCARNATION
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TAG = 9660  # Kafka assigns tags from 0 upwards.
ENTRY = Struct(">iq")


def eligible_tag(partition: PartitionImage) -> dict[int, bytes] | None:
    """Return the `unknown_tags` of a partition's entry."""
    if not partition.eligible:
        return None
    known = partition.isr_incarnations
    return {TAG: b"".join(ENTRY.pack(each, known.get(each, NO_INCARNATION)) for each in partition.eligible)}


def with_tagged_eligible(partition: PartitionImage, tags: Mapping[int, bytes] | None) -> PartitionImage:
    """Return the partition with the eligible replicas of its entry, or raise INVALID_REQUEST if they are malformed."""
    if not tags or TAG not in tags:
        return partition
    if len(tags[TAG]) % ENTRY.size:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The list of eligible leader replicas is truncated.")
    incarnations = dict(ENTRY.iter_unpack(tags[TAG]))
    return partition._replace(eligible=tuple(incarnations), isr_incarnations=incarnations)
