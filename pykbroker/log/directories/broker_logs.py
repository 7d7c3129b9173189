"""The logs of a broker: opening, creating, deleting and setting them aside. Kafka counterpart: LogManager.

A log is in one of four states:

- Deferred: it is on disk but not open yet. A clean startup opens no logs, because most of ten thousand may never be used.
- Recovering: it is still deferred, and a job for a worker thread is queued or running (recovery_job.py). Nothing else
  touches its files meanwhile.
- Open.
- Offline: it could not be opened, or has failed. This never affects other logs. Its files and checkpoint entries stay
  as they are, and `create` tries again.

Deleting a log renames its directory, which `purge` or the next startup then removes. A log that may hold the only copy
of some records is set aside instead, under a name that startup ignores (log_names.py).
"""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress

from pykbroker.base.machine.files import Files, move_directory
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.checkpoints import (
    PARTITION_METADATA,
    is_partition_metadata_copied,
    matches_topic_id,
    read_topic_id,
)
from pykbroker.log.directories.log_dir import LOCK, LogDir, log_path
from pykbroker.log.directories.log_names import DELETE, STRAY, marked_path, parse_log_name
from pykbroker.log.directories.move_copy import LogMove
from pykbroker.log.directories.recovery_job import RecoveryJob, StoredLog
from pykbroker.log.flushing.journal_link import VOID_MARKER
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.segment import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, offset_name
from pykbroker.log.state.epochs import EPOCH_FILE

logger = get_logger("pykbroker.log.broker_logs")  # Operators set its level by this name.

FIRST_SEGMENT = offset_name(0) + LOG_SUFFIX
MAX_PREFERRED_DIRS = 10_000
EMPTY_LOG_FILES = {  # the files of a log that was never written to
    FIRST_SEGMENT,
    offset_name(0) + INDEX_SUFFIX,
    offset_name(0) + TIME_INDEX_SUFFIX,
    PARTITION_METADATA,
    EPOCH_FILE,
    VOID_MARKER.name,
}


class BrokerLogs:
    """The logs in all log directories.

    Attributes:
        deferred: For each log that is not open yet, the log directories that contain one with its name.
        recovering: The job of each recovering log.
        queued: Those jobs that have not started. The caller runs each, and passes it to `end_recovery`.
        offline: The error for each log that could not be opened.
        suspect: Logs that may lack records, because they are shorter than a checkpoint says or were copied by hand.
        shortened: Those that were shorter than a checkpoint when they were last opened.
        protected_ends: The `Log.protected_end` of logs that are not open yet.
        moves: The log directory moves in progress.
        held_copies: The directory and the path of each future log whose source is missing (move_switch.py).
        pending_deletion: The paths that `purge` will remove.
        cordoned: The paths of the log directories that accept no new logs.
    """

    def __init__(self, files: Files, pool: FilePool, dirs: list[LogDir]) -> None:
        self.files = files
        self.pool = pool
        self.dirs = dirs
        self.logs: dict[TopicPartition, Log] = {}
        self.deferred: dict[TopicPartition, list[LogDir]] = {}
        self.recovering: dict[TopicPartition, RecoveryJob] = {}
        self.queued: deque[RecoveryJob] = deque()
        self.offline: dict[TopicPartition, OSError] = {}
        self.suspect: set[TopicPartition] = set()
        self.shortened: set[TopicPartition] = set()
        self._copies: list[TopicPartition] | None = []  # The copies to adopt, or None after `adopt_copies`.
        self.protected_ends: dict[TopicPartition, int] = {}
        self.moves: dict[TopicPartition, LogMove] = {}
        self.held_copies: dict[TopicPartition, tuple[LogDir, str]] = {}
        self._preferred: dict[TopicPartition, LogDir] = {}
        self.pending_deletion: list[str] = []
        self.cordoned: frozenset[str] = frozenset()

    # Opening and creating

    def get(self, topic: str, partition: int) -> Log | None:
        return self.logs.get((topic, partition))

    def protect(self, key: TopicPartition, end_offset: int) -> None:
        """Set a log's `protected_end`, now or when it is opened."""
        if key in self.logs:
            self.logs[key].protected_end = end_offset
        else:
            self.protected_ends[key] = end_offset

    def is_new(self, key: TopicPartition) -> bool:
        """Return whether the log is open and was never written to."""
        log = self.logs.get(key)
        return log is not None and log.log_end_offset == 0

    def can_stay_deferred(self, key: TopicPartition) -> bool:
        """Return whether a log is deferred, and a broker that shut down cleanly has checkpointed it."""
        return key in self.deferred and all(
            each.clean and key in each.checkpoints.recovery_points.offsets for each in self.deferred[key]
        )

    def open_deferred(self, key: TopicPartition, settings: TopicSettings, now_ms: int) -> Log:
        """Open a deferred log that needs no recovery.

        Raises:
            RecoveryNeeded: The log is recovering. After an unclean shutdown, that is so without a look at its files.
            OSError: The log is offline.
        """
        if key not in self.recovering:
            job = RecoveryJob(
                self.files, key, [self._stored(key, each) for each in self.deferred[key]], settings, now_ms
            )
            if self.can_stay_deferred(key):
                try:
                    job.load(self.pool)
                    return self._take_logs(job)
                except RecoveryNeeded:
                    pass
                except OSError as error:
                    self._set_offline(key, error)
                    raise
            self.recovering[key] = job
            self.queued.append(job)
        raise RecoveryNeeded(log_path(self.recovering[key].stored[0].directory, key))

    @staticmethod
    def _stored(key: TopicPartition, directory: LogDir) -> StoredLog:
        directory.journals.retry_checkpoint(log_path(directory, key))
        checkpoints = directory.checkpoints
        recovery_point = checkpoints.recovery_points.offsets.get(key, 0)
        return StoredLog(
            directory,
            recovery_point=recovery_point if recovery_point > 0 else None,
            log_start_offset=checkpoints.log_starts.offsets.get(key, 0),
        )

    def end_recovery(self, job: RecoveryJob) -> None:
        """Apply a job's result. The log is then open, offline or deleted, or still deferred if the job was aborted."""
        del self.recovering[job.key]
        try:
            if job.deletion is not None:
                self.delete(*job.key, job.deletion)
            elif job.error is not None:
                raise job.error
            elif job.logs:
                for log in job.logs:
                    log.relocate(self.pool, log.path)
                self._take_logs(job)
        except OSError as error:
            self._set_offline(job.key, error)

    def _set_offline(self, key: TopicPartition, error: OSError) -> None:
        self.deferred.pop(key, None)
        self.offline[key] = error

    def _take_logs(self, job: RecoveryJob) -> Log:
        """Use the log with the latest leader epoch and end offset among those of a job, and set the others aside.

        Duplicates come from a power failure at the end of a log directory move, or from a manual copy.
        """
        found = sorted(
            zip(job.logs, job.stored, strict=True),
            key=lambda each: (each[0].epochs.latest, each[0].log_end_offset),
        )
        latest, stored = found.pop()
        try:
            for log, _ in found:
                self._set_aside_duplicate(log, latest)
            self._register(latest, stored.directory)
        except OSError:
            for log in job.logs:
                log.abandon()
            raise
        return latest

    def _register(self, log: Log, directory: LogDir) -> None:
        key = (log.topic, log.partition)
        path = log.path
        points = directory.checkpoints.recovery_points.offsets
        # Every truncation also caps these checkpoints (offset_checkpoints.py), so a shorter log has lost records.
        checkpointed = max(points.get(key, 0), directory.checkpoints.high_watermarks.offsets.get(key, 0))
        self.shortened.discard(key)
        if log.log_end_offset < checkpointed:
            self.suspect.add(key)
            self.shortened.add(key)
        if is_partition_metadata_copied(self.files, path):
            # The run number has already shown whether a copy of the whole directory is outdated.
            if directory.is_original:
                self.suspect.add(key)
            if directory.is_original and self._copies is not None:
                self._copies.append(key)
            else:
                _adopt(log)
        log.cleaned_upto = directory.checkpoints.cleaned_upto.offsets.get(key, 0)
        directory.logs[key] = self.logs[key] = log
        del self.deferred[key]
        directory.journals.forget_replay(path)
        directory.starts_at_shutdown.pop(key, None)

    def adopt_copies(self) -> Iterator[None]:
        """Make the copied logs count as originals in later runs, and yield after each.

        A new log incarnation must be durable first, because only that then shows that they may lack records.
        """
        copies = self._copies or []
        self._copies = None
        for key in copies:
            if key in self.logs:
                _adopt(self.logs[key])
            yield

    def _set_aside_duplicate(self, log: Log, latest: Log) -> None:
        log.abandon()
        stray_path = self._stray_path(log.path, latest.topic_id or bytes(16))
        try:
            move_directory(self.files, log.path, stray_path)
        except OSError as error:  # its disk rejects writes, but the other one may still work
            logger.error(
                "Ignoring duplicate log %s, which cannot be set aside (%s): %s is more up to date",
                log.path,
                error.strerror,
                latest.path,
            )
            return
        logger.warning(
            "Set duplicate log %s aside as %s: %s is more up to date. Remove it if it is not needed",
            log.path,
            stray_path,
            latest.path,
        )

    def create(
        self, topic: str, partition: int, topic_id: bytes | None, settings: TopicSettings, now_ms: int
    ) -> Log:
        """Create a log in the directory that has the fewest logs, or reopen it as `open_deferred` does if it exists."""
        key = topic, partition
        if key in self.recovering:
            return self.open_deferred(key, settings, now_ms)
        if key in self.offline:
            locations = self._locations(key)
            if locations:
                del self.offline[key]
                self.deferred[key] = locations
                return self.open_deferred(key, settings, now_ms)
            if not all(map(self.is_present, self.dirs)):
                raise self.offline[key]  # the log may be in a directory that will return
            del self.offline[key]  # the log was removed by hand
        self.deferred.pop(key, None)
        for directory in self._locations(key):
            self._set_aside_earlier_topic(log_path(directory, key), topic_id)
        locations = self._locations(key)
        preferred = self._preferred.pop(key, None)
        if not all(self.is_empty_log(log_path(directory, key)) for directory in locations):
            self.cap_checkpoints(key, 0)  # The entries may belong to another log than this one.
            self.deferred[key] = locations
            return self.open_deferred(key, settings, now_ms)
        candidates = locations[:1] or self._dirs_for_new_log(key, preferred)
        for directory in self.dirs:
            # One full disk need not fail the creation, because an entry of 0 loses nothing.
            with suppress(OSError):
                directory.checkpoints.recovery_points.forget(key, self._is_gone)
        self.cap_checkpoints(key, 0)  # any checkpoint entries belong to an earlier log
        for directory in candidates[:-1]:
            try:
                return self._create_in(directory, key, topic_id, settings, now_ms)
            except OSError as error:  # one bad disk need not fail the creation
                logger.warning(
                    "Failed to create the log for %s-%d, trying another log directory: %s", *key, error
                )
                with suppress(OSError):
                    self._remove_tree(log_path(directory, key))
        return self._create_in(candidates[-1], key, topic_id, settings, now_ms)

    def _create_in(
        self,
        directory: LogDir,
        key: TopicPartition,
        topic_id: bytes | None,
        settings: TopicSettings,
        now_ms: int,
    ) -> Log:
        log = Log.open(self.files, log_path(directory, key), *key, settings, now_ms, pool=self.pool)
        if topic_id is not None:
            log.set_topic_id(topic_id)
        directory.journals.disown_entries(log)
        directory.logs[key] = self.logs[key] = log
        return log

    def _dirs_for_new_log(self, key: TopicPartition, preferred: LogDir | None) -> list[LogDir]:
        """Return the log directories that can take a new log, the best one first. Raise OSError if there is none."""
        available = [each for each in self.dirs if self.is_present(each)]
        if not available:
            raise OSError(errno.ENOENT, f"{self.dirs[0].path} was moved or unmounted", self.dirs[0].path)
        available = [
            each for each in available if not each.ignores_case or not self.files.exists(log_path(each, key))
        ]
        if not available:
            reason = "the directory contains the log of a topic whose name differs only in case"
            raise OSError(errno.EEXIST, reason, log_path(self.dirs[0], key))
        # If all are cordoned, the replica was assigned before the controller knew that, and still needs a directory.
        chosen = [each for each in available if each.path not in self.cordoned] or available
        return sorted(chosen, key=lambda directory: (directory is not preferred, len(directory.logs)))

    def is_present(self, directory: LogDir) -> bool:
        """Return False if the directory was moved or unmounted. On its return, it would hide logs created at its path."""
        return not directory.is_missing and self.files.exists(f"{directory.path}/{LOCK}")

    def set_preferred_dir(self, key: TopicPartition, directory: LogDir) -> None:
        """Record the directory for a log that does not exist yet. Beyond the limit, the oldest preference is dropped."""
        if parse_log_name("{}-{}".format(*key)):
            self._preferred.pop(key, None)
            self._preferred[key] = directory
            if len(self._preferred) > MAX_PREFERRED_DIRS:
                del self._preferred[next(iter(self._preferred))]

    def _locations(self, key: TopicPartition) -> list[LogDir]:
        return [
            directory
            for directory in self.dirs
            if self.files.exists(path := log_path(directory, key))
            and (not directory.ignores_case or self._has_exact_name(path))
        ]

    def _has_exact_name(self, path: str) -> bool:
        """Return whether the directory's name matches in case too, so that `Events-0` is not taken for `events-0`."""
        parent, name = path.rsplit("/", 1)
        return any(name == each for each, _ in self.files.listdir(parent))

    @property
    def ignore_case(self) -> bool:
        """Whether a log directory is case-insensitive, so that topic names must differ in more than case."""
        return any(directory.ignores_case for directory in self.dirs)

    def close_failed(self, key: TopicPartition, error: OSError) -> None:
        """Close a log and mark it offline, so that `create` recovers it."""
        self._forget(key)
        self.offline[key] = error

    def _set_aside_earlier_topic(self, path: str, topic_id: bytes | None) -> None:
        """Set aside the leftover log of a deleted topic with this name, so that the new topic starts empty."""
        stored_id = read_topic_id(self.files, path)
        if topic_id is not None and stored_id is not None and not matches_topic_id(stored_id, topic_id):
            stray_path = self._stray_path(path, stored_id)
            move_directory(self.files, path, stray_path)
            logger.warning(
                "Set log %s aside as %s: it belongs to an earlier topic with the same name. Remove it if it is not needed",
                path,
                stray_path,
            )

    def _stray_path(self, path: str, topic_id: bytes) -> str:
        """Return an unused -stray path for a log. It contains the topic ID, incremented until the name is free."""
        number = int.from_bytes(topic_id)
        while self.files.exists(stray_path := marked_path(path, number.to_bytes(16), STRAY)):
            number = (number + 1) % 2**128
        return stray_path

    # Deleting and setting aside

    def schedule_deletion(self, path: str, unique: bytes) -> None:
        """Rename a log's directory to -delete, so that `purge` or the next startup removes it."""
        deleted_path = marked_path(path, unique, DELETE)
        try:
            self.files.rename(path, deleted_path)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            self._remove_tree(path)  # `move_directory` would first copy the files that are to be deleted
        else:
            self.pending_deletion.append(deleted_path)

    def delete(self, topic: str, partition: int, unique: bytes) -> None:
        """Close a log and schedule its deletion. `unique` are 16 random bytes for the directory's new name."""
        if (job := self.recovering.get((topic, partition))) is not None:
            job.deletion = unique
            return
        for path in self._forget((topic, partition)):
            self.schedule_deletion(path, unique)

    def set_aside(self, topic: str, partition: int, unique: bytes) -> list[tuple[str, str]]:
        """Close a log and rename it to -stray, using the random bytes `unique`. Return the (old, new) paths."""
        moves = [(path, marked_path(path, unique, STRAY)) for path in self._forget((topic, partition))]
        for path, stray_path in moves:
            move_directory(self.files, path, stray_path)
            for directory in self.dirs:
                directory.journals.on_set_aside(path, stray_path)
        return moves

    def is_unused(self, key: TopicPartition) -> bool:
        """Return whether a log that is not open was never written to. An unreadable log counts as used."""
        return all(self.is_empty_log(log_path(directory, key)) for directory in self._locations(key))

    def is_empty_log(self, path: str) -> bool:
        """Return whether `path`, whatever its name, is the directory of a log that was never written to."""
        try:
            names = {name.removesuffix(".tmp") for name, _ in self.files.listdir(path)}
            if not names <= EMPTY_LOG_FILES:
                return False
            return FIRST_SEGMENT not in names or self.files.size(f"{path}/{FIRST_SEGMENT}") == 0
        except OSError:
            return False

    def topic_id(self, key: TopicPartition) -> bytes | None:
        """Return the topic ID of a deferred log, or None if its partition.metadata is missing or corrupt."""
        locations = self._locations(key)
        return read_topic_id(self.files, log_path(locations[0], key)) if locations else None

    def _forget(self, key: TopicPartition) -> list[str]:
        """Stop tracking a log and close it. Return its path, or several if it has duplicates."""
        self.deferred.pop(key, None)
        self.offline.pop(key, None)
        for directory in self.dirs:
            directory.starts_at_shutdown.pop(key, None)
            directory.journals.forget_replay(log_path(directory, key))
        log = self.logs.pop(key, None)
        if log is None:
            return [log_path(directory, key) for directory in self._locations(key)]
        log.abandon()
        for directory in self.dirs:
            directory.logs.pop(key, None)
        return [log.path]

    @property
    def has_deleted(self) -> bool:
        """Whether `purge` has anything to remove."""
        return bool(self.pending_deletion)

    def purge(self, between: Callable[[], None] = lambda: None) -> int:
        """Remove the directories of deleted logs, and return their number. This may run in a worker thread.

        `between` is called before each directory, and may raise to abort. The next startup then removes the rest.

        Raises:
            OSError: The first error, after all other directories were removed. The next call retries the failed ones.
        """
        count = 0
        failed: list[tuple[str, OSError]] = []
        while self.pending_deletion:
            between()
            path = self.pending_deletion.pop()
            try:
                self._remove_tree(path)
                count += 1
            except OSError as error:
                if self.files.exists(path):  # otherwise it was removed by hand
                    failed.append((path, error))
        self.pending_deletion += [path for path, _ in failed]
        if failed:
            raise failed[0][1]
        return count

    def _remove_tree(self, path: str) -> None:
        # In sorted order, partition.metadata goes last, so a partly removed log still names its topic.
        for name, is_directory in sorted(self.files.listdir(path)):
            if is_directory:
                self._remove_tree(f"{path}/{name}")
            else:
                self.files.unlink(f"{path}/{name}")
        self.files.rmdir(path)

    # Checkpoint entries

    def checkpoint_truncation(self, log: Log) -> None:
        """Cap the log's checkpoints at its new end offset. Call this after every truncation, before the next append.

        Raises:
            OSError: The log then rejects appends until it is reopened, because recovery would trust unflushed records.
        """
        with log.truncating():
            self.cap_checkpoints((log.topic, log.partition), log.log_end_offset)

    def cap_checkpoints(self, key: TopicPartition, max_offset: int, keeps_log_start: bool = False) -> None:
        """Lower the log's entries in all checkpoints to at most `max_offset`."""

        def is_gone(other: TopicPartition) -> bool:
            return other[0] == key[0] and self._is_gone(other)

        for directory in self.dirs:
            for file in directory.checkpoints:
                if not (keeps_log_start and file is directory.checkpoints.log_starts):
                    file.cap(key, max_offset, is_gone)

    def _is_gone(self, key: TopicPartition) -> bool:
        """Return whether the partition has no log, so that the next periodic checkpoint drops its entries."""
        return key not in self.logs and key not in self.deferred and key not in self.offline

    def high_watermark(self, key: TopicPartition) -> int:
        """Return the checkpointed high watermark, or 0 if there is none."""
        return max(directory.checkpoints.high_watermarks.offsets.get(key, 0) for directory in self.dirs)


def _adopt(log: Log) -> None:
    """Write a copied log's partition.metadata again, which records the file's new identity."""
    with suppress(OSError):  # The next run then finds a copy again.
        if log.topic_id is not None:
            log.set_topic_id(log.topic_id)
