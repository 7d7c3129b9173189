"""The replay of the journals that a crash has left in a log directory.

It runs right after the directory is locked, so everything else finds the logs as if they had been flushed. For each log,
it writes the entries that the marker allows, syncs the segment, and voids the marker (log_replay.py). Then it deletes the
journals.

Three things can prevent that:

- A log cannot be written, as on a full disk. The journals then stay, and that log is offline until a later attempt succeeds.
- A log has no marker, because another program has opened it. Nothing is written to it, because that program may have
  removed or replaced the records. The entries that the log lacks are reported as lost.
- A round is damaged. The later ones are still written, and the logs count as flushed up to their end. So recovery treats a
  hole as it does any damage of flushed records: it keeps the other records, reports the offsets and marks the replica.
  A log whose last entry was in that round is only shorter, so all logs that used the journal are named. A log stays
  offline until the checkpoint has that end, because another startup would otherwise truncate it at the hole.

After a loss, the journals are kept under names that startup ignores.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import pluralize
from pykbroker.log.flushing.flush import ForEach
from pykbroker.log.flushing.journal_link import JournalEntry, Marker, read_marker
from pykbroker.log.journal.log_replay import LogReplay, report_lost_entries, segment_path
from pykbroker.log.journal.rounds import read_journals

logger = get_logger(__name__)

KEPT_SUFFIX = ".kept"


class JournalReplay:
    """The replay of the journals at `paths` in `directory`. The constructor reads them, or raises OSError.

    Attributes:
        logs: The logs that have a marker for some entries.
        log_names: The names that the entries' logs had.
    """

    def __init__(self, files: Files, directory: str, paths: Sequence[str]) -> None:
        self._files = files
        self._directory = directory
        self._paths = paths
        self._by_link, self._damaged_rounds = read_journals(files, paths)
        self.log_names = {entries[0].log_name for entries in self._by_link.values()}
        self.logs: list[LogReplay] = []
        self._unmarked_names: list[str] = []
        self._linked_names: list[
            str
        ] = []  # the logs whose markers allow entries, even if the journals have none
        self._has_unreadable_log = False

    def find_logs(self, subdirectories: Iterable[str], log_directories: Iterable[str]) -> None:
        """Find the log of each link: under any name in this directory, or under its own name in another one."""
        for name in sorted({*subdirectories, *self.log_names}):
            path = f"{self._directory}/{name}"
            try:
                marker = read_marker(self._files, path)
            except OSError as error:
                # A symbolic link exists even if the volume that it leads to is not mounted.
                if not isinstance(error, FileNotFoundError) or self._files.exists(path):
                    self._has_unreadable_log |= name in self.log_names  # Opening it reports the error.
                else:
                    self._find_moved_log(name, log_directories)
                continue

            if marker is None:
                self._unmarked_names.append(name)
            elif marker.limit:
                self._linked_names.append(name)
                self._add_log(path, marker)

    def _find_moved_log(self, name: str, log_directories: Iterable[str]) -> None:
        for directory in log_directories:
            path = f"{directory}/{name}"
            try:
                marker = read_marker(self._files, path)
            except OSError as error:
                is_absent = isinstance(error, FileNotFoundError) and not self._files.exists(path)
                self._has_unreadable_log |= not is_absent
                continue
            if marker is not None:
                self._linked_names.append(name)
                self._add_log(path, marker)

    def _add_log(self, path: str, marker: Marker) -> None:
        if entries := self._by_link.get(marker.link_id):
            self.logs.append(
                LogReplay(self._files, path, marker, entries, allows_holes=self._damaged_rounds > 0)
            )

    def report_damage(self) -> None:
        if self._damaged_rounds:
            logger.error(
                "The journal in %s has %s. All other records are restored, but these logs may have lost acknowledged"
                " ones: %s",
                self._directory,
                pluralize(self._damaged_rounds, "damaged write"),
                ", ".join(self._linked_names) or "none",
            )

    def run(self, for_each: ForEach, keeps_journals: bool) -> bool:
        """Replay the logs that were found, and return whether the journals are gone. Otherwise some logs still need them."""
        for_each(LogReplay.run, self.logs)
        has_loss = self._report_losses()
        failed = [log for log in self.logs if log.error is not None]
        if failed:
            logger.error(
                "Cannot replay the journal into %s, such as %s: %s. Each stays offline until its replay succeeds, so do not"
                " remove %s",
                pluralize(len(failed), "log"),
                failed[0].path,
                failed[0].error,
                ", ".join(self._paths),
            )
        if len(self.logs) > len(failed):
            logger.info(
                "Replayed the journal in %s into %s",
                self._directory,
                pluralize(len(self.logs) - len(failed), "log"),
            )
        if failed or self._has_unreadable_log:
            return False

        for path in self._paths:
            if has_loss or self._damaged_rounds or keeps_journals:
                self._files.rename(path, path + KEPT_SUFFIX)
                logger.warning("Keeping the journal as %s. Remove it if it is not needed", path + KEPT_SUFFIX)
            else:
                self._files.unlink(path)
        return True

    def _report_losses(self) -> bool:
        """Log the entries that were not written although a log lacks them, and return whether there are any."""
        for log in self.logs:
            log.report_loss()

        missing: dict[str, list[JournalEntry]] = {name: [] for name in self._unmarked_names}
        for entries in self._by_link.values():
            name = entries[0].log_name
            if name in missing:
                missing[name] += self._missing_in(f"{self._directory}/{name}", entries)
        for name, entries in missing.items():
            reason = "another program has opened the log since the crash"
            report_lost_entries(f"{self._directory}/{name}", entries, reason)
        return any(log.lost for log in self.logs) or any(missing.values())

    def _missing_in(self, log_path: str, entries: Sequence[JournalEntry]) -> list[JournalEntry]:
        """Return the entries of one link that their segment lacks. If the segment is gone, its records were deleted."""
        path = segment_path(log_path, entries[0])
        with suppress(FileNotFoundError), closing(self._files.open(path, write=False)) as file:
            return [each for each in entries if file.pread(len(each.data), each.position) != each.data]
        return []
