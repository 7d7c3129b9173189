"""The journals of one log directory, from their replay at startup to their removal at shutdown (log/journal)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.program_log import get_logger
from pykbroker.log.checkpoints import META_PROPERTIES
from pykbroker.log.directories.log_names import STRAY, parse_log_name
from pykbroker.log.directories.offset_checkpoints import OffsetCheckpointFile
from pykbroker.log.flushing.flush import ForEach
from pykbroker.log.flushing.journal_link import VOID_MARKER, read_marker, write_marker
from pykbroker.log.journal.replay import JournalReplay, LogReplay, read_log_replay
from pykbroker.log.journal.ring import Journal
from pykbroker.log.journal.rounds import list_journals
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded

logger = get_logger(__name__)


def for_each_in_turn(work: Callable[..., object], items: Iterable[object]) -> None:
    for item in items:
        work(item)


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
        self._unfinished: list[str] = []  # the journals of earlier runs that some logs still need
        self._unfinished_names: set[str] = set()  # the logs that have entries in them
        self._failed_replays: dict[str, LogReplay] = {}  # by the path of the log

    def replay(self, for_each: ForEach = for_each_in_turn) -> None:
        """Replay the journals of earlier runs. Raise OSError if the directory cannot be listed."""
        paths = list_journals(self._files, self._path)
        if not paths:
            return
        strays = [
            name
            for name, is_directory in self._files.listdir(self._path)
            if is_directory and name.endswith(STRAY)
        ]
        marked_paths = []
        for path in paths:
            replay = JournalReplay(self._files, path)
            is_finished = False
            try:
                replay.plan(strays)
                if replay.damaged_rounds:
                    _count_as_flushed(replay.logs, self._recovery_points)
                is_finished = replay.run(for_each)
            except OSError as error:
                logger.error(
                    "Cannot replay the journal %s: %s. The logs that need it stay offline", path, error
                )
            marked_paths += replay.marked_paths
            if not is_finished:
                self._unfinished.append(path)
                self._unfinished_names |= replay.log_names
                self._failed_replays |= {log.path: log for log in replay.logs if log.error is not None}
        if not self._unfinished:
            self._remove_markers(marked_paths)

    def replay_before_opening(self, log_path: str, may_block: bool) -> None:
        """Restore a log whose replay has failed, or that has failed while it was open.

        Raises:
            RecoveryNeeded: The log needs a replay, but `may_block` is false.
            OSError: The log must not be opened.
        """
        if self.current is None and not self._unfinished:
            return
        marker = read_marker(self._files, log_path)
        if marker is None or marker == VOID_MARKER:
            return
        if not may_block:
            raise RecoveryNeeded(log_path)

        replay = self._failed_replays.get(log_path)
        if replay is None or replay.marker != marker:
            replay = read_log_replay(self._files, log_path, marker)
        replay.run()
        if (error := replay.error) is not None:
            raise OSError(error.errno, f"cannot replay the journal: {error.strerror}", log_path)
        self._failed_replays.pop(log_path, None)
        replay.report_loss()

    def disown_entries(self, log: Log) -> None:
        """Mark a new log whose name has had entries, so that a replay does not take it for another program's."""
        journal = self.current
        if log.name in self._unfinished_names or (journal is not None and log.name in journal.log_names):
            with suppress(OSError):  # After a crash, the former log's entries would be reported as lost.
                write_marker(log.files, log.path, VOID_MARKER)

    def create(self, journal_id: bytes) -> Journal:
        """Create the current journal in a worker thread, or raise OSError."""
        self._files.size(f"{self._path}/{META_PROPERTIES}")  # This fails while the disk is not mounted.
        self.current = Journal.create(self._files, self._path, journal_id)
        return self.current

    def remove_current(self) -> None:
        """Delete the current journal, whose logs must all be synced. This may run in a worker thread."""
        assert self.current is not None
        self.current.close()
        self._files.unlink(self.current.path)
        self.current = None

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

        if self._unfinished:
            self._unfinished = []
            self.replay()
        if self._unfinished:
            return False
        self._remove_markers(log.path for log in closed_logs if log.flush_state.link is not None)
        return True

    def abandon(self) -> None:
        if self.current is not None:
            self.current.close()

    def _remove_markers(self, log_paths: Iterable[str]) -> None:
        for path in log_paths:
            with suppress(OSError):  # Without its journal, a marker has no effect.
                if (marker := read_marker(self._files, path)) is not None:
                    self._files.unlink(f"{path}/{marker.name}")


def _count_as_flushed(logs: Iterable[LogReplay], recovery_points: OffsetCheckpointFile) -> None:
    """Raise the recovery points to the end of the entries, so that recovery keeps the records after a hole."""
    recovery_points.load()
    end_offsets = {}
    for log in logs:
        key = parse_log_name(log.path.rpartition("/")[2])
        complete = [each for each in log.entries if each.end_position <= log.marker.limit]
        if key is not None and complete:
            end_offsets[key] = complete[-1].end_offset
    recovery_points.raise_to(end_offsets)
