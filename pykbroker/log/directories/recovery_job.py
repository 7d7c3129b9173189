"""The opening of a log that exists on disk, as a job that can run in a worker thread.

Every existing log is opened this way. On the event loop, a job may only load a log that was closed cleanly. In a worker
thread it also recovers the log, with a file pool of its own, and the open log is then handed to the event loop. That
needs no write, so it works on a full disk.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import StartError
from pykbroker.log.directories.log_dir import LogDir, log_path
from pykbroker.log.log import CHECKPOINT_SNAPSHOT_BYTES, Log
from pykbroker.log.segments.file_pool import FilePool

MAX_OPEN_FILES = 16


class StoredLog(NamedTuple):
    """A log directory that contains a log, and its checkpointed offsets. `LogLoader.load` describes them."""

    directory: LogDir
    recovery_point: int | None
    log_start_offset: int


class RecoveryJob:
    """Opens the log of `key`, and its duplicates if it has any.

    Attributes:
        logs: The open logs, in the order of `stored`, after the job has succeeded.
        error: Why it has failed. If neither is set, it was aborted.
        scanned: The bytes that recovery has read so far.
        deletion: Set if the log was deleted meanwhile: the random bytes for its new name. This aborts the job.
    """

    def __init__(
        self,
        files: Files,
        key: TopicPartition,
        stored: Sequence[StoredLog],
        settings: TopicSettings,
        now_ms: int,
    ) -> None:
        self._files = files
        self.key = key
        self.stored = stored
        self._settings = settings
        self._now_ms = now_ms
        self.logs: list[Log] = []
        self.error: OSError | None = None
        self.scanned = 0
        self.deletion: bytes | None = None

    def load(self, pool: FilePool) -> None:
        """Open the logs on the event loop, or raise OSError. That is `RecoveryNeeded` if `run` has to be used."""
        self._open(pool, None)

    def run(self, pause: Callable[[], None] = lambda: None) -> None:
        """Open and recover the logs in a worker thread. `pause` is called periodically, and may raise to abort the job."""

        def pace(count: int) -> None:
            self.scanned += count
            if self.deletion is not None:
                raise OSError(errno.ESTALE, "the log was deleted")
            pause()

        pool = FilePool(self._files, MAX_OPEN_FILES)
        try:
            pace(0)
            self._open(pool, pace)
            # After a flush, an interrupted startup does not repeat the scan.
            is_long_scan = self.scanned >= CHECKPOINT_SNAPSHOT_BYTES
            for log in self.logs:
                if is_long_scan or log.unflushed_truncation.is_set:
                    with suppress(OSError):  # The log records a failed fsync.
                        log.flush()
                        log.prepare_checkpoint()
                        log.flush()
        except OSError as error:
            self.error = error
        finally:
            pool.close()

    def _open(self, pool: FilePool, pace: Callable[[int], None] | None) -> None:
        logs: list[Log] = []
        try:
            for stored in self.stored:
                logs.append(self._open_one(stored, pool, pace))
        except BaseException:
            for log in logs:
                log.abandon()
            raise
        self.logs = logs

    def _open_one(self, stored: StoredLog, pool: FilePool, pace: Callable[[int], None] | None) -> Log:
        path = log_path(stored.directory, self.key)
        # `Log.open` would create an empty log in place of the missing one.
        if stored.directory.is_missing or not self._files.exists(path):
            raise OSError(errno.ENOENT, "the log was deleted, moved or unmounted", path)
        stored.directory.journals.prepare_to_open(
            path, may_block=pace is not None, had_clean_shutdown=stored.directory.clean
        )
        try:
            return Log.open(
                self._files,
                path,
                *self.key,
                self._settings,
                self._now_ms,
                pool=pool,
                recovery_point=stored.recovery_point,
                log_start_offset=stored.log_start_offset,
                start_at_shutdown=stored.directory.starts_at_shutdown.get(self.key),
                pace=pace,
            )
        except OSError:
            raise
        except StartError as error:
            raise OSError(errno.EINVAL, str(error), path) from None
        except Exception as error:  # an unforeseen kind of corruption
            raise OSError(errno.EIO, f"{type(error).__name__}: {error}", path) from error
