"""The lookups of ListOffsets: by a special timestamp such as LATEST, by time, and by segment.

Kafka counterpart: UnifiedLog.fetchOffsetByTimestamp.
"""

from __future__ import annotations

import errno

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.log.segments.timestamp_search import TimestampOffset, TimestampSearch
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import NO_OFFSET
from wire.records.batch import NO_TIMESTAMP

LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL = -4
LATEST_TIERED = -5
EARLIEST_PENDING_UPLOAD = -6


def special_offset(partition: Partition, timestamp: int, isolation: int) -> TimestampOffset | None:
    """Return the offset for a special timestamp, or None if it takes a search: for MAX_TIMESTAMP and for a real time."""
    if timestamp == LATEST:
        return TimestampOffset(NO_TIMESTAMP, partition.readable_end_offset(isolation), partition.leader_epoch)
    if timestamp in (EARLIEST, EARLIEST_LOCAL):
        return partition.log.earliest()
    if timestamp in (LATEST_TIERED, EARLIEST_PENDING_UPLOAD):  # There is no tiered storage.
        return TimestampOffset(NO_TIMESTAMP, NO_OFFSET, NO_EPOCH)
    return None


def segment_offsets(partition: Partition, timestamp: int, max_count: int, now_ms: int) -> list[int]:
    """Return the result of ListOffsets v0: the log end offset and the segments' base offsets, newest first.

    LATEST selects all of them, and EARLIEST the oldest. A time selects the segments that were last modified by then, and the
    log end counts as modified now. The high watermark replaces all offsets above it.

    Kafka 3 counterpart: UnifiedLog.legacyFetchOffsetsBefore.
    """
    log = partition.log
    offsets = [max(segment.base_offset, log.log_start_offset) for segment in log.segments]
    if log.segments.active.size:
        offsets.append(log.log_end_offset)
    if timestamp == EARLIEST:
        del offsets[1:]
    elif timestamp != LATEST:
        modified_ms = [*(segment.modified_ms() for segment in log.segments), now_ms]
        while offsets and modified_ms[len(offsets) - 1] > timestamp:
            offsets.pop()
    newest_first = offsets[::-1][: max(max_count, 0)]
    readable = [offset for offset in newest_first if offset <= partition.high_watermark]
    return readable if len(readable) == len(newest_first) else [partition.high_watermark, *readable]


class TimestampSearcher:
    """Searches logs by timestamp without blocking the event loop.

    A search runs in steps of about a millisecond (log/segments/timestamp_search.py). Decompressing a batch can take longer,
    so it runs in a worker thread. All searches share one thread, so a client that searches a lot delays only other searches.
    """

    def __init__(self, threads: Threads) -> None:
        self._threads = threads
        self._one_at_a_time = trio.CapacityLimiter(1)

    async def run(self, partition: Partition, timestamp: int) -> TimestampOffset | None:
        """Return the first record at or after `timestamp`, or for MAX_TIMESTAMP the record with the greatest timestamp.

        The result may be above the offset that the client is allowed to read. A failed read raises OSError.
        """
        await partition.options.cold_data.load_for_search(
            partition, None if timestamp == MAX_TIMESTAMP else timestamp
        )
        while True:
            log = partition.log
            token = log.token
            try:
                if timestamp == MAX_TIMESTAMP:
                    return await self._finish(log.search_max_timestamp())
                return await self._finish(log.search_timestamp(timestamp))
            except OSError as error:
                has_changed = error.errno == errno.ESTALE or not token.is_current
                if not has_changed or partition.closed:
                    partition.faults.record_read_failure(error, partition.log_start_offset)
                    raise
            # Retention, compaction or a truncation has changed a segment during the search, so start again.
            await trio.lowlevel.checkpoint()

    async def _finish(self, search: TimestampSearch) -> TimestampOffset | None:
        while not search.is_done:
            lookup = search.step()
            if lookup is None:
                await trio.lowlevel.checkpoint()
            else:
                await self._threads.run(lookup.run, limiter=self._one_at_a_time)
        return search.found
