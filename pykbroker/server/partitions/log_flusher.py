"""Group commit: the flushes of a broker's logs, each shared by everything that waits for it.

A record that no second broker has is committed only when it is flushed (partition.py), so on a single broker every write
waits for the disk. A flush takes about as long for one record as for thousands, and the file system combines the flushes
of different logs if they run at the same time. So writers do not flush. They *request* a flush, and the partition wakes
them when it has ended.

    state of a partition    means                                           leaves it when
    idle                    no flush is requested                           `request` is called
    queued                  it waits for one of MAX_RUNNING_FLUSHES jobs    its job begins, and covers the log's end
    running                 a worker thread syncs its files                 the job ends; it is queued again if it was
                                                                            requested meanwhile

Jobs begin after the poller has served the sockets that are ready, so the requests that arrived together share one. A job
needs no task, because two task switches would take longer than the flush of a fast disk.

Invariants:

1. A log has at most one job. The kernel reports a failed write to only one of two concurrent fsyncs.
2. A flush that is due is queued, running or about to be retried, so it never depends on a further write.
3. A failed fsync is not repeated, because the log then rejects flushes (log/flushing/flush.py). Only a job that could not
   begin, for example for lack of file descriptors, succeeds at a retry.
4. Committing records needs no free space. If a full disk rejects the indexes or the leader epochs, the job syncs only the
   segments. Otherwise the records could be neither read nor deleted.

Example: a flush takes 8 ms. One record arrives, and its job begins. During the next 8 ms, 500 more arrive on several
connections, and the first of them requests the next flush. The first job commits one record, and the second one 500.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from copy import copy
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.threads import MAX_PARALLEL_THREADS, Threads, Worker
from pykbroker.log.flushing.flush import FlushJob
from pykbroker.log.log import Log
from pykbroker.server.partitions.disk_faults import DiskFaults
from zk.disk_reserve import OUT_OF_SPACE

MAX_RUNNING_FLUSHES = MAX_PARALLEL_THREADS
RETRY_S = 1.0


@dataclass(slots=True)
class FlushCall:
    """A task in `LogFlusher.flush`, which waits for all files of the log up to `end_offset`."""

    end_offset: int
    ended: trio.Event = field(default_factory=trio.Event)
    error: OSError | None = None


@dataclass(slots=True)
class FlushStatus:
    """The flushes of one partition. Only `LogFlusher` changes it.

    Attributes:
        last_flush_ms: The monotonic time at which the last job began.
        is_requested: A job that has not begun yet will cover the log's end.
        calls: The tasks that wait for that job.
        error: The error of the last job, which should have flushed the records before `failed_end_offset`.
    """

    last_flush_ms: int
    is_requested: bool = False
    is_paused: bool = False
    calls: list[FlushCall] = field(default_factory=list)
    error: OSError | None = None
    failed_end_offset: int = 0


class Flushable(Protocol):
    """The part of `Partition` that the flusher uses."""

    log: Log
    closed: bool
    faults: DiskFaults
    flush_status: FlushStatus

    @property
    def is_flush_due(self) -> bool: ...
    def on_flush_ended(self) -> None: ...


@dataclass(slots=True)
class Flush:
    """One job of a partition. A log directory move may replace the partition's log before it ends.

    Attributes:
        end_offset: The log end offset at the beginning.
        calls_error: Why the job syncs only the segments, which is not enough for `calls`.
        successors: The partitions that wait for this job's log (invariant 1).
    """

    partition: Flushable
    log: Log
    end_offset: int
    calls: list[FlushCall]
    calls_error: OSError | None = None
    successors: list[Flushable] = field(default_factory=list)


class LogFlusher:
    """Runs the flushes of all partitions, while `run` runs. `max_jobs` limits the files that they hold open."""

    def __init__(self, clock: Clock, threads: Threads, max_jobs: int) -> None:
        self._clock = clock
        self._threads = threads
        self._max_jobs = min(max_jobs, MAX_RUNNING_FLUSHES)
        self._queue: deque[Flushable] = deque()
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
        return not (self._queue or self._running)

    def is_flushing(self, log: Log) -> bool:
        return log in self._running

    def running_since_ms(self) -> dict[str, int]:
        """Return the monotonic time at which the oldest running job began, for each log directory that has one."""
        oldest: dict[str, int] = {}
        for log, flush in self._running.items():  # in the order of their beginning
            oldest.setdefault(log.path.rpartition("/")[0], flush.partition.flush_status.last_flush_ms)
        return oldest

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

    async def flush(self, partition: Flushable) -> None:
        """Flush everything that has been appended so far, or raise OSError. A cancellation ends only the wait."""
        call = FlushCall(partition.log.log_end_offset)
        partition.flush_status.calls.append(call)
        self.request(partition)
        await call.ended.wait()
        if call.error is not None:
            raise copy(call.error)

    @contextmanager
    def paused(self, partition: Flushable) -> Iterator[None]:
        """Begin no job for the partition, so that its log's recovery point stops advancing."""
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
        self._worker = self._threads.worker(poller, self._max_jobs)

    async def run(self) -> None:
        """Begin the jobs that were requested outside of the poller's turn, and retry. Cancelling waits for all jobs."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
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

    def _enqueue(self, partition: Flushable) -> None:
        running = self._running.get(partition.log)
        if running is not None:
            running.successors.append(partition)
            return

        self._queue.append(partition)
        if not self._is_start_scheduled:
            self._is_start_scheduled = True
            if self._poller is None or not self._poller.call_soon(self._start_jobs):
                self._sleep.cancel()

    def _start_jobs(self, _ended: bool = False) -> bool:
        self._is_start_scheduled = False
        while self._queue and len(self._running) < self._max_jobs and self._nursery is not None:
            partition = self._queue.popleft()
            status = partition.flush_status
            if partition.log in self._running:
                self._enqueue(partition)
            elif status.is_requested and not status.is_paused:
                status.is_requested = False
                if status.calls or (partition.is_flush_due and not partition.closed):
                    self._begin(partition, self._nursery)
        return False

    def _begin(self, partition: Flushable, nursery: trio.Nursery) -> None:
        log = partition.log
        status = partition.flush_status
        flush = Flush(partition, log, log.log_end_offset, status.calls)
        status.calls = []
        status.last_flush_ms = self._clock.monotonic_ms()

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
        flush.log.end_flush(job)

        if error is None or flush.log is not partition.log:
            self._succeed(flush, job.end_offset)
        else:
            partition.faults.record_write_failure(error)
            self._fail(flush, error)

        for successor in flush.successors:
            self._enqueue(successor)
        if self._queue and not self._is_start_scheduled:
            self._start_jobs()

    def _succeed(self, flush: Flush, end_offset: int) -> None:
        """End the calls that the job has covered. The others, and any records that remain, get the next job."""
        partition = flush.partition
        log = partition.log
        status = partition.flush_status
        status.error = None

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

        partition.on_flush_ended()
        if status.calls or partition.is_flush_due:
            self.request(partition)

    def _fail(self, flush: Flush, error: OSError) -> None:
        partition = flush.partition
        partition.flush_status.error = error
        partition.flush_status.failed_end_offset = flush.end_offset
        for call in flush.calls:
            call.error = error
            call.ended.set()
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
