"""The task that recovers logs in parallel worker threads. Kafka counterpart: LogManager.loadLogs.

After an unclean shutdown it opens every log, and the broker serves clients only after that. Later it recovers a log
that has failed, or that turns out at its first use not to be closed cleanly. The event loop stays free, so a signal can
stop a recovery between two batches. Every few seconds the progress is logged and checkpointed, so that the next startup
continues from there.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.recovery_job import RecoveryJob
from pykbroker.server.partitions.replica_manager import ReplicaManager

logger = get_logger(__name__)

PROGRESS_INTERVAL_S = 3.0
MAX_JOBS_PER_CALL = 32  # Passing work to a thread costs as much as opening a small log.
MB = 1_000_000
MAX_FLUSH_WAIT_S = 5.0


class LogRecovery:
    """Runs the jobs in `log_dirs.queued`. `threads_per_dir` is num.recovery.threads.per.data.dir."""

    def __init__(
        self,
        replicas: ReplicaManager,
        log_dirs: LogManager,
        clock: Clock,
        threads: Threads,
        threads_per_dir: int,
    ) -> None:
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._clock = clock
        self._threads = threads
        self._limiter = trio.CapacityLimiter(threads_per_dir * len(log_dirs.dirs))
        # The completed jobs of the current round, and the bytes that they have read.
        self._done = self._scanned = 0

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self.recover_queued()
            self._replicas.logs.has_queued_recovery = trio.Event()
            if not self._log_dirs.queued:
                await self._replicas.logs.has_queued_recovery.wait()

    async def recover_queued(self) -> None:
        """Run the jobs until none is left. This can be cancelled at any time."""
        if not self._log_dirs.queued:
            return
        started_ms = self._clock.monotonic_ms()
        self._done = 0
        self._scanned = 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._report_progress)
            async with trio.open_nursery() as workers:
                for _ in range(int(self._limiter.total_tokens)):
                    workers.start_soon(self._work)
            nursery.cancel_scope.cancel()
        took_s = (self._clock.monotonic_ms() - started_ms) / 1000
        if took_s >= PROGRESS_INTERVAL_S:
            logger.info("Recovered %d logs in %.0f s", self._done, took_s)

    async def wait_flushed(self) -> None:
        """Wait until the recovered records of each only replica are readable again, or for MAX_FLUSH_WAIT_S.

        After a kill, they may be only in the page cache. Until they are flushed, a read gets a retriable error.
        """
        with trio.move_on_after(MAX_FLUSH_WAIT_S):
            for partition in list(self._replicas):
                with suppress(OSError):  # The partition has reported it.
                    await partition.wait_flushed(partition.log_end_offset)

    async def _work(self) -> None:
        queued = self._log_dirs.queued
        while queued:
            count = min(
                MAX_JOBS_PER_CALL, 1 + len(queued) // (MAX_JOBS_PER_CALL * int(self._limiter.total_tokens))
            )
            jobs = [queued.popleft() for _ in range(count)]
            try:
                await self._threads.run(self._run_jobs, jobs, limiter=self._limiter)
            finally:
                for job in jobs:
                    self._done, self._scanned = self._done + 1, self._scanned + job.scanned
                    self._replicas.end_recovery(job)
                self._replicas.logs.notify_recovery_ended()

    def _run_jobs(self, jobs: Sequence[RecoveryJob]) -> None:
        for job in jobs:
            job.run(lambda: self._threads.pause(0))

    async def _report_progress(self) -> None:
        while True:
            await trio.sleep(PROGRESS_INTERVAL_S)
            unfinished = self._log_dirs.recovering.values()
            logger.info(
                "Recovering logs after an unclean shutdown: %d of %d logs, %.1f MB read",
                self._done,
                self._done + len(unfinished),
                (self._scanned + sum(job.scanned for job in unfinished)) / MB,
            )
            await self._replicas.checkpointer.write()
