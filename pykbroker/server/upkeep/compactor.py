"""Compaction at work: which log is next, and the threads that read and write for it.

Theory of operation. One task looks at all compacted logs and starts a pass over each that is due, the dirtiest first, at
most log.cleaner.threads at a time. Then it looks again; when nothing is due it sleeps for log.cleaner.backoff.ms. A pass
alternates: reading keys and writing segments is done in a worker thread (log/compaction_pass.py), taking a finished segment
in is done here on the loop, where appends and reads are, so that each of them sees the old segments or the new one. It costs
some renames.

A pass ends early, and leaves what it has finished, when the broker stops, when the partition is closed, or when its
segments were removed under it. When the disk fails it is tried again later; a log that makes no sense is left alone from
then on. The broker's own log has a line for either. (Kafka: LogCleaner, LogCleanerManager)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from operator import itemgetter

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import StartError
from pykbroker.log.compaction import Due, Uncleanable
from pykbroker.log.compaction_pass import CompactionJob, look_at
from pykbroker.log.log_dirs import LogDirs
from pykbroker.machine.clock import Clock, ClockJumps
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.upkeep.pauses import at_least_shortest
from pykbroker.server.upkeep.retention import remove_later

logger = get_logger(__name__)

SHORTEST_WAIT_MS = 0.01  # less is no bound at all
LONGEST_WAIT_MS = 100  # of a throttled thread, between two looks whether it is still wanted

LOOKED_AT_ONCE = 200  # logs, in a millisecond or two

SEALED_BYTES = 8 * 1024 * 1024
"""Of a coordinator's log: what may stand in the segment that is written to. 50,000 commits, read in a tenth of a second."""


class Abandoned(Exception):
    """The partition was closed, or its log changed, under a pass."""


class Compactor:
    """partitions: all that this broker holds, now. config: the broker's settings, now. image: the cluster, now; followers
    know from nothing else who is in sync.
    """

    def __init__(
        self,
        log_dirs: LogDirs,
        partitions: Callable[[], Iterable[Partition]],
        config: Callable[[], BrokerConfig],
        clock: Clock,
        threads: Threads,
        jumps: ClockJumps | None = None,
        image: Callable[[], ClusterImage] = ClusterImage,
    ) -> None:
        self._image = image
        self._log_dirs = log_dirs
        self._partitions = partitions
        self._config = config
        self._clock = clock
        self._jumps = jumps or ClockJumps(clock)
        self._threads = threads
        # Topic and index, not the partition: a topic made anew waits for the end of the old one's pass.
        self._busy: set[tuple[str, int]] = set()
        self._uncleanable: set[Partition] = set()  # for good
        self._failing: set[Partition] = set()  # the last time
        self._more = trio.Event()  # a pass has ended well, and there may be another
        self._ended = trio.Event()  # one has ended in any way
        self.passes = 0  # that ended well

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with trio.open_nursery() as nursery:
            while True:
                self._more = trio.Event()
                for partition in await self._dirtiest_first():
                    await self._wait_for_thread()
                    due = self._look_at(partition)  # some time may have passed
                    if due is not None:
                        self._busy.add((partition.topic, partition.index))
                        nursery.start_soon(self._clean, nursery, partition, due)
                await self._pause(self._more)

    def _now_ms(self) -> int:
        """By which tombstones are old enough."""
        return self._clock.now_ms() - self._jumps.ahead_ms()

    async def _pause(self, event: trio.Event) -> None:
        """Until then, or for the usual time."""
        with trio.move_on_after(at_least_shortest(self._config().integer("log.cleaner.backoff.ms"))):
            await event.wait()

    async def _wait_for_thread(self) -> None:
        while len(self._busy) >= self._config().integer("log.cleaner.threads"):
            self._ended = trio.Event()
            await self._pause(self._ended)  # the setting may change

    async def _dirtiest_first(self) -> list[Partition]:
        """Those that are due. Ten thousand logs are looked at some at a time, and once for all passes that they need."""
        self._uncleanable = {partition for partition in self._uncleanable if not partition.closed}
        self._failing = {partition for partition in self._failing if not partition.closed}
        found: list[tuple[float, Partition]] = []
        for number, partition in enumerate(self._partitions(), 1):
            due = self._look_at(partition)
            if due is not None:
                found.append((due.ratio, partition))
            if number % LOOKED_AT_ONCE == 0:
                await trio.lowlevel.checkpoint()
        found.sort(key=itemgetter(0), reverse=True)
        return [partition for _, partition in found]

    def _look_at(self, partition: Partition) -> Due | None:
        """What a pass would do, if there is to be one now."""
        log, settings = partition.log, partition.settings
        is_long = partition.is_internal and log.segments[-1].size > SEALED_BYTES
        if not settings.is_compacted or not (len(log.segments) > 1 or is_long) or log.failure is not None:
            return None
        is_busy = (partition.topic, partition.index) in self._busy
        if partition.closed or is_busy or partition in self._uncleanable:
            return None
        now_ms = self._now_ms()
        try:
            if is_long:
                log.roll(log.log_end_offset, now_ms)
            due = look_at(log, partition.last_stable_offset, settings, now_ms)
        except OSError as error:
            self._note_failure(partition, error)
            return None
        return due if due.is_due else None

    def _give_up(self, partition: Partition, error: Exception) -> None:
        self._uncleanable.add(partition)
        logger.error("%s is not compacted any more: %s", partition, error)

    def _note_failure(self, partition: Partition, error: OSError) -> None:
        """One line for a row of failures: a disk that is full is not full for ever, and the next round tries again."""
        if partition not in self._failing:
            self._failing.add(partition)
            logger.error("%s cannot be compacted now: %s", partition, error)

    async def _clean(self, nursery: trio.Nursery, partition: Partition, due: Due) -> None:
        oldest = partition.log.segments[0]
        try:
            await self._pass_over(nursery, partition, due)
        except Abandoned:
            return
        except (Uncleanable, StartError) as error:
            self._give_up(partition, error)
        except OSError as error:
            removed = partition.log.segments[0].base_offset > oldest.base_offset  # retention, DeleteRecords
            if not partition.closed and not removed:
                self._note_failure(partition, error)
        except Exception as error:
            self._uncleanable.add(partition)
            logger.error("%s is not compacted any more, because of a bug", partition, exc_info=error)
        else:
            self.passes += 1
            self._failing.discard(partition)
            self._more.set()
        finally:
            self._busy.discard((partition.topic, partition.index))
            self._ended.set()

    async def _pass_over(self, nursery: trio.Nursery, partition: Partition, due: Due) -> None:
        log = partition.log
        if log.recovery_point < due.first_uncleanable:
            await partition.flush()  # or a crash could lose the record for which an older one has gone
        config = self._config()
        threads = max(1, config.integer("log.cleaner.threads"))
        budget = config.integer("log.cleaner.dedupe.buffer.size") // threads
        bytes_per_second = config.number("log.cleaner.io.max.bytes.per.second") / threads
        pace = Pace(partition, bytes_per_second, self._threads)
        state = self._image().partition(partition.topic, partition.index)
        all_in_sync = state is None or len(state.isr) == len(state.replicas)
        job = CompactionJob(log, due, partition.settings, budget, self._now_ms(), pace, all_in_sync)
        await self._threads.run(job.read_keys)
        while (new := await self._threads.run(job.write_next)) is not None:
            aside = None if partition.closed else job.take_in(log, new)
            if aside is None:
                if not partition.closed:
                    await self._threads.run(job.discard, new)
                raise Abandoned
            delay_ms = partition.settings.file_delete_delay_ms
            nursery.start_soon(remove_later, self._log_dirs.files, self._threads, aside, delay_ms)
        await self._threads.run(job.finish)
        if partition.closed or log.cuts != job.cuts:
            raise Abandoned
        log.cleaned_upto = job.end_offset
        logger.info(
            "%s is compacted up to offset %d: %d keys, %d bytes read, %d written",
            partition,
            job.end_offset,
            job.keys,
            job.bytes_read,
            job.bytes_written,
        )


class Pace:
    """Called in the thread of a pass: ends it when it is not wanted any more, and holds it back.

    bytes_per_second: this pass's share of log.cleaner.io.max.bytes.per.second.
    """

    def __init__(self, partition: Partition, bytes_per_second: float, threads: Threads) -> None:
        self._partition = partition
        self._bytes_per_ms = bytes_per_second / 1000
        self._threads = threads

    def __call__(self, count: int) -> None:
        self._check()
        wait_ms = count / self._bytes_per_ms
        while wait_ms > SHORTEST_WAIT_MS:
            step_ms = min(wait_ms, LONGEST_WAIT_MS)
            self._threads.pause(step_ms / 1000)
            wait_ms -= step_ms
            self._check()

    def _check(self) -> None:
        self._threads.pause(0)  # ends the pass if it was cancelled
        if self._partition.closed:
            raise Abandoned
