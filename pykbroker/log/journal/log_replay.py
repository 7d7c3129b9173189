"""The replay of one link's entries into its segment."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import NamedTuple

from pykbroker.base.machine.dropped_writes import OUT_OF_SPACE
from pykbroker.base.machine.files import File, Files
from pykbroker.base.program_log import get_logger
from pykbroker.log.flushing.journal_link import VOID_MARKER, JournalEntry, Marker, write_marker
from pykbroker.log.segments.segment import LOG_SUFFIX, offset_name

logger = get_logger(__name__)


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


def segment_path(log_path: str, entry: JournalEntry) -> str:
    return f"{log_path}/{offset_name(entry.segment_offset)}{LOG_SUFFIX}"


@dataclass(slots=True)
class LogReplay:
    """The replay into the log at `path`. `run` may be called in any thread.

    Attributes:
        allows_holes: Rounds are damaged, so an entry may start after the end of its segment.
        checkpoint_error: Why the checkpoint lacks the recovery point that a log with holes needs. Its marker then stays.
        lost: The entries that the log lacks, and that must not be written.
    """

    files: Files
    path: str
    marker: Marker
    entries: Sequence[JournalEntry]
    allows_holes: bool = False
    checkpoint_error: OSError | None = None
    lost: Sequence[JournalEntry] = ()
    error: OSError | None = None

    @property
    def end_offset(self) -> int:
        """The end of the last entry that the marker allows completely, or 0."""
        allowed = (each for each in self.entries if each.end_position <= self.marker.limit)
        return max((each.end_offset for each in allowed), default=0)

    def run(self) -> None:
        """Restore the segment and void the marker, or set `error`."""
        if self.checkpoint_error is not None:
            self.error = self.checkpoint_error
            return
        try:
            self._restore_segment()
            write_marker(self.files, self.path, VOID_MARKER)
            self.error = None
        except OSError as error:
            self.error = error

    def report_loss(self) -> None:
        report_lost_entries(self.path, self.lost, "their segment has lost the bytes before them")

    def _restore_segment(self) -> None:
        if not self.entries:
            return
        try:
            file = self.files.open(segment_path(self.path, self.entries[0]))
        except FileNotFoundError:
            return  # Its records were deleted.

        limit = self.marker.limit
        with closing(file):
            for position, data in writes_of(self.entries, limit):
                if position > file.size() and not self.allows_holes:
                    self.lost = [each for each in self.entries if position <= each.position < limit]
                    break
                _write(file, position, data)
            file.fsync()


def _write(file: File, position: int, data: bytes) -> None:
    try:
        file.pwritev([data], len(data), position)
    except OSError as error:
        # A full copy-on-write disk cannot even overwrite. If it has these bytes, its log must open, so that it can be freed.
        if error.errno not in OUT_OF_SPACE or file.pread(len(data), position) != data:
            raise
        file.rewrite(range(position, position + len(data)))


def report_lost_entries(log_path: str, lost: Sequence[JournalEntry], reason: str) -> None:
    if lost:
        logger.error(
            "Log %s has lost acknowledged records between offsets %d and %d. They are not replayed from the journal,"
            " because %s",
            log_path,
            min(each.first_offset for each in lost),
            max(each.end_offset for each in lost) - 1,
            reason,
        )
