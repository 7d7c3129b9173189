"""The recovery of one large log at startup, as a job for a worker thread.

A deferred log is normally recovered on the event loop at first use, which is fine if there is little to scan. A large
scan would block the broker, so it runs before the broker accepts requests. The job opens, recovers, flushes and closes
the log, which leaves it as after a clean shutdown. Only the end offset is kept. It is checkpointed too, so that an
interrupted startup does not repeat the work.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.file_pool import FilePool
from pykbroker.log.log import Log
from pykbroker.log.recovery import first_unflushed
from pykbroker.log.segment import LOG_SUFFIX
from pykbroker.machine.files import Files
from pykbroker.partition_ids import TopicPartition

MIN_JOB_BYTES = 64 * 1024  # scanning this much takes up to 2 ms with small batches
MAX_OPEN_FILES = 16


@dataclass(slots=True)
class RecoveryJob:
    """The arguments for `Log.open`, with the number of bytes to scan (`size`) and the progress so far (`scanned`)."""

    files: Files
    key: TopicPartition
    path: str
    recovery_point: int
    log_start_offset: int
    clean: bool
    size: int
    scanned: int = 0

    def run(self, settings: TopicSettings, now_ms: int, pause: Callable[[], None]) -> int:
        """Recover the log and return its end offset. `pause` is called periodically, and may raise to abort the job."""

        def pace(count: int) -> None:
            self.scanned += count
            pause()

        pool = FilePool(self.files, MAX_OPEN_FILES)
        try:
            log = Log.open(
                self.files,
                self.path,
                *self.key,
                settings,
                now_ms,
                pool=pool,
                recovery_point=self.recovery_point,
                log_start_offset=self.log_start_offset,
                clean=self.clean,
                pace=pace,
            )
            log.close()
        finally:
            pool.close()
        self.scanned = self.size
        return log.log_end_offset


def bytes_to_scan(files: Files, path: str, recovery_point: int) -> int:
    """Return the number of bytes that recovery has to read for the log at `path`."""
    names = [name for name, _ in files.listdir(path) if name.endswith(LOG_SUFFIX)]
    names = sorted(name for name in names if name.removesuffix(LOG_SUFFIX).isdigit())
    first = first_unflushed([int(name.removesuffix(LOG_SUFFIX)) for name in names], recovery_point)
    return sum(files.size(f"{path}/{name}") for name in names[first:])
