"""The background tasks that maintain the logs. Kafka counterpart: the scheduled tasks of LogManager.

There is one task each for time-based flushes, the tails of followers, checkpoints, producer expiration, the removal of
deleted logs, config updates, log directory moves, offline logs, missing log directories, new damage markers, full disks,
each directory's size limit, retention (retention.py) and compaction (log_cleaner.py). Slow work runs in worker threads.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock, ClockJumpDetector
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic_settings import NEVER
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.upkeep.file_deleter import FileDeleter
from pykbroker.server.upkeep.follower_tails import FollowerTails
from pykbroker.server.upkeep.full_disks import FullDisks
from pykbroker.server.upkeep.log_moves import LogMoves
from pykbroker.server.upkeep.missing_log_dirs import MissingLogDirs
from pykbroker.server.upkeep.new_markers import watch_new_markers
from pykbroker.server.upkeep.pauses import MIN_INTERVAL_MS, interval_seconds, pause
from pykbroker.server.upkeep.retention import Retention
from pykbroker.server.upkeep.retention_clock import RetentionClock, ServerTime
from pykbroker.server.upkeep.size_limit.limiter import SizeLimiter
from pykbroker.server.upkeep.size_limit.reports import GroupLosses

logger = get_logger(__name__)

NEW_LOG_CHECKPOINT_DELAY_S = 5.0  # from the creation of a log to the checkpoint that lists it
PURGE_RETRY_S = 60.0  # after deleted logs could not be removed
# The backoff for reopening offline logs.
MIN_REOPEN_BACKOFF_MS = 5_000
MAX_REOPEN_BACKOFF_MS = 300_000


class Upkeep:
    """Runs the maintenance tasks. `config` and `image` return the current broker config and metadata image."""

    def __init__(
        self,
        replicas: ReplicaManager,
        log_dirs: LogManager,
        config: Callable[[], BrokerConfig],
        clock: Clock,
        threads: Threads,
        server_time: ServerTime | None = None,
        image: Callable[[], ClusterImage] = ClusterImage,
        package_stamp: str | None = None,
    ) -> None:
        self._package_stamp = package_stamp
        self._image = image
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._config = config
        self._clock = clock
        self._jumps = ClockJumpDetector(clock)
        self._threads = threads
        self._deleter = FileDeleter(threads)
        time = RetentionClock(clock, server_time, self._jumps)
        self._retention = Retention(lambda: list(replicas), config, clock, threads, time, self._deleter)
        self.group_losses = GroupLosses()
        self.size_limiters = {
            path: SizeLimiter(
                replicas.spaces[path], replicas, config, clock, self._deleter, self.group_losses
            )
            for path in log_dirs.paths
        }
        self.full_disks = FullDisks(
            replicas,
            log_dirs,
            config,
            threads,
            self._retention,
            lambda path: self.size_limiters[path].is_over_limit,
        )
        self.moves = LogMoves(replicas, log_dirs, clock, threads)
        self._missing = MissingLogDirs(
            log_dirs, threads, replicas.on_directory_missing, replicas.on_disk_recovered
        )

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._write_checkpoints)
            nursery.start_soon(self._write_high_watermarks)
            nursery.start_soon(self._expire_producers)
            nursery.start_soon(self._flush_by_time)
            nursery.start_soon(FollowerTails(self._replicas).run)
            nursery.start_soon(self._purge_deleted)
            nursery.start_soon(self._update_settings)
            nursery.start_soon(self.moves.run)
            nursery.start_soon(self._retry_failed)
            nursery.start_soon(self._missing.run)
            nursery.start_soon(watch_new_markers, self._replicas, self._log_dirs, self._threads)
            nursery.start_soon(self.full_disks.run)
            for limiter in self.size_limiters.values():
                nursery.start_soon(limiter.run)
            nursery.start_soon(self._run_retention)
            nursery.start_soon(self._run_cleaner)

    async def _write_checkpoints(self) -> None:
        """Checkpoint periodically, and soon after a log is created, because only a checkpoint reveals its loss."""
        while True:
            interval_ms = self._config().integer("log.flush.offset.checkpoint.interval.ms")
            with trio.move_on_after(interval_seconds(interval_ms)):
                await self._replicas.has_new_log.wait()
                await trio.sleep(NEW_LOG_CHECKPOINT_DELAY_S)
            self._replicas.has_new_log = trio.Event()
            await self.checkpoint()

    async def checkpoint(self) -> None:
        """Flush the logs whose recovery would read too much, then write the checkpoints that have changed."""
        for partition in list(self._replicas):
            log = partition.log
            if not partition.closed and log.failure is None and log.prepare_checkpoint():
                await self._flush(partition)
        await self._write_offsets()

    async def _write_high_watermarks(self) -> None:
        """Checkpoint often if there are replicas. A partition's only replica knows that all its records are committed."""
        await self._replicas.has_replicated_log.wait()
        while True:
            await pause(self._config().integer("replica.high.watermark.checkpoint.interval.ms"))
            await self._write_offsets()

    async def _write_offsets(self) -> None:
        await self._replicas.checkpointer.write(self._replicas.high_watermarks)

    async def _flush(self, partition: Partition) -> None:
        with suppress(OSError):  # the partition has already logged the error
            await partition.flush()

    async def _flush_by_time(self) -> None:
        """Enforce flush.ms, the longest time that a record may stay unflushed."""
        replicas = self._replicas
        while True:
            replicas.settings.flush_times_changed = trio.Event()
            now_ms = self._clock.monotonic_ms()
            next_ms = float("inf")
            for partition in list(replicas):
                flush_ms = partition.settings.flush_ms
                if flush_ms == NEVER or partition.log.failure is not None:
                    continue
                due_ms = partition.flush_status.last_flush_ms + max(flush_ms, MIN_INTERVAL_MS)
                if due_ms <= now_ms:
                    await self._flush(partition)
                    due_ms = now_ms + max(flush_ms, MIN_INTERVAL_MS)
                next_ms = min(next_ms, due_ms)
            with trio.move_on_after(interval_seconds(next_ms - now_ms)):
                await replicas.settings.flush_times_changed.wait()

    async def _expire_producers(self) -> None:
        while True:
            await pause(self._config().integer("producer.id.expiration.check.interval.ms"))
            now_ms = self._clock.now_ms() - self._jumps.jump_ms()
            expiration_ms = self._config().integer("producer.id.expiration.ms")
            for partition in list(self._replicas):
                if partition.log.producers.remove_expired(now_ms, expiration_ms):
                    await trio.lowlevel.checkpoint()

    async def _purge_deleted(self) -> None:
        while True:
            await self._replicas.logs.has_deleted.wait()
            self._replicas.logs.has_deleted = trio.Event()
            try:
                # Removing ten thousand logs is slow, and shutdown must not wait for it.
                await self._threads.run(self._log_dirs.purge, lambda: self._threads.pause(0))
            except OSError as error:
                logger.error(
                    "Failed to remove deleted logs from disk, retrying in %.0f s: %s", PURGE_RETRY_S, error
                )
                with trio.move_on_after(PURGE_RETRY_S):
                    await self._replicas.logs.has_deleted.wait()
                self._replicas.logs.has_deleted.set()

    async def _update_settings(self) -> None:
        while True:
            await self._replicas.settings.has_outdated.wait()
            self._replicas.settings.has_outdated = trio.Event()
            while self._replicas.settings.update_outdated():
                await trio.lowlevel.checkpoint()

    async def _retry_failed(self) -> None:
        """Try to reopen offline logs, with exponential backoff because an attempt can be slow."""
        pause_ms = MIN_REOPEN_BACKOFF_MS
        while True:
            await pause(pause_ms)
            pause_ms = (
                MIN_REOPEN_BACKOFF_MS
                if self._replicas.retry_failed()
                else min(2 * pause_ms, MAX_REOPEN_BACKOFF_MS)
            )

    async def _run_retention(self) -> None:
        await trio.sleep(self._config().integer("log.initial.task.delay.ms") / 1000)
        for _ in self._replicas.open_deferred():
            await trio.lowlevel.checkpoint()
        await self._retention.run()

    async def _run_cleaner(self) -> None:
        if not self._config().boolean("log.cleaner.enable"):
            return
        await pause(self._config().integer("log.cleaner.backoff.ms"))
        from pykbroker.server.upkeep.log_cleaner import LogCleaner  # noqa: PLC0415

        await LogCleaner(
            self._log_dirs,
            lambda: list(self._replicas),
            self._config,
            self._clock,
            self._threads,
            self._deleter,
            self._jumps,
            self._image,
            self._package_stamp,
        ).run()
