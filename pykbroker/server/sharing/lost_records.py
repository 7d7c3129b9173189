"""Truncates a share group's state after the log has lost records.

After an unclean leader election, or a power failure that loses unflushed data, new records reuse the offsets of lost
ones. The share coordinator stores offsets, so the group would skip those records. But it also stores the last leader
epoch that it saw, and the log knows the end offset of that epoch. Any state from that offset on refers to lost records.

Kafka stores the epoch too but does not compare it, so its groups wait until the log has regained its length.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.base.program_log import get_logger
from pykbroker.core.share_state.commands import (
    InitializeState,
    ReadResult,
    ReadState,
    ReadSummary,
    StateSummary,
    WriteState,
)
from pykbroker.core.share_state.records import AVAILABLE, UNKNOWN, ShareKey, StateBatch
from pykbroker.core.sharing.in_flight import TERMINAL_STATES
from pykbroker.log.state.epochs import UNDEFINED
from pykbroker.server.coordinators.share_states import ShareStatePersister
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode

logger = get_logger(__name__)


UnwrittenBatches = tuple[StateBatch, ...]
"""State changes that the coordinator has not stored yet. They must accompany the next write."""


async def read_state(
    states: ShareStatePersister, key: ShareKey, partition: Partition, leader_epoch: int
) -> tuple[ReadResult, UnwrittenBatches]:
    """Read a group's state for a partition that this broker leads, without the state of lost records.

    The coordinator learns the new leader epoch only once it has dropped that state. So if this leader crashes earlier,
    the next one still finds the old epoch to compare with.
    """
    if leader_epoch > 0:  # Epoch 0 has no earlier leader.
        summary = await states.submit(ReadSummary(key))
        if summary.error is not ErrorCode.NONE:
            return ReadResult(summary.error), ()
        if summary.start_offset != UNKNOWN and 0 <= summary.leader_epoch < leader_epoch:
            state, unwritten = await _truncate_state(states, key, partition, leader_epoch, summary)
            if unwritten or state.error is not ErrorCode.NONE:
                return state, unwritten
    return await states.submit(ReadState(key, leader_epoch)), ()


async def _truncate_state(
    states: ShareStatePersister, key: ShareKey, partition: Partition, leader_epoch: int, summary: StateSummary
) -> tuple[ReadResult, UnwrittenBatches]:
    """Make the coordinator drop the state of records that the log has lost since the summary's leader epoch."""
    end = partition.log_end_offset
    epoch_end = partition.log.epochs.end_offset(summary.leader_epoch, end)
    # If the epoch is unknown to the log, no later leader has appended.
    common_end = end if epoch_end == UNDEFINED else epoch_end.end_offset
    if summary.start_offset > common_end:
        _log_loss(key, partition, common_end, summary.start_offset)
        return ReadResult(await states.submit(InitializeState(key, summary.epoch, common_end))), ()
    state = await states.submit(ReadState(key, summary.leader_epoch))
    if not state.batches or state.batches[-1].last < common_end:
        return state, ()
    lost = StateBatch(common_end, state.batches[-1].last, AVAILABLE, 0)
    _log_loss(key, partition, common_end, lost.last + 1)
    state = state._replace(batches=tuple(truncate_batches(state.batches, common_end)))
    complete_count = sum(
        each.last - each.first + 1 for each in state.batches if each.state in TERMINAL_STATES
    )
    code = await states.submit(WriteState(key, state.epoch, leader_epoch, UNKNOWN, complete_count, (lost,)))
    return state, () if code is ErrorCode.NONE else (lost,)


def truncate_batches(batches: Iterable[StateBatch], offset: int) -> Iterable[StateBatch]:
    for batch in batches:
        if batch.first < offset:
            yield batch._replace(last=min(batch.last, offset - 1))


def _log_loss(key: ShareKey, partition: Partition, first: int, end: int) -> None:
    logger.warning(
        "Partition %s lost offsets %d to %d, which share group %s had reached: the group will receive the new"
        " records at those offsets",
        partition,
        first,
        end - 1,
        key.group_id,
    )
