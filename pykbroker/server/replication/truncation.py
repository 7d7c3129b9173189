"""How a follower aligns its log with the leader's.

A follower may have uncommitted records from a former leader. It truncates them when the new leader reports that
the logs diverge. No consumer has seen them, because they were above the high watermark. After an unclean
election or a restore, the leader may also lack committed records. The follower keeps all records that may be
committed in quarantine (log/segments/quarantine.py).

Each function raises OSError if the disk fails. After a failed truncation, the log rejects appends until it is reopened.

Kafka counterpart: AbstractFetcherThread.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.errors import ApiError
from pykbroker.log.log import Log
from pykbroker.log.segments.quarantine import Quarantine
from pykbroker.log.state.epochs import EpochEnd, common_end
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from wire.records.batch import HEADER_SIZE, read_header

logger = get_logger(__name__)

MAX_CONCURRENT_TRUNCATIONS = 8  # Each needs a worker thread, and a part of it runs on the event loop.

IsFollowed = Callable[[], bool]
"""Returns whether the partition still follows the same leader in the same epoch. Any wait can change that."""


class LogAligner:
    """Truncates and flushes the logs of one fetcher, a few at a time.

    Args:
        fetch_offset_range: Returns the leader's log start and end offsets.
        on_truncated: Is called with each log that was truncated.
    """

    def __init__(
        self,
        fetch_offset_range: Callable[[Partition], Awaitable[tuple[int, int]]],
        on_truncated: Callable[[Log], object],
    ) -> None:
        self._fetch_offset_range = fetch_offset_range
        self._on_truncated = on_truncated
        self._permits = trio.Semaphore(MAX_CONCURRENT_TRUNCATIONS)

    async def truncate_diverging(
        self, partition: Partition, leader_end: EpochEnd, is_followed: IsFollowed
    ) -> None:
        """Truncate the log after the leader has reported a diverging epoch."""
        async with self._permits:
            await prepare_truncation(partition, last_shared_offset(partition, leader_end), is_followed)
            if not is_followed():
                return
            offset = last_shared_offset(partition, leader_end)
            if loses_committed(partition, offset):
                await truncate_committed(partition, offset, is_followed)
            else:
                truncate_to_leader(partition, offset)
            await self._finish(partition)

    async def move_into_range(
        self, partition: Partition, reported_start: int, is_followed: IsFollowed
    ) -> None:
        """Align the log with the leader's after OFFSET_OUT_OF_RANGE. This may also raise ApiError.

        Only a damaged leader sends a log start offset with that error: `reported_start` is the one from before its loss.
        """
        async with self._permits:
            if not is_followed():
                return
            start, end = await self._fetch_offset_range(partition)
            await prepare_truncation(partition, end, is_followed)
            if not is_followed():
                return
            log = partition.log
            skips_lost_records = 0 <= reported_start < start and log.log_end_offset < start
            if loses_committed(partition, end):
                await truncate_committed(partition, end, is_followed)
            elif skips_lost_records and reported_start < log.log_end_offset and log.size_bytes:
                # This log may have their last copy, so it keeps them in quarantine.
                await truncate_committed(partition, log.segments.first_offset, is_followed)
            elif not truncate_to_range(partition, start, end):
                raise ApiError(
                    ErrorCode.OFFSET_OUT_OF_RANGE, "the leader rejected a fetch offset that is within its log"
                )
            elif skips_lost_records:
                reason = f"its leader, broker {partition.leader}, has lost these records"
                log.damage.add(range(reported_start, start), reason)
                partition.options.damaged.report(partition)
            await self._finish(partition)

    async def _finish(self, partition: Partition) -> None:
        self._on_truncated(partition.log)
        await partition.flush()


async def prepare_truncation(partition: Partition, offset: int, is_followed: IsFollowed) -> None:
    """Read what a truncation needs, and let other tasks run in between."""
    with suppress(OSError):  # The truncation reads the same data, and reports the error.
        while is_followed() and partition.log.prepare_truncation(offset):
            await trio.lowlevel.checkpoint()


def last_shared_offset(partition: Partition, leader_end: EpochEnd) -> int:
    """Return the offset up to which the log can agree with the leader's, which has reported a diverging epoch."""
    log = partition.log
    offset = common_end(partition.epoch_end_offset(leader_end.epoch), leader_end)
    # After an unclean election, the leader can have other records at offsets that this log has deleted.
    return min(max(offset, log.log_start_offset), log.log_end_offset, leader_end.end_offset)


def loses_committed(partition: Partition, offset: int) -> bool:
    """Return whether a truncation to `offset` would remove records that are committed, or may be.

    This replica's high watermark is only a lower bound, above all after a crash. The records above it are known to be
    uncommitted only if the replica is still in the ISR, because an unclean election leaves the leader alone there.
    """
    log = partition.log
    committed = max(partition.high_watermark, log.protected_end)
    return max(offset, log.log_start_offset) < (
        committed if partition.broker_id in partition.isr else log.log_end_offset
    )


def truncate_to_leader(partition: Partition, offset: int) -> None:
    """Truncate uncommitted records where the log diverges from the leader's."""
    log = partition.log
    (
        logger.info if offset < log.log_end_offset else logger.debug
    )(  # Otherwise only an empty epoch is removed.
        "Truncating %s from offset %d to %d: the log diverges from the leader (epoch %d)",
        partition,
        log.log_end_offset,
        offset,
        partition.leader_epoch,
    )
    log.truncate_to(offset)
    partition.set_high_watermark(partition.high_watermark)


async def truncate_committed(partition: Partition, offset: int, is_followed: IsFollowed) -> None:
    """Move the records from `offset` on into quarantine, and log an error if they were committed.

    Only the end of one segment is copied. If the partition changes meanwhile, this truncates nothing, and the next fetch
    shows what is needed then.
    """
    log = partition.log
    token = log.token
    if log.needs_journal(log.segments.starting_at_or_after(offset)):
        # These segments are only renamed, and no replay writes to the quarantine.
        with suppress(OSError):  # On a full disk, it syncs only the segments, which is enough.
            await partition.flush()
        if not is_followed() or not token.is_current:
            return
    quarantine = Quarantine(log.files, log.path, log.log_end_offset)
    split = log.segment_split_by(offset)
    try:
        if split is not None:
            try:
                await partition.run_in_thread(quarantine.prepare_copy(split, offset))
            except OSError:
                if token.is_current:
                    raise
            if not is_followed() or not token.is_current or log.segment_split_by(offset) is not split:
                return
        end = log.log_end_offset
        committed = partition.high_watermark
        protected = log.protected_end
        log.truncate_to(offset, quarantine)
    finally:
        log.refresh_quarantine()
    partition.set_high_watermark(committed)
    if offset >= max(committed, protected):
        logger.info(
            "Truncated %s from offset %d to %d: the log diverges from the leader (epoch %d). These records were not"
            " committed, unless the leader won an unclean election. Quarantine files in %s: %s",
            partition,
            end,
            offset,
            partition.leader_epoch,
            log.path,
            quarantine.describe_files(),
        )
        return
    logger.error(
        "Truncated %s from offset %d to %d (high watermark %d): %s, because the leader (epoch %d) won an unclean election,"
        " was restored from a backup or is damaged. Quarantine files in %s: %s",
        partition,
        end,
        offset,
        committed,
        "committed records are lost" if offset < committed else "committed records may be lost",
        partition.leader_epoch,
        log.path,
        quarantine.describe_files(),
    )


def truncate_to_range(partition: Partition, leader_start: int, leader_end: int) -> bool:
    """Move the log end offset into the leader's range after OFFSET_OUT_OF_RANGE. Return False if it is already there.

    Kafka counterpart: AbstractFetcherThread.fetchOffsetAndTruncate.
    """
    log = partition.log
    end = log.log_end_offset
    if leader_end < end:
        logger.warning(
            "Truncating %s from offset %d to %d: the leader's log ends there", partition, end, leader_end
        )
        log.truncate_to(leader_end)
    elif leader_start > end:
        logger.warning(
            "Resetting %s from end offset %d to an empty log at %d: the leader has deleted the earlier records",
            partition,
            end,
            leader_start,
        )
        log.truncate_fully_and_start_at(leader_start)
    else:
        return False
    partition.set_high_watermark(partition.high_watermark)
    return True


def rewind_to_batch_start(log: Log, records: bytes | memoryview, leader_start: int) -> bool:
    """If the log ends inside the first batch of `records`, restart it at that batch and return True.

    DeleteRecords can move the leader's log start offset into a batch, but the leader still sends the complete batch. The
    log must be empty, or have only records below that offset. The leader can no longer tell where those diverge.

    Kafka counterpart: Partition.doAppendRecordsToFollowerOrFutureReplica.
    """
    if (leader_start < log.log_end_offset and log.segments[0].size) or len(records) < HEADER_SIZE:
        return False
    header = read_header(records)
    if not header.base_offset < log.log_end_offset <= header.last_offset:
        return False
    log.truncate_fully_and_start_at(header.base_offset)
    return True
