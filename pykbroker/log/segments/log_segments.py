"""The list of a log's segments. Kafka counterpart: LogSegments."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import overload

from pykbroker.log.segments.segment import LogSegment


class LogSegments(Sequence[LogSegment]):
    """Segments in the order of their base offsets. The list is empty only in the middle of a full truncation.

    Attributes:
        base_offsets: The base offset of each segment. Only this class changes the list.
        active: The last segment, which receives the appends.
    """

    __slots__ = ("_segments", "active", "base_offsets")

    def __init__(self, segments: Iterable[LogSegment]) -> None:
        self._segments = list(segments)
        self.base_offsets = [segment.base_offset for segment in self._segments]
        self.active = self._segments[-1]

    @overload
    def __getitem__(self, index: int) -> LogSegment: ...

    @overload
    def __getitem__(self, index: slice) -> list[LogSegment]: ...

    def __getitem__(self, index: int | slice) -> LogSegment | list[LogSegment]:
        return self._segments[index]

    def __len__(self) -> int:
        return len(self._segments)

    def __iter__(self) -> Iterator[LogSegment]:
        return iter(self._segments)

    @property
    def first_offset(self) -> int:
        """The base offset of the first segment."""
        return self.base_offsets[0]

    def index_of(self, offset: int) -> int:
        """Return the index of the segment for `offset`. That is 0 for an offset in a gap before the first segment."""
        return bisect_right(self.base_offsets, offset, 1) - 1

    def from_offset(self, offset: int) -> list[LogSegment]:
        """Return the segment for `offset`, and all later ones."""
        return self._segments[self.index_of(offset) :]

    def last_starting_before(self, offset: int) -> LogSegment | None:
        count = bisect_left(self.base_offsets, offset)
        return self._segments[count - 1] if count else None

    def starting_at_or_after(self, offset: int) -> list[LogSegment]:
        return self._segments[bisect_left(self.base_offsets, offset) :]

    def append(self, segment: LogSegment) -> None:
        end = len(self._segments)
        self._splice(end, end, [segment])

    def remove(self, segment: LogSegment) -> None:
        index = self._segments.index(segment)
        self._splice(index, index + 1, [])

    def replace(self, old: Sequence[LogSegment], new: LogSegment) -> None:
        """Put `new` in the place of the consecutive segments `old`."""
        start = self._segments.index(old[0])
        self._splice(start, start + len(old), [new])

    def _splice(self, start: int, stop: int, new: list[LogSegment]) -> None:
        self._segments[start:stop] = new
        self.base_offsets[start:stop] = [segment.base_offset for segment in new]
        if self._segments:
            self.active = self._segments[-1]
