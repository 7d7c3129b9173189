"""Writes the checkpoint files in a worker thread, one job at a time.

DeleteRecords waits until its log start offsets are durable. All requests that arrive during a job share the next one,
so the number of fsyncs does not depend on the number of partitions or clients (group commit).
"""

from __future__ import annotations

from collections.abc import Callable

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.offset_checkpoints import CheckpointJob
from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)


class Checkpointer:
    """The checkpoints of all log directories. `on_failure` is called with each error of the disk."""

    def __init__(
        self, log_dirs: LogManager, threads: Threads, on_failure: Callable[[OSError], object]
    ) -> None:
        self._log_dirs = log_dirs
        self._threads = threads
        self._on_failure = on_failure
        self._lock = trio.Lock()  # Two jobs would write the same temporary files.
        self._is_failing = False

    async def write(self, high_watermarks: Callable[[], dict[TopicPartition, int]] | None = None) -> None:
        """Write the checkpoints that have changed. An error is only logged, because the next attempt may succeed."""
        async with self._lock:
            current = None if high_watermarks is None else high_watermarks()
            if job := self._log_dirs.begin_checkpoint(current):
                await self._run(job, before=self._log_dirs.record_loss)

    async def sync_log_start(self, partition: Partition, offset: int) -> None:
        """Wait until no crash can bring back a partition's records before `offset`, or raise OSError.

        Each job covers all logs. A partition that is closed or truncated meanwhile needs nothing.
        """
        while _is_pending(partition, offset):
            async with self._lock:
                if _is_pending(partition, offset):
                    await self._sync_log_starts()

    async def sync_log_starts(self) -> None:
        """Write and sync the log start offsets even if they are durable already, or raise OSError."""
        async with self._lock:
            while not await self._sync_log_starts():
                pass

    async def _sync_log_starts(self) -> bool:
        job = self._log_dirs.begin_log_start_sync()
        if (error := await self._run(job.checkpoints, sync=job.sync_directories)) is not None:
            raise error
        job.end()
        return job.checkpoints.is_complete

    async def _run(
        self,
        job: CheckpointJob,
        before: Callable[[], None] = lambda: None,
        sync: Callable[[], None] | None = None,
    ) -> OSError | None:
        try:
            before()
            await self._threads.run(job.run)
            job.end()
            if sync is not None:
                await self._threads.run(sync)
        except OSError as error:
            if not self._is_failing:
                logger.error("Cannot write the checkpoints; retrying: %s", error)
            self._is_failing = True
            self._on_failure(error)
            return error
        self._is_failing = False
        return None


def _is_pending(partition: Partition, offset: int) -> bool:
    log = partition.log
    if partition.closed or log.flush_state.durable_log_start >= min(offset, log.log_start_offset):
        return False
    if log.failure is not None:  # No job covers a log whose directory is missing.
        raise OSError(log.failure.errno, log.failure.strerror, log.path)
    return True
