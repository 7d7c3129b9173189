"""How a log gets onto the disk: flushing and closing it.

Written is not yet flushed. The recovery point is the offset up to which everything was; after a crash what lies behind it is
scanned. A flush is a value, done in whichever thread may wait for the disk: `begin_flush` makes the job on the log's own
thread, `run` is the only part that waits, `end_flush` takes the outcome in. The files are pinned in between, so that nothing
closes them under the thread that syncs them.

A flush also writes what is known beside the batches: indexes, leader epochs, and the producers, of which a snapshot is taken
now and then (producers.py).
"""

from __future__ import annotations

import errno
from bisect import insort
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any

from pykbroker.log.checkpoints import PARTITION_METADATA
from pykbroker.log.epochs import EPOCH_FILE
from pykbroker.log.file_pool import FilePool, Handle
from pykbroker.log.index import AbortedIndex
from pykbroker.log.log_state import LogState
from pykbroker.log.producers import SNAPSHOT_SUFFIX
from pykbroker.log.recovery import first_unflushed
from pykbroker.log.segment import INDEX_SUFFIX, TIME_INDEX_SUFFIX, Segment, offset_name
from pykbroker.machine.files import OUT_OF_DESCRIPTORS, File, Files

SEGMENTS_AT_ONCE = 16  # that one flush covers
CLOSED_AT_ONCE = 512  # logs: 3,000 that were just written take a fifth to a half less time than with 64


class FlushJob:
    """What a flush has to make durable. `run` may be called from another thread, between begin_flush and end_flush."""

    __slots__ = (
        "_files",
        "aborted",
        "cuts",
        "directory",
        "done",
        "error",
        "handles",
        "snapshots",
        "temporary",
        "upto",
    )

    def __init__(self, files: Files, directory: str | None, upto: int, cuts: int) -> None:
        self._files = files
        self.directory = directory  # None: no file was made, removed or renamed
        self.handles: list[tuple[Handle, File]] = []
        self.temporary: list[Handle] = []  # made for this job
        self.upto = upto  # the log's end offset when the job was made
        self.cuts = cuts  # the log's when the job was made
        self.snapshots: list[int] = []
        self.aborted: list[AbortedIndex] = []  # whose files it covers
        self.done = False
        self.error: OSError | None = None

    def pin(self, handle: Handle) -> None:
        self.handles.append((handle, handle.pin()))

    def pin_path(self, pool: FilePool, path: str) -> None:
        """Of a file beside the batches. One that is not there has nothing to lose: a log can do without any of them."""
        handle = Handle(pool, path)
        self.temporary.append(handle)
        with suppress(FileNotFoundError):
            self.pin(handle)

    def release(self) -> None:
        for handle, _ in self.handles:
            handle.unpin()
        for handle in self.temporary:
            handle.close()

    def run(self) -> None:
        """Raises: OSError."""
        for _, file in self.handles:
            self.sync(file)
        self.finish()

    def sync(self, file: File) -> None:
        """One of its files; any of them may be synced beside the others. What fails is noted, and raised by `finish`."""
        try:
            file.fsync()
        except OSError as error:
            self.error = error

    def finish(self) -> None:
        """After all files: the directory that names them. Raises: OSError, also of a file."""
        if self.error is not None:
            raise self.error
        if self.directory is not None:
            try:
                self._files.sync_directory(self.directory)
            except OSError as error:
                self.error = error
                raise
        self.done = True


class FlushedLog(LogState):
    """The operations of a `Log` that flush and close it."""

    def begin_flush(self) -> FlushJob | None:
        """A job that makes what was appended durable, None if there is nothing to do; `end_flush` must follow.

        It covers SEGMENTS_AT_ONCE at most, since it opens their files here: `upto` says how far that goes, and the caller
        begins another one for the rest. Raises: OSError, always after a flush that failed: the kernel may have dropped the
        pages, and says so only once.
        """
        if self.failure is not None:
            raise self._refusal(self.failure)
        if self._abandoned:  # another topic's log may have its path
            raise OSError(errno.ESTALE, "the log is closed", self.path)
        if self.recovery_point >= self.log_end_offset and not self._directory_changed:
            return None
        self.epochs.save()
        directory = self.path if self._directory_changed or self.epochs.unsynced else None
        first = first_unflushed(self._bases, self.recovery_point)
        behind = first + SEGMENTS_AT_ONCE
        upto = self._bases[behind] if behind < len(self._bases) else self.log_end_offset
        job = FlushJob(self.pool.files, directory, upto, self.cuts)
        job.snapshots = [offset for offset in self._unsynced_snapshots if offset <= upto]
        try:
            self._collect(job, self.segments[first:behind])
        except OSError:
            job.release()
            raise
        self._directory_changed = self.epochs.unsynced = False
        del self._unsynced_snapshots[: len(job.snapshots)]
        for each in job.aborted:
            each.unsynced = False
        return job

    def _collect(self, job: FlushJob, segments: list[Segment]) -> None:
        """All files of theirs, and the snapshots. The active segment's indexes are not: recovery makes them anew."""
        for segment in segments:
            job.pin(segment.handle)
            segment.aborted.save()
            if segment.aborted.unsynced:
                job.aborted.append(segment.aborted)
                job.directory = self.path
                job.pin_path(self.pool, segment.aborted.path)
            if segment.sealed and not segment.suffix:  # else a compaction has made them durable
                segment.save_indexes()
                job.pin_path(self.pool, segment.prefix + INDEX_SUFFIX)
                job.pin_path(self.pool, segment.prefix + TIME_INDEX_SUFFIX)
        for offset in job.snapshots:
            job.pin_path(self.pool, f"{self.path}/{offset_name(offset)}{SNAPSHOT_SUFFIX}")
        if self.epochs.unsynced:
            job.pin_path(self.pool, f"{self.path}/{EPOCH_FILE}")
        if job.upto and not self._is_id_durable:
            job.pin_path(self.pool, f"{self.path}/{PARTITION_METADATA}")
            self._is_id_durable = True

    def end_flush(self, job: FlushJob) -> None:
        """Takes a job's outcome in. After a failed sync the log takes no more appends: what the disk holds is unknown."""
        job.release()
        if job.done:
            if job.cuts == self.cuts:  # else other records may stand there by now
                self.recovery_point = max(self.recovery_point, job.upto)
            if not self._abandoned:  # another topic's log may have its path
                self._ends.forget_upto(self.recovery_point)
        else:
            self._directory_changed = self.epochs.unsynced = True
            self._is_id_durable = False
            for each in job.aborted:
                each.unsynced = True
            self._unsynced_snapshots[:0] = [offset for offset in job.snapshots if offset in self._snapshots]
            # A directory that could not even be opened has lost nothing.
            if job.error is not None and job.error.errno not in OUT_OF_DESCRIPTORS:
                self.failure = job.error

    def flush(self) -> None:
        """Makes everything appended so far durable.

        Raises: OSError.
        """
        while (job := self.begin_flush()) is not None:
            try:
                job.run()
            finally:
                self.end_flush(job)

    def close(self) -> None:
        """Flushes, and leaves the files as a clean stop does: indexes written, producers in a snapshot at the end offset.

        Raises: OSError; the files are closed all the same.
        """
        job = self.begin_close()
        if job is None:
            self.end_close(None)
        while job is not None:
            try:
                job.run()
            finally:
                job = self.end_close(job)

    def begin_close(self) -> FlushJob | None:
        """The job of a close, None if there is nothing to do; `end_close` must follow.

        Raises: OSError; the files are closed then.
        """
        if self.failure is not None:
            return None
        try:
            self._directory_changed = self._active.seal() or self._directory_changed
            self._take_snapshot(self.log_end_offset)
            return self.begin_flush()
        except OSError:
            self.abandon()
            raise

    def end_close(self, job: FlushJob | None) -> FlushJob | None:
        """Takes the job's outcome in. Returns the next job where it did not cover all; else the files are closed.

        A failure stands in `failure`.
        """
        if job is not None:
            self.end_flush(job)
            self.failure = self.failure or job.error  # nobody tries again
        if job is not None and job.done:
            try:
                following = self.begin_flush()
            except OSError as error:
                self.failure = self.failure or error
            else:
                if following is not None:
                    return following
        self.abandon()
        return None

    def abandon(self) -> None:
        """Closes the files and writes nothing: the log is to be deleted, or its disk failed."""
        self._abandoned = True
        for segment in self.segments:
            segment.retire()

    # snapshots of the producers

    def _take_snapshot(self, offset: int) -> None:
        """Writes the producers at `offset`, the end of what they have taken in."""
        if not offset or offset in self._snapshots:
            return
        path = f"{self.path}/{offset_name(offset)}{SNAPSHOT_SUFFIX}"
        self.pool.files.atomic_write(path, self.producers.encode(), durable=False)
        insort(self._snapshots, offset)
        self._unsynced_snapshots.append(offset)
        self._bytes_since_snapshot = 0
        self._directory_changed = True

    def _remove_snapshot(self, offset: int) -> None:
        self._snapshots.remove(offset)
        if offset in self._unsynced_snapshots:
            self._unsynced_snapshots.remove(offset)
        self.pool.files.unlink(f"{self.path}/{offset_name(offset)}{SNAPSHOT_SUFFIX}")


ForEach = Callable[[Callable[[Any], object], Sequence[Any]], None]
"""`Threads.for_each`."""

RunAll = Callable[[Sequence[FlushJob]], None]
"""Runs them, in any order or at once, and returns when all have ended. What fails stands in the job's `error`."""


def run_one_by_one(jobs: Sequence[FlushJob]) -> None:
    """The plain `RunAll`."""
    for job in jobs:
        with suppress(OSError):  # it stands in the job
            job.run()


def run_side_by_side(for_each: ForEach, jobs: Sequence[FlushJob]) -> None:
    """A `RunAll` that has the disk answer for many files together: that takes a tenth of the time."""
    for_each(sync_of_job, [(job, file) for job in jobs for _, file in job.handles])
    for_each(finish_noting_errors, jobs)


def sync_of_job(each: tuple[FlushJob, File]) -> None:
    job, file = each
    job.sync(file)


def finish_noting_errors(job: FlushJob) -> None:
    with suppress(OSError):
        job.finish()


def close_logs(logs: Iterable[FlushedLog], run_all: RunAll) -> list[OSError]:
    """Flushes and closes them, waiting for the disk for as many at once as can have their files open.

    Returns the failures.
    """
    failures: list[OSError] = []
    closing: list[tuple[FlushedLog, FlushJob]] = []

    def note(log: FlushedLog, job: FlushJob | None) -> None:
        if job is not None:
            closing.append((log, job))
            return
        log.abandon()
        if log.failure is not None:
            failures.append(log.failure)

    def finish() -> None:
        while closing:
            closed = closing.copy()
            closing.clear()
            run_all([job for _, job in closed])
            for log, job in closed:
                note(log, log.end_close(job))

    for log in logs:
        try:
            note(log, log.begin_close())
        except OSError as error:
            log.failure = error
            failures.append(error)
        if len(closing) >= CLOSED_AT_ONCE or log.pool.pinned >= log.pool.limit:
            finish()
    finish()
    return failures
