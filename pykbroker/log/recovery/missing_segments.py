"""The evidence that another program has removed segment files from a log.

A gap in the offsets is no evidence, because the log may have been compacted, on this broker or another. These are:

1. The log starts later than it did at its clean shutdown.
2. A segment's offset index exists, and no segment has its offsets. A broker renames a segment to `.log.deleted` before
   it touches the indexes, so an interrupted deletion looks different.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence

from pykbroker.log.segments.segment import CorruptSegmentError, LogSegment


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
