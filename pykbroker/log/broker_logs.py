"""The logs of a broker: opened when somebody asks for them, made, deleted, and set aside.

A start opens no log. `resting` has those that are on the disk, and `wake` opens one when somebody asks for it: of ten
thousand most are never asked for.

One bad log never keeps the others from being served: what cannot be opened stays as it is, `unopened` says why, and `create`
tries again. A checkpoint has no entry for it, so that the next start recovers it whatever the other logs allow.

A log that is deleted gets a name by which the next start removes it, and `purge` removes it sooner. What may hold the only
copy of something is set aside instead, under a name that no start looks at (log_names.py).
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import StartError
from pykbroker.log.checkpoints import PARTITION_METADATA, is_copy, is_topic, read_topic_id
from pykbroker.log.epochs import EPOCH_FILE
from pykbroker.log.file_pool import FilePool
from pykbroker.log.log import Log
from pykbroker.log.log_dir_owner import LOCK, LogDir, log_path
from pykbroker.log.log_names import DELETE, STRAY, marked_path, parse_log_name
from pykbroker.log.move_copy import Move
from pykbroker.log.segment import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, offset_name
from pykbroker.machine.files import Files, move_directory
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

FIRST_SEGMENT = offset_name(0) + LOG_SUFFIX
MOST_PREFERRED = 10_000
FRESH = {  # the files of a log that nobody has written to
    FIRST_SEGMENT,
    offset_name(0) + INDEX_SUFFIX,
    offset_name(0) + TIME_INDEX_SUFFIX,
    PARTITION_METADATA,
    EPOCH_FILE,
}


class BrokerLogs:
    """The logs in all log directories.

    resting: logs that are not open yet, and the directories that hold one of that name. unopened: those that could not be
    opened, and why. doubtful: those that were longer, as a checkpoint knows, or are copies.
    moves: those that are being copied to another directory. doomed: directories that `purge` removes.
    cordoned: paths of directories that take no new logs.
    """

    def __init__(self, files: Files, pool: FilePool, dirs: list[LogDir]) -> None:
        self.files = files
        self.pool = pool
        self.dirs = dirs
        self.logs: dict[TopicPartition, Log] = {}
        self.resting: dict[TopicPartition, list[LogDir]] = {}
        self.unopened: dict[TopicPartition, OSError] = {}
        self.doubtful: set[TopicPartition] = set()
        self.moves: dict[TopicPartition, Move] = {}
        self._preferred: dict[TopicPartition, LogDir] = {}
        self.doomed: list[str] = []
        self.cordoned: frozenset[str] = frozenset()

    # opening and making

    def get(self, topic: str, partition: int) -> Log | None:
        return self.logs.get((topic, partition))

    def is_new(self, key: TopicPartition) -> bool:
        """Whether nothing was written to a log that is open."""
        log = self.logs.get(key)
        return log is not None and log.log_end_offset == 0

    def wake(self, key: TopicPartition, settings: TopicSettings, now_ms: int) -> Log:
        """Opens a resting log; recovers it if its directory was not left cleanly. Raises: OSError, and it counts as
        unopened."""
        holding = self.resting.pop(key)
        try:
            return self._open_log(key, holding, settings, now_ms, holding[0].clean)
        except OSError as error:
            self.unopened[key] = error
            raise

    def _open_log(
        self, key: TopicPartition, holding: list[LogDir], settings: TopicSettings, now_ms: int, clean: bool
    ) -> Log:
        """Opens a log that is on the disk. holding: the directories that hold one of that name. Raises: OSError."""
        directory, *others = holding
        path = log_path(directory, key)
        if others:
            return self._open_latest(key, holding, settings, now_ms)
        # It must not be made anew, without its records.
        if directory.is_missing or not self.files.exists(path):
            raise OSError(errno.ENOENT, "it was deleted, moved or unmounted", path)
        points = directory.checkpoints.recovery_points.offsets
        recovered = directory.recovered.pop(key, None)
        try:
            log = Log.open(
                self.files,
                path,
                *key,
                settings,
                now_ms,
                pool=self.pool,
                recovery_point=points.get(key, 0) if recovered is None else recovered,
                log_start_offset=directory.checkpoints.log_starts.offsets.get(key, 0),
                clean=recovered is not None or (clean and key in points),
            )
        except OSError:
            raise
        except StartError as error:
            raise OSError(errno.EINVAL, str(error), path) from None
        except Exception as error:  # damage that nobody has thought of yet
            raise OSError(errno.EIO, f"{type(error).__name__}: {error}", path) from error
        # Whoever cuts a log bounds these as well (offsets_file.py).
        reached = max(points.get(key, 0), directory.checkpoints.high_watermarks.offsets.get(key, 0))
        if log.log_end_offset < reached or (directory.is_in_place and is_copy(self.files, path)):
            self.doubtful.add(key)
        log.cleaned_upto = directory.checkpoints.cleaned_upto.offsets.get(key, 0)
        directory.logs[key] = self.logs[key] = log
        return log

    def _open_latest(
        self, key: TopicPartition, holding: list[LogDir], settings: TopicSettings, now_ms: int
    ) -> Log:
        """A power cut at the end of a move, or somebody's copy by hand, leaves two logs of one name. The one that goes on
        in the latest leader epoch counts, and the other is set aside. Raises: OSError.
        """
        found = [(self._open_log(key, [each], settings, now_ms, each.clean), each) for each in holding]
        found.sort(key=lambda pair: (pair[0].epochs.latest, pair[0].log_end_offset))
        latest, directory = found.pop()
        for log, where in found:
            del where.logs[key]
            log.abandon()
            aside = self._free_path(log.path, latest.topic_id or bytes(16))
            try:
                move_directory(self.files, log.path, aside)
            except OSError as error:  # its disk takes no writes any more; that of the other one may
                logger.error(
                    "%s stays where it is (%s), and is not used: %s goes on further",
                    log.path,
                    error.strerror,
                    latest.path,
                )
                continue
            logger.warning(
                "set %s aside as %s: %s goes on further; remove it if it is not needed",
                log.path,
                aside,
                latest.path,
            )
        directory.logs[key] = self.logs[key] = latest
        return latest

    def create(
        self, topic: str, partition: int, topic_id: bytes | None, settings: TopicSettings, now_ms: int
    ) -> Log:
        """A new log, in the directory that holds the fewest; or the one that could not be opened before.

        Raises: OSError.
        """
        key = topic, partition
        if key in self.unopened:
            holding = self._holding(key)
            if holding:
                return self._open_again(key, holding, settings, now_ms)
            if not all(map(self.is_there, self.dirs)):
                raise self.unopened[key]  # it may be in one that comes back
            del self.unopened[key]  # somebody has removed it
        self.resting.pop(key, None)
        holding = self._holding(key)
        if holding:
            for directory in holding:
                self._clear_way(log_path(directory, key), topic_id)
            holding = self._holding(key)
        preferred = self._preferred.pop(key, None)
        here = holding[:1] or self._for_new(key, preferred)
        self.bound(key, 0)  # what the checkpoints say is of an earlier one
        for directory in here[:-1]:
            try:
                return self._create_in(directory, key, topic_id, settings, now_ms)
            except OSError as error:  # others need not fail for one bad disk
                logger.warning("%s-%d is made in another directory: %s", *key, error)
                with suppress(OSError):
                    self._remove_tree(log_path(directory, key))
        return self._create_in(here[-1], key, topic_id, settings, now_ms)

    def _create_in(
        self,
        directory: LogDir,
        key: TopicPartition,
        topic_id: bytes | None,
        settings: TopicSettings,
        now_ms: int,
    ) -> Log:
        """Raises: OSError."""
        log = Log.open(self.files, log_path(directory, key), *key, settings, now_ms, pool=self.pool)
        if topic_id is not None:
            log.set_topic_id(topic_id)
        directory.logs[key] = self.logs[key] = log
        return log

    def _for_new(self, key: TopicPartition, preferred: LogDir | None) -> list[LogDir]:
        """Directories for a new log, the best one first. Raises: OSError."""
        there = [each for each in self.dirs if self.is_there(each)]
        if not there:
            raise OSError(errno.ENOENT, f"{self.dirs[0].path} was moved or unmounted", self.dirs[0].path)
        there = [
            each for each in there if not each.ignores_case or not self.files.exists(log_path(each, key))
        ]
        if not there:
            why = "it holds the log of a topic whose name differs in capital letters alone"
            raise OSError(errno.EEXIST, why, log_path(self.dirs[0], key))
        # Whoever has decided on a log while the last directory was cordoned does not know of that yet.
        chosen = [each for each in there if each.path not in self.cordoned] or there
        return sorted(chosen, key=lambda directory: (directory is not preferred, len(directory.logs)))

    def is_there(self, directory: LogDir) -> bool:
        """Not if it was moved, or its disk was unmounted: when it is back it would hide what was made at its place."""
        return not directory.is_missing and self.files.exists(f"{directory.path}/{LOCK}")

    def prefer(self, key: TopicPartition, directory: LogDir) -> None:
        """Where a log shall go that is not there yet. Of too many such wishes, the latest count."""
        if parse_log_name("{}-{}".format(*key)):
            self._preferred.pop(key, None)
            self._preferred[key] = directory
            if len(self._preferred) > MOST_PREFERRED:
                del self._preferred[next(iter(self._preferred))]

    def _holding(self, key: TopicPartition) -> list[LogDir]:
        return [
            directory
            for directory in self.dirs
            if self.files.exists(path := log_path(directory, key))
            and (not directory.ignores_case or self._is_so_called(path))
        ]

    def _is_so_called(self, path: str) -> bool:
        """Whether what is there has these very letters, and not `Events-0` for `events-0`."""
        parent, name = path.rsplit("/", 1)
        return any(name == each for each, _ in self.files.listdir(parent))

    @property
    def ignore_case(self) -> bool:
        """Whether topics must not differ in capital letters alone."""
        return any(directory.ignores_case for directory in self.dirs)

    def _open_again(
        self, key: TopicPartition, holding: list[LogDir], settings: TopicSettings, now_ms: int
    ) -> Log:
        # Nobody knows what the last attempt has left.
        log = self._open_log(key, holding, settings, now_ms, clean=False)
        del self.unopened[key]
        return log

    def close_failed(self, key: TopicPartition, error: OSError) -> None:
        """The log counts as one that could not be opened, so that `create` recovers it."""
        self._forget(key)
        self.unopened[key] = error

    def _clear_way(self, path: str, topic_id: bytes | None) -> None:
        """What a failed deletion left of an earlier topic of the same name must not become the new one's data."""
        theirs = read_topic_id(self.files, path)
        if topic_id is not None and theirs is not None and not is_topic(theirs, topic_id):
            aside = self._free_path(path, theirs)
            move_directory(self.files, path, aside)
            logger.warning(
                "set %s aside as %s: it belongs to an earlier topic of that name; remove it if it is not needed",
                path,
                aside,
            )

    def _free_path(self, path: str, topic_id: bytes) -> str:
        """Where a log is set aside: the name has the topic's id, or what follows on it if an earlier log is there."""
        number = int.from_bytes(topic_id)
        while self.files.exists(aside := marked_path(path, number.to_bytes(16), STRAY)):
            number = (number + 1) % 2**128
        return aside

    # deleting and setting aside

    def doom(self, path: str, unique: bytes) -> None:
        """Renames a log's directory so that the next start removes it if `purge` does not. Raises: OSError."""
        doomed = marked_path(path, unique, DELETE)
        try:
            self.files.rename(path, doomed)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            self._remove_tree(path)  # see move_directory, which would copy what is to go
        else:
            self.doomed.append(doomed)

    def delete(self, topic: str, partition: int, unique: bytes) -> None:
        """Closes a log and renames its directory: it is gone for everybody. `purge` removes the files.

        unique: random bytes for the name. Raises: OSError.
        """
        for path in self._forget((topic, partition)):
            self.doom(path, unique)

    def set_aside(self, topic: str, partition: int, unique: bytes) -> list[tuple[str, str]]:
        """Closes a log and keeps it under a name that no start looks at. Returns (path, new path).

        unique: random bytes for the name. Raises: OSError.
        """
        moves = [(path, marked_path(path, unique, STRAY)) for path in self._forget((topic, partition))]
        for path, aside in moves:
            move_directory(self.files, path, aside)
        return moves

    def is_unused(self, key: TopicPartition) -> bool:
        """Whether nothing was ever written to a log that is not open. Raises nothing: what cannot be read is none such."""
        return all(self.holds_nothing(log_path(directory, key)) for directory in self._holding(key))

    def holds_nothing(self, path: str) -> bool:
        """The same for a directory of any name."""
        try:
            names = {name.removesuffix(".tmp") for name, _ in self.files.listdir(path)}
            return names <= FRESH and (
                FIRST_SEGMENT not in names or not self.files.size(f"{path}/{FIRST_SEGMENT}")
            )
        except OSError:
            return False

    def topic_id(self, key: TopicPartition) -> bytes | None:
        """What the directory of a log that rests says; None if it says nothing that makes sense. Raises: OSError."""
        return next((read_topic_id(self.files, log_path(each, key)) for each in self._holding(key)), None)

    def _forget(self, key: TopicPartition) -> list[str]:
        """The log is none of ours any more; returns where it is: two places for one that is there twice."""
        self.resting.pop(key, None)
        self.unopened.pop(key, None)
        log = self.logs.pop(key, None)
        if log is None:
            return [log_path(directory, key) for directory in self._holding(key)]
        log.abandon()
        for directory in self.dirs:
            directory.logs.pop(key, None)
        return [log.path]

    @property
    def has_deleted(self) -> bool:
        """Whether there is something for `purge`."""
        return bool(self.doomed)

    def purge(self, between: Callable[[], None] = lambda: None) -> int:
        """Removes what was deleted; may run in another thread than the logs' (it touches only renamed directories).

        between: called before each directory. What it raises ends the work: the next start removes what is left.
        Returns the number of directories. Raises: the first OSError, when all others are removed; those that failed are
        tried again the next time.
        """
        count = 0
        failed: list[tuple[str, OSError]] = []
        while self.doomed:
            between()
            path = self.doomed.pop()
            try:
                self._remove_tree(path)
                count += 1
            except OSError as error:
                if self.files.exists(path):  # else somebody has removed it by hand
                    failed.append((path, error))
        self.doomed += [path for path, _ in failed]
        if failed:
            raise failed[0][1]
        return count

    def _remove_tree(self, path: str) -> None:
        # So partition.metadata tells to the last whose it is.
        for name, is_directory in sorted(self.files.listdir(path)):
            if is_directory:
                self._remove_tree(f"{path}/{name}")
            else:
                self.files.unlink(f"{path}/{name}")
        self.files.rmdir(path)

    # what the checkpoints say of one

    def note_cut(self, log: Log) -> None:
        """After every `Log.truncate_to`, before the log is appended to.

        Raises: OSError; then the log takes nothing more until it was opened anew: a crash would not recover all of it.
        """
        with log.cutting():
            self.bound((log.topic, log.partition), log.log_end_offset)

    def bound(self, key: TopicPartition, most: int) -> None:
        """No checkpoint says more of this log than that it reaches to `most`, and none that it was recovered."""
        for directory in self.dirs:
            directory.recovered.pop(key, None)
            directory.checkpoints.bound(key, most)

    def high_watermark(self, key: TopicPartition) -> int:
        """As the last checkpoint has it; 0 if it has none."""
        return max(directory.checkpoints.high_watermarks.offsets.get(key, 0) for directory in self.dirs)
