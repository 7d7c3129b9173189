"""The parts of a log that a read would have to wait for, as jobs for worker threads.

The result is only a hint: a read returns the same whether or not the jobs have run. Each job opens its own file, so the
log may change or close meanwhile.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.machine import page_cache
from pykbroker.base.machine.files import Files
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.log.segments.log_segments import LogSegments
from pykbroker.log.segments.segment import HEADER_SCAN_BYTES, LogSegment

# A sequential reader this close to the log end reads what was just written or read ahead.
TAIL_BYTES = 1024 * 1024
MAX_JOB_BYTES = 2 * 1024 * 1024
MAX_AHEAD_BYTES = 1024 * 1024
MAX_EXTRA_BYTES = 4 * 1024 * 1024  # more than requested, because of a sparse index or a large batch


class RecordsLoad:
    """Loads `size` bytes of a segment into the page cache."""

    def __init__(self, files: Files, segment: LogSegment, positions: range, ahead_bytes: int) -> None:
        self.size = len(positions)
        self._files = files
        self._path = segment.handle.path
        self._positions = positions
        self._ahead_bytes = ahead_bytes
        self._has_read = False

    def run(self) -> None:
        page_cache.load(self._files, self._path, self._positions, self._ahead_bytes, self._on_progress)

    def _on_progress(self) -> None:
        self._has_read = True

    def poll_progress(self) -> bool:
        """Return whether `run` has read anything since the last call."""
        has_read = self._has_read
        self._has_read = False
        return has_read


class IndexLoad:
    """Reads or rebuilds a segment's indexes. `run` writes nothing, and `end` belongs on the log's thread."""

    def __init__(self, files: Files, segment: LogSegment, size: int) -> None:
        self.size = size  # an estimate of the bytes that the read can return
        self.segment = segment
        self._handle = segment.handle
        self._copy = segment.unsealed_copy(FilePool(files))

    def run(self) -> None:
        try:
            self._copy.load_indexes()
        finally:
            self._copy.retire()

    def poll_progress(self) -> bool:
        """Return whether `run` has started another read of the segment since the last call."""
        has_read = self._copy.handle.used
        self._copy.handle.used = False
        return has_read

    def end(self) -> None:
        """Give the indexes to the segment, unless it has changed. The log must not have been truncated."""
        segment = self.segment
        is_unchanged = not self._handle.retired and segment.size == self._copy.size
        if is_unchanged and not segment.has_indexes:
            segment.adopt_indexes(self._copy)


Load = RecordsLoad | IndexLoad


def index_loads(files: Files, segment: LogSegment, size: int = 0) -> Sequence[Load]:
    """Return the job that loads the segment's indexes, if it needs one."""
    is_being_renamed = bool(segment.suffix)
    if segment.has_indexes or is_being_renamed or not page_cache.has_page_cache(files):
        return ()
    return (IndexLoad(files, segment, size),)


def loads_for_read(
    files: Files, segments: LogSegments, offset: int, log_end_offset: int, max_bytes: int
) -> Sequence[Load]:
    """Return what a read from `offset` needs next: the indexes, or else the records that are not cached."""
    active = segments.active
    position = active.read_positions.get(offset)
    if position is not None and active.size - position <= TAIL_BYTES:
        return ()
    if not page_cache.has_page_cache(files):
        return ()
    number = segments.index_of(offset)
    segment = segments[number]
    if not segment.has_indexes:
        end_offset = log_end_offset if segment is active else segments[number + 1].base_offset
        bytes_left = segment.size * (end_offset - offset) // max(end_offset - segment.base_offset, 1)
        return index_loads(files, segment, bytes_left)
    positions = _positions_of_read(segment, offset, max(max_bytes, 0))
    try:
        if not positions or not page_cache.is_cold(segment.handle.open(), positions):
            return ()
    except OSError:
        return ()
    is_sequential = offset in segment.read_positions
    ahead_bytes = min(max_bytes, MAX_AHEAD_BYTES) if is_sequential else 0
    parts = [positions[at : at + MAX_JOB_BYTES] for at in range(0, len(positions), MAX_JOB_BYTES)]
    return [RecordsLoad(files, segment, part, ahead_bytes) for part in parts]


def _positions_of_read(segment: LogSegment, offset: int, max_bytes: int) -> range:
    """Estimate from the offset index which bytes a read touches."""
    index = segment.index
    first = segment.read_positions.get(offset)
    if first is None:  # The read scans from an index entry to its batch.
        first = index.lookup(offset - segment.base_offset)
        batch_start = index.boundary_after(first, segment.size)
    else:
        batch_start = first
    stop = batch_start + max_bytes
    if max_bytes:  # The first batch may be returned in full.
        stop = max(stop, index.boundary_after(batch_start, segment.size))
    return range(first, min(stop + HEADER_SCAN_BYTES, first + max_bytes + MAX_EXTRA_BYTES, segment.size))
