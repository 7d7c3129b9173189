"""How a follower aligns its log with the leader's.

A follower may have uncommitted records from a former leader. It truncates them when the new leader reports that the logs
diverge. No consumer has seen them, because they were above the high watermark.

Each function raises OSError if the disk fails. After a failed truncation, the log rejects appends until it is reopened.

Kafka counterpart: AbstractFetcherThread.
"""

from __future__ import annotations

from pykbroker.log.epochs import EpochEnd, common_end
from pykbroker.log.log import Log
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from wire.records.batch import HEADER_SIZE, read_header

logger = get_logger(__name__)


def truncate_to_leader(partition: Partition, leader_end: EpochEnd) -> None:
    """Truncate the log to the last offset that it can share with the leader, which has reported a diverging epoch."""
    log = partition.log
    offset = common_end(partition.epoch_end_offset(leader_end.epoch), leader_end)
    offset = min(max(offset, log.log_start_offset), log.log_end_offset)
    loses_committed = offset < partition.high_watermark  # The leader won an unclean election.
    report = logger.warning if loses_committed else logger.info
    (report if offset < log.log_end_offset else logger.debug)(  # Otherwise only an empty epoch is removed.
        "Truncating %s from offset %d to %d: the log diverges from the leader (epoch %d)%s",
        partition,
        log.log_end_offset,
        offset,
        partition.leader_epoch,
        "; committed records are lost" if loses_committed else "",
    )
    log.truncate_to(offset)
    partition.set_high_watermark(partition.high_watermark)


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


def rewind_to_batch_start(log: Log, records: bytes | memoryview) -> bool:
    """If an empty log starts inside the first batch of `records`, restart it at that batch and return True.

    DeleteRecords can move the leader's log start offset into a batch, but the leader still sends the complete batch.

    Kafka counterpart: Partition.doAppendRecordsToFollowerOrFutureReplica.
    """
    if log.segments[0].size or len(records) < HEADER_SIZE:
        return False
    header = read_header(records)
    if not header.base_offset < log.log_end_offset <= header.last_offset:
        return False
    log.truncate_fully_and_start_at(header.base_offset)
    return True
