"""The partitions to which a ControlledShutdown request is limited (server/replication/handover.py).

Kafka has no field for them, so they are in a tagged field of the request, as names like `orders-0` with commas in between.
A broker sends it only to a controller whose registration announces it, because any other would move all partitions.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TAG = 9661  # Kafka assigns tags from 0 upwards.
MAX_BYTES = 300_000  # This is enough for a thousand partitions with the longest names.


def batch_tag(batch: Iterable[TopicPartition] | None) -> dict[int, bytes] | None:
    """Return the request's `unknown_tags`."""
    if batch is None:
        return None
    return {TAG: ",".join(f"{topic}-{index}" for topic, index in batch).encode()}


def tagged_batch(tags: Mapping[int, bytes] | None) -> set[TopicPartition] | None:
    """Return the request's partitions, or None for all. Raise INVALID_REQUEST if they are malformed."""
    if not tags or TAG not in tags:
        return None
    if len(tags[TAG]) > MAX_BYTES:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"The list of partitions exceeds {MAX_BYTES} bytes.")
    batch = set()
    try:
        for name in str(tags[TAG], "utf-8").split(","):
            topic, index = name.rsplit("-", 1)
            batch.add((topic, int(index)))
    except ValueError:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The list of partitions is malformed.") from None
    return batch
