"""Before a Fetch reads: record a follower's fetch offsets, and set aside the idle partitions of a session.

Errors are left for the read to report.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.api.dispatching.eager import eager
from pykbroker.api.fetching.request import Fetch, has_valid_broker_epoch
from pykbroker.api.fetching.rows import find_partition, read_authorizer
from pykbroker.api.partitions.partition_results import PARTITION_ERRORS
from pykbroker.core.fetch_sessions import SessionPartition
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.follower_tracking import record_follower_fetch
from pykbroker.server.partitions.idle_partitions import IdlePartitions

PREPARED_PER_STEP = 200


@eager
async def prepare_partitions(fetch: Fetch) -> None:
    fetch.update_idle_partitions()
    partitions = fetch.plan.active_partitions()
    for start in range(0, len(partitions), PREPARED_PER_STEP):
        if start:
            await fetch.ctx.yield_if_due()
            has_restarted = fetch.is_follower and not has_valid_broker_epoch(fetch.ctx, fetch.request)
            if has_restarted or fetch.plan.is_superseded:
                return
        prepare(fetch, partitions[start : start + PREPARED_PER_STEP])


def prepare(fetch: Fetch, partitions: Sequence[SessionPartition]) -> None:
    idle = fetch.idle_partitions()
    if fetch.is_follower:
        prepare_for_follower(fetch, partitions, idle)
    elif idle is not None:
        prepare_for_consumer(fetch, partitions, idle)


def prepare_for_consumer(fetch: Fetch, partitions: Sequence[SessionPartition], idle: IdlePartitions) -> None:
    for requested in partitions:
        if not requested.is_reported:
            continue
        try:
            partition = find_partition(fetch.ctx, requested)
        except PARTITION_ERRORS:
            continue
        if idle.is_unchanged(requested, partition):
            may_read = read_authorizer(fetch.ctx)
            if may_read is None or may_read(partition.topic):
                idle.add(requested, partition)


def prepare_for_follower(
    fetch: Fetch, partitions: Sequence[SessionPartition], idle: IdlePartitions | None
) -> None:
    """Record the follower's fetch offsets as its log end offsets."""
    state = fetch.request.replica_state
    for requested in partitions:
        try:
            partition = find_partition(fetch.ctx, requested)
            if requested.current_leader_epoch != partition.leader_epoch or partition.followers is None:
                continue
            if record_follower_fetch(
                partition,
                state.replica_id,
                requested.fetch_offset,
                requested.log_start_offset,
                state.replica_epoch,
                max(NO_EPOCH, requested.last_fetched_epoch),
                requested.sent_high_watermark,
            ):
                fetch.ctx.broker.follower_caught_up(partition)
        except PARTITION_ERRORS:
            continue
        if idle is not None and requested.is_reported and idle.is_unchanged(requested, partition):
            follower = partition.followers.followers[state.replica_id]
            is_recorded = follower.idle is None and follower.fetched_ms >= idle.fetched_ms
            log_end = partition.log_end_offset
            if not is_recorded or follower.log_end_offset != log_end:
                continue
            is_committed = partition.high_watermark == log_end
            # A follower outside the ISR stops counting without any event, so each fetch must check for that.
            if is_committed or not partition.followers.waits_outside_isr(log_end, follower.fetched_ms):
                idle.add(requested, partition, follower)
