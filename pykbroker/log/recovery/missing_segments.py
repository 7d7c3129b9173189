"""The evidence that another program has removed segment files from a log.

A gap in the offsets is no evidence, because the log may have been compacted, on this broker or another. These are:

1. The log starts later than it did at its clean shutdown.
2. A segment's offset index exists, and no segment has its offsets. A broker renames a segment to `.log.deleted` before
   it touches the indexes, so an interrupted deletion looks different. A complete one, such as that of compaction, can
   leave a `.log.deleted` with the name of a live segment. It always leaves an `.index.deleted` too.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence

from pykbroker.log.segments.segment import (
    DELETED_SUFFIX,
    INDEX_SUFFIX,
    LOG_SUFFIX,
    CorruptSegmentError,
    LogSegment,
)


def orphaned_indexes(offsets_of: Callable[[str], Iterable[int]]) -> set[int]:
    """Return the base offsets to which rule 2 may apply. `offsets_of` returns those of the files with a suffix."""
    being_deleted = {*offsets_of(LOG_SUFFIX + DELETED_SUFFIX)} - {*offsets_of(INDEX_SUFFIX + DELETED_SUFFIX)}
    return {*offsets_of(INDEX_SUFFIX)} - {*offsets_of(LOG_SUFFIX)} - being_deleted


def missing_offsets(segments: Sequence[LogSegment], expected: Iterable[int]) -> Iterator[range]:
    """Yield the gap at each of the `expected` offsets that no segment has. All must precede the last segment."""
    bases = [segment.base_offset for segment in segments]
    for offset in expected:
        following = bisect_right(bases, offset)
        if following == 0 or not _reaches(segments[following - 1], offset):
            yield range(offset, bases[following])


def _reaches(segment: LogSegment, offset: int) -> bool:
    """Return whether the segment has that offset, as it does if compaction has merged the next segment into it."""
    try:
        return segment.next_offset() > offset
    except CorruptSegmentError:
        return False
