"""The schedule of the background scan, which visits each unmarked log that has other replicas. Kafka has no counterpart.

A pass continues after a restart (scan_progress.py). A segment in which a client's read has met EIO is scanned at once.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial

import trio

from pykbroker.base.machine.world import World
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import ApiError
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers.connections import Peers
from pykbroker.server.upkeep.pauses import interval_seconds, pause
from pykbroker.server.upkeep.repair.log_scan import LogScan, ScanStopped
from pykbroker.server.upkeep.repair.scan_progress import ScanProgress, read_progress, write_progress
from pykbroker.server.upkeep.repair.sources import ReplicaSources

# Bad memory or a bug could make every log look damaged, and each marker moves a leader.
MARKER_PAUSE_MS = 60_000
SAVE_INTERVAL_S = 2.0
MAX_WAIT_MS = 3_600_000  # The wall clock can jump.


class Scanner:
    """Runs the passes. `config` and `image` return the current broker config and metadata image."""

    def __init__(
        self,
        replicas: ReplicaManager,
        log_dirs: LogManager,
        peers: Peers,
        config: Callable[[], BrokerConfig],
        image: Callable[[], ClusterImage],
        world: World,
    ) -> None:
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._config = config
        self._world = world
        self._sources_of = partial(ReplicaSources, peers=peers, image=image, threads=world.threads)
        self._progress = ScanProgress()
        self._save_at = 0.0
        self._reconfigured = trio.Event()

    def reconfigure(self) -> None:
        self._reconfigured.set()

    def _rate(self) -> int:
        return self._config().integer("pykbroker.log.scan.bytes.per.second")

    def _interval_ms(self) -> int:
        return self._config().integer("pykbroker.log.scan.interval.ms")

    async def run(self) -> None:
        """Run until cancelled."""
        world = self._world
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._scan_unreadable)
            await pause(self._config().integer("log.initial.task.delay.ms"))
            self._progress = await world.threads.run(read_progress, world.files, self._log_dirs.dirs[0].path)
            while True:
                if self._wait_ms() == 0:
                    with suppress(ScanStopped):
                        await self._run_pass()
                self._replicas.damaged.last_scan_ms = self._progress.finished_ms
                self._reconfigured = trio.Event()
                with trio.move_on_after(interval_seconds(self._wait_ms())):
                    await self._reconfigured.wait()

    def _wait_ms(self) -> int:
        """Return how long to wait before the next check, or 0 if a pass is due."""
        if self._rate() == 0:
            return MAX_WAIT_MS
        elapsed_ms = self._world.clock.now_ms() - self._progress.started_ms
        if self._progress.is_running or not 0 <= elapsed_ms < self._interval_ms():
            return 0
        return min(self._interval_ms() - elapsed_ms, MAX_WAIT_MS)

    async def _run_pass(self) -> None:
        clock = self._world.clock
        if not self._progress.is_running:
            self._progress = ScanProgress(clock.now_ms(), self._progress.finished_ms, is_running=True)
        start = self._progress
        self._replicas.damaged.last_scan_ms = start.finished_ms
        first_key = start.topic, start.partition
        scan = LogScan(self._world, self._rate, self._sources_of)
        for key in sorted([*self._log_dirs.logs, *self._log_dirs.deferred]):
            await trio.lowlevel.checkpoint()
            if key >= first_key:
                await self._scan_log(scan, key, start.offset if key == first_key else 0)
        self._progress = ScanProgress(start.started_ms, finished_ms=clock.now_ms())
        await self._save()

    async def _scan_log(self, scan: LogScan, key: TopicPartition, offset: int) -> None:
        try:
            partition = self._replicas.partition(*key)
        except ApiError:
            return  # The log was deleted, or cannot be opened.
        if _needs_scan(partition):
            await self._record_position(key, offset)
            offsets = range(offset, partition.log_end_offset)
            if await scan.run(partition, offsets, partial(self._record_position, key)):
                await self._pause_after_marker()

    async def _scan_unreadable(self) -> None:
        """Scan each segment in which a read has met EIO, because its replica is offline until it is repaired."""
        while True:
            partition, offset = await self._replicas.damaged.next_unreadable()
            if self._rate() > 0 and _needs_scan(partition):
                scan = LogScan(self._world, self._rate, self._sources_of)
                with suppress(ScanStopped):
                    if await scan.run(partition, range(offset, offset + 1)):
                        await self._pause_after_marker()

    async def _pause_after_marker(self) -> None:
        await pause(min(MARKER_PAUSE_MS, self._interval_ms()))

    async def _record_position(self, key: TopicPartition, offset: int) -> None:
        topic, index = key
        self._progress = self._progress._replace(topic=topic, partition=index, offset=offset)
        if trio.current_time() >= self._save_at:
            await self._save()

    async def _save(self) -> None:
        self._save_at = trio.current_time() + SAVE_INTERVAL_S
        directory = self._log_dirs.dirs[0]
        if self._log_dirs.is_present(directory):
            with suppress(OSError):  # A restart then repeats a part of the pass.
                await self._world.threads.run(
                    write_progress, self._world.files, directory.path, self._progress
                )


def _needs_scan(partition: Partition) -> bool:
    log = partition.log
    has_records = log.log_start_offset < log.log_end_offset
    return len(partition.replicas) > 1 and has_records and not log.damage.offsets
