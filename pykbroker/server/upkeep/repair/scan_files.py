"""The view of the disk through which the scan reads segments. It bypasses the page cache, which can hide damage."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import cast

from pykbroker.base.machine.files import File
from pykbroker.base.machine.uncached_reads import read_uncached
from pykbroker.base.machine.world import World
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.fencing import LogFiles

BUSY_FILE_MS = 60_000
BAD_BLOCK_READS = 8
REREAD_PAUSE_S = 0.5


class BadBlockError(OSError):
    """One read keeps failing with EIO, while the rest of its disk can be read."""


class ScanFiles(LogFiles):
    """`Files` whose reads can raise BadBlockError. `active_path` is the active segment of the current log."""

    def __init__(self, world: World) -> None:
        super().__init__(world.files)
        self._world = world
        self.active_path = ""

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File:
        # An uncached read locks the file, so an append on the event loop would wait for the disk.
        is_busy = (
            path == self.active_path and self._world.clock.now_ms() - self.modified_ms(path) < BUSY_FILE_MS
        )
        return cast(File, ScannedSegment(self._world, path, uses_cache=is_busy))

    def read(self, path: str) -> bytes:
        return _read_with_retries(self._world, path, partial(self._files.read, path))


class ScannedSegment:
    """A read-only file that is closed between reads, so that its deletion frees the space."""

    def __init__(self, world: World, path: str, uses_cache: bool) -> None:
        self._world = world
        self._files = world.files
        self._path = path
        self._uses_cache = uses_cache
        self._identity = world.files.identity(path)

    def size(self) -> int:
        return self._files.size(self._path)

    def pread(self, length: int, position: int) -> bytes:
        """Read, or raise FileNotFoundError if the segment was deleted or replaced."""
        data = _read_with_retries(self._world, self._path, partial(self._read_once, length, position))
        if self._files.identity(self._path) != self._identity:
            raise FileNotFoundError(errno.ENOENT, "the segment was replaced", self._path)
        return data

    def _read_once(self, length: int, position: int) -> bytes:
        if not self._uses_cache:
            return read_uncached(self._files, self._path, length, position)
        with closing(self._files.open(self._path, write=False)) as file:
            return file.pread(length, position)

    def close(self) -> None:
        """Do nothing, because no file is open."""


def _read_with_retries(world: World, path: str, read: Callable[[], bytes]) -> bytes:
    """Call `read` for a file of a log. A disk that fails as a whole or at random raises an ordinary OSError."""
    for _ in range(BAD_BLOCK_READS):
        try:
            return read()
        except OSError as error:
            log_dir = os.path.dirname(os.path.dirname(path))
            other_path = f"{log_dir}/{META_PROPERTIES}"
            if error.errno != errno.EIO or not world.files.exists(other_path):
                raise
        read_uncached(world.files, other_path, 1, 0)
        world.threads.pause(REREAD_PAUSE_S)
    raise BadBlockError(errno.EIO, os.strerror(errno.EIO), path)
