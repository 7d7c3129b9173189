"""The log of a partition on its disk: flushes that many wait for together, and a disk that fails.

By default a write is handed to the operating system and no more: replicas on other machines are what makes it last. Where
flush.messages or flush.ms ask for it, the log is forced to the disk in a worker thread, and this broker's own records count
after that. There is one fsync at a time, so that all who wait in the meantime share the next one (group commit).

A disk that fails is told of once, and once more when it takes writes again: a full disk meets every producer at once. What
else follows from it stands in failed_log_dirs.py.

Whoever waits for anything in this partition parks in one place, and looks again when it is woken.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import trio

from pykbroker.log.log import Log
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition_reads import ReadablePartition

logger = get_logger(__name__)

UNPARKED_AT_ONCE = 50  # tasks


class StoredPartition(ReadablePartition):
    """flush_messages: records that may be written without an fsync; 0: any number. flushed_ms: monotonic time of the last
    flush. closed: deleted or shut down, every use is refused. is_offline: its log cannot be used now, and this broker
    follows nobody with it. unreadable_from: the offset of a read that the disk refused. tell_failure: hears of each read and
    write that failed.
    """

    __slots__ = (
        "_flushes",
        "_flushing",
        "_parked",
        "_threads",
        "closed",
        "flush_messages",
        "flushed_ms",
        "is_offline",
        "storage_failed",
        "tell_failure",
        "unreadable_from",
    )

    def __init__(
        self, topic: str, index: int, log: Log, clock: Clock, threads: Threads, flushes: trio.Semaphore
    ) -> None:
        """flushes: that may be under way together. Each has some files open."""
        super().__init__(topic, index, log, clock)
        self._flushes = flushes
        self._threads = threads
        self._parked: trio.lowlevel.ParkingLot | None = None
        self._flushing = False
        self.storage_failed = self.is_offline = False
        self.unreadable_from: int | None = None
        self.tell_failure: Callable[[Any, OSError], object] = lambda partition, error: None
        self.closed = False
        self.flush_messages = 0
        self.flushed_ms = clock.monotonic_ms()

    def count_committed(self) -> None:
        """More may be committed: of this replica's records more are on the disk."""

    # who waits

    async def park(self) -> None:
        """Until something here is another than before."""
        if self._parked is None:
            self._parked = trio.lowlevel.ParkingLot()
        lot = self._parked
        try:
            await lot.park()
        finally:
            if lot is not self._parked:
                lot.unpark()

    def unpark(self) -> None:
        """Something is another than before.

        Thousands may wait for one high watermark, and Trio runs all tasks that are ready before it looks at the sockets:
        some are woken now, and each of them wakes one more.
        """
        if self._parked:
            lot, self._parked = self._parked, None
            lot.unpark(count=UNPARKED_AT_ONCE)

    # the disk

    @property
    def awaits_flush(self) -> bool:
        """flush.messages says that the log's tail has to be on the disk before it counts."""
        log = self.log
        return bool(self.flush_messages) and log.log_end_offset - log.recovery_point >= self.flush_messages

    async def flush(self) -> None:
        """fsync in a worker thread what is written by now; one at a time, so many waiters share one (group commit)."""
        while self._flushing:
            await self.park()
        self._flushing = True
        try:
            await self._flush_in_thread()
        finally:
            self._flushing = False
            self.unpark()
        self.count_committed()

    async def _flush_in_thread(self) -> None:
        if self._flushes.value:
            self._flushes.acquire_nowait()  # a round of the loop would add to each flush
        else:
            await self._flushes.acquire()
        log = self.log
        self.flushed_ms = self._clock.monotonic_ms()
        upto, done = log.log_end_offset, -1
        try:
            while done < upto and (job := log.begin_flush()) is not None:
                try:
                    # What the job has taken over from the log must not get lost.
                    with trio.CancelScope(shield=True):
                        await self._threads.run(job.run)
                finally:
                    log.end_flush(job)
                done = job.upto
        except OSError as error:
            self.note_storage_failure(error)
            raise
        finally:
            self._flushes.release()

    def note_storage_failure(self, error: OSError) -> None:
        """One line for the first of a row of failures: a full disk meets every producer at once.

        None if the log was deleted meanwhile, and its files are not where they were.
        """
        if not self.storage_failed and not self.closed:
            self.storage_failed = True
            logger.error("%s-%d cannot be written: %s", self.topic, self.index, error)
        if not self.closed:
            self.tell_failure(self, error)

    def note_unreadable(self, error: OSError, offset: int) -> None:
        """A disk that refuses to read is told of as one that refuses to write. An error that names its file is damage in
        what was read, which every replica may have.
        """
        super().note_unreadable(error, offset)
        if error.filename is None and not self.closed:
            self.unreadable_from = offset
            self.tell_failure(self, error)

    def note_storage_recovery(self) -> None:
        self.storage_failed = False
        logger.warning("%s-%d can be written again", self.topic, self.index)
