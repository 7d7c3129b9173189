"""A broker's log directories from startup to shutdown. Kafka counterpart: LogManager.

    .lock                             locked with fcntl while a broker runs, as in Kafka
    meta.properties                   the broker and cluster that own the directory (version 0)
    .kafka_cleanshutdown              the last shutdown was clean; removed while a broker runs
    recovery-point-offset-checkpoint  the offset up to which each log is flushed
    log-start-offset-checkpoint       log start offsets that are above the base offset of the first segment
    replication-offset-checkpoint     high watermarks
    cleaner-offset-checkpoint         the offset up to which each log is compacted
    pykbroker.journal-<id>            records that may not be flushed in their segments yet (log/journal)
    pykbroker.reserve                 space that is set aside for freeing a full disk (server/upkeep/full_disks.py)
    pykbroker.run                     the last run that used the directory (pykbroker only; log_incarnation.py)
    pykbroker.new-markers             `verify-logs --mark` has marked a log (verification/marking.py)
    pykbroker.scan                    the position of the background scan (server/upkeep/repair/scan_progress.py)
    <topic>-<partition>/              a log; log_names.py lists the other subdirectories

The layout is that of Kafka 3.9 in ZooKeeper mode, and either broker can start from the other's files. The lifecycle is
`LogManager.open` (lock, read the owner, replay the journal), `identify` (check broker and cluster), `load`, and
finally `close`.

Invariants:

1. A directory that cannot be this broker's raises StartError before its data is changed. That is one of another cluster
   or broker, one in KRaft format, or a new one with unknown subdirectories. A replay only completes what the
   directory's owner has flushed.
2. Loading opens no logs (broker_logs.py), and a deferred or offline log keeps its checkpoint entries.
3. A directory gets the clean shutdown file only if none of its logs has stayed deferred since an unclean shutdown,
   and no journal is left.
4. The old checkpoints and the unclean shutdown are the evidence that logs may have lost records. So `record_loss` must
   succeed before a periodic checkpoint or the clean shutdown file is written. A truncation does not wait for it.
"""

from __future__ import annotations

import errno
import os
import os.path
from collections.abc import Container, Iterable, Iterator, Sequence

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.errors import ExitCode, StartError
from pykbroker.log.checkpoints import (
    CLEAN_SHUTDOWN,
    META_PROPERTIES,
    format_clean_shutdown,
    format_meta_properties,
    read_starts_at_shutdown,
)
from pykbroker.log.directories import log_incarnation
from pykbroker.log.directories.broker_logs import BrokerLogs
from pykbroker.log.directories.journals import for_each_in_turn
from pykbroker.log.directories.log_closing import close_logs
from pykbroker.log.directories.log_dir import (
    FailedLogDir,
    LogDir,
    check_owner,
    open_log_dir,
    read_meta_properties,
    start_errors,
)
from pykbroker.log.directories.log_names import DELETE, FUTURE, is_expected_subdirectory, parse_log_name
from pykbroker.log.directories.log_start_sync import LogStartSync
from pykbroker.log.directories.offset_checkpoints import CheckpointJob, OffsetCheckpointFile
from pykbroker.log.flushing.flush import ForEach, RunAll, run_sequentially
from pykbroker.log.log import Log
from pykbroker.log.segments.file_pool import FilePool

logger = get_logger("pykbroker.log.log_manager")  # Operators set its level by this name.


class LogManager(BrokerLogs):
    """All log directories and the logs in them."""

    def __init__(self, files: Files, pool: FilePool, dirs: list[LogDir]) -> None:
        """Use `LogManager.open` to create an instance."""
        super().__init__(files, pool, dirs)
        self.has_unrecorded_loss = False  # The log incarnation has ended, but a run file does not say so yet.
        self._loaded = False
        self.failed: Sequence[FailedLogDir] = ()  # directories that were unusable at startup
        self.replaced: Sequence[str] = ()  # the paths of the directories that the last run did not use

    # Startup

    @classmethod
    def open(
        cls,
        files: Files,
        paths: Iterable[str],
        max_open_files: int = 4096,
        tolerate_failed: bool = False,
        for_each: ForEach = for_each_in_turn,
    ) -> LogManager:
        """Create missing directories, lock all of them, read their owners and replay their journals, or raise StartError.

        Args:
            max_open_files: The process's limit on open files.
            tolerate_failed: Other brokers have replicas of the logs on a failed disk, so one working directory is enough.
            for_each: Runs the replays of the logs.
        """
        opened: list[LogDir] = []
        failed: list[FailedLogDir] = []
        seen: set[str] = set()
        try:
            for path in paths:
                real = os.path.realpath(path)
                if real in seen:
                    raise StartError(f"log.dirs lists {path} twice", ExitCode.CONFIG)
                seen.add(real)
                try:
                    opened.append(open_log_dir(files, path))
                except FailedLogDir as error:
                    failed.append(error)
            if failed and not (opened and tolerate_failed):
                raise failed[0]
            for directory in opened:
                with start_errors(directory.path):
                    directory.journals.replay([each.journals for each in opened], for_each)
        except BaseException:
            for directory in opened:
                directory.lock.release()
            raise
        manager = cls(files, FilePool.of_process(files, max_open_files), opened)
        manager.failed = failed
        for each in failed:
            logger.error("Starting without a failed log directory: %s", each)
        return manager

    @property
    def cluster_id(self) -> str | None:
        """The cluster ID in meta.properties, or None if all directories are new."""
        for directory in self.dirs:
            if directory.properties is not None and "cluster.id" in directory.properties:
                return directory.properties["cluster.id"]
        return None

    @property
    def formatted_for(self) -> str | None:
        """The cluster ID that `kafka-storage format` gave to new directories, if any."""
        return next((each.formatted_for for each in self.dirs if each.formatted_for), None)

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(each.path for each in self.dirs)

    @property
    def suspect_paths(self) -> Sequence[str]:
        """The directories from which logs may be missing: those that have failed or were replaced, or else all."""
        return [*(each.path for each in self.failed), *self.replaced] or self.paths

    @property
    def owned_paths(self) -> list[str]:
        """The paths of the directories whose meta.properties names `cluster_id`. `identify` rejects any other cluster."""
        cluster_id = self.cluster_id
        owners = ((each.path, (each.properties or {}).get("cluster.id")) for each in self.dirs)
        return [path for path, stored_id in owners if stored_id is not None and stored_id == cluster_id]

    @property
    def had_clean_shutdown(self) -> bool:
        """Whether the last shutdown was clean, or this is the first startup. Valid only before `load`."""
        return all(
            directory.properties is None or self.files.exists(f"{directory.path}/{CLEAN_SHUTDOWN}")
            for directory in self.dirs
        )

    @property
    def has_new_directory(self) -> bool:
        """Whether any directory had no owner at startup."""
        return any(directory.is_new for directory in self.dirs)

    def identify(self, broker_id: int, cluster_id: str) -> None:
        """Check that every directory belongs to this broker and cluster, then write meta.properties to the new ones.

        Raises:
            StartError: A directory has another owner, or cannot be used.
        """
        self.check_owners(broker_id, cluster_id)
        self.claim_new_directories(broker_id, cluster_id)

    def check_owners(self, broker_id: int, cluster_id: str) -> None:
        """Do the first half of `identify`, which writes nothing."""
        for directory in self.dirs:
            check_owner(directory.path, directory.properties, broker_id, cluster_id)
            with start_errors(directory.path):
                self._check_entries(directory)

    def claim_new_directories(self, broker_id: int, cluster_id: str) -> None:
        """Do the second half of `identify`. No later startup can tell that these directories were new."""
        for directory in self.dirs:
            if directory.properties is None:
                data = format_meta_properties(broker_id, cluster_id)
                with start_errors(directory.path):
                    self.files.atomic_write(f"{directory.path}/{META_PROPERTIES}", data)
                    directory.properties = read_meta_properties(self.files, directory.path)

    def _check_entries(self, directory: LogDir) -> None:
        """Reject unknown subdirectories in a new log directory, whose path is probably a mistake. In our own, only warn."""
        path = directory.path
        for name, is_directory in self.files.listdir(path):
            if not is_directory or is_expected_subdirectory(name):
                continue
            if directory.properties is None:
                raise StartError(
                    f"log.dirs={path}: contains the directory {name}, which is not a log; use a dedicated directory",
                    ExitCode.CONFIG,
                )
            logger.warning("Ignoring %s/%s: it is not a partition's log directory", path, name)

    def load(self) -> None:
        """Find all logs and register them as deferred. Raise StartError if an entire directory is unusable."""
        for directory in self.dirs:
            with start_errors(directory.path):
                for key in self._load_directory(directory):
                    self.deferred.setdefault(key, []).append(directory)
        self._loaded = True

    def _load_directory(self, directory: LogDir) -> list[TopicPartition]:
        """Read the directory's checkpoints, remove its clean shutdown file, and return the partitions in it."""
        path = directory.path
        directory.clean = self.files.exists(f"{path}/{CLEAN_SHUTDOWN}")
        if directory.clean:
            directory.starts_at_shutdown = read_starts_at_shutdown(self.files, path)
        # Remove it before any log is opened, so that a crash during loading counts as unclean.
        self.files.unlink(f"{path}/{CLEAN_SHUTDOWN}")
        if not directory.is_new:
            self.files.sync_directory(path)
        for file in directory.checkpoints:
            if not file.load():
                logger.warning("Ignoring the corrupt checkpoint %s", file.path)
        names = [name for name, is_directory in self.files.listdir(path) if is_directory]
        self.pending_deletion += [f"{path}/{name}" for name in names if name.endswith(DELETE)]
        directory.future_logs = [name for name in names if name.endswith(FUTURE)]
        keys = [key for key in map(parse_log_name, names) if key is not None]
        for key in directory.starts_at_shutdown.keys() - keys:
            del directory.starts_at_shutdown[key]
        return keys

    def sync_names(self) -> None:
        """Sync the log directories, so that the names of their logs are durable. This may run in a worker thread."""
        for directory in self.dirs:
            self.files.sync_directory(directory.path)

    # Checkpoints

    def record_loss(self) -> None:
        """Durably end the log incarnation if `has_unrecorded_loss` is set, or raise OSError.

        This succeeds if it writes at least one run file, so that a failed directory does not stop the checkpoints of the
        others. The flag stays set until all run files are written, because any directory may be replaced.
        """
        if not self.has_unrecorded_loss:
            return
        recorded = 0
        failure = OSError(errno.ENOENT, "no log directory is present", self.dirs[0].path)
        for directory in self.dirs:
            try:
                if not directory.is_missing and self.files.exists(f"{directory.path}/{META_PROPERTIES}"):
                    log_incarnation.end_incarnation(self.files, directory.path)
                    recorded += 1
            except OSError as error:
                failure = error
        self.has_unrecorded_loss = recorded < len(self.dirs)
        if not recorded:
            raise failure

    def checkpoint_loss(self, log: Log) -> None:
        """Durably cap the recovery point of a log whose disk has lost flushed records, or raise OSError.

        Call this before the first append. Otherwise recovery would take the new records for flushed ones.
        """
        self.record_loss()
        for directory in self.dirs:
            directory.checkpoints.recovery_points.cap(
                (log.topic, log.partition), log.log_end_offset, durable=True
            )

    def begin_checkpoint(self, high_watermarks: dict[TopicPartition, int] | None = None) -> CheckpointJob:
        """Return a job that writes the checkpoints of all directories that are not missing.

        If `high_watermarks` is None, their checkpoint stays unchanged.
        """
        present = [each for each in self.dirs if not each.is_missing]
        return CheckpointJob(
            content
            for directory in present
            for content in self._checkpoint_contents(directory, high_watermarks)
        )

    def _checkpoint_contents(
        self, directory: LogDir, high_watermarks: dict[TopicPartition, int] | None
    ) -> Iterator[tuple[OffsetCheckpointFile, dict[TopicPartition, int]]]:
        logs = directory.logs
        checkpoints = directory.checkpoints
        points = {key: log.recovery_point for key, log in logs.items()}
        closed = {**self.deferred, **self.offline}
        yield checkpoints.recovery_points, self._entries_for(checkpoints.recovery_points, closed) | points
        yield checkpoints.log_starts, self._log_starts(directory, closed)
        cleaned = {key: log.cleaned_upto for key, log in logs.items() if log.cleaned_upto}
        yield checkpoints.cleaned_upto, self._entries_for(checkpoints.cleaned_upto, closed) | cleaned
        if high_watermarks is not None:
            current = {key: offset for key, offset in high_watermarks.items() if key in logs}
            # A log without an active replica keeps its last high watermark.
            yield (
                checkpoints.high_watermarks,
                self._entries_for(checkpoints.high_watermarks, {**closed, **logs}) | current,
            )

    def _log_starts(self, directory: LogDir, closed: Container[TopicPartition]) -> dict[TopicPartition, int]:
        """Return the directory's log start offsets, with those of the logs that may be moved into it at any moment."""
        starts = {
            key: log.log_start_offset
            for key, log in directory.logs.items()
            if log.log_start_offset > log.segments.first_offset
        }
        arriving = {
            key: move.log_start_offset
            for key, move in self.moves.items()
            if move.destination is directory and move.log_start_offset and self.logs.get(key) is move.log
        }
        return self._entries_for(directory.checkpoints.log_starts, closed) | starts | arriving

    def begin_log_start_sync(self) -> LogStartSync:
        """Return a job that makes the log start offsets durable in all directories that are not missing."""
        present = [each for each in self.dirs if not each.is_missing]
        closed = {**self.deferred, **self.offline}
        checkpoints = CheckpointJob(
            (each.checkpoints.log_starts, self._log_starts(each, closed)) for each in present
        )
        return LogStartSync(self.files, present, checkpoints)

    @staticmethod
    def _entries_for(
        file: OffsetCheckpointFile, keys: Container[TopicPartition]
    ) -> dict[TopicPartition, int]:
        """Return the checkpoint's current entries for `keys`."""
        return {key: offset for key, offset in file.offsets.items() if key in keys}

    def checkpoint(self, high_watermarks: dict[TopicPartition, int] | None = None) -> None:
        """Write the checkpoints in the calling thread."""
        self.record_loss()
        job = self.begin_checkpoint(high_watermarks)
        job.run()
        job.end()

    # Shutdown

    def close(
        self,
        broker_epoch: int = -1,
        high_watermarks: dict[TopicPartition, int] | None = None,
        run_all: RunAll = run_sequentially,
    ) -> list[OSError]:
        """Flush and close all logs, and return one error for each directory and cause.

        Directories without errors get the clean shutdown file.
        """
        failures: list[OSError] = []
        clean: list[LogDir] = []
        for directory in self.dirs:
            failed = close_logs([*directory.logs.values()], run_all)
            has_journal = True
            if not failed and not directory.is_missing:
                try:
                    has_journal = not directory.journals.close(directory.logs.values())
                except OSError as error:
                    failed.append(error)
            by_errno = {failure.errno: _with_path(failure, directory.path) for failure in failed}
            failures += by_errno.values()
            if not has_journal and not self._needs_recovery(directory) and self._loaded:
                clean.append(directory)
        try:
            if self._loaded:
                self.checkpoint(high_watermarks)
            for directory in clean:
                mark = f"{directory.path}/{CLEAN_SHUTDOWN}"
                content = format_clean_shutdown(broker_epoch, self._starts_at_shutdown(directory))
                self.files.atomic_write(mark, content)
        except OSError as error:
            if all(each.errno != error.errno for each in failures):
                failures.append(_with_path(error, ", ".join(each.path for each in self.dirs)))
        self.abandon()
        return failures

    def _starts_at_shutdown(self, directory: LogDir) -> dict[TopicPartition, int]:
        """Return the start of each log that could lose its first segment unnoticed (recovery/missing_segments.py)."""
        starts = {key: offset for key, offset in directory.starts_at_shutdown.items() if key in self.deferred}
        for key, log in directory.logs.items():
            if len(log.segments) > 1:
                starts[key] = max(log.log_start_offset, log.segments.first_offset)
        return starts

    def _needs_recovery(self, directory: LogDir) -> bool:
        return not directory.clean and any(directory in locations for locations in self.deferred.values())

    def abandon(self) -> None:
        """Close the files and release the locks without writing anything, as a crash would."""
        for log in self.logs.values():
            log.abandon()
        for directory in self.dirs:
            directory.journals.abandon()
            directory.lock.release()


def _with_path(error: OSError, path: str) -> OSError:
    """Return the error with a path, which that of a write or an fsync lacks."""
    return error if error.filename or error.errno is None else OSError(error.errno, error.strerror, path)
