"""The retention task, which periodically deletes expired segments. Kafka counterpart: LogManager.cleanupLogs.

It starts log.initial.task.delay.ms after startup, and checks all logs every log.retention.check.interval.ms with their
current settings. full_disks.py uses it in between. log/retention/decisions.py has the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.log.log import DELETE_BATCH_SIZE
from pykbroker.log.retention.decisions import (
    RetentionBreach,
    delete_committed_part,
    delete_old_segments,
    expired_quarantine,
    has_nothing_to_delete,
    needs_timestamp_check,
    segment_to_check_for_compaction,
)
from pykbroker.log.retention.timestamp_check import TimestampCheck
from pykbroker.log.segments.segment import DELETED_SUFFIX, LogSegment
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.upkeep.file_deleter import FileDeleter
from pykbroker.server.upkeep.pauses import pause
from pykbroker.server.upkeep.retention_clock import RetentionClock
from zk.disk_reserve import OUT_OF_SPACE, DiskReserve

logger = get_logger(__name__)

# For a new segment and a producer snapshot. XFS needs many free blocks to create a file.
ROLL_BYTES = 256 * 1024


class Retention:
    """The retention task. `partitions` and `config` return this broker's current partitions and config."""

    def __init__(
        self,
        partitions: Callable[[], Iterable[Partition]],
        config: Callable[[], BrokerConfig],
        clock: Clock,
        threads: Threads,
        time: RetentionClock,
        deleter: FileDeleter,
    ) -> None:
        self._partitions = partitions
        self._config = config
        self._clock = clock
        self._threads = threads
        self._time = time
        self._deleter = deleter
        self._failures = RepetitionCounter(clock.monotonic_ms)

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            # warn early: a slow clock expires nothing, and makes the broker reject records
            await self._time.compare()
            is_compared = True
            while True:
                turns = TimeSlice(self._clock)
                for partition in self._partitions():
                    await turns.yield_if_due()
                    if has_nothing_to_delete(partition.log, self._clock.now_ms()):
                        continue
                    if (partition.is_leader or partition.log.quarantine) and not is_compared:
                        is_compared = True
                        await self._time.compare()
                    while True:
                        has_more = self._delete_expired(partition)
                        if paths := partition.log.take_files_to_delete():
                            delay_ms = partition.settings.file_delete_delay_ms
                            nursery.start_soon(
                                self._deleter.delete_later, partition.log.files, paths, delay_ms
                            )
                        if not (has_more or await self._check_timestamps(partition)):
                            break
                        await trio.lowlevel.checkpoint()
                await pause(self._config().integer("log.retention.check.interval.ms"))
                is_compared = False

    async def free_space(self, log_dir: str, partitions: Sequence[Partition], reserve: DiskReserve) -> None:
        """Delete the expired segments of the partitions in a full log directory, and remove their files at once."""
        await self._deleter.delete_waiting(log_dir)
        await self._time.compare(is_quiet=True)
        turns = TimeSlice(self._clock)
        for partition in partitions:
            await turns.yield_if_due()
            log = partition.log
            is_all_deleted = log.log_start_offset == log.log_end_offset and log.segments.active.size > 0
            has_more = is_all_deleted or not has_nothing_to_delete(log, self._clock.now_ms())
            while has_more:
                has_more = self._delete_expired(partition, reserve)
                if paths := partition.log.take_files_to_delete():
                    await self._deleter.delete(partition.log.files, paths)
                    reserve.fill()
                has_more = has_more or await self._check_timestamps(partition)

    def _delete_expired(self, partition: Partition, reserve: DiskReserve | None = None) -> bool:
        """Delete a log's expired segments, and return whether there may be more. `reserve` is that of a full disk."""
        log = partition.log
        now_ms = self._time.now_ms()
        start = partition.log.log_start_offset
        if partition.closed or log.failure is not None:
            return False
        try:
            self._delete_quarantine(partition, now_ms)
            deleted = self._delete_segments(partition, now_ms, reserve)
            for breach in deleted:
                logger.info(
                    "Deleting segments %s of %s due to %s; the log start offset is now %d",
                    ", ".join(map(str, breach.bases)),
                    partition,
                    breach.reason,
                    log.log_start_offset,
                )
            is_stuck = partition.is_leader and partition.is_under_min_isr and not deleted
            if is_stuck and (part := delete_committed_part(log, partition.high_watermark, now_ms)):
                logger.info(
                    "Deleting the committed records of %s due to %s; the log start offset is now %d",
                    partition,
                    part.reason,
                    log.log_start_offset,
                )
        except OSError as error:
            if self._failures.count(error.errno):
                logger.error("Failed to delete expired segments of %s: %s", partition, error)
            return False
        finally:
            if log.log_start_offset > start:
                partition.waiters.wake_fetches()
        return sum(len(breach.bases) for breach in deleted) >= DELETE_BATCH_SIZE

    @staticmethod
    def _delete_segments(
        partition: Partition, now_ms: int, reserve: DiskReserve | None
    ) -> list[RetentionBreach]:
        def delete() -> list[RetentionBreach]:
            is_disk_full = reserve is not None
            return delete_old_segments(
                partition.log, partition.high_watermark, now_ms, partition.is_leader, is_disk_full
            )

        try:
            return delete()
        except OSError as error:
            if reserve is None or error.errno not in OUT_OF_SPACE:
                raise
            with reserve.released(ROLL_BYTES):
                return delete()

    def _delete_quarantine(self, partition: Partition, now_ms: int) -> None:
        log = partition.log
        for file in expired_quarantine(log, now_ms):
            path = f"{log.path}/{file.name}"
            with suppress(FileNotFoundError):  # An operator has removed it.
                log.files.rename(path, path + DELETED_SUFFIX)
                log.files_to_delete.append(path + DELETED_SUFFIX)
                logger.info("Deleting the quarantine file %s: retention would have deleted its records", path)
        if log.quarantine:
            log.refresh_quarantine()

    async def _check_timestamps(self, partition: Partition) -> bool:
        """Scan a segment if retention or compaction needs that to know its age, and return whether to continue.

        A segment that has grown during the scan waits for the next run, or its producer could keep this task busy.
        """
        log = partition.log
        now_ms = self._time.now_ms()
        if partition.closed or log.failure is not None:
            return False
        token = log.token
        segment: LogSegment | None = log.segments[0]
        try:
            if not (partition.is_leader and needs_timestamp_check(log, now_ms)):
                segment = segment_to_check_for_compaction(log, now_ms)
            if segment is None:
                return False
            scanned_size = segment.size
            check = TimestampCheck(log.files, segment, self._threads.pause)
            await self._threads.run(check.run)
        except OSError as error:
            if token.is_current and segment in log.segments:
                logger.error("Failed to check the timestamps in a segment of %s: %s", partition, error)
            return False
        if token.is_current:
            check.end()
        return segment.size == scanned_size
