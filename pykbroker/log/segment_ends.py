"""Where segments ended that are not flushed yet: an empty file for each, named by that offset.

A machine that stops may lose the last writes to one segment and keep the next segment. The hole between them does not show
that: a compacted log may have holes that are right, which Apache Kafka or an older commit has left. So the end of a
segment is noted before the next one is made, and the note goes when the segment is flushed. A journaling file system keeps
the order of names, so a recovery that finds the next segment finds the note, too. All logs do so, since a topic may be a
compacted one by the next start.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from contextlib import suppress

from pykbroker.log.segment import offset_name
from pykbroker.machine.files import Files

END_SUFFIX = ".end"


class SegmentEnds:
    """Of the log in `directory`. offsets: of the notes that are there, rising."""

    __slots__ = ("_directory", "_files", "_offsets")

    def __init__(self, files: Files, directory: str, offsets: Iterable[int] = ()) -> None:
        self._files = files
        self._directory = directory
        self._offsets = list(offsets)

    def note(self, offset: int) -> None:
        """A segment ends here, and another one is about to be made. Raises: OSError."""
        if self._offsets[-1:] != [offset]:
            self._files.open(self._path(offset), create=True).close()
            self._offsets.append(offset)

    def has_lost(self, end_offset: int, next_base: int) -> bool:
        """Whether a segment that ends at `end_offset`, and is followed by one at `next_base`, was longer."""
        return bisect_right(self._offsets, end_offset) < bisect_right(self._offsets, next_base)

    def forget_upto(self, upto: int) -> None:
        """All before is flushed or deleted. A note that cannot be removed is still true, and the next call tries again."""
        with suppress(OSError):
            while self._offsets and self._offsets[0] <= upto:
                self._remove(0)

    def truncate_end(self, end_offset: int) -> None:
        """The log was cut: what follows may have a hole where a segment ended. Raises: OSError."""
        while self._offsets and self._offsets[-1] > end_offset:
            self._remove(-1)

    def _remove(self, number: int) -> None:
        self._files.unlink(self._path(self._offsets[number]))
        del self._offsets[number]

    def _path(self, offset: int) -> str:
        return f"{self._directory}/{offset_name(offset)}{END_SUFFIX}"
