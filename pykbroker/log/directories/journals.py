"""The journals of one log directory, from their replay at startup to their removal at shutdown (log/journal)."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.directories.log_names import DELETE, parse_log_name
from pykbroker.log.directories.offset_checkpoints import OffsetCheckpointFile
from pykbroker.log.flushing.flush import ForEach
from pykbroker.log.flushing.journal_link import VOID_MARKER, Marker, read_marker, write_marker
from pykbroker.log.journal.log_replay import LogReplay
from pykbroker.log.journal.replay import JournalReplay
from pykbroker.log.journal.ring import Journal
from pykbroker.log.journal.rounds import list_journals, read_journals
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded

logger = get_logger(__name__)


def for_each_in_turn(work: Callable[..., object], items: Iterable[object]) -> None:
    for item in items:
        work(item)


def end_offsets(logs: Iterable[LogReplay]) -> dict[TopicPartition, int]:
    keys = ((parse_log_name(log.path.rpartition("/")[2]), log) for log in logs)
    return {key: log.end_offset for key, log in keys if key is not None}


class Journals:
    """The journals in the log directory at `path`.

    Attributes:
        current: The journal that this run writes, if it has one.
    """

    def __init__(self, files: Files, path: str, recovery_points: OffsetCheckpointFile) -> None:
        self._files = files
        self._path = path
        self._recovery_points = recovery_points
        self.current: Journal | None = None
        self._neighbours: dict[str, Journals] = {}  # of all log directories, by their paths

        # What the replay has left
        self._is_unfinished = False  # Some logs still need the journals of earlier runs.
        self._is_unread = False  # It is unknown which logs do.
        self._unfinished_names: set[str] = set()  # the logs that have entries in them
        self._failed_replays: dict[str, LogReplay] = {}  # by the path of the log
        self._has_late_loss = False  # A later attempt of those replays has found a loss.

    # Startup

    def replay(self, neighbours: Sequence[Journals], for_each: ForEach = for_each_in_turn) -> None:
        """Replay the journals of earlier runs. Raise OSError if the directory cannot be listed.

        `neighbours` belong to all log directories, because an operator may have moved a log since the crash.
        """
        self._neighbours = {each._path: each for each in neighbours}
        paths = list_journals(self._files, self._path)
        self._is_unfinished = bool(paths)
        if not paths:
            return

        listed = self._files.listdir(self._path)
        names = [name for name, is_directory in listed if is_directory and not name.endswith(DELETE)]
        try:
            replay = JournalReplay(self._files, self._path, paths)
            replay.find_logs(names, self._neighbours)
            replay.report_damage()
            self._count_as_flushed(replay.logs)
            self._is_unfinished = not replay.run(for_each, keeps_journals=self._has_late_loss)
        except OSError as error:
            logger.error(
                "Cannot replay the journal in %s: %s. The logs that need it stay offline", self._path, error
            )
            self._is_unread = True
            return

        self._unfinished_names = replay.log_names if self._is_unfinished else set()
        for log in replay.logs:
            if log.error is not None:
                self._owner_of(log)._failed_replays[log.path] = log

    def _owner_of(self, log: LogReplay) -> Journals:
        return self._neighbours[log.path.rpartition("/")[0]]

    def _count_as_flushed(self, logs: Iterable[LogReplay]) -> None:
        """Raise the recovery points to the end of a damaged journal's entries, so that recovery keeps those after a hole."""
        by_owner: dict[Journals, list[LogReplay]] = {}
        for log in logs:
            if log.allows_holes:
                by_owner.setdefault(self._owner_of(log), []).append(log)

        for owner, owned in by_owner.items():
            try:
                owner._recovery_points.load()
                owner._recovery_points.raise_to(end_offsets(owned))
            except OSError as error:
                for log in owned:
                    log.checkpoint_error = error

    # Opening, creating and renaming logs

    def retry_checkpoint(self, log_path: str) -> None:
        """Raise the recovery point that a log's replay waits for, if any. Only the logs' thread may write checkpoints."""
        replay = self._failed_replays.get(log_path)
        if replay is None or replay.checkpoint_error is None:
            return
        try:
            self._recovery_points.raise_to(end_offsets([replay]))
            replay.checkpoint_error = None
        except OSError as error:
            replay.checkpoint_error = error

    def prepare_to_open(self, log_path: str, *, may_block: bool, had_clean_shutdown: bool) -> None:
        """Restore a log that still needs a journal, and end the effect of its marker.

        Raises:
            RecoveryNeeded: The log needs a replay, but `may_block` is false.
            OSError: The log must not be opened.
        """
        has_journal = self.current is not None or any(
            each._is_unfinished for each in self._neighbours.values()
        )
        if not has_journal and not had_clean_shutdown:
            self._remove_marker(log_path)
        marker = read_marker(self._files, log_path) if has_journal else None

        if marker is not None and marker != VOID_MARKER:
            if not may_block:
                raise RecoveryNeeded(log_path)
            replay = self._replay_for(log_path, marker)
            replay.run()
            if (error := replay.error) is not None:
                raise OSError(error.errno, f"cannot replay the journal: {error.strerror}", log_path)
            self._failed_replays.pop(log_path, None)
            replay.report_loss()
            if replay.lost:
                for neighbour in self._neighbours.values():
                    neighbour._has_late_loss |= neighbour._may_have_entries(log_path)

    def forget_replay(self, log_path: str) -> None:
        """Record that a log is open or gone, so that nothing of its replay applies to a later one."""
        self._failed_replays.pop(log_path, None)

    def _may_have_entries(self, log_path: str) -> bool:
        """Return whether the journals of earlier runs may have entries of a log, in whichever directory it is now.

        An unreadable journal blocks the logs of another directory only if that directory's checkpoint lacks them, as
        after a manual move. So one failing disk does not stop the others.
        """
        directory, _, name = log_path.rpartition("/")
        if not self._is_unread:
            return name in self._unfinished_names
        checkpointed = self._neighbours[directory]._recovery_points.offsets
        return directory == self._path or parse_log_name(name) not in checkpointed

    def _replay_for(self, log_path: str, marker: Marker) -> LogReplay:
        failed = self._failed_replays.get(log_path)
        if failed is not None and failed.marker == marker:
            return failed

        directories = {path for path, each in self._neighbours.items() if each._may_have_entries(log_path)}
        journal = self.current
        if journal is not None and journal.has_link(marker.link_id):  # The log has failed in this run.
            directories.add(self._path)
        paths = [path for directory in sorted(directories) for path in list_journals(self._files, directory)]
        content = read_journals(self._files, paths)
        entries = content.by_link.get(marker.link_id, [])
        replay = LogReplay(self._files, log_path, marker, entries, allows_holes=content.damaged_rounds > 0)
        if replay.allows_holes and entries:
            replay.checkpoint_error = OSError(errno.EAGAIN, "it is damaged, so a checkpoint must come first")
            self._failed_replays[log_path] = replay
        return replay

    def disown_entries(self, log: Log) -> None:
        """Mark a new log whose name has had entries, so that a replay does not take it for another program's."""
        journal = self.current
        if log.name in self._unfinished_names or (journal is not None and log.name in journal.log_names):
            with suppress(OSError):  # After a crash, the former log's entries would be reported as lost.
                write_marker(log.files, log.path, VOID_MARKER)

    def on_set_aside(self, log_path: str, stray_path: str) -> None:
        """Let the next checkpoint sync a log under its new name."""
        if self.current is not None:
            for link in self.current.logs:
                if link.directory == log_path:
                    link.directory = stray_path

    # The journal of this run

    def create(self, journal_id: bytes) -> Journal:
        """Create the current journal in a worker thread, or raise OSError."""
        self._check_mounted()
        self.current = Journal.create(self._files, self._path, journal_id)
        return self.current

    def remove_current(self) -> None:
        """Delete the current journal, whose logs must all be synced, or raise OSError. This may run in a worker thread."""
        assert self.current is not None
        self.current.close()
        self._files.unlink(self.current.path)
        self._check_mounted()  # Otherwise the file may only seem to be gone.
        self.current = None

    def _check_mounted(self) -> None:
        self._files.size(f"{self._path}/{META_PROPERTIES}")

    def close(self, closed_logs: Iterable[Log]) -> bool:
        """Delete the journals and the markers after the logs were closed. Return False if a replay is still needed."""
        journal = self.current
        if journal is not None:
            checkpoint = journal.begin_checkpoint()
            if abandoned := journal.abandoned_logs(checkpoint):
                journal.sync_abandoned(abandoned)
            if not journal.end_checkpoint(checkpoint):
                return False
            self.remove_current()

        was_unfinished = self._is_unfinished
        if was_unfinished:
            self.replay([*self._neighbours.values()])
        if self._is_unfinished:
            return False
        for log in closed_logs:
            if was_unfinished or log.flush_state.link is not None:
                self._remove_marker(log.path)
        return True

    def abandon(self) -> None:
        if self.current is not None:
            self.current.close()

    def _remove_marker(self, log_path: str) -> None:
        with suppress(OSError):  # Without its journal, a marker has no effect.
            if (marker := read_marker(self._files, log_path)) is not None:
                self._files.unlink(f"{log_path}/{marker.name}")
