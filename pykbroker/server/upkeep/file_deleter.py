"""The removal of segment files that have left their logs.

They keep the suffix .deleted for file.delete.delay.ms, unless their disk is full or has a size limit. If their log is
abandoned first, they go with its directory, or when it is opened again.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.log.fencing import LogFiles

logger = get_logger(__name__)

ObsoleteFiles = tuple[LogFiles, Sequence[str]]
"""The paths of one log's obsolete files."""


class FileDeleter:
    def __init__(self, threads: Threads) -> None:
        self._threads = threads
        self._waiting: dict[object, ObsoleteFiles] = {}

    async def delete_later(self, files: LogFiles, paths: Sequence[str], delay_ms: int) -> None:
        """Delete the files of one log after `delay_ms`."""
        key = object()
        self._waiting[key] = files, paths
        await trio.sleep(delay_ms / 1000)
        if self._waiting.pop(key, None) is not None:
            await self.delete(files, paths)

    async def delete_waiting(self, log_dir: str) -> None:
        """End the delay of the files in a log directory."""
        keys = [
            key for key, (_, paths) in self._waiting.items() if paths and paths[0].startswith(f"{log_dir}/")
        ]
        await self.delete_all([self._waiting.pop(key) for key in keys])

    async def delete(self, files: LogFiles, paths: Sequence[str]) -> None:
        if paths:
            await self.delete_all([(files, paths)])

    async def delete_all(self, obsolete: Sequence[ObsoleteFiles]) -> None:
        """Delete the files of several logs in one job, because a busy event loop is slow to start the next."""
        if obsolete:
            for error in await self._threads.run(_remove, obsolete):
                logger.error("Failed to remove deleted segments from disk: %s", error)


def _remove(obsolete: Sequence[ObsoleteFiles]) -> list[OSError]:
    errors = []
    for files, paths in obsolete:
        try:
            for path in paths:
                files.unlink(path)
        except OSError as error:
            if not files.is_revoked:
                errors.append(error)
    return errors
