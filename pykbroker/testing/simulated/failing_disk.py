"""Injects disk faults in front of any `Files` implementation.

`DiskFaults` holds the active faults, which apply to all open files. A `FailingFiles` belongs to one run of a broker.
After that broker was killed, none of its writes reach the disk.

Only the log directories are affected. A broker that cannot write its metadata stops, like a Kafka broker without a
controller; killing the broker covers that case.
"""

from __future__ import annotations

import errno
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeVar, TypeVarTuple

import trio

from pykbroker.base.machine.files import Buffer, File, FileLock, Files
from pykbroker.base.machine.threads import OnDone, ReadinessPoller, Worker
from pykbroker.log.directories.log_dir import LOCK
from pykbroker.testing.simulated.disk import MemoryDisk, failure
from pykbroker.testing.simulated.threads import InlineThreads

POLL_INTERVAL_S = 0.02

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


class DiskFaults:
    """The active faults of a disk.

    Attributes:
        is_full: Writes fail with ENOSPC.
        fsync_fails: fsync fails with EIO.
        is_unreadable: Reads fail with EIO.
        delay_s: The latency that is added to flushes and other blocking work.
        hits: How many operations each of these faults has affected, by attribute name.
    """

    def __init__(self) -> None:
        self.hits: Counter[str] = Counter()
        self.is_full = False
        self.fsync_fails = False
        self.is_unreadable = False
        self.delay_s = 0.0


class SlowThreads(InlineThreads):
    """Runs blocking work inline, after the injected disk latency. Only the flushes of a real disk get threads."""

    def __init__(self, faults: DiskFaults, has_real_disk: bool = False) -> None:
        super().__init__()
        self._faults = faults
        self._has_real_disk = has_real_disk

    def worker(self, poller: ReadinessPoller, max_threads: int = 1) -> Worker | None:
        return SlowWorker(self._faults, poller, max_threads) if self._has_real_disk else None

    async def run(
        self,
        work: Callable[[*Arguments], T],
        *arguments: *Arguments,
        limiter: trio.CapacityLimiter | None = None,
    ) -> T:
        if self._faults.delay_s > 0:
            self._faults.hits["delay_s"] += 1
        until = trio.current_time() + self._faults.delay_s
        while self._faults.delay_s and trio.current_time() < until:  # noqa: ASYNC110 - another thread ends it
            await trio.sleep(POLL_INTERVAL_S)
        return await super().run(work, *arguments, limiter=limiter)


class SlowWorker(Worker):
    """Runs each job after the injected disk latency, unless the broker is stopping."""

    def __init__(self, faults: DiskFaults, poller: ReadinessPoller, max_threads: int) -> None:
        super().__init__(poller, max_threads)
        self._faults = faults
        self._closing = threading.Event()

    def start(self, work: Callable[[], None], done: OnDone) -> None:
        if self._faults.delay_s > 0:
            self._faults.hits["delay_s"] += 1
        super().start(partial(self._run_late, work), done)

    def _run_late(self, work: Callable[[], None]) -> None:
        waited_s = 0.0
        while waited_s < self._faults.delay_s and not self._closing.wait(POLL_INTERVAL_S):
            waited_s += POLL_INTERVAL_S
        work()

    def close(self) -> None:
        self._closing.set()
        super().close()


class FailingFiles:
    """The `Files` of one run of a broker. Faults apply under `log_dirs`, and writes are discarded after `kill`."""

    def __init__(self, files: Files, faults: DiskFaults, log_dirs: Sequence[str]) -> None:
        self._files = files
        self._faults = faults
        self._log_dirs = tuple(log_dirs)
        self._death = threading.Event()  # shared with the `private` view
        self.read = files.read
        self.listdir = files.listdir
        self.size = files.size
        self.modified_ms = files.modified_ms
        self.exists = files.exists
        self.is_link_or_mount = files.is_link_or_mount
        self.identity = files.identity
        self.fingerprint = files.fingerprint

    @property
    def is_dead(self) -> bool:
        return self._death.is_set()

    def kill(self) -> None:
        """Discard all further writes."""
        self._death.set()

    def private(self) -> FailingFiles:
        view = FailingFiles(self._files.private(), self._faults, self._log_dirs)
        view._death = self._death
        return view

    def space(self, path: str) -> tuple[int, int]:
        total, usable = self._files.space(path)
        if self._faults.is_full and path.startswith(self._log_dirs):
            usable = 0
            # The broker measures this file only for a write, which it then rejects.
            if path.endswith(f"/{LOCK}"):
                self._faults.hits["is_full"] += 1
        return total, usable

    def check_write(self, path: str) -> bool:
        """Return whether a write should reach the disk, or raise the injected error."""
        if self._faults.is_full and path.startswith(self._log_dirs):
            self._faults.hits["is_full"] += 1
            raise failure(errno.ENOSPC)
        return not self.is_dead

    def is_unreadable(self, path: str) -> bool:
        return self._faults.is_unreadable and path.startswith(self._log_dirs)

    def check_read(self, path: str) -> None:
        if self.is_unreadable(path):
            self._faults.hits["is_unreadable"] += 1
            raise failure(errno.EIO)

    def check_sync(self, path: str) -> bool:
        """Return whether a sync should reach the disk, or raise the injected error."""
        if self._faults.fsync_fails and path.startswith(self._log_dirs):
            self._faults.hits["fsync_fails"] += 1
            raise failure(errno.EIO)
        return not self.is_dead

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File:
        if not self._files.exists(path):
            if self.is_dead:  # The killed broker believes that it has created the file.
                return MemoryDisk.from_contents({path: b""}).open(path)
            self.check_write(path)
        return FailingFile(self, path, self._files.open(path, create=create, write=write))

    def set_modified_ms(self, path: str, modified_ms: int) -> None:
        if not self.is_dead:
            self._files.set_modified_ms(path, modified_ms)

    def mkdir(self, path: str) -> bool:
        return self.check_write(path) and self._files.mkdir(path)

    def rename(self, old: str, new: str) -> None:
        if not self.is_dead:
            self._files.rename(old, new)

    def unlink(self, path: str) -> None:
        if not self.is_dead:
            self._files.unlink(path)

    def rmdir(self, path: str) -> None:
        if not self.is_dead:
            self._files.rmdir(path)

    def sync_directory(self, path: str) -> None:
        if self.check_sync(path):
            self._files.sync_directory(path)

    def atomic_write(self, path: str, data: bytes, *, durable: bool = True) -> None:
        if self.check_write(path):
            self._files.atomic_write(path, data, durable=durable)

    def lock(self, path: str) -> FileLock | None:
        return self._files.lock(path)


class FailingFile:
    """An open file of `FailingFiles`."""

    __slots__ = ("_file", "_files", "_path", "close", "size")

    def __init__(self, files: FailingFiles, path: str, file: File) -> None:
        self._files = files
        self._path = path
        self._file = file
        self.size = file.size
        self.close = file.close

    def fileno(self) -> int:
        """Return -1 while reads must fail, because sendfile would bypass the fault."""
        return -1 if self._files.is_unreadable(self._path) else self._file.fileno()

    def pread(self, length: int, position: int) -> bytes:
        self._files.check_read(self._path)
        return self._file.pread(length, position)

    def pwritev(self, buffers: Sequence[Buffer], size: int, position: int) -> None:
        try:
            is_written = self._files.check_write(self._path)
        except OSError:  # A disk that fills up accepts part of the write.
            beginning = memoryview(buffers[0])[: size // 2]
            self._file.pwritev([beginning], len(beginning), position)
            raise
        if is_written:
            self._file.pwritev(buffers, size, position)

    def truncate(self, size: int) -> None:
        if not self._files.is_dead:
            self._file.truncate(size)

    def preallocate(self, size: int) -> None:
        if not self._files.is_dead:
            self._file.preallocate(size)

    def reserve(self, size: int) -> None:
        if self._files.check_write(self._path):
            self._file.reserve(size)

    def fsync(self) -> None:
        if self._files.check_sync(self._path):
            self._file.fsync()

    def rewrite(self, positions: range, on_progress: Callable[[], None] = lambda: None) -> None:
        self._files.check_read(self._path)
        if not self._files.is_dead:
            self._file.rewrite(positions, on_progress)
