"""The log directories of a broker from start to stop: who owns them, and what stands beside the logs for the next start.

    .lock                             held while a broker runs, by fcntl as Kafka's is
    meta.properties                   which broker of which cluster the directory belongs to (version 0)
    .kafka_cleanshutdown              the last stop was clean; removed while a broker runs
    recovery-point-offset-checkpoint  up to where each log was flushed
    log-start-offset-checkpoint       where logs begin that lost records at their start
    replication-offset-checkpoint     high watermarks
    cleaner-offset-checkpoint         up to where logs were compacted
    recovered-offset-checkpoint       where logs end that need no recovery, although the last stop was not clean (ours)
    pykbroker.run                     the number of the run that used it last, of a broker in a cluster (ours;
    replaced_disks.py)
    <topic>-<partition>/              a log; log_names.py says what else stands beside it

Everything is as Kafka 3.9 with ZooKeeper leaves it and takes it. What cannot be a broker's directory (another cluster's, one
in KRaft's format, a new one with foreign directories in it) is refused with a StartError before anything in it is changed.

A start opens no log (broker_logs.py has those that rest, and opens, makes and deletes them). What the checkpoints say of a
resting log stays as it is. A directory is marked as left cleanly only if none rests in it that has to be recovered.

The order at start is: `LogDirs.open` (lock, read whose they are), `identify` (agree on broker and cluster), `load`;
at the end `close`.
"""

from __future__ import annotations

import os
import os.path
from collections.abc import Container, Iterable, Iterator, Sequence

from pykbroker.errors import ExitCode, StartError
from pykbroker.log.broker_logs import BrokerLogs
from pykbroker.log.checkpoints import (
    CLEAN_SHUTDOWN,
    META_PROPERTIES,
    format_clean_shutdown,
    format_meta_properties,
)
from pykbroker.log.file_pool import FilePool
from pykbroker.log.flush import RunAll, close_logs, run_one_by_one
from pykbroker.log.log_dir_owner import (
    FailedLogDir,
    LogDir,
    check_owner,
    log_path,
    open_log_dir,
    read_meta_properties,
    start_errors,
)
from pykbroker.log.log_names import DELETE, FUTURE, is_known, parse_log_name
from pykbroker.log.offsets_file import CheckpointJob, OffsetsFile
from pykbroker.log.recovery_job import LARGE_BYTES, RecoveryJob, bytes_to_scan
from pykbroker.machine.files import Files
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger

logger = get_logger(__name__)


class LogDirs(BrokerLogs):
    """All log directories, with the logs in them."""

    def __init__(self, files: Files, pool: FilePool, dirs: list[LogDir]) -> None:
        """For `open`."""
        super().__init__(files, pool, dirs)
        self._loaded = False
        self.failed: Sequence[FailedLogDir] = ()  # directories that could not be used at this start

    # start

    @classmethod
    def open(
        cls, files: Files, paths: Iterable[str], most_files: int = 4096, may_lack: bool = False
    ) -> LogDirs:
        """Makes missing directories, locks all, and reads whose they are. most_files: that the process may have open.
        may_lack: others have replicas of what is on a disk that has failed, so one that works is enough.

        Raises: StartError.
        """
        found: list[LogDir] = []
        failed: list[FailedLogDir] = []
        seen: set[str] = set()
        try:
            for path in paths:
                real = os.path.realpath(path)
                if real in seen:
                    raise StartError(f"log.dirs names {path} twice", ExitCode.CONFIG)
                seen.add(real)
                try:
                    found.append(open_log_dir(files, path))
                except FailedLogDir as error:
                    failed.append(error)
            if failed and not (found and may_lack):
                raise failed[0]
        except BaseException:
            for directory in found:
                directory.lock.release()
            raise
        made = cls(files, FilePool.of_process(files, most_files), found)
        made.failed = failed
        for each in failed:
            logger.error("%s. This broker goes on without it", each)
        return made

    @property
    def cluster_id(self) -> str | None:
        """The cluster that the directories say they belong to, None if they are new."""
        for directory in self.dirs:
            if directory.properties is not None and "cluster.id" in directory.properties:
                return directory.properties["cluster.id"]
        return None

    @property
    def formatted_for(self) -> str | None:
        """The id of a cluster that begins with new directories, where `kafka-storage format` has named one."""
        return next((each.formatted_for for each in self.dirs if each.formatted_for), None)

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(each.path for each in self.dirs)

    @property
    def signed_paths(self) -> list[str]:
        """Of the directories that say that they belong to that cluster. Another one ends the start (`identify`)."""
        cluster_id = self.cluster_id
        signed = ((each.path, (each.properties or {}).get("cluster.id")) for each in self.dirs)
        return [path for path, theirs in signed if theirs is not None and theirs == cluster_id]

    @property
    def left_cleanly(self) -> bool:
        """Before `load`: whether the last stop was clean, or there was none."""
        return all(
            directory.properties is None or self.files.exists(f"{directory.path}/{CLEAN_SHUTDOWN}")
            for directory in self.dirs
        )

    @property
    def has_new(self) -> bool:
        """Whether nobody had signed some directory at this start."""
        return any(directory.is_new for directory in self.dirs)

    def identify(self, broker_id: int, cluster_id: str) -> None:
        """Makes sure that every directory is of this broker and cluster, then signs the new ones.

        Raises: StartError.
        """
        for directory in self.dirs:
            check_owner(directory.path, directory.properties, broker_id, cluster_id)
            with start_errors(directory.path):
                self._check_entries(directory)
        for directory in self.dirs:
            if directory.properties is None:
                data = format_meta_properties(broker_id, cluster_id)
                with start_errors(directory.path):
                    self.files.atomic_write(f"{directory.path}/{META_PROPERTIES}", data)
                    directory.properties = read_meta_properties(self.files, directory.path)

    def _check_entries(self, directory: LogDir) -> None:
        """Foreign directories tell that a new path was given by mistake; in one of ours they are only in the way."""
        path = directory.path
        for name, is_directory in self.files.listdir(path):
            if not is_directory or is_known(name):
                continue
            if directory.properties is None:
                raise StartError(
                    f"log.dirs={path}: holds the directory {name}, which is no topic's; give a directory of its own",
                    ExitCode.CONFIG,
                )
            logger.warning("%s/%s is no topic's directory, and is left alone", path, name)

    def load(self) -> None:
        """Finds every log. Raises: StartError when a directory as a whole cannot be used."""
        for directory in self.dirs:
            with start_errors(directory.path):
                for key in self._begin(directory):
                    self.resting.setdefault(key, []).append(directory)
        self._loaded = True

    def recovery_jobs(self) -> list[RecoveryJob]:
        """One for each resting log of which a crash left much to look at. It only reads, and may run in another thread
        before anything else happens to the logs.
        """
        jobs: list[RecoveryJob] = []
        for key, (directory, *others) in list(self.resting.items()):
            checkpoints, path = directory.checkpoints, log_path(directory, key)
            ends_at = checkpoints.recovered.offsets.get(key, 0)
            point = checkpoints.recovery_points.offsets.get(key, 0)
            if directory.clean or others:
                continue
            try:
                size = bytes_to_scan(self.files, path, point)
            except OSError:
                continue  # who asks for it is told
            if size >= LARGE_BYTES:
                start = checkpoints.log_starts.offsets.get(key, 0)
                was_recovered = ends_at > 0 and ends_at >= point  # by a start that did not come to its end
                jobs.append(
                    RecoveryJob(self.files, key, path, max(point, ends_at), start, was_recovered, size)
                )
        return jobs

    def note_recovered(self, key: TopicPartition, end_offset: int) -> None:
        """A job is done: the log rests as a clean stop leaves it."""
        if key in self.resting:
            self.resting[key][0].recovered[key] = end_offset

    def _begin(self, directory: LogDir) -> list[TopicPartition]:
        """Reads what the last run noted; returns the logs in the directory. Raises: OSError."""
        path = directory.path
        directory.clean = self.files.exists(f"{path}/{CLEAN_SHUTDOWN}")
        if directory.clean:
            # Gone before anything is opened: a crash while loading is a crash.
            self.files.unlink(f"{path}/{CLEAN_SHUTDOWN}")
            self.files.sync_directory(path)
        checkpoints = directory.checkpoints
        if not checkpoints.recovery_points.load():
            directory.clean = False  # nothing is taken for flushed
        for file in (checkpoints.log_starts, checkpoints.high_watermarks, checkpoints.cleaned_upto):
            file.load()
        checkpoints.recovered.load()
        names = [name for name, is_directory in self.files.listdir(path) if is_directory]
        self.doomed += [f"{path}/{name}" for name in names if name.endswith(DELETE)]
        directory.copies = [name for name in names if name.endswith(FUTURE)]
        return [key for key in map(parse_log_name, names) if key is not None]

    def sync_names(self) -> None:
        """Returns when the names of logs are durable; may run in another thread. Raises: OSError."""
        for directory in self.dirs:
            self.files.sync_directory(directory.path)

    # checkpoints

    def begin_checkpoint(self, high_watermarks: dict[TopicPartition, int] | None = None) -> CheckpointJob:
        """A job that writes what is known of the logs for the next start, but for directories that are missing.
        high_watermarks: None leaves them.
        """
        there = [each for each in self.dirs if not each.is_missing]
        return CheckpointJob(
            content for directory in there for content in self._content(directory, high_watermarks)
        )

    def _content(
        self, directory: LogDir, high_watermarks: dict[TopicPartition, int] | None
    ) -> Iterator[tuple[OffsetsFile, dict[TopicPartition, int]]]:
        logs, checkpoints = directory.logs, directory.checkpoints
        points = {key: log.recovery_point for key, log in logs.items()}
        resting = self._kept(checkpoints.recovery_points, self.resting) | directory.recovered
        yield checkpoints.recovery_points, resting | points
        yield checkpoints.recovered, self._kept(checkpoints.recovered, self.resting) | directory.recovered
        starts = {
            key: log.log_start_offset
            for key, log in logs.items()
            if log.log_start_offset > log.segments[0].base_offset
        }
        asleep = {**self.resting, **self.unopened}
        yield checkpoints.log_starts, self._kept(checkpoints.log_starts, asleep) | starts
        cleaned = {key: log.cleaned_upto for key, log in logs.items() if log.cleaned_upto}
        yield checkpoints.cleaned_upto, self._kept(checkpoints.cleaned_upto, asleep) | cleaned
        if high_watermarks is not None:
            mine = {key: offset for key, offset in high_watermarks.items() if key in logs}
            # A log that nobody serves now keeps what was known of it.
            yield (
                checkpoints.high_watermarks,
                self._kept(checkpoints.high_watermarks, {**asleep, **logs}) | mine,
            )

    @staticmethod
    def _kept(file: OffsetsFile, asleep: Container[TopicPartition]) -> dict[TopicPartition, int]:
        """What a file says of logs that are not open."""
        return {key: offset for key, offset in file.offsets.items() if key in asleep}

    def checkpoint(self, high_watermarks: dict[TopicPartition, int] | None = None) -> None:
        """The whole job at once. Raises: OSError."""
        job = self.begin_checkpoint(high_watermarks)
        job.run()
        job.end()

    # end

    def close(
        self,
        broker_epoch: int = -1,
        high_watermarks: dict[TopicPartition, int] | None = None,
        run_all: RunAll = run_one_by_one,
    ) -> list[OSError]:
        """Flushes and closes all logs; marks directories where nothing failed as left cleanly. Returns the failures.

        run_all: waits for the disk for many logs, maybe for all at once.
        """
        failures: list[OSError] = []
        clean: list[LogDir] = []
        for directory in self.dirs:
            failed = close_logs([*directory.logs.values()], run_all)
            failures += failed
            is_clean = not failed and not directory.is_missing and not self._awaits_recovery(directory)
            if is_clean and self._loaded:
                clean.append(directory)
            else:  # those that were closed well need no recovery for the sake of the others
                directory.recovered |= {
                    key: log.log_end_offset for key, log in directory.logs.items() if log.failure is None
                }
        try:
            if self._loaded:
                self.checkpoint(high_watermarks)
            for directory in clean:
                mark = f"{directory.path}/{CLEAN_SHUTDOWN}"
                self.files.atomic_write(mark, format_clean_shutdown(broker_epoch))
        except OSError as error:
            failures.append(error)
        self.abandon()
        return failures

    def _awaits_recovery(self, directory: LogDir) -> bool:
        return not directory.clean and any(
            directory in holding and key not in directory.recovered for key, holding in self.resting.items()
        )

    @property
    def awaits_recovery(self) -> bool:
        """Whether logs rest that were not left cleanly."""
        return any(map(self._awaits_recovery, self.dirs))

    def abandon(self) -> None:
        """Closes files and gives the locks back, and writes nothing: what a crash leaves."""
        for log in self.logs.values():
            log.abandon()
        for directory in self.dirs:
            directory.lock.release()
