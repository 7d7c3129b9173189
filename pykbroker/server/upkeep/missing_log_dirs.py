"""The detection of log directories that were deleted, moved or unmounted while the broker runs.

Writes to open files still succeed in that case, so producers would get acknowledgements for records that are gone after
the next restart. This task checks the paths every few seconds, and the logs of a missing directory reject appends. They
resume only if the same directory returns, not if another one appears at its path.

Kafka notices this as quickly, at its next high watermark checkpoint, but keeps the directory offline until a restart.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.log.directories.log_dir import LOCK, LogDir
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.upkeep.pauses import pause

logger = get_logger(__name__)

CHECK_INTERVAL_MS = 5_000


class MissingLogDirs:
    """Watches the log directories.

    Args:
        on_missing: Called with a directory's path at every check that finds it missing.
        on_restored: Called when a missing directory has returned.
    """

    def __init__(
        self,
        log_dirs: LogManager,
        threads: Threads,
        on_missing: Callable[[str], object],
        on_restored: Callable[[], object],
    ) -> None:
        self._log_dirs = log_dirs
        self._threads = threads
        self._on_missing = on_missing
        self._on_restored = on_restored
        self._missing: dict[str, OSError] = {}  # by path: the error with which its logs reject appends
        # The identities of each directory, by path. They are read now, because a long recovery may precede the first
        # check.
        self._identities: dict[str, set[str]] = {}
        for directory in log_dirs.dirs:
            with suppress(OSError):
                self._identities[directory.path] = identities_at(log_dirs.files, directory.path)

    async def run(self) -> None:
        """Run until cancelled."""
        files = self._log_dirs.files
        while True:
            for directory in self._log_dirs.dirs:
                path = directory.path
                try:
                    current = await self._threads.run(identities_at, files, path)
                except OSError:  # a write will detect a failing disk
                    continue
                if not current or self._identities.setdefault(path, current).isdisjoint(current):
                    self._take_offline(directory)
                elif path in self._missing:
                    self._restore(directory)
            await pause(CHECK_INTERVAL_MS)

    def _take_offline(self, directory: LogDir) -> None:
        """Make the directory's logs reject appends, including any that were opened since the last check."""
        error = self._missing.get(directory.path)
        if error is None:
            error = OSError(errno.ENOENT, "the log directory was deleted, moved or unmounted", directory.path)
            self._missing[directory.path] = error
            logger.error(
                "Log directory %s was deleted, moved or unmounted: its %d logs reject appends until it is back. If it was"
                " deleted, restart the broker",
                directory.path,
                len(directory.logs),
            )
        directory.is_missing = True
        for log in directory.logs.values():
            log.fail(error)
        self._on_missing(directory.path)

    def _restore(self, directory: LogDir) -> None:
        del self._missing[directory.path]
        logger.warning("Log directory %s is back: its logs accept appends again", directory.path)
        directory.is_missing = False
        for log in directory.logs.values():
            # A flush may have missed the directory before this task did. It has lost nothing, and is repeated.
            log.clear_failure(FileNotFoundError)
        self._on_restored()


def identities_at(files: Files, path: str) -> set[str]:
    """Return the identities of the directory and its lock file, if they exist. This may run in a worker thread.

    Either one is enough for a match, because some file systems renumber files, and an operator may remove the lock file.
    """
    identities: set[str] = set()
    with suppress(FileNotFoundError, NotADirectoryError):
        for each in (path, f"{path}/{LOCK}"):
            identities.add(files.identity(each))
    return identities
