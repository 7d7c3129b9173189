"""Retention at work: every log is looked at now and then, and what went leaves the disk a little later.

One task begins log.initial.task.delay.ms after the start and goes over all logs every log.retention.check.interval.ms, with
other work in between. What goes is decided in log/retention.py; settings are those of the moment. The files of a segment
that left its log, for whatever reason, stay under .deleted names for file.delete.delay.ms; those that are still there when
the broker stops are removed by the next start. (Kafka: LogManager.cleanupLogs, LocalLog.deleteSegmentFiles)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.log.retention import Breach, all_stays, delete_old_segments, in_doubt
from pykbroker.log.segment_ages import Dating
from pykbroker.log.segmented_log import REMOVED_AT_ONCE
from pykbroker.machine.clock import Clock
from pykbroker.machine.files import Files
from pykbroker.machine.threads import Threads
from pykbroker.machine.turns import Turns
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.upkeep.pauses import pause
from pykbroker.server.upkeep.retention_clock import RetentionClock

logger = get_logger(__name__)


class Retention(NamedTuple):
    """partitions: all that this broker holds, now. config: the broker's settings, now."""

    files: Files
    partitions: Callable[[], Iterable[Partition]]
    config: Callable[[], BrokerConfig]
    clock: Clock
    threads: Threads
    time: RetentionClock

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with trio.open_nursery() as nursery:
            await self.time.compare()  # by a clock that is behind nothing is old, and clients are refused
            is_compared = True
            while True:
                turns = Turns(self.clock)
                for partition in self.partitions():
                    await turns.others()
                    if all_stays(partition.log, self.clock.now_ms()):
                        continue
                    if partition.is_leader and not is_compared:
                        is_compared = True
                        await self.time.compare()
                    while self._look_at(partition, nursery) or await self._look_closer(partition):
                        await trio.lowlevel.checkpoint()
                await pause(self.config().integer("log.retention.check.interval.ms"))
                is_compared = False

    def _look_at(self, partition: Partition, nursery: trio.Nursery) -> bool:
        """Delete the oldest segments that are to go; whether there may be more."""
        log = partition.log
        if partition.closed or log.failure is not None:
            return False
        found: Sequence[Breach] = ()
        try:
            found = delete_old_segments(
                log, partition.high_watermark, self.time.now_ms(), partition.is_leader
            )
            if found:
                partition.waiters.wake_fetches()
            for breach in found:
                logger.info(
                    "%s: deleting segments %s due to %s; the log starts at offset %d",
                    partition,
                    ", ".join(map(str, breach.bases)),
                    breach.reason,
                    log.log_start_offset,
                )
        except OSError as error:
            logger.error("old segments of %s cannot be deleted: %s", partition, error)
        if log.aside:
            paths, log.aside = log.aside, []
            delay_ms = partition.settings.file_delete_delay_ms
            nursery.start_soon(remove_later, self.files, self.threads, paths, delay_ms)
        return sum(len(breach.bases) for breach in found) >= REMOVED_AT_ONCE

    async def _look_closer(self, partition: Partition) -> bool:
        """Have the oldest segment read through, if it takes that to know how old it is. False if there is no need."""
        log = partition.log
        if partition.closed or log.failure is not None or not partition.is_leader:
            return False
        oldest = log.segments[0]
        try:
            if not in_doubt(log, self.time.now_ms()):
                return False
            dating = Dating(self.files, oldest, self.threads.pause)
            await self.threads.run(dating.run)
        except OSError as error:
            if log.segments[0] is oldest:
                logger.error("it cannot be seen how old the records of %s are: %s", partition, error)
            return False
        dating.end()
        return True


async def remove_later(files: Files, threads: Threads, paths: Sequence[str], delay_ms: int) -> None:
    """Take files off the disk, file.delete.delay.ms after they left the log."""

    def remove() -> None:
        for path in paths:
            files.unlink(path)

    await trio.sleep(delay_ms / 1000)
    try:
        await threads.run(remove)
    except OSError as error:
        logger.error("deleted segments cannot be taken off the disk: %s", error)
