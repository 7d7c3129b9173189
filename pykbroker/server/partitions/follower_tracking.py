"""A leader's handling of follower fetches and ISR changes. core/replication/in_sync_replicas.py makes the decisions.

Kafka counterparts: Partition.updateFollowerFetchState, maybeExpandIsr, maybeShrinkIsr.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from pykbroker.core.replication.in_sync_replicas import IsrProposal
from pykbroker.errors import ApiError
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import diverging_epoch
from wire.errors import ErrorCode


def record_follower_fetch(
    partition: Partition,
    broker_id: int,
    offset: int,
    log_start_offset: int,
    broker_epoch: int,
    last_fetched_epoch: int = NO_EPOCH,
    high_watermark: int = -1,
) -> bool:
    """Record that a follower has all records before `offset`, and return whether it may now join the ISR.

    The fetch does not count if the follower's log diverges from this one. `high_watermark` is the last one that the
    follower was sent.

    Raises:
        ApiError: UNKNOWN_TOPIC_OR_PARTITION if that broker has no replica, or OFFSET_OUT_OF_RANGE.
    """
    if last_fetched_epoch != NO_EPOCH and diverging_epoch(partition.log, offset, last_fetched_epoch):
        return False
    followers = partition.followers
    log_end_offset = partition.log.log_end_offset
    previous_start = -1 if followers is None else followers.log_start_of(broker_id)
    if followers is None or not followers.record_fetch(
        broker_id, offset, log_start_offset, broker_epoch, log_end_offset, partition.clock.monotonic_ms()
    ):
        raise ApiError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"broker {broker_id} has no replica of {partition}"
        )
    follower = followers.followers[broker_id]
    follower.high_watermark = high_watermark
    if follower.has_just_stalled:
        partition.options.damaged.on_follower_stalled(partition, broker_id, offset)
    if partition.advance_high_watermark():
        partition.wake_committed()
    elif log_start_offset > previous_start:
        partition.waiters.unpark()
    return broker_id not in partition.isr and offset >= partition.high_watermark


def propose_isr(partition: Partition, live: Iterable[int]) -> IsrProposal | None:
    """Return the ISR change to request from the controller, if any. Only `live` brokers may join."""
    if partition.followers is None or not partition.is_leader:
        return None
    return partition.followers.shrink_or_expand_isr(
        partition.high_watermark,
        partition.log.log_end_offset,
        partition.clock.monotonic_ms(),
        live,
        # Elections and cancellations assume that an only candidate has flushed all committed records.
        may_release=not partition.is_flushing_committed,
    )


def drop_isr_proposal(partition: Partition) -> None:
    """Drop the pending ISR change, which the controller has definitely rejected."""
    if partition.followers is not None:
        partition.followers.drop_proposal()
        _recheck_watermarks(partition)


def shrink_isr(partition: Partition) -> tuple[int, ...] | None:
    """See `LeaderState.shrink_isr`. It can release eligible replicas, so it waits for the same flush as `propose_isr`."""
    if partition.followers is None or partition.is_flushing_committed:
        return None
    return partition.followers.shrink_isr(partition.log.log_end_offset, partition.clock.monotonic_ms())


def expire_unreachable_followers(partition: Partition, unreachable: Collection[int]) -> bool:
    """See `LeaderState.expire_unreachable`."""
    if partition.followers is None or not partition.is_leader:
        return False
    now_ms = partition.clock.monotonic_ms()
    return partition.followers.expire_unreachable(unreachable, partition.log.log_end_offset, now_ms)


def forget_dead_follower(partition: Partition, broker_id: int) -> None:
    """Stop waiting for that broker's replica, unless it is in the ISR."""
    if partition.followers is not None:
        partition.followers.forget_dead_follower(broker_id)
        _recheck_watermarks(partition)


def _recheck_watermarks(partition: Partition) -> None:
    """Complete the requests that have waited for a replica that no longer counts."""
    partition.recheck_high_watermark()
    partition.waiters.unpark()  # DeleteRecords waits for the low watermark.
