"""The replay of the journals that a crash has left in a log directory.

It runs right after the directory is locked, so everything else finds the logs as if they had been flushed. For each log,
it writes the entries that the marker allows, syncs the segment, and voids the marker. Then it deletes the journals.

Three things can prevent that:

- A log cannot be written, as on a full disk. The journal then stays, and that log is offline until a later attempt succeeds.
- A log has no marker, because another program has opened it. Nothing is written to it, because that program may have
  removed or replaced the records. The entries that the log lacks are reported as lost.
- A round is damaged. The later ones are still written, and the logs count as flushed up to their end. So recovery treats a
  hole as it does any damage of flushed records: it keeps the other records, reports the offsets and marks the replica.

After a loss, the journal is kept under a name that startup ignores.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import groupby
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import pluralize
from pykbroker.log.flushing.flush import ForEach
from pykbroker.log.flushing.journal_link import VOID_MARKER, JournalEntry, Marker, read_marker, write_marker
from pykbroker.log.journal.rounds import list_journals, read_journal
from pykbroker.log.segments.segment import LOG_SUFFIX, offset_name

logger = get_logger(__name__)

KEPT_SUFFIX = ".kept"

EntriesByLink = dict[bytes, list[JournalEntry]]


class Write(NamedTuple):
    position: int
    data: bytes


def writes_of(entries: Iterable[JournalEntry], limit: int) -> Iterator[Write]:
    """Join the entries of one link into few writes, which end before the position `limit`.

    Between two writes, the log was flushed without the journal.
    """
    runs: list[list[JournalEntry]] = []
    for entry in entries:
        if runs and entry.position == runs[-1][-1].end_position:
            runs[-1].append(entry)
        else:
            runs.append([entry])

    for run in runs:
        position = run[0].position
        if position < limit:
            data = b"".join(entry.data for entry in run)
            yield Write(position, data[: limit - position])


@dataclass(slots=True)
class LogReplay:
    """The replay into the log at `path`. `run` may be called in any thread.

    Attributes:
        allows_holes: Rounds are damaged, so an entry may start after the end of its segment.
        lost: The entries that the log lacks, and that must not be written.
    """

    files: Files
    path: str
    marker: Marker
    entries: Sequence[JournalEntry]
    allows_holes: bool = False
    lost: Sequence[JournalEntry] = ()
    error: OSError | None = None

    def run(self) -> None:
        """Restore the segment and void the marker, or set `error`."""
        try:
            self._restore_segment()
            write_marker(self.files, self.path, VOID_MARKER)
            self.error = None
        except OSError as error:
            self.error = error

    def report_loss(self) -> None:
        _report_loss(self.path, self.lost, "their segment has lost the bytes before them")

    def _restore_segment(self) -> None:
        if not self.entries:
            return
        path = segment_path(self.path, self.entries[0])
        if not self.files.exists(path):
            return  # Its records were deleted.

        limit = self.marker.limit
        with closing(self.files.open(path)) as file:
            for position, data in writes_of(self.entries, limit):
                if position > file.size() and not self.allows_holes:
                    self.lost = [each for each in self.entries if position <= each.position < limit]
                    break
                file.pwritev([data], len(data), position)
            file.fsync()


def _report_loss(log_path: str, lost: Sequence[JournalEntry], reason: str) -> None:
    if lost:
        logger.error(
            "Log %s has lost acknowledged records between offsets %d and %d. They are not replayed from the journal,"
            " because %s",
            log_path,
            min(each.first_offset for each in lost),
            max(each.end_offset for each in lost) - 1,
            reason,
        )


def segment_path(log_path: str, entry: JournalEntry) -> str:
    return f"{log_path}/{offset_name(entry.segment_offset)}{LOG_SUFFIX}"


@dataclass(slots=True)
class JournalReplay:
    """The replay of the journal at `path`. `plan` only reads, and raises OSError if the journal cannot be read.

    Attributes:
        logs: The logs that have a marker for some entries.
        unmarked: The entries of each log without a marker, by its path.
        marked_paths: All logs that the journal names and that have any marker.
    """

    files: Files
    path: str
    damaged_rounds: int = 0
    logs: list[LogReplay] = field(default_factory=list)
    unmarked: dict[str, list[JournalEntry]] = field(default_factory=dict)
    marked_paths: list[str] = field(default_factory=list)
    log_names: set[str] = field(default_factory=set)
    has_unreadable_log: bool = False

    def plan(self, other_names: Iterable[str] = ()) -> None:
        """Find the log of each entry, under the entry's name or among `other_names`."""
        entries, self.damaged_rounds = read_journal(self.files, self.path)
        by_link: EntriesByLink = defaultdict(list)
        by_name: dict[str, list[JournalEntry]] = defaultdict(list)
        for entry in entries:
            by_link[entry.link_id].append(entry)
            by_name[entry.log_name].append(entry)
        self.log_names = set(by_name)

        directory = self.path.rpartition("/")[0]
        for name in [*by_name, *other_names]:
            path = f"{directory}/{name}"
            try:
                marker = read_marker(self.files, path)
            except FileNotFoundError:
                continue  # The log was deleted or moved.
            except OSError:
                self.has_unreadable_log = True  # Opening it reports the error.
                continue
            if marker is None:
                self.unmarked[path] = by_name[name]
                continue
            self.marked_paths.append(path)
            if marker.link_id in by_link:
                linked = by_link[marker.link_id]
                self.logs.append(LogReplay(self.files, path, marker, linked, self.damaged_rounds > 0))

    def run(self, for_each: ForEach) -> bool:
        """Replay the planned logs, and return whether the journal is gone. Otherwise some logs still need it."""
        for_each(LogReplay.run, self.logs)
        failed = [log for log in self.logs if log.error is not None]
        has_loss = self._report_losses()
        for log in failed:
            logger.error(
                "Cannot replay the journal into %s: %s. That log stays offline until this succeeds, so do not remove %s",
                log.path,
                log.error,
                self.path,
            )
        if len(self.logs) > len(failed):
            logger.info("Replayed %s into %s", self.path, pluralize(len(self.logs) - len(failed), "log"))
        if failed or self.has_unreadable_log:
            return False

        if has_loss:
            self.files.rename(self.path, self.path + KEPT_SUFFIX)
            logger.warning(
                "Keeping the journal as %s. Remove it if it is not needed", self.path + KEPT_SUFFIX
            )
        else:
            self.files.unlink(self.path)
        return True

    def _report_losses(self) -> bool:
        """Log what the replay has not restored, and return whether there is anything."""
        if self.damaged_rounds:
            logger.error(
                "Journal %s has %s, so any log in that directory may have lost acknowledged records. All other records"
                " are restored",
                self.path,
                pluralize(self.damaged_rounds, "damaged write"),
            )
        for log in self.logs:
            log.report_loss()
        missing = {path: self._missing_in(path, entries) for path, entries in self.unmarked.items()}
        for path, entries in missing.items():
            _report_loss(path, entries, "another program has opened the log since the crash")
        return self.damaged_rounds > 0 or any(log.lost for log in self.logs) or any(missing.values())

    def _missing_in(self, log_path: str, entries: Sequence[JournalEntry]) -> list[JournalEntry]:
        """Return the entries that a log's segments lack. If a segment is gone, its records were deleted."""
        missing = []
        for path, in_segment in groupby(entries, lambda entry: segment_path(log_path, entry)):
            with suppress(FileNotFoundError), closing(self.files.open(path, write=False)) as file:
                missing += [
                    each for each in in_segment if file.pread(len(each.data), each.position) != each.data
                ]
        return missing


def read_log_replay(files: Files, log_path: str, marker: Marker) -> LogReplay:
    """Return the replay of one log from all journals of its log directory."""
    replay = LogReplay(files, log_path, marker, ())
    for path in list_journals(files, log_path.rpartition("/")[0]):
        entries, damaged_rounds = read_journal(files, path)
        if linked := [each for each in entries if each.link_id == marker.link_id]:
            replay.entries = linked
            replay.allows_holes = damaged_rounds > 0
    return replay
