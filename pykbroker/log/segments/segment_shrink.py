"""Freeing the space of the deleted records in a log's first segment, by copying the other records to a new file.

Retention deletes only whole segments. On a full disk that may free nothing: the last segment of a follower often ends
with a few uncommitted records, which cannot be committed until that follower has free space again.

The copy replaces the segment's file in one rename, and a second one gives it its new name. After a crash in between, the
segment starts with a gap where the deleted records were, which recovery accepts (segment_reader.py).
"""

from __future__ import annotations

from contextlib import closing, suppress

from pykbroker.base.machine.files import TEMP_SUFFIX, Files
from pykbroker.log.fencing import LogToken
from pykbroker.log.segments.index import TXN_INDEX_SUFFIX, TransactionIndex, update_aborts_marker
from pykbroker.log.segments.quarantine import copy_range
from pykbroker.log.segments.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    LogSegment,
    offset_name,
)


class SegmentShrink:
    """The replacement of `segment` by one at `base_offset`, with its batches from `position` on."""

    def __init__(
        self, files: Files, segment: LogSegment, position: int, base_offset: int, token: LogToken
    ) -> None:
        self._files = files
        self.segment = segment
        self.token = token
        self.base_offset = base_offset
        self._position = position
        self.end = segment.size
        self.size = self.end - self._position  # the free space that the copy needs
        self._prefix = f"{segment.prefix.rpartition('/')[0]}/{offset_name(self.base_offset)}"
        self._copy = self._prefix + LOG_SUFFIX + TEMP_SUFFIX
        self._aborted = TransactionIndex(files, self._prefix + TXN_INDEX_SUFFIX + TEMP_SUFFIX)

    def copy(self) -> None:
        """Write the new files on the log's thread, so that no append takes their space. `sync` must follow."""
        with closing(self._files.open(self._copy, create=True)) as target:
            target.truncate(0)
            copy_range(self.segment.handle.open(), target, self._position, self.end)
        self._aborted.clear()
        self._aborted.append(each for each in self.segment.aborted if each.last_offset >= self.base_offset)
        self._aborted.save()

    def sync(self) -> None:
        """Make the new files durable, in a worker thread."""
        paths = [self._copy]
        if self._aborted.unsynced:
            paths.append(self._aborted.path)
        for path in paths:
            with closing(self._files.open(path)) as file:
                file.fsync()

    def discard(self) -> None:
        """Delete the new files, unless `replace` has completed."""
        with suppress(OSError):
            self._files.unlink(self._copy)
            self._files.unlink(self._aborted.path)
            if not self._files.exists(self._prefix + LOG_SUFFIX):
                self._files.unlink(self._prefix + TXN_INDEX_SUFFIX)

    def replace(self) -> int:
        """Replace the segment's file, and return the base offset in its name. After an OSError, it has its old records."""
        old = self.segment.prefix
        if self._aborted.unsynced:
            self._files.rename(self._aborted.path, self._prefix + TXN_INDEX_SUFFIX)
        self.segment.handle.close()
        self.segment.forget_index_files()
        for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX):
            self._files.unlink(old + suffix)
        self._files.rename(self._copy, old + LOG_SUFFIX)
        try:
            self._files.rename(old + LOG_SUFFIX, self._prefix + LOG_SUFFIX)
        except OSError:
            return self.segment.base_offset
        with suppress(OSError):  # The next startup removes it.
            self._files.unlink(old + TXN_INDEX_SUFFIX)
        update_aborts_marker(self._files, old + TXN_INDEX_SUFFIX)
        update_aborts_marker(self._files, self._prefix + TXN_INDEX_SUFFIX)
        return self.base_offset
