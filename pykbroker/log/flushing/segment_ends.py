"""The offsets of the rolls and snapshots that are not flushed yet, each stored as an empty file `<offset>.end`.

A machine crash can lose the last writes to one segment and keep the next segment. The gap between them does not prove a
loss, because a compacted log can have legitimate gaps that Apache Kafka or an earlier pykbroker version left. So a roll
creates the end file before the next segment, and the flush of the old segment removes it. A journaling file system
persists directory changes in order, so a recovery that finds the next segment also finds the end file.

All logs do this, because any topic may be compacted by the next startup. An end file also precedes each producer snapshot,
and so shows that the snapshot and the index entries before it are not flushed yet (snapshots.py). Kafka has no counterpart.
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections.abc import Iterable
from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.log.segments.segment import offset_name

END_SUFFIX = ".end"


class SegmentEnds:
    """The end files of the log in `directory`. `offsets` are those that already exist, ascending."""

    __slots__ = ("_directory", "_files", "_offsets")

    def __init__(self, files: Files, directory: str, offsets: Iterable[int] = ()) -> None:
        self._files = files
        self._directory = directory
        self._offsets = list(offsets)

    def record(self, offset: int) -> None:
        """Record that a segment reaches `offset`. Call this before the next segment or the snapshot is created."""
        if offset not in self._offsets:
            self._files.open(self._path(offset), create=True).close()
            insort(self._offsets, offset)

    def is_flushed(self, offset: int) -> bool:
        """Return whether no roll or snapshot up to `offset` awaits its flush."""
        return not self._offsets or offset < self._offsets[0]

    def relocate(self, directory: str) -> None:
        self._directory = directory

    def has_lost_tail(self, end_offset: int, next_base: int) -> bool:
        """Return whether a segment that now ends at `end_offset`, and precedes one at `next_base`, used to be longer."""
        return bisect_right(self._offsets, end_offset) < bisect_right(self._offsets, next_base)

    def remove_upto(self, upto: int) -> None:
        """Remove the end files up to `upto`, below which everything is flushed or deleted.

        Errors are ignored: the file is still correct, and the next call tries again.
        """
        with suppress(OSError):
            while self._offsets and self._offsets[0] <= upto:
                self._remove(0)

    def truncate_end(self, end_offset: int) -> None:
        """Remove the end files above `end_offset` after a truncation: new records may leave a valid gap there."""
        while self._offsets and self._offsets[-1] > end_offset:
            self._remove(-1)

    def _remove(self, index: int) -> None:
        self._files.unlink(self._path(self._offsets[index]))
        del self._offsets[index]

    def _path(self, offset: int) -> str:
        return f"{self._directory}/{offset_name(offset)}{END_SUFFIX}"
