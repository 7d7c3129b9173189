"""The task that frees full log directories. Kafka has no counterpart, because it stops on a full disk.

A directory is full from when its free space falls below the margin (partitions/directory_space.py) until it is clear of that
again. Its logs are then checked every few seconds, and so are those of a directory that stays above its size limit.
Whatever retention or DeleteRecords allows to delete is removed without file.delete.delay.ms:

1. Followers request their leaders' log start offsets, because they have stopped fetching.
2. Retention deletes the expired segments.
3. If a log's first segment has few records that are not deleted, they are copied to
   a new file (log/segments/segment_shrink.py).

Deleting a log's last segment needs space for the next one, and step 3 for the copy. Each directory has a reserve for
that, which is refilled as soon as there is free space. It has RESERVE_BYTES, and in a cluster also space for the last two
fetches of a follower, up to MAX_COPY_BYTES. The metadata store has its own (zk/disk_reserve.py).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from heapq import nlargest
from weakref import WeakKeyDictionary

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import pluralize
from pykbroker.config.broker import BrokerConfig
from pykbroker.log.directories.log_dir import LogDir
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.segments.segment_shrink import SegmentShrink
from pykbroker.server.partitions.failed_log_dirs import directory_of, write_probe
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.upkeep.retention import Retention
from zk.disk_reserve import OUT_OF_SPACE, DiskReserve

logger = get_logger(__name__)

RESERVE_FILE = "pykbroker.reserve"
RESERVE_BYTES = 256 * 1024
MAX_COPY_BYTES = 8 * 1024 * 1024  # Step 3 writes on the event loop.
CHECK_INTERVAL_S = 5.0
FULL_INTERVAL_S = 2.0
MIN_REPORTED_BYTES = 4 * 1024 * 1024  # Fewer deleted bytes in a first segment are not worth a warning.
MB = 1_000_000


class FullDisks:
    """Watches the free space of the log directories.

    Args:
        config: Returns the current broker config.
        is_over_limit: Returns whether the directory with this path exceeds its size limit.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        log_dirs: LogManager,
        config: Callable[[], BrokerConfig],
        threads: Threads,
        retention: Retention,
        is_over_limit: Callable[[str], bool],
    ) -> None:
        self._is_over_limit = is_over_limit
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._config = config
        self._threads = threads
        self._retention = retention
        self._full: set[str] = set()
        self._too_large: WeakKeyDictionary[Partition, int] = WeakKeyDictionary()  # the last logged segment

    def paths(self) -> list[str]:
        """Return the directories that were full at their last check."""
        return sorted(self._full)

    async def run(self) -> None:
        """Run until cancelled."""
        with ExitStack() as stack:
            files = self._log_dirs.files
            dirs = self._log_dirs.dirs
            reserves = [
                stack.enter_context(closing(DiskReserve(files, f"{each.path}/{RESERVE_FILE}", 0)))
                for each in dirs
            ]
            while True:
                has_failed, self._replicas.has_full_disk = self._replicas.has_full_disk.is_set(), trio.Event()
                for directory, reserve in zip(dirs, reserves, strict=True):
                    if not directory.is_missing:
                        await self._check(directory, reserve, has_failed)
                await trio.sleep(FULL_INTERVAL_S)
                with trio.move_on_after(0 if self._full else CHECK_INTERVAL_S - FULL_INTERVAL_S):
                    await self._replicas.has_full_disk.wait()

    def _reserve_bytes(self) -> int:
        """Return the size of a reserve. The last two fetches of a follower may be uncommitted when its disk fills."""
        is_in_cluster = (
            bool(self._config().text("zookeeper.connect")) or self._replicas.has_replicated_log.is_set()
        )
        copied = 2 * self._config().integer("replica.fetch.max.bytes") if is_in_cluster else 0
        return RESERVE_BYTES + min(copied, MAX_COPY_BYTES)

    async def _check(self, directory: LogDir, reserve: DiskReserve, has_failed: bool) -> None:
        path = directory.path
        reserve.size = self._reserve_bytes()
        was_full = path in self._full
        if await self._is_full(path, probes=has_failed or was_full):
            self._full.add(path)
            for _ in self._replicas.open_deferred():
                await trio.lowlevel.checkpoint()
            if not was_full:
                self._log_full(directory)
            await self._free_space(path, reserve)
        else:
            reserve.fill()
            if was_full:
                self._full.discard(path)
                logger.warning("Log directory %s is no longer full", path)
            if self._is_over_limit(path):
                await self._free_space(path, reserve)

    async def _is_full(self, path: str, probes: bool) -> bool:
        """Measure a directory, and return whether it is full. Only a probe shows that a quota is exhausted."""
        space = self._replicas.spaces[path]
        try:
            await space.refresh(self._threads)
            is_full = not space.has_recovered
            if probes and not is_full:
                await self._threads.run(write_probe, self._log_dirs.files, path)
        except OSError as error:
            return error.errno in OUT_OF_SPACE
        return is_full

    def _log_full(self, directory: LogDir) -> None:
        largest = nlargest(3, directory.logs.values(), key=lambda log: log.size_bytes)
        logger.error(
            "Log directory %s is full, and rejects the records of the topics that fill it. %s. Its largest logs are %s."
            " To free space, delete a topic or records, or lower retention.ms or retention.bytes. Retention now runs every"
            " %g s, and deletes only whole segments",
            directory.path,
            self._replicas.spaces[directory.path].describe_main_writer(),
            ", ".join(
                f"{log.topic}-{log.partition} ({log.size_bytes / MB:.1f} MB in {pluralize(len(log.segments), 'segment')})"
                for log in largest
            )
            or "none",
            FULL_INTERVAL_S,
        )

    async def _free_space(self, path: str, reserve: DiskReserve) -> None:
        partitions = [each for each in self._replicas if directory_of(each) == path]
        if self._replicas.follow_log_starts is not None:
            await self._replicas.follow_log_starts([each for each in partitions if not each.is_leader])
        await self._retention.free_space(path, partitions, reserve)
        await self._shrink_segments(partitions, reserve)
        if reserve.available:  # An empty one waits for free space, and leaves the rest to the metadata store.
            reserve.fill()

    async def _shrink_segments(self, partitions: Sequence[Partition], reserve: DiskReserve) -> None:
        for partition in partitions:
            log = partition.log
            if (
                partition.closed
                or log.failure is not None
                or log.log_start_offset <= log.segments.first_offset
            ):
                continue
            await trio.lowlevel.checkpoint()
            try:
                await self._shrink(partition, reserve)
            except OSError as error:
                logger.debug(
                    "Cannot copy the remaining records of the first segment of %s: %s", partition, error
                )

    async def _shrink(self, partition: Partition, reserve: DiskReserve) -> None:
        if partition.log.needs_journal(partition.log.segments[:1]):
            with suppress(OSError):  # On a full disk, it syncs only the segments, which is enough.
                await partition.flush()
        log = partition.log
        shrink = None if partition.closed else log.plan_shrink()
        if shrink is None:
            return
        if shrink.size > reserve.available:
            self._log_too_large(partition, shrink, reserve)
            return
        before = log.size_bytes
        try:
            with reserve.released(shrink.size + RESERVE_BYTES):
                shrink.copy()
            await self._threads.run(shrink.sync)
            if log.shrink(shrink):
                logger.info(
                    "Freed %d bytes of deleted records in the first segment of %s",
                    before - log.size_bytes,
                    partition,
                )
        finally:
            shrink.discard()
            reserve.fill()

    def _log_too_large(self, partition: Partition, shrink: SegmentShrink, reserve: DiskReserve) -> None:
        """Log once for each segment why its deleted records still take much space."""
        deleted = shrink.end - shrink.size
        base_offset = shrink.segment.base_offset
        if deleted >= MIN_REPORTED_BYTES and self._too_large.get(partition) != base_offset:
            self._too_large[partition] = base_offset
            segments = partition.log.segments
            logger.warning(
                "Cannot free %.1f MB of deleted records of %s: copying the rest of their segment needs %d bytes, and the"
                " reserve has %d. Delete the records before offset %d to free the whole segment",
                deleted / MB,
                partition,
                shrink.size,
                reserve.available,
                segments[1].base_offset if len(segments) > 1 else partition.log_end_offset,
            )
