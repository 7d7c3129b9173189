"""The log cleaner, which schedules and runs compaction passes. Kafka counterparts: LogCleaner and LogCleanerManager.

One task starts a pass for each compacted log that is due, the dirtiest first, and at most log.cleaner.threads at a
time. When nothing is due, it sleeps for log.cleaner.backoff.ms. A worker thread or a child process (cleaner/) builds the
offset map and writes the new segments. Each is swapped in on the event loop, which takes a few renames, so every append and
read sees either the old segments or the new one.

A pass ends early if the broker shuts down, the partition is closed, a log directory move begins, or the log is truncated or
loses its segments. It keeps the segments that it has finished. After a disk error it is retried later, whereas a corrupt
log is marked uncleanable. Both are logged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from operator import itemgetter

import trio

from pykbroker.base.machine.clock import Clock, ClockJumpDetector
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import StartError
from pykbroker.log.compaction.compaction_pass import (
    DamagedSegmentError,
    remove_pass_files,
    sync_swaps,
)
from pykbroker.log.compaction.decisions import CompactionPlan, UncleanableError
from pykbroker.log.compaction.planning import plan_for_log, prepare_pass
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.fencing import LogToken
from pykbroker.log.log import Log
from pykbroker.log.segments.segment_swap import CleanedSegment
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.upkeep.cleaner.in_child import ChildFailed, is_worth_a_child, run_in_child
from pykbroker.server.upkeep.cleaner.in_thread import run_in_thread
from pykbroker.server.upkeep.cleaner.running_pass import RunningPass
from pykbroker.server.upkeep.file_deleter import FileDeleter
from pykbroker.server.upkeep.pauses import interval_seconds
from zk.disk_reserve import OUT_OF_SPACE

logger = get_logger(__name__)

SCAN_BATCH_SIZE = 200  # logs between yields, which take 1-2 ms

MAX_INTERNAL_ACTIVE_BYTES = 8 * 1024 * 1024
"""An internal topic's active segment is rolled above this size. That is 50,000 offset commits, which load in 0.1 s."""


class CleaningAborted(Exception):
    """The partition was closed, or its log changed, during a pass."""


class LogCleaner:
    """Compacts the logs of this broker.

    `partitions`, `config` and `image` return current values. A follower knows the ISR only from the metadata image.
    With the `package_stamp` of this process, large passes run in child processes.
    """

    def __init__(
        self,
        log_dirs: LogManager,
        partitions: Callable[[], Iterable[Partition]],
        config: Callable[[], BrokerConfig],
        clock: Clock,
        threads: Threads,
        deleter: FileDeleter,
        jumps: ClockJumpDetector | None = None,
        image: Callable[[], ClusterImage] = ClusterImage,
        package_stamp: str | None = None,
    ) -> None:
        self._package_stamp = package_stamp
        self._has_child_failed = False  # in the last large pass
        self._image = image
        self._deleter = deleter
        self._log_dirs = log_dirs
        self._partitions = partitions
        self._config = config
        self._clock = clock
        self._jumps = jumps or ClockJumpDetector(clock)
        self._threads = threads
        # Keyed by name and index, so that a recreated topic waits until the old one's pass has ended.
        self._busy: set[tuple[str, int]] = set()
        self._uncleanable: set[Log] = set()  # never retried, but a repair replaces the log
        self._failing: set[Partition] = set()  # their last attempt failed
        self._pass_succeeded = trio.Event()  # a pass has succeeded, so another may be due
        self._pass_ended = trio.Event()  # a pass has ended, successfully or not
        self.passes = 0  # successful ones

    async def run(self) -> None:
        """Run until cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                self._pass_succeeded = trio.Event()
                for partition in await self._dirtiest_first():
                    await self._wait_for_thread()
                    plan = self._plan(partition)  # the log may have changed during the wait
                    if plan is not None:
                        self._busy.add((partition.topic, partition.index))
                        nursery.start_soon(self._clean, nursery, partition, plan, partition.log.token)
                await self._pause(self._pass_succeeded)

    def _now_ms(self) -> int:
        """Return the time for delete horizons, which ignores a recent forward jump of the clock."""
        return self._clock.now_ms() - self._jumps.jump_ms()

    async def _pause(self, event: trio.Event) -> None:
        """Wait for `event`, for at most log.cleaner.backoff.ms."""
        with trio.move_on_after(interval_seconds(self._config().integer("log.cleaner.backoff.ms"))):
            await event.wait()

    async def _wait_for_thread(self) -> None:
        while len(self._busy) >= self._config().integer("log.cleaner.threads"):
            self._pass_ended = trio.Event()
            await self._pause(self._pass_ended)  # the setting may change

    async def _dirtiest_first(self) -> list[Partition]:
        """Return the partitions that are due, the dirtiest first. One scan serves all their passes, and yields regularly."""
        self._uncleanable = {log for log in self._uncleanable if log.token.is_current}
        self._failing = {partition for partition in self._failing if not partition.closed}
        candidates: list[tuple[float, Partition]] = []
        for number, partition in enumerate(self._partitions(), 1):
            plan = self._plan(partition)
            if plan is not None:
                candidates.append((plan.ratio, partition))
            if number % SCAN_BATCH_SIZE == 0:
                await trio.lowlevel.checkpoint()
        candidates.sort(key=itemgetter(0), reverse=True)
        return [partition for _, partition in candidates]

    def _plan(self, partition: Partition) -> CompactionPlan | None:
        """Return the plan for a pass if one is due now. This first rolls an internal topic's oversized active segment."""
        log = partition.log
        settings = partition.settings
        needs_roll = partition.is_internal and log.segments.active.size > MAX_INTERNAL_ACTIVE_BYTES
        if not settings.is_compacted or not (len(log.segments) > 1 or needs_roll) or log.failure is not None:
            return None
        is_busy = (partition.topic, partition.index) in self._busy
        if is_busy or log in self._uncleanable or not self._may_clean(partition, log.token):
            return None
        if (
            partition.topic in partition.space.blocked_topics
        ):  # No further record could make the log dirty enough.
            settings = replace(settings, min_cleanable_dirty_ratio=0.0)
        now_ms = self._now_ms()
        try:
            if needs_roll:
                log.roll_segment(log.log_end_offset, now_ms)
            plan = plan_for_log(log, partition.last_stable_offset, settings, now_ms)
        except OSError as error:
            self._log_failure(partition, error)
            return None
        return plan if plan.is_due else None

    def _may_clean(self, partition: Partition, token: LogToken) -> bool:
        """Return whether a pass may start or continue. This can be called from any thread."""
        # A move could copy a record, and then miss the tombstone or marker that the pass removes.
        is_moving = (partition.topic, partition.index) in self._log_dirs.moves
        is_wanted = partition.settings.is_compacted and not partition.closed
        return token.is_current and is_wanted and not is_moving

    def _check_aborted(self, partition: Partition, token: LogToken) -> None:
        if not self._may_clean(partition, token):
            raise CleaningAborted

    def _mark_uncleanable(self, partition: Partition, error: Exception) -> None:
        self._uncleanable.add(partition.log)
        logger.error("Marking %s as uncleanable, so it is no longer compacted: %s", partition, error)

    def _log_failure(self, partition: Partition, error: OSError) -> None:
        """Log only the first of consecutive failures. The next round tries again, because a full disk may recover."""
        if partition not in self._failing:
            self._failing.add(partition)
            sizes = [segment.size for segment in partition.log.segments[:-1]]
            needed = min(sum(sizes), max([partition.settings.segment_bytes, *sizes]))
            hint = (
                f"; it needs up to {needed} free bytes for a new segment"
                if error.errno in OUT_OF_SPACE
                else ""
            )
            logger.error("Failed to compact %s, will retry: %s%s", partition, error, hint)

    def _log_child_failure(self, partition: Partition, error: ChildFailed) -> None:
        """Log only the first of consecutive failures, because each large pass tries a child again."""
        if not self._has_child_failed:
            self._has_child_failed = True
            logger.warning("Compacting %s in a thread, which is slower: %s", partition, error)

    def _report(self, partition: Partition, error: Exception) -> None:
        if isinstance(error, OSError):
            self._log_failure(partition, error)
        elif isinstance(error, UncleanableError | StartError):
            self._mark_uncleanable(partition, error)
            if isinstance(error, DamagedSegmentError):
                partition.options.damaged.mark(partition, error.offset, f"compaction failed: {error}")
        else:
            self._uncleanable.add(partition.log)
            logger.error("Marking %s as uncleanable because of a bug", partition, exc_info=error)

    async def _clean(
        self, nursery: trio.Nursery, partition: Partition, plan: CompactionPlan, token: LogToken
    ) -> None:
        first_offset = partition.log.segments.first_offset
        try:
            try:
                await self._run_pass(nursery, partition, plan, token, self._package_stamp)
            except ChildFailed as error:
                self._log_child_failure(partition, error)
                await self._run_pass(nursery, partition, plan, token, package_stamp=None)
        except CleaningAborted:
            return
        except Exception as error:
            # An error says nothing about the log if its files have changed while the pass read them.
            has_lost_segments = partition.log.segments.first_offset > first_offset
            if token.is_current and not has_lost_segments:
                self._report(partition, error)
        else:
            self.passes += 1
            self._failing.discard(partition)
            self._pass_succeeded.set()
        finally:
            self._busy.discard((partition.topic, partition.index))
            self._pass_ended.set()

    async def _run_pass(
        self,
        nursery: trio.Nursery,
        partition: Partition,
        plan: CompactionPlan,
        token: LogToken,
        package_stamp: str | None,
    ) -> None:
        log = partition.log
        if log.recovery_point < log.log_end_offset:
            # Otherwise a crash could lose a record or its commit marker after compaction has removed its predecessor.
            await partition.flush()
        self._check_aborted(partition, token)
        running = self._prepare(nursery, partition, plan, token)
        try:
            if package_stamp is not None and is_worth_a_child(running.task):
                summary = await run_in_child(running, package_stamp, self._threads)
                self._has_child_failed = False
            else:
                summary = await run_in_thread(running, log.files, self._threads)
        except BaseException:
            await partition.run_in_thread(partial(remove_pass_files, log.files, running.task))
            raise
        await self._threads.run(sync_swaps, log.files, running.task)
        self._check_aborted(partition, token)
        log.cleaned_upto = summary.end_offset
        logger.info(
            "Compacted %s up to offset %d: %d keys, %d bytes read, %d bytes written",
            partition,
            summary.end_offset,
            summary.keys,
            summary.bytes_read,
            summary.bytes_written,
        )

    def _prepare(
        self, nursery: trio.Nursery, partition: Partition, plan: CompactionPlan, token: LogToken
    ) -> RunningPass:
        log = partition.log

        def swap_in(cleaned: CleanedSegment) -> None:
            self._check_aborted(partition, token)
            obsolete = log.replace_segments(cleaned, token)
            if obsolete is None:
                raise CleaningAborted
            nursery.start_soon(
                self._deleter.delete_later, log.files, obsolete, log.settings.file_delete_delay_ms
            )

        config = self._config()
        threads = max(1, config.integer("log.cleaner.threads"))
        bytes_per_second = config.number("log.cleaner.io.max.bytes.per.second") / threads
        state = self._image().partition(partition.topic, partition.index)
        is_isr_complete = state is None or len(state.isr) == len(state.replicas)
        # The repair of another replica could copy a record, and then miss the tombstone or marker that this pass removes.
        marked = self._image().damaged_replicas(partition.topic, partition.index) - {partition.broker_id}
        task = prepare_pass(
            log,
            plan,
            budget=config.integer("log.cleaner.dedupe.buffer.size") // threads,
            now_ms=self._now_ms(),
            unique=self._clock.random_bytes(8),
            all_in_sync=is_isr_complete and not marked,
        )
        return RunningPass(task, bytes_per_second, partial(self._check_aborted, partition, token), swap_in)
