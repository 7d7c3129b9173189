"""The use of one log directory's journal (log/journal): when it exists, which tails it takes, and its checkpoints.

Filling a journal costs as much as a few hundred flushes. So it is created only when small flushes become frequent, and
deleted when it is hardly used. Until then, and whenever it cannot take a tail, the log is flushed on its own.

    state        means                                         ends when
    absent       small flushes are counted                     there are MIN_SMALL_FLUSHES in DEMAND_WINDOW_MS
    wanted       the file is being filled, and each small      the file is synced, or cannot be created
                 flush links its log
    active       small tails wait for the next round           it has too few rounds, or a round has failed
    retired      a last checkpoint runs                        the file is deleted

A checkpoint begins when half of the journal is used, or after CHECKPOINT_INTERVAL_S. Rounds continue meanwhile, also for
the logs that it is flushing. If a log cannot be flushed, the journal fills up, and the other logs are flushed on their own.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple, Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import OnDone, Threads
from pykbroker.base.program_log import get_logger
from pykbroker.log.directories.log_dir import LogDir
from pykbroker.log.flushing.journal_link import LINK_ID_BYTES, JournalEntry, JournalLink
from pykbroker.log.journal import tails
from pykbroker.log.journal.ring import FailedSyncError, Journal, Round
from pykbroker.log.journal.rounds import JOURNAL_ID_BYTES, MAX_ENTRY_OVERHEAD
from pykbroker.log.log import Log
from pykbroker.server.partitions.flush_status import Flushable
from pykbroker.server.partitions.flush_watchdog import FlushWatchdog
from pykbroker.server.partitions.round_pacer import RoundPacer
from zk.disk_reserve import OUT_OF_SPACE

logger = get_logger(__name__)

MAX_TAIL_BYTES = 64 * 1024  # Writing more than this twice costs more than a flush.
MAX_ROUND_BYTES = 1024 * 1024  # The event loop reads and checksums a round.
MIN_SMALL_FLUSHES = 64
DEMAND_WINDOW_MS = 10_000
CHECKPOINT_INTERVAL_S = 60.0
MIN_ROUNDS_PER_INTERVAL = 64
CHECKPOINT_FLUSHES = 8  # at a time, so that the flushes that clients wait for still find a thread
RETRY_S = 10.0


class Flusher(Protocol):
    """The part of `LogFlusher` that a writer uses."""

    def enqueue_job(self, partition: Flushable) -> None: ...
    def schedule_start(self) -> None: ...
    def start_work(self, work: Callable[[], None], done: OnDone) -> None: ...
    def start_pause(self, seconds: float, done: OnDone) -> bool: ...
    def succeed(self, partition: Flushable) -> None: ...
    def fail(self, partition: Flushable, error: OSError, end_offset: int) -> None: ...
    async def flush(self, partition: Flushable) -> None: ...


class Tail(NamedTuple):
    """A partition's part of a round. A log directory move may replace the partition's log before the round ends."""

    partition: Flushable
    log: Log
    link: JournalLink
    entry: JournalEntry


class JournalWriter:
    """Writes the journal of `directory`, while `run` runs."""

    def __init__(
        self, directory: LogDir, flusher: Flusher, watchdog: FlushWatchdog, clock: Clock, threads: Threads
    ) -> None:
        self._directory = directory
        self._flusher = flusher
        self._watchdog = watchdog
        self._clock = clock
        self._threads = threads
        self._small_flushes_ms: deque[int] = deque(maxlen=MIN_SMALL_FLUSHES)
        self._is_wanted = trio.Event()
        self._needs_checkpoint = trio.Event()
        self._active: Journal | None = None
        self._waiting: dict[Flushable, None] = {}
        self._tails: list[Tail] = []  # of the running round
        self._partitions: dict[JournalLink, Flushable] = {}  # for `Journal.logs`
        self._round_count = 0
        self._pacer = RoundPacer()
        self._is_pausing = False
        self._is_round_running = False

    @property
    def is_idle(self) -> bool:
        return not self._waiting and not self._tails

    def is_writing(self, log: Log) -> bool:
        return any(tail.log is log for tail in self._tails)

    # Rounds. A waiting partition's log is in this directory, because no replay would find its entries otherwise.

    def offer(self, partition: Flushable) -> bool:
        """Let a partition wait for the next round, or return False if its log has to be flushed on its own."""
        if self._active is None or not 0 < tails.tail_size(partition.log) <= MAX_TAIL_BYTES:
            return False
        self._waiting[partition] = None
        self._pacer.joined_ns = self._clock.work_ns()
        if self._tails:
            self._pacer.has_overlap = True
        return True

    def withdraw(self, partition: Flushable) -> None:
        self._waiting.pop(partition, None)

    def start_round(self) -> None:
        """Begin the next round or the pause before it, unless one of them is running."""
        if self._is_round_running or self._is_pausing:
            return
        if self._waiting and (pause_ns := self._pacer.begin_pause(self._clock.work_ns())):
            self._is_pausing = self._flusher.start_pause(pause_ns / 1e9, self._end_pause)
        if not self._is_pausing:
            self._begin_round()

    def _end_pause(self, _error: OSError | None) -> None:
        self._is_pausing = False
        self._pacer.end_pause()
        self._flusher.schedule_start()

    def _begin_round(self) -> None:
        journal = self._active
        self._take_tails(0 if journal is None else journal.room)
        if journal is None or not (self._tails or journal.has_undeclared_space):
            return

        for partition, log, link, _ in self._tails:
            journal.add_log(link, log)
            self._partitions[link] = partition
        written = journal.begin_round([tail.entry for tail in self._tails])
        self._is_round_running = True
        self._pacer.begin_round(self._clock.work_ns())
        self._round_count += 1
        number = self._watchdog.begin_flush()
        self._flusher.start_work(written.write, partial(self._end_round, journal, written, number))
        if 2 * journal.unflushed_bytes >= journal.size:
            self._needs_checkpoint.set()

    def _take_tails(self, room: int) -> None:
        """Take the tails of the waiting partitions for one round, and pass those on that need a flush of their own."""
        waiting = iter(self._waiting)
        self._waiting = {}
        round_bytes = 0
        for partition in waiting:
            log = partition.log
            status = partition.flush_status
            size = tails.tail_size(log)
            fits = 0 < size <= MAX_TAIL_BYTES and round_bytes + size + MAX_ENTRY_OVERHEAD <= room
            if not fits or status.is_paused or partition.closed:
                self._flusher.enqueue_job(partition)
                continue
            try:
                link, entry = tails.take_tail(log)
            except OSError:
                self._flusher.enqueue_job(partition)
                continue

            status.is_requested = bool(status.calls)
            self._tails.append(Tail(partition, log, link, entry))
            round_bytes += size + MAX_ENTRY_OVERHEAD
            if round_bytes >= MAX_ROUND_BYTES:
                break
        self._waiting = dict.fromkeys(waiting)

    def _end_round(self, journal: Journal, written: Round, number: int, error: OSError | None) -> None:
        self._watchdog.end_flush(number)
        ended = self._tails
        self._tails = []
        self._is_round_running = False
        if error is None:
            journal.end_round(written)
            for partition, log, link, entry in ended:
                tails.commit_tail(log, link, entry)
                self._flusher.succeed(partition)
        else:
            self._fail_round(journal, ended, error)
        if self._waiting or journal.has_undeclared_space:
            self._flusher.schedule_start()

    def _fail_round(self, journal: Journal, failed: list[Tail], error: OSError) -> None:
        logger.error("Cannot write to the journal %s, so it is no longer used: %s", journal.path, error)
        self._active = None
        self._needs_checkpoint.set()
        # Only a failed fsync can drop written data. A lack of space is exempt, because a copy-on-write file system needs
        # space even to overwrite, and the records must stay readable and deletable.
        fails_logs = isinstance(error, FailedSyncError) and error.errno not in OUT_OF_SPACE
        for partition, log, _, entry in failed:
            if fails_logs and log is partition.log:
                log.fail(error)
                partition.faults.record_write_failure(error)
                self._flusher.fail(partition, error, entry.end_offset)
            else:
                partition.flush_status.is_requested = True
                self._flusher.enqueue_job(partition)

    # Creating, checkpointing and deleting the journal

    def prepare_flush(self, log: Log, queued_count: int) -> None:
        """Count a flush that is about to begin while `queued_count` others wait, and link its log if that is worthwhile."""
        if log.segments.active.size - log.flush_state.size_at_last_job > MAX_TAIL_BYTES:
            return
        if not self._is_wanted.is_set():
            now_ms = self._clock.monotonic_ms()
            recent_ms = self._small_flushes_ms
            recent_ms.append(now_ms)
            while recent_ms[0] < now_ms - DEMAND_WINDOW_MS:
                recent_ms.popleft()
            if len(recent_ms) + queued_count < MIN_SMALL_FLUSHES:
                return
            self._is_wanted.set()

        if tails.can_link(log):
            with suppress(OSError):  # The log is then flushed on its own again.
                tails.link(log, self._clock.random_bytes(LINK_ID_BYTES))

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._is_wanted.wait()
            try:
                await self._use_journal()
            except OSError as error:
                logger.debug("Log directory %s has no journal: %s", self._directory.path, error)
                await trio.sleep(CHECKPOINT_INTERVAL_S)
            self._small_flushes_ms.clear()
            self._is_wanted = trio.Event()

    async def _use_journal(self) -> None:
        """Create a journal, checkpoint it, and delete it in the end. Raise OSError if it cannot be created."""
        journals = self._directory.journals
        journal = await self._threads.run(journals.create, self._clock.random_bytes(JOURNAL_ID_BYTES))
        self._active = journal
        while self._active is not None:
            await self._wait_for_checkpoint()
            if not await self._checkpoint(journal):
                await trio.sleep(RETRY_S)

        # The last round may have begun after that checkpoint, or still be running.
        while self._is_round_running or journal.logs:
            await trio.sleep(RETRY_S)
            await self._checkpoint(journal)
        while journals.current is not None:
            try:
                await self._threads.run(journals.remove_current)
            except OSError:
                await trio.sleep(RETRY_S)

    async def _wait_for_checkpoint(self) -> None:
        """Wait until a checkpoint is due, and retire the journal if it was hardly used meanwhile."""
        self._round_count = 0
        with trio.move_on_after(CHECKPOINT_INTERVAL_S) as interval:
            await self._needs_checkpoint.wait()
        if interval.cancelled_caught and self._round_count < MIN_ROUNDS_PER_INTERVAL:
            self._active = None

    async def _checkpoint(self, journal: Journal) -> bool:
        """Flush the logs that have entries, and return whether that has freed their space."""
        checkpoint = journal.begin_checkpoint()
        pending = deque(checkpoint.unsynced_links())

        async def flush_pending() -> None:
            while pending:
                link = pending.popleft()
                log = journal.logs[link]
                if not link.is_synced and log.failure is None and not log.files.is_revoked:
                    with suppress(OSError):  # The partition has reported it.
                        await self._flusher.flush(self._partitions[link])

        await self._threads.run(journal.start_write_back, list(pending))
        async with trio.open_nursery() as nursery:
            for _ in range(CHECKPOINT_FLUSHES):
                nursery.start_soon(flush_pending)
        if abandoned := journal.abandoned_logs(checkpoint):
            with suppress(OSError):  # Their entries stay live, and the next checkpoint tries again.
                await self._threads.run(journal.sync_abandoned, abandoned)

        has_freed = journal.end_checkpoint(checkpoint)
        self._partitions = {link: self._partitions[link] for link in journal.logs}
        if has_freed:
            self._needs_checkpoint = trio.Event()
            self._flusher.schedule_start()
        return has_freed
