"""The journal that a running broker writes: its file, its free space and the logs that rely on it.

The file is a ring. Positions count on across laps, so the live rounds are those from `_tail` to `_head`. A round that
does not fit before the end of the file starts the next lap.

Freeing space takes two steps. A checkpoint flushes the logs, and the next round then declares the older rounds obsolete.
Only when that round is synced may others overwrite them, or a replay would take the overwritten ones for damage. One block
always stays free for it.

Unless a function says otherwise, it must be called from the thread that owns the logs.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import NamedTuple

from pykbroker.base.machine import volume_sync
from pykbroker.base.machine.files import File, Files
from pykbroker.log.flushing.journal_link import JournalEntry, JournalLink
from pykbroker.log.journal.rounds import BLOCK_BYTES, JOURNAL_PREFIX, ROUND_HEADER_BYTES, encode_round
from pykbroker.log.log import Log
from pykbroker.log.segments.segment import LOG_SUFFIX, offset_name

MAX_JOURNAL_BYTES = 32 * 1024 * 1024
MIN_JOURNAL_BYTES = 256 * 1024
VOLUME_SHARE = 64  # A journal takes at most this fraction of its volume,
FREE_SHARE = 8  # and this fraction of the free space.
FILL_CHUNK_BYTES = 64 * 1024


class FailedSyncError(OSError):
    """The disk has failed to sync a round, so it may have lost other writes too."""


class RingPosition(NamedTuple):
    """The place at which the round with this sequence number starts, or the unused space before it."""

    sequence: int
    position: int


class Round(NamedTuple):
    """A round that `write` makes durable, in any thread. It declares the rounds before `first_live` obsolete."""

    file: File
    data: bytes
    position: int
    first_live: RingPosition

    def write(self) -> None:
        self.file.pwritev([self.data], len(self.data), self.position)
        try:
            self.file.fsync()
        except OSError as error:
            raise FailedSyncError(error.errno, error.strerror) from error


class Checkpoint(NamedTuple):
    """The rounds before `end` are obsolete once each link's segment is synced up to its position."""

    end: RingPosition
    positions: dict[JournalLink, int]

    def unsynced_links(self) -> list[JournalLink]:
        return [link for link, position in self.positions.items() if link.synced_position < position]


class Journal:
    """An open journal. Use `Journal.create`.

    Attributes:
        logs: The log of each link that has had entries since the last checkpoint.
        log_names: The names of the logs that may have live entries.
    """

    def __init__(self, files: Files, path: str, journal_id: bytes, file: File, size: int) -> None:
        self._files = files
        self.path = path
        self._id = journal_id
        self._file = file
        self.size = size
        self._head = RingPosition(0, 0)
        self._checkpointed = self._head  # the tail that the next round will declare
        self._tail = self._head
        self.logs: dict[JournalLink, Log] = {}
        self.log_names: set[str] = set()

    @classmethod
    def create(cls, files: Files, directory: str, journal_id: bytes) -> Journal:
        """Create and fill a journal in a worker thread, or raise OSError. Syncing a round then allocates nothing."""
        total, usable = files.space(directory)
        size = min(MAX_JOURNAL_BYTES, total // VOLUME_SHARE, usable // FREE_SHARE)
        size -= size % BLOCK_BYTES
        if size < min(MIN_JOURNAL_BYTES, MAX_JOURNAL_BYTES):
            raise OSError(errno.ENOSPC, "too little free space for a journal", directory)

        path = f"{directory}/{JOURNAL_PREFIX}{journal_id.hex()}"
        file = files.open(path, create=True)
        try:
            for position in range(0, size, FILL_CHUNK_BYTES):
                count = min(FILL_CHUNK_BYTES, size - position)
                file.pwritev([bytes(count)], count, position)
            file.fsync()
            files.sync_directory(directory)
        except OSError:
            file.close()
            files.unlink(path)
            raise
        return cls(files, path, journal_id, file, size)

    @property
    def unflushed_bytes(self) -> int:
        """The size of the rounds that no checkpoint has covered."""
        return self._head.position - self._checkpointed.position

    @property
    def has_undeclared_space(self) -> bool:
        return self._checkpointed != self._tail

    @property
    def room(self) -> int:
        """How many bytes of entries the next round can take. It may be negative."""
        free = self.size - (self._head.position - self._tail.position) - BLOCK_BYTES
        rest_of_lap = self.size - self._head.position % self.size
        return max(min(free, rest_of_lap), free - rest_of_lap) - ROUND_HEADER_BYTES

    def add_log(self, link: JournalLink, log: Log) -> None:
        """Record that the next round has an entry of this log."""
        self.logs[link] = log
        self.log_names.add(log.name)

    def has_link(self, link_id: bytes) -> bool:
        """Return whether a link may still need its entries. This may be called in any thread."""
        return any(link.marker.link_id == link_id for link in list(self.logs))

    def begin_round(self, entries: Sequence[JournalEntry]) -> Round:
        """Return the round for entries that fit into `room`, or for none if `has_undeclared_space`."""
        sequence, position = self._head
        data = encode_round(self._id, sequence, self._checkpointed.sequence, entries)
        rest_of_lap = self.size - position % self.size
        if len(data) > rest_of_lap:
            position += rest_of_lap
        self._head = RingPosition(sequence + 1, position + len(data))
        return Round(self._file, data, position % self.size, self._checkpointed)

    def end_round(self, written: Round) -> None:
        """Apply a round that has succeeded. After one that has failed, no other may begin."""
        self._tail = written.first_live

    def begin_checkpoint(self) -> Checkpoint:
        if not self.has_undeclared_space:
            self.log_names = {log.name for log in self.logs.values()}
        return Checkpoint(self._head, {link: link.journaled_position for link in self.logs})

    def end_checkpoint(self, checkpoint: Checkpoint) -> bool:
        """Free the checkpoint's rounds, or return False because a log has not been flushed."""
        if checkpoint.unsynced_links():
            return False
        self.logs = {link: log for link, log in self.logs.items() if not link.is_synced}
        self._checkpointed = checkpoint.end
        return True

    def start_write_back(self, links: Sequence[JournalLink]) -> None:
        """Start writing these segments, in a worker thread. Their flushes then share the file system's commits."""
        for link in links:
            with suppress(OSError), closing(self._files.open(_segment_path(link), write=False)) as file:
                volume_sync.start_write_back(file.fileno())

    def abandoned_logs(self, checkpoint: Checkpoint) -> dict[JournalLink, Log]:
        """Return the logs that the checkpoint waits for, and that are no longer open."""
        logs = {link: self.logs[link] for link in checkpoint.unsynced_links()}
        return {link: log for link, log in logs.items() if log.files.is_revoked}

    def sync_abandoned(self, logs: dict[JournalLink, Log]) -> None:
        """Make the entries of logs that are no longer open obsolete, in a worker thread, or raise OSError.

        If the marker is gone, the log was deleted, moved or replayed, and syncing the log directory makes that final.
        Otherwise the log was set aside, and its segment is synced here. A failed log keeps its entries for the replay.
        """
        obsolete = []
        for link, log in logs.items():
            if self._has_marker(link):
                if log.failure is not None:
                    continue
                with suppress(FileNotFoundError), closing(self._files.open(_segment_path(link))) as file:
                    try:
                        file.fsync()
                    except OSError as error:
                        log.fail(error)
                        raise
                self._files.sync_directory(link.directory)
            obsolete.append(link)

        self._files.size(
            self.path
        )  # This fails if the markers are gone only because the disk is not mounted.
        self._files.sync_directory(self.path.rpartition("/")[0])
        for link in obsolete:
            link.synced_position = link.journaled_position

    def _has_marker(self, link: JournalLink) -> bool:
        try:
            self._files.size(link.marker_path)  # Unlike `exists`, this raises the errors of a failing disk.
        except FileNotFoundError:
            return False
        return True

    def close(self) -> None:
        self._file.close()


def _segment_path(link: JournalLink) -> str:
    return f"{link.directory}/{offset_name(link.segment.base_offset)}{LOG_SUFFIX}"
