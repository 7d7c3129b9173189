"""What has to be done to the logs now and then, whatever the clients do.

One task each: it makes durable what flush.ms asks for and what segments have been rolled, writes the checkpoints from which
recovery starts after a crash, forgets producers that were silent for too long, takes deleted logs off the disk, has old
segments deleted (retention.py) and compacted topics compacted (compactor.py). What may take long there runs in a worker
thread. (Kafka: LogManager.scala)
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic_settings import NEVER
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.log.log_dirs import LogDirs
from pykbroker.machine.clock import Clock, ClockJumps
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replicas import Replicas
from pykbroker.server.upkeep.log_moves import LogMoves
from pykbroker.server.upkeep.missing_log_dirs import MissingLogDirs
from pykbroker.server.upkeep.pauses import SHORTEST_PAUSE_MS, at_least_shortest, pause
from pykbroker.server.upkeep.startup_recovery import write_checkpoints

if TYPE_CHECKING:
    from pykbroker.server.upkeep.retention_clock import ServerTime

logger = get_logger(__name__)

NAMED_AFTER_S = 5.0  # a new log by the checkpoints
PURGE_AGAIN_S = 60.0  # after which deleted logs are tried again that the disk has not let go
FLUSH_AGAIN_MS = 1_000  # after one for which readers wait has failed
FIRST_RETRY_MS, LAST_RETRY_MS = 5_000, 300_000  # pauses before a log that could not be opened is tried again


class Upkeep:
    """config: the broker's settings, now. image: the cluster, now."""

    def __init__(
        self,
        replicas: Replicas,
        log_dirs: LogDirs,
        config: Callable[[], BrokerConfig],
        clock: Clock,
        threads: Threads,
        server_time: ServerTime | None = None,
        image: Callable[[], ClusterImage] = ClusterImage,
    ) -> None:
        self._image = image
        self._replicas = replicas
        self._server_time = server_time
        self._log_dirs = log_dirs
        self._config = config
        self._clock = clock
        self._jumps = ClockJumps(clock)
        self._threads = threads
        self.moves = LogMoves(replicas, log_dirs, clock, threads)
        self._missing = MissingLogDirs(log_dirs, threads, replicas.disk_is_back)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._write_checkpoints)
            nursery.start_soon(self._expire_producers)
            nursery.start_soon(self._flush_by_time)
            nursery.start_soon(self._purge_deleted)
            nursery.start_soon(self._renew_settings)
            nursery.start_soon(self.moves.run)
            nursery.start_soon(self._retry_failed)
            nursery.start_soon(self._missing.run)
            nursery.start_soon(self._delete_old)
            nursery.start_soon(self._compact)

    async def _write_checkpoints(self) -> None:
        """Sooner for a new log: when it is gone, only a checkpoint shows that it is lost (log/replaced_disks.py)."""
        while True:
            interval_ms = self._config().integer("log.flush.offset.checkpoint.interval.ms")
            with trio.move_on_after(at_least_shortest(interval_ms)):
                await self._replicas.has_new_log.wait()
                await trio.sleep(NAMED_AFTER_S)
            self._replicas.has_new_log = trio.Event()
            await self.checkpoint()

    async def checkpoint(self) -> None:
        """Flush logs that have rolled a segment, then write from where recovery starts, if that is not what is written."""
        for partition in list(self._replicas):
            log = partition.log
            if log.recovery_point < log.segments[-1].base_offset and log.failure is None:
                await self._flush(partition)
        await write_checkpoints(self._log_dirs, self._threads, self._replicas.high_watermarks())

    async def _flush(self, partition: Partition) -> None:
        with suppress(OSError):  # the partition has said so in the log
            await partition.flush()

    async def _flush_by_time(self) -> None:
        """flush.ms: no record stays without an fsync for longer. What flush.messages holds back from readers goes first:
        after a crash there may be nobody else who waits for it.
        """
        replicas = self._replicas
        while True:
            replicas.settings.flush_times_changed = trio.Event()
            now_ms = self._clock.monotonic_ms()
            next_ms = float("inf")
            for partition in list(replicas):
                flush_ms = partition.settings.flush_ms
                if partition.awaits_flush and partition.log.failure is None:
                    await self._flush(partition)
                    if partition.awaits_flush:
                        next_ms = min(next_ms, now_ms + FLUSH_AGAIN_MS)
                if flush_ms == NEVER or partition.log.failure is not None:
                    continue
                due_ms = partition.flusher.last_flush_ms + max(flush_ms, SHORTEST_PAUSE_MS)
                if due_ms <= now_ms:
                    await self._flush(partition)
                    due_ms = now_ms + max(flush_ms, SHORTEST_PAUSE_MS)
                next_ms = min(next_ms, due_ms)
            with trio.move_on_after(at_least_shortest(next_ms - now_ms)):
                await replicas.settings.flush_times_changed.wait()

    async def _expire_producers(self) -> None:
        while True:
            await pause(self._config().integer("producer.id.expiration.check.interval.ms"))
            now_ms = self._clock.now_ms() - self._jumps.ahead_ms()
            longest_ms = self._config().integer("producer.id.expiration.ms")
            for partition in list(self._replicas):
                if partition.log.producers.remove_expired(now_ms, longest_ms):
                    await trio.lowlevel.checkpoint()

    async def _purge_deleted(self) -> None:
        while True:
            await self._replicas.logs.has_deleted.wait()
            self._replicas.logs.has_deleted = trio.Event()
            try:
                # Ten thousand logs take long, and a stop does not wait for them.
                await self._threads.run(self._log_dirs.purge, lambda: self._threads.pause(0))
            except OSError as error:
                logger.error("deleted logs cannot be taken off the disk: %s", error)
                with trio.move_on_after(PURGE_AGAIN_S):
                    await self._replicas.logs.has_deleted.wait()
                self._replicas.logs.has_deleted.set()

    async def _renew_settings(self) -> None:
        while True:
            await self._replicas.settings.has_outdated.wait()
            self._replicas.settings.has_outdated = trio.Event()
            while self._replicas.settings.renew():
                await trio.lowlevel.checkpoint()

    async def _retry_failed(self) -> None:
        """Logs that could not be opened are tried again: soon at first, then ever less often, since it may take long."""
        pause_ms = FIRST_RETRY_MS
        while True:
            await pause(pause_ms)
            pause_ms = FIRST_RETRY_MS if self._replicas.retry_failed() else min(2 * pause_ms, LAST_RETRY_MS)

    async def _delete_old(self) -> None:
        if self._log_dirs.awaits_recovery:
            await self._wake_all()  # or a clean stop could not vouch for those that nobody asks for
        await trio.sleep(self._config().integer("log.initial.task.delay.ms") / 1000)
        await self._wake_all()
        from pykbroker.server.upkeep.retention import Retention  # nothing that a start should pay for
        from pykbroker.server.upkeep.retention_clock import RetentionClock

        await Retention(
            self._log_dirs.files,
            lambda: list(self._replicas),
            self._config,
            self._clock,
            self._threads,
            RetentionClock(self._clock, self._server_time, self._jumps),
        ).run()

    async def _wake_all(self) -> None:
        while self._replicas.wake_next():
            await trio.lowlevel.checkpoint()

    async def _compact(self) -> None:
        if not self._config().boolean("log.cleaner.enable"):
            return
        await pause(self._config().integer("log.cleaner.backoff.ms"))
        from pykbroker.server.upkeep.compactor import Compactor  # nothing that a start should pay for

        await Compactor(
            self._log_dirs,
            lambda: list(self._replicas),
            self._config,
            self._clock,
            self._threads,
            self._jumps,
            self._image,
        ).run()
