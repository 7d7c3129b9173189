"""What is deleted at a log's beginning when somebody asks for it, and until when that is waited for (DeleteRecords).

The records are gone from view at once. Followers hear where the log begins with their next answers, and say with the
requests after these how far they have come: the low watermark is the least beginning of all replicas that live. (Kafka:
Partition.deleteRecordsOnLeader, lowWatermarkIfLeader, DelayedDeleteRecords)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode

HIGH_WATERMARK = -1


def delete_records(partition: Partition, before_offset: int) -> int:
    """Let the log start at `before_offset` (-1: at the high watermark); where it starts then.

    Raises: ApiError NOT_LEADER_OR_FOLLOWER, POLICY_VIOLATION (only compacted), OFFSET_OUT_OF_RANGE; OSError.
    """
    partition.check_leader()
    name = f"{partition.topic}-{partition.index}"
    if "delete" not in partition.settings.cleanup_policy:
        raise ApiError(
            ErrorCode.POLICY_VIOLATION,
            f"records of {name} cannot be deleted: cleanup.policy does not contain 'delete'",
        )
    end = partition.high_watermark
    offset = end if before_offset == HIGH_WATERMARK else before_offset
    if not 0 <= offset <= end:
        raise ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE, f"{offset} is not between 0 and the high watermark {end}"
        )
    if offset > partition.log_start_offset:
        partition.log.advance_start(offset)
        partition.waiters.wake_fetches()
    return partition.log_start_offset


async def wait_low_watermark(partition: Partition, offset: int, live: Callable[[], Iterable[int]]) -> int:
    """The low watermark, as soon as it is not below `offset`. live: brokers that are waited for. The caller sets the
    deadline.

    Raises: ApiError NOT_LEADER_OR_FOLLOWER when the leadership is lost meanwhile.
    """
    while True:
        partition.check_leader()
        low = partition.log_start_offset
        if partition.followers is not None:
            low = partition.followers.low_watermark(low, live())
        if low >= offset:
            return low
        await partition.waiters.park()
