"""The task that keeps one log directory within its size limit. The package's docstring explains its passes."""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from math import inf
from typing import NamedTuple

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.size_limit import SETTING, STEPS, is_protected, plan_deletion
from pykbroker.log.log import Log
from pykbroker.server.partitions.directory_space import DirectorySpace
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.upkeep.file_deleter import FileDeleter, ObsoleteFiles
from pykbroker.server.upkeep.size_limit.blocking import Blocking
from pykbroker.server.upkeep.size_limit.reports import GroupLosses, LimitReports

CEILING_STEPS = 4
FOLLOWER_CEILING_STEPS = 6
# A segment is rolled at this fraction of its log, or at a step if that is less. Smaller ones would cost more than they save.
SEGMENTS_PER_LOG = 8
MIN_SEGMENT_BYTES = 256 * 1024
CHECK_INTERVAL_S = 5.0  # Nothing counts the writes to internal topics, or what retention frees.
OVER_LIMIT_INTERVAL_S = 1.0
# A new limit can be far below the directory's size. The other leaders then need a moment to delete their part.
GRACE_S = 5.0


class PlannedLog(NamedTuple):
    """A log that should lose all segments up to and including the one at `last_base_offset`."""

    partition: Partition
    last_base_offset: int


class SizeLimiter:
    """Enforces the limit in one directory. `config` returns the current broker config.

    Attributes:
        limit_bytes: The limit of the last pass, or -1.
        size_bytes: The size of the directory's segments after that pass.
    """

    def __init__(
        self,
        space: DirectorySpace,
        replicas: ReplicaManager,
        config: Callable[[], BrokerConfig],
        clock: Clock,
        deleter: FileDeleter,
        group_losses: GroupLosses,
    ) -> None:
        self.space = space
        self.limit_bytes = -1
        self.size_bytes = 0
        self.reports = LimitReports(space, group_losses, clock)
        self._replicas = replicas
        self._config = config
        self._clock = clock
        self._deleter = deleter
        self._blocking = Blocking()
        self._grace_ends_at = 0.0
        self._obsolete: list[ObsoleteFiles] = []
        self._has_obsolete = trio.Event()

    @property
    def is_over_limit(self) -> bool:
        return 0 <= self.limit_bytes < self.size_bytes

    @property
    def _step_bytes(self) -> int:
        return self.limit_bytes // STEPS

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._remove_obsolete_files)
            while True:
                await self._apply_settings()
                if self.limit_bytes < 0:
                    self._unblock()
                    interval_s = inf
                else:
                    await self._make_pass()
                    interval_s = OVER_LIMIT_INTERVAL_S if self.is_over_limit else CHECK_INTERVAL_S
                with trio.move_on_after(interval_s):
                    await self.space.wakeup.wait()

    async def _remove_obsolete_files(self) -> None:
        """Remove files without file.delete.delay.ms. This has its own task, so that a slow disk delays no pass."""
        while True:
            await self._has_obsolete.wait()
            obsolete = self._obsolete
            self._obsolete = []
            self._has_obsolete = trio.Event()
            await self._deleter.delete_all(obsolete)
            await self._deleter.delete_waiting(self.space.path)

    async def _apply_settings(self) -> None:
        limit_bytes = self._config().integer(SETTING)
        # Writes and changes of the settings that arrive during the pass must cause the next one.
        self.space.wake_after(inf if limit_bytes < 0 else limit_bytes // STEPS)
        if limit_bytes == self.limit_bytes:
            return
        self.limit_bytes = limit_bytes
        if limit_bytes >= 0:
            for _ in self._replicas.open_deferred():
                await trio.lowlevel.checkpoint()
        self._grace_ends_at = trio.current_time() + GRACE_S

    async def _make_pass(self) -> None:
        partitions = [each for each in self._replicas if each.space is self.space]
        turns = TimeSlice(self._clock)
        size_bytes = 0
        for partition in partitions:
            await turns.yield_if_due()
            log = partition.log
            log_bytes = log.size_bytes
            size_bytes += log_bytes
            segment_bytes = max(min(log_bytes // SEGMENTS_PER_LOG, self._step_bytes), MIN_SEGMENT_BYTES)
            if log.segments.active.size >= segment_bytes:
                self._roll(partition)
            self._take_obsolete_files(log)  # A follower has them after its leader's deletion.

        self.size_bytes = size_bytes
        if self.is_over_limit:
            await self._enforce([each for each in partitions if not each.closed], turns)
        else:
            self._unblock()
        self.reports.log_deletions(self.limit_bytes)

    async def _enforce(self, partitions: Sequence[Partition], turns: TimeSlice) -> None:
        protected = {each.topic for each in partitions if _is_protected(each)}
        # Beside a blocked topic, any other one would seem to be growing, and would have to make room for it.
        growing = None if self._blocking.topics else self.space.find_growing_topic(self._step_bytes)
        planned, suffices = _plan(partitions, protected, self.limit_bytes, growing)
        overdue = await self._delete_planned(planned, turns)

        has_grace = trio.current_time() < self._grace_ends_at
        if not has_grace:
            if suffices:
                substitutes = [each for each in partitions if each.topic in overdue and each.is_leader]
            else:
                substitutes = [each for each in partitions if each.topic not in protected]
            await self._delete_above_ceiling(partitions, substitutes, turns)
        self.size_bytes = sum(each.log.size_bytes for each in partitions)

        sizes = await _live_sizes(partitions, turns) if self.is_over_limit else Counter()
        excess_bytes = sizes.total() - self.limit_bytes
        if excess_bytes <= 0:
            self._unblock()
            return
        if not suffices:
            self._block(sizes, {topic for topic in protected if not is_internal(topic)}, is_overdue=False)
        elif excess_bytes > CEILING_STEPS * self._step_bytes and not has_grace:
            self._block(sizes, overdue, is_overdue=True)
        blocks_followers = excess_bytes > FOLLOWER_CEILING_STEPS * self._step_bytes and not has_grace
        self.space.block(self._blocking.topics, blocks_followers)

    async def _delete_above_ceiling(
        self, partitions: Sequence[Partition], substitutes: Sequence[Partition], turns: TimeSlice
    ) -> None:
        """Keep the directory a step below its ceiling at the cost of these logs, if they can keep a step of their own."""
        other_bytes = sum(each.log.size_bytes for each in partitions) - sum(
            each.log.size_bytes for each in substitutes
        )
        allowed_bytes = self.limit_bytes + (CEILING_STEPS - 1) * self._step_bytes - other_bytes
        if allowed_bytes >= self._step_bytes:
            planned, _ = _plan(substitutes, (), allowed_bytes)
            await self._delete_planned(planned, turns)

    async def _delete_planned(self, planned: Sequence[PlannedLog], turns: TimeSlice) -> set[str]:
        """Return the *overdue* topics, which have planned segments that this broker could not delete."""
        overdue = set()
        for partition, last_base_offset in planned:
            await turns.yield_if_due()
            self._delete(partition, last_base_offset)
            if partition.log.segments.first_offset <= last_base_offset:
                overdue.add(partition.topic)
        return overdue

    # Rolling and deleting.

    def _roll(self, partition: Partition) -> None:
        log = partition.log
        # Like an append, a new segment has to wait until a truncation is flushed.
        if partition.closed or log.failure is not None or log.unflushed_truncation.is_set:
            return
        with suppress(OSError):  # The next append reports a failing disk.
            log.roll_segment(log.log_end_offset, self._clock.now_ms())

    def _delete(self, partition: Partition, last_base_offset: int) -> None:
        """Delete the planned segments, as far as invariants 1 and 2 allow."""
        log = partition.log
        if not partition.is_leader or log.failure is not None:
            return
        segments = log.segments
        stable_offset = partition.last_stable_offset
        if segments.active.base_offset <= min(last_base_offset, stable_offset):
            self._roll(partition)

        first_kept = min(
            bisect_right(segments.base_offsets, last_base_offset), segments.index_of(stable_offset)
        )
        start_offset = segments.base_offsets[first_kept]
        size_before = log.size_bytes
        try:
            while segments.first_offset < start_offset:  # One call deletes only a few segments.
                log.increment_log_start_offset(start_offset)
        except OSError as error:
            self.reports.log_failure(partition, error)

        if (freed_bytes := size_before - log.size_bytes) > 0:
            partition.waiters.wake_fetches()
            self.reports.record_deletion(partition, freed_bytes)
            self._take_obsolete_files(log)

    def _take_obsolete_files(self, log: Log) -> None:
        if log.files_to_delete:
            self._obsolete.append((log.files, log.take_files_to_delete()))
            self._has_obsolete.set()

    # Blocking.

    def _block(self, sizes: Counter[str], culprits: Collection[str], is_overdue: bool) -> None:
        topic = self._blocking.update(sizes, culprits, self._step_bytes)
        if topic is not None:
            self.reports.log_block(topic, is_overdue, sizes.total(), self.limit_bytes)

    def _unblock(self) -> None:
        if self.space.blocked_topics:
            self.reports.log_unblock()
        self._blocking.clear()
        self.space.block(self._blocking.topics, blocks_followers=False)


def _plan(
    partitions: Sequence[Partition], protected: Collection[str], limit_bytes: int, growing: str | None = None
) -> tuple[list[PlannedLog], bool]:
    """Return the logs that give way, and whether that brings the directory within its limit."""
    by_key = {(each.topic, each.index): each for each in partitions}
    sizes = {key: [segment.size for segment in each.log.segments] for key, each in by_key.items()}
    plan = plan_deletion(sizes, protected, limit_bytes, growing)
    planned = [
        PlannedLog(by_key[key], by_key[key].log.segments.base_offsets[count - 1])
        for key, count in plan.segment_counts.items()
    ]
    return planned, plan.suffices


def _is_protected(partition: Partition) -> bool:
    settings = partition.settings
    return is_protected(
        partition.topic, settings.cleanup_policy, settings.retention_ms, settings.retention_bytes
    )


async def _live_sizes(partitions: Sequence[Partition], turns: TimeSlice) -> Counter[str]:
    """Return the bytes of each topic without its deleted records.

    A follower whose segments end elsewhere than its leader's keeps some of those. If they blocked it, its leader might never
    get the records with which it deletes the rest.
    """
    sizes: Counter[str] = Counter()
    for partition in partitions:
        await turns.yield_if_due()
        if not partition.closed:
            sizes[partition.topic] += partition.log.size_bytes - _deleted_prefix_bytes(partition.log)
    return sizes


def _deleted_prefix_bytes(log: Log) -> int:
    """Return the size of the deleted records that are still in the log's first segment."""
    if log.log_start_offset <= log.segments.first_offset:
        return 0
    try:
        return log.segments[0].position_of(log.log_start_offset)
    except OSError:  # A read of these records reports it.
        return 0
