"""Group commit: the flushes of a broker's logs, each shared by everything that waits for it.

A record that no second broker has is committed only when it is flushed (partition.py), so on a single broker every write
waits for the disk. A flush takes about as long for one record as for thousands. So writers do not flush. They *request* a
flush, and the partition wakes them when it has ended. If the log directory's journal can take the log's tail, that is one
*round* for all such logs (journal_writer.py). Otherwise it is a *job*, which syncs the log's own files.

    state of a partition    means                                           leaves it when
    idle                    no flush is requested                           `request` is called
    waiting                 it waits for the journal's next round           that round begins, and covers the log's end
    queued                  it waits for one of its directory's jobs        its job begins, and covers the log's end
    running                 a worker thread syncs its files or its round    that ends; it waits or is queued again if it was
                                                                            requested meanwhile

Both begin after the poller has served the sockets that are ready, so the requests that arrived together share one. Neither
needs a task, because two task switches would take longer than the flush of a fast disk.

Invariants:

1. A log has at most one job. The kernel reports a failed write to only one of two concurrent fsyncs. A round may run
   beside a job, because it syncs another file.
2. A flush that is due is waiting, queued, running or about to be retried, so it never depends on a further write.
3. A failed fsync is not repeated, because the log then rejects flushes (log/flushing/flush.py). Only a job that could not
   begin, for example for lack of file descriptors, succeeds at a retry.
4. Committing records needs no free space. If a full disk rejects the indexes or the leader epochs, the job syncs only the
   segments. Otherwise the records could be neither read nor deleted.
5. Each log directory has its own queue and its own share of the jobs and threads. So a disk that hangs (flush_watchdog.py)
   delays no flush on another one.

Example: a flush takes 8 ms. One record arrives, and its job begins. During the next 8 ms, 500 more arrive on several
connections, and the first of them requests the next flush. The first job commits one record, and the second one 500.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import dataclass, field
from functools import partial

import trio

from pykbroker.base.machine import system
from pykbroker.base.machine.block_device import find_write_counter
from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.threads import MAX_PARALLEL_THREADS, OnDone, Threads, Worker
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.flushing.flush import FlushJob
from pykbroker.log.log import Log
from pykbroker.server.partitions.flush_status import Flushable, FlushCall
from pykbroker.server.partitions.flush_watchdog import FlushWatchdog
from pykbroker.server.partitions.journal_writer import JournalWriter
from zk.disk_reserve import OUT_OF_SPACE

MAX_JOBS_PER_DIRECTORY = MAX_PARALLEL_THREADS
RETRY_S = 1.0


@dataclass(slots=True)
class DirectoryFlushes:
    """The flushes of one log directory. `job_count` counts its running jobs."""

    writer: JournalWriter
    watchdog: FlushWatchdog
    queue: deque[Flushable] = field(default_factory=deque)
    job_count: int = 0


@dataclass(slots=True)
class Flush:
    """One job of a partition. A log directory move may replace the partition's log before it ends.

    Attributes:
        end_offset: The log end offset at the beginning.
        number: The job's number in the directory's watchdog.
        calls_error: Why the job syncs only the segments, which is not enough for `calls`.
        successors: The partitions that wait for this job's log (invariant 1).
    """

    partition: Flushable
    log: Log
    directory: DirectoryFlushes
    end_offset: int
    calls: list[FlushCall]
    number: int = 0
    calls_error: OSError | None = None
    successors: list[Flushable] = field(default_factory=list)


class LogFlusher:
    """Runs the flushes of all partitions, while `run` runs. See `FlushWatchdog` for `on_hanging`."""

    def __init__(
        self,
        clock: Clock,
        threads: Threads,
        log_dirs: LogManager,
        session_timeout_ms: int,
        on_hanging: Callable[[str], None],
    ) -> None:
        self._clock = clock
        self._threads = threads
        self._directories: dict[str, DirectoryFlushes] = {}
        for log_dir in log_dirs.dirs:
            device_writes = find_write_counter(log_dirs.files, log_dir.path)
            watchdog = FlushWatchdog(log_dir.path, clock, session_timeout_ms, device_writes, on_hanging)
            writer = JournalWriter(log_dir, self, watchdog, clock, threads)
            self._directories[log_dir.path] = DirectoryFlushes(writer, watchdog)

        # The jobs of all directories pin their files in one pool.
        pool_share = max(1, log_dirs.pool.max_flushes // len(log_dirs.dirs))
        self._max_jobs_per_directory = min(pool_share, MAX_JOBS_PER_DIRECTORY)
        self._running: dict[Log, Flush] = {}
        self._failed: dict[Flushable, None] = {}
        self._retry_at = math.inf
        self._is_start_scheduled = False
        self._sleep = trio.CancelScope()
        self._nursery: trio.Nursery | None = None
        self._poller: Poller | None = None
        self._worker: Worker | None = None

    @property
    def is_idle(self) -> bool:
        directories = self._directories.values()
        return not self._running and all(not each.queue and each.writer.is_idle for each in directories)

    def is_flushing(self, log: Log) -> bool:
        return log in self._running or self._directory_of(log).writer.is_writing(log)

    def is_hanging(self, path: str) -> bool:
        """Return whether the flushes of this log directory hang."""
        return self._directories[path].watchdog.is_hanging

    def running_since_ms(self, path: str) -> int | None:
        """Return the monotonic time at which the oldest running job or round of this log directory began, if any."""
        return self._directories[path].watchdog.running_since_ms

    def request(self, partition: Flushable) -> None:
        """Flush the partition's log soon, if that is still due then. This calls nothing of the partition."""
        status = partition.flush_status
        if not status.is_requested:
            status.is_requested = True
            self._enqueue(partition)

    def retry(self, partition: Flushable) -> None:
        """Make the records of a failed flush wait for the next one, because their producer has sent them again."""
        partition.flush_status.error = None
        self.request(partition)

    def on_log_replaced(self, partition: Flushable) -> None:
        """Pass a partition's request on to the log directory of its new log. This calls nothing of the partition."""
        for directory in self._directories.values():
            directory.writer.withdraw(partition)
        if partition.flush_status.is_requested:
            self._enqueue(partition)

    async def flush(self, partition: Flushable) -> None:
        """Sync the log's own files as far as it has been appended, or raise OSError. A cancellation ends only the wait."""
        call = FlushCall(partition.log.log_end_offset)
        partition.flush_status.calls.append(call)
        self._request_job(partition)
        await call.ended.wait()
        if call.error is not None:
            raise copy(call.error)

    @contextmanager
    def paused(self, partition: Flushable) -> Iterator[None]:
        """Begin no job or round for the partition, so that its log's flushed offset stops advancing."""
        status = partition.flush_status
        status.is_paused = True
        try:
            yield
        finally:
            status.is_paused = False
            if status.is_requested:
                self._enqueue(partition)

    def use_poller(self, poller: Poller) -> None:
        """Begin and end the jobs in the poller's turns. Until then, and in a simulation, each job has a task."""
        self._poller = poller
        threads_per_directory = self._max_jobs_per_directory + 1  # one for its rounds
        self._worker = self._threads.worker(poller, threads_per_directory * len(self._directories))

    async def run(self) -> None:
        """Begin the jobs that were requested outside of the poller's turn, and retry. Cancelling waits for all jobs."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                for directory in self._directories.values():
                    nursery.start_soon(directory.writer.run)
                    nursery.start_soon(directory.watchdog.run)
                try:
                    while True:
                        await self._start_jobs_and_sleep()
                finally:
                    self._nursery = None
        finally:
            if self._worker is not None:
                self._worker.close()

    async def _start_jobs_and_sleep(self) -> None:
        if trio.current_time() >= self._retry_at:
            self._retry_failed()
        with trio.CancelScope(deadline=self._retry_at) as self._sleep:
            self._start_jobs()
            await trio.sleep_forever()

    def _retry_failed(self) -> None:
        self._retry_at = math.inf
        for partition in self._failed:
            self.request(partition)
        self._failed.clear()

    def _directory_of(self, log: Log) -> DirectoryFlushes:
        return self._directories[log.path.rpartition("/")[0]]

    def _request_job(self, partition: Flushable) -> None:
        """Request the job for the partition's calls."""
        if partition.flush_status.is_requested:
            self.enqueue_job(partition)  # It may be waiting only for a round.
        else:
            self.request(partition)

    def _enqueue(self, partition: Flushable) -> None:
        if not partition.flush_status.calls and self._directory_of(partition.log).writer.offer(partition):
            self.schedule_start()
        else:
            self.enqueue_job(partition)

    def enqueue_job(self, partition: Flushable) -> None:
        running = self._running.get(partition.log)
        if running is not None:
            running.successors.append(partition)
            return

        self._directory_of(partition.log).queue.append(partition)
        self.schedule_start()

    def schedule_start(self) -> None:
        if not self._is_start_scheduled:
            self._is_start_scheduled = True
            if self._poller is None or not self._poller.call_soon(self._start_jobs):
                self._sleep.cancel()

    def _start_jobs(self, _ended: bool = False) -> bool:
        if self._nursery is not None:
            for directory in self._directories.values():
                directory.writer.start_round()
        self._is_start_scheduled = False
        for directory in self._directories.values():
            self._start_queued_jobs(directory)
        return False

    def _start_queued_jobs(self, directory: DirectoryFlushes) -> None:
        while directory.queue and directory.job_count < self._max_jobs_per_directory:
            if self._nursery is None:
                return
            partition = directory.queue.popleft()
            status = partition.flush_status
            has_moved = self._directory_of(partition.log) is not directory
            if has_moved or partition.log in self._running:
                self.enqueue_job(partition)
            elif status.is_requested and not status.is_paused:
                status.is_requested = False
                if status.calls or (partition.is_flush_due and not partition.closed):
                    self._begin(partition, directory, self._nursery)
                else:
                    partition.on_flush_ended()  # A former partition's job may have flushed the same log.

    def start_work(self, work: Callable[[], None], done: OnDone) -> None:
        """Run `work` in a thread, and then call `done` with its OSError or None."""
        assert self._nursery is not None
        if self._worker is None:
            self._nursery.start_soon(self._run_work_in_task, work, done)
        else:
            self._worker.start(work, done)

    async def _run_work_in_task(self, work: Callable[[], None], done: OnDone) -> None:
        try:
            with trio.CancelScope(shield=True):
                await self._threads.run(work)
        except OSError as error:
            done(error)
        else:
            done(None)

    def start_pause(self, seconds: float, done: OnDone) -> bool:
        """Call `done` after a pause that is too short for the event loop's timers. Return False if that is not possible."""
        if self._worker is not None:
            self._worker.start(partial(system.time.sleep, seconds), done)
        return self._worker is not None

    def _begin(self, partition: Flushable, directory: DirectoryFlushes, nursery: trio.Nursery) -> None:
        log = partition.log
        status = partition.flush_status
        flush = Flush(partition, log, directory, log.log_end_offset, status.calls)
        status.calls = []
        status.last_flush_ms = self._clock.monotonic_ms()
        # The flushes of a recovery precede the poller, and do not show that clients need a journal.
        if self._poller is not None and not flush.calls:
            directory.writer.prepare_flush(log, len(directory.queue))

        try:
            job = create_job(flush)
        except OSError as error:
            # The log's own failure was reported when it happened, and retries must not repeat that.
            if log.failure is None or flush.calls:
                partition.faults.record_write_failure(error)
            self._fail(flush, error)
            return
        if job is None:
            self._succeed(flush, flush.end_offset)
            return

        self._running[log] = flush
        directory.job_count += 1
        flush.number = directory.watchdog.begin_flush()
        if self._worker is None:
            nursery.start_soon(self._run_in_task, flush, job)
        else:
            self._worker.start(job.run, partial(self._end, flush, job))

    async def _run_in_task(self, flush: Flush, job: FlushJob) -> None:
        try:
            # The job has taken over the log's pending work, which a cancellation would lose. It stores its error.
            with trio.CancelScope(shield=True), suppress(OSError):
                await self._threads.run(job.run)
        finally:
            self._end(flush, job, job.error)

    def _end(self, flush: Flush, job: FlushJob, error: OSError | None) -> None:
        partition = flush.partition
        del self._running[flush.log]
        flush.directory.job_count -= 1
        flush.directory.watchdog.end_flush(flush.number)
        flush.log.end_flush(job)

        if error is None or flush.log is not partition.log:
            self._succeed(flush, job.end_offset)
        else:
            partition.faults.record_write_failure(error)
            self._fail(flush, error)

        for successor in flush.successors:
            self._enqueue(successor)
        if flush.directory.queue and not self._is_start_scheduled:
            self._start_jobs()

    def _succeed(self, flush: Flush, end_offset: int) -> None:
        """End the calls that the job has covered. The others, and any records that remain, get the next job."""
        partition = flush.partition
        log = partition.log
        status = partition.flush_status

        is_complete = flush.log is log and not log.unflushed_truncation.is_set
        if flush.calls and flush.calls_error is not None:
            partition.faults.record_write_failure(flush.calls_error)
        for call in flush.calls:
            call.error = flush.calls_error
            if call.error is not None or (
                is_complete and end_offset >= min(call.end_offset, flush.end_offset)
            ):
                call.ended.set()
            else:
                status.calls.append(call)

        if status.calls:
            self._request_job(partition)
        self.succeed(partition)

    def succeed(self, partition: Flushable) -> None:
        """Report that a job or a round has flushed some of the partition's records."""
        partition.flush_status.error = None
        partition.on_flush_ended()
        if partition.is_flush_due:
            self.request(partition)

    def _fail(self, flush: Flush, error: OSError) -> None:
        for call in flush.calls:
            call.error = error
            call.ended.set()
        self.fail(flush.partition, error, flush.end_offset)

    def fail(self, partition: Flushable, error: OSError, end_offset: int) -> None:
        """Report that the records before `end_offset` were not flushed, and retry later."""
        partition.flush_status.error = error
        partition.flush_status.failed_end_offset = end_offset
        partition.on_flush_ended()

        self._failed[partition] = None
        if self._retry_at == math.inf:
            self._retry_at = trio.current_time() + RETRY_S
            self._sleep.deadline = self._retry_at


def create_job(flush: Flush) -> FlushJob | None:
    """Return the next job of the log, or None if it is flushed. Raise OSError if it cannot begin."""
    log = flush.log
    try:
        return log.begin_flush()
    except OSError as error:
        has_records = log.flushed_offset < log.log_end_offset
        if error.errno not in OUT_OF_SPACE or not has_records or log.unflushed_truncation.is_set:
            raise
        flush.calls_error = error
    return log.begin_segment_flush()
