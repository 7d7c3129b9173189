"""The jobs that flush and close a log.

An append only writes to the page cache. The recovery point is the offset below which every record is flushed, and
recovery scans the records after it. A flush also covers the indexes, the leader epochs and the producer snapshots. It
has three steps, so that the log's thread never waits for the disk:

1. `Log.begin_flush` creates a `FlushJob` on the log's thread, and pins the files so that the pool cannot close them.
2. `FlushJob.run` syncs the files and then the directory, in any thread.
3. `Log.end_flush` applies the result on the log's thread, and unpins the files.

Invariants:

1. The recovery point advances only after a successful job, only to the end offset that the job captured at its start,
   and only if the log was not truncated in the meantime.
2. If a job does not complete, everything that it covered counts as unsynced again.
3. A failed fsync is never retried: the kernel may have dropped the dirty pages, and reports that only once. The log
   rejects appends and flushes until it is reopened.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from pykbroker.base.machine import volume_sync
from pykbroker.base.machine.files import File, Files, write_to_disk_cache
from pykbroker.log.fencing import LogToken
from pykbroker.log.flushing.journal_link import JournalLink
from pykbroker.log.segments.file_pool import FileHandle, FilePool
from pykbroker.log.segments.index import TransactionIndex

MANY_JOBS = 128  # From this many logs on, syncing them together is worth a further system call for each file.


class FlushJob:
    """The files that one flush has to sync. `run` may be called in another thread."""

    __slots__ = (
        "_files",
        "aborted",
        "covers_only_segments",
        "covers_truncation",
        "directory",
        "done",
        "end_offset",
        "error",
        "handles",
        "link",
        "link_position",
        "parents",
        "snapshots",
        "temporary",
        "token",
    )

    def __init__(self, files: Files, end_offset: int, token: LogToken) -> None:
        self._files = files
        self.directory: str | None = None  # None if no file was created, removed or renamed
        self.parents: tuple[str, ...] = ()  # see `FlushState.unsynced_parents`
        self.handles: list[tuple[FileHandle, File]] = []
        self.temporary: list[FileHandle] = []  # created for this job
        self.end_offset = end_offset  # the recovery point if the job succeeds
        self.token = token
        self.snapshots: list[int] = []
        self.aborted: list[TransactionIndex] = []  # the transaction indexes that the job covers
        self.covers_only_segments = False  # The job does not advance the recovery point.
        self.covers_truncation = False
        self.link: JournalLink | None = None
        self.link_position = 0  # The job makes the link's entries obsolete up to here.
        self.done = False
        self.error: OSError | None = None

    @property
    def directories(self) -> tuple[str, ...]:
        return self.parents if self.directory is None else (self.directory, *self.parents)

    def pin(self, handle: FileHandle) -> None:
        self.handles.append((handle, handle.pin()))

    def pin_path(self, pool: FilePool, path: str) -> None:
        """Add an auxiliary file to the job. A missing one is ignored, because the log can rebuild or do without it."""
        handle = FileHandle(pool, path)
        self.temporary.append(handle)
        with suppress(FileNotFoundError):
            self.pin(handle)

    def release(self) -> None:
        for handle, _ in self.handles:
            handle.unpin()
        for handle in self.temporary:
            handle.close()

    def run(self) -> None:
        """Sync the files and then the directory. Raise OSError on failure."""
        for _, file in self.handles:
            self.sync(file)
        self.finish()

    def sync(self, file: File) -> None:
        """Sync one file, possibly in parallel with the others. An error is recorded for `finish` to raise."""
        try:
            file.fsync()
        except OSError as error:
            self.error = error

    def finish(self) -> None:
        """Sync the directory after all files, or raise the error of one of them."""
        if self.error is not None:
            raise self.error
        for directory in self.directories:
            try:
                self._files.sync_directory(directory)
            except OSError as error:
                self.error = error
                raise
        self.done = True


ForEach = Callable[[Callable[[Any], object], Sequence[Any]], None]
"""The type of `Threads.for_each`."""

RunAll = Callable[[Sequence[FlushJob]], None]
"""Runs flush jobs, in any order or in parallel, and returns when all have ended. Errors are left in `FlushJob.error`."""


def run_sequentially(jobs: Sequence[FlushJob]) -> None:
    for job in jobs:
        with suppress(OSError):  # the error is stored in the job
            job.run()


def run_in_parallel(for_each: ForEach, jobs: Sequence[FlushJob]) -> None:
    """Sync the files of all jobs in parallel, which takes a tenth of the time. With `for_each` bound, this is a `RunAll`."""
    files = [(job, file) for job in jobs for _, file in job.handles]
    if len(jobs) >= MANY_JOBS:
        descriptors = [file.fileno() for _, file in files]
        # The parents of a moved log may be on another volume.
        is_one_volume = volume_sync.are_on_one_volume(descriptors) and not any(job.parents for job in jobs)
        if volume_sync.HAS_SEPARATE_CACHE_FLUSH and is_one_volume:
            _, any_file = files[0]
            _run_with_one_cache_flush(for_each, jobs, any_file)
            return
        for_each(volume_sync.start_write_back, descriptors)
    for_each(_sync_file, files)
    for_each(_finish_job, jobs)


def _run_with_one_cache_flush(for_each: ForEach, jobs: Sequence[FlushJob], any_file: File) -> None:
    for_each(_write_to_disk_cache, jobs)
    cache_flush = jobs[0]
    cache_flush.sync(any_file)
    for job in jobs:
        job.error = job.error or cache_flush.error
        job.done = job.error is None


def _write_to_disk_cache(job: FlushJob) -> None:
    try:
        write_to_disk_cache([file.fileno() for _, file in job.handles], job.directories)
    except OSError as error:
        job.error = error


def _sync_file(job_and_file: tuple[FlushJob, File]) -> None:
    job, file = job_and_file
    job.sync(file)


def _finish_job(job: FlushJob) -> None:
    with suppress(OSError):
        job.finish()
