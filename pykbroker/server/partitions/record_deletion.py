"""DeleteRecords: advancing a partition's log start offset, and waiting for the followers to do the same.

The records become invisible at once. Followers learn the new log start offset from their next fetch response and
report their own once it is durable. The low watermark is the lowest log start offset of all replicas that are live
or can be elected.

Kafka counterparts: Partition.deleteRecordsOnLeader, Partition.lowWatermarkIfLeader, DelayedDeleteRecords.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode

HIGH_WATERMARK = -1


def delete_records(partition: Partition, before_offset: int, is_flush_late: bool = False) -> int:
    """Advance the log start offset to `before_offset`, or to the high watermark for -1, and return it.

    Args:
        is_flush_late: The high watermark omits acknowledged records, because their flush is slow or has failed.

    Raises:
        ApiError: NOT_LEADER_OR_FOLLOWER, OFFSET_OUT_OF_RANGE, or POLICY_VIOLATION for a topic that is only compacted.
            LEADER_NOT_AVAILABLE if the result depends on a high watermark that may be too low. The records
            below that high watermark are deleted nevertheless.
        OSError: The disk failed.
    """
    partition.check_leader()
    name = f"{partition.topic}-{partition.index}"
    policy = partition.settings.cleanup_policy
    if "compact" in policy and "delete" not in policy:
        raise ApiError(
            ErrorCode.POLICY_VIOLATION,
            f"records of {name} cannot be deleted: cleanup.policy does not contain 'delete'",
        )
    end = partition.high_watermark
    may_be_too_low = is_flush_late or not partition.knows_committed_end
    if may_be_too_low and (before_offset == HIGH_WATERMARK or before_offset > end):
        # A full disk may need that space: a follower's to catch up, or the leader's to flush.
        if before_offset <= partition.log_end_offset:
            _advance_log_start(partition, end)
        raise ApiError(
            ErrorCode.LEADER_NOT_AVAILABLE,
            f"the records of {name} from offset {end} on are not committed yet",
        )
    offset = end if before_offset == HIGH_WATERMARK else before_offset
    if not 0 <= offset <= end:
        raise ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE, f"{offset} is not between 0 and the high watermark {end}"
        )
    _advance_log_start(partition, offset)
    if partition.followers is not None:
        partition.followers.deleted_upto = partition.log.replicated_start_offset
        partition.recheck_high_watermark()  # This releases the eligible replicas, which may be down.
    return partition.log.replicated_start_offset


def _advance_log_start(partition: Partition, offset: int) -> None:
    if offset > partition.log.replicated_start_offset:
        partition.log.damage.delete_before(offset)
        partition.log.increment_log_start_offset(offset)
        partition.waiters.wake_fetches()


async def wait_low_watermark(partition: Partition, offset: int, live: Callable[[], Iterable[int]]) -> int:
    """Wait until the low watermark of the `live` brokers reaches `offset`, and return it. The caller sets the deadline.

    This raises NOT_LEADER_OR_FOLLOWER if the leadership is lost in the meantime.
    """
    while True:
        partition.check_leader()
        # The caller has made `offset` durable, but a later deletion may not be durable yet.
        low = min(partition.log_start_offset, max(offset, partition.log.flush_state.durable_log_start))
        if partition.followers is not None:
            low = partition.followers.low_watermark(low, live())
        if low >= offset:
            return low
        await partition.waiters.park()
