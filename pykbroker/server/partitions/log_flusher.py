"""Group commit: flushes of one partition's log, shared by all tasks that wait for them.

By default an append only hands its data to the operating system, and durability comes from replication. If `flush.messages`
or `flush.ms` is set, the log is flushed in a worker thread. A log has one flush at a time, so all tasks that arrive during a
flush share the next one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

from pykbroker.log.log import Log
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.server.partitions.disk_faults import DiskFaults
from pykbroker.server.partitions.waiters import PartitionWaiters


class LogFlusher:
    """Runs the flushes of one partition. `permits` limits the concurrent flushes of the whole broker."""

    __slots__ = (
        "_clock",
        "_faults",
        "_is_paused",
        "_permits",
        "_threads",
        "_waiters",
        "is_flushing",
        "last_flush_ms",
    )

    def __init__(
        self,
        waiters: PartitionWaiters,
        faults: DiskFaults,
        clock: Clock,
        threads: Threads,
        permits: trio.Semaphore,
    ) -> None:
        self._waiters = waiters
        self._faults = faults
        self._clock = clock
        self._threads = threads
        self._permits = permits
        self._is_paused = False
        self.is_flushing = False
        self.last_flush_ms = clock.monotonic_ms()

    async def flush(self, current_log: Callable[[], Log]) -> None:
        """Flush everything that has been appended so far, or raise OSError.

        A log directory move may replace the log during any wait. The new log is then flushed too.
        """
        while self.is_flushing or self._is_paused:
            await self._waiters.park()
        self.is_flushing = True
        try:
            if self._permits.value:
                self._permits.acquire_nowait()  # This saves one iteration of the event loop per flush.
            else:
                await self._permits.acquire()
            await self._flush_and_release(current_log)
        finally:
            self.is_flushing = False
            self._waiters.unpark()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Make new flushes wait, so that the log's recovery point stops advancing."""
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused = False
            self._waiters.unpark()

    async def _flush_and_release(self, current_log: Callable[[], Log]) -> None:
        self.last_flush_ms = self._clock.monotonic_ms()
        log = None
        try:
            while log is not current_log():
                log = current_log()
                try:
                    await self._flush_log(log)
                except OSError as error:
                    if log is current_log():
                        self._faults.record_write_failure(error)
                        raise
        finally:
            self._permits.release()

    async def _flush_log(self, log: Log) -> None:
        target = log.log_end_offset
        while (job := log.begin_flush()) is not None:
            try:
                # The job has taken over the log's pending work, which a cancellation would lose.
                with trio.CancelScope(shield=True):
                    await self._threads.run(job.run)
            finally:
                log.end_flush(job)
            if job.end_offset >= target and not log.unflushed_truncation.is_set:
                return
