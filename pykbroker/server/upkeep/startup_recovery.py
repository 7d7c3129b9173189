"""Log recovery at startup, in parallel worker threads. Kafka counterpart: LogManager.loadLogs.

Only logs that need a long scan are recovered here, the largest first. The others are recovered at first use. The event
loop stays free, so a signal can stop the recovery between two batches. Every few seconds the progress is logged and
checkpointed, so that the next startup continues from there.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import trio

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import StartError
from pykbroker.log.log_manager import LogManager
from pykbroker.log.recovery_job import RecoveryJob
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

PROGRESS_INTERVAL_S = 3.0
MB = 1_000_000


class StartupRecovery:
    """Runs the recovery jobs. `threads_per_dir` is num.recovery.threads.per.data.dir."""

    def __init__(
        self,
        log_dirs: LogManager,
        settings_of: Callable[[str], TopicSettings],
        clock: Clock,
        threads: Threads,
        threads_per_dir: int,
    ) -> None:
        self._log_dirs = log_dirs
        self._settings_of = settings_of
        self._clock = clock
        self._threads = threads
        self._limiter = trio.CapacityLimiter(threads_per_dir * len(log_dirs.dirs))
        self._done = 0

    async def run(self) -> None:
        """Run all jobs. A log whose job fails stays deferred. This can be cancelled at any time."""
        jobs = await self._threads.run(self._log_dirs.recovery_jobs)
        if not jobs:
            return
        started_ms = self._clock.monotonic_ms()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._report_progress, jobs)
            async with trio.open_nursery() as workers:
                for job in sorted(jobs, key=lambda job: job.size, reverse=True):
                    workers.start_soon(self._recover, job)
            nursery.cancel_scope.cancel()
        took_s = (self._clock.monotonic_ms() - started_ms) / 1000
        if took_s >= PROGRESS_INTERVAL_S:
            logger.info("Recovered %d logs in %.0f s", len(jobs), took_s)

    async def _recover(self, job: RecoveryJob) -> None:
        settings = self._settings_of(job.key[0])
        try:
            end_offset = await self._threads.run(
                job.run, settings, self._clock.now_ms(), lambda: self._threads.pause(0), limiter=self._limiter
            )
        except (OSError, StartError) as error:
            logger.error("Failed to recover the log of %s-%d: %s", *job.key, error)
        else:
            self._log_dirs.mark_recovered(job.key, end_offset)
        self._done += 1

    async def _report_progress(self, jobs: Sequence[RecoveryJob]) -> None:
        size = sum(job.size for job in jobs)
        while True:
            await trio.sleep(PROGRESS_INTERVAL_S)
            logger.info(
                "Recovering logs after an unclean shutdown: %d of %d logs, %.1f of %.1f MB",
                self._done,
                len(jobs),
                sum(job.scanned for job in jobs) / MB,
                size / MB,
            )
            await write_checkpoints(self._log_dirs, self._threads)


async def write_checkpoints(
    log_dirs: LogManager, threads: Threads, high_watermarks: dict[TopicPartition, int] | None = None
) -> None:
    """Write the checkpoints in a worker thread. An error is only logged, because the next attempt may succeed."""
    if job := log_dirs.begin_checkpoint(high_watermarks):
        try:
            await threads.run(job.run)
            job.end()
        except OSError as error:
            logger.error("Failed to write the checkpoints: %s", error)
