"""The verifying scan of a segment for recovery, which skips damage among the flushed batches and stops at later damage."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from pykbroker.base.machine.files import File
from pykbroker.log.segments.batch_scan import SCAN_CHUNK_BYTES, find_batch, header_at, scan_batches
from pykbroker.log.segments.index import MAX_RELATIVE_OFFSET
from pykbroker.log.segments.segment import LogSegment
from wire.records.batch import CODEC_MASK, BatchHeader


class Damage(NamedTuple):
    """Bytes of a segment that are no valid batch, and the offsets that they may have had.

    `header` is set if they begin with something that looks like one.
    """

    position: int
    size: int
    offset: int
    next_offset: int
    header: BatchHeader | None


def is_failed_marker(header: BatchHeader) -> bool:
    """Return whether a batch is a compressed transaction marker, whose offset the next batch has reused."""
    return header.is_control and bool(header.attributes & CODEC_MASK)


def starts_with_batch(segment: LogSegment) -> bool:
    return header_at(segment.handle.open(), 0, segment.size) is not None


class SegmentReader:
    """Reads `segments[index]` from the batch at `position`, whose base offset is at least `next_offset`.

    Both attributes then move past each batch, and past the damage that is skipped. `flushed_upto` is the offset below
    which all batches were written completely, and `pace` is as in `LogLoader`.

    Attributes:
        suspect_offsets: Those of the log's last batch and of the gap before it, if damage may have raised its offset.
    """

    def __init__(
        self,
        segments: Sequence[LogSegment],
        index: int,
        position: int,
        next_offset: int,
        flushed_upto: int,
        pace: Callable[[int], None],
    ) -> None:
        self._segment = segments[index]
        self._is_first = index == 0
        self._next_segment = segments[index + 1] if index + 1 < len(segments) else None
        self.position = position
        self.next_offset = next_offset
        self._flushed_upto = flushed_upto
        self._pace = pace
        self.suspect_offsets = range(0)

    def batches(self, on_damage: Callable[[Damage], None]) -> Iterator[tuple[int, BatchHeader, memoryview]]:
        """Yield the position, header and bytes of each valid batch, and pass the skipped damage to `on_damage`."""
        segment = self._segment
        reported = self.position
        max_offset = segment.base_offset + MAX_RELATIVE_OFFSET
        file = segment.handle.pin()  # The caller may open other files in between.
        try:
            while True:
                for item in scan_batches(file, self.position, segment.size, verify=True):
                    position, header, batch = item
                    if not is_failed_marker(header):
                        has_gap = header.base_offset != self.next_offset
                        if header.last_offset > max_offset or (has_gap and self._has_wrong_offset(header)):
                            break
                        if has_gap and self._is_suspect(header):
                            self.suspect_offsets = range(self.next_offset, header.next_offset)
                        self.next_offset = header.next_offset
                    self.position = position + len(batch)
                    yield item
                    if position - reported >= SCAN_CHUNK_BYTES:
                        self._pace(position - reported)
                        reported = position
                if (damage := self._flushed_damage()) is None:
                    break
                on_damage(damage)
                self.position += damage.size
                self.next_offset = damage.next_offset
        finally:
            segment.handle.unpin()
        self._pace(self.position - reported)

    def _has_wrong_offset(self, header: BatchHeader) -> bool:
        """Return whether a batch that does not start at `next_offset` is damaged, and does not follow a compaction gap.

        The checksum does not cover the base offset. If damage has raised it, then whatever follows the batch starts too
        early. The last batch of a log has no such evidence, and counts as valid: any topic may have been compacted.
        """
        if header.base_offset < self.next_offset:
            return True
        following = self._following_offset(header)
        return following is not None and self.next_offset < following < header.next_offset

    def _is_suspect(self, header: BatchHeader) -> bool:
        """Return whether a batch after a gap is the log's last, and would end at `flushed_upto` without that gap."""
        # Deleted records can precede the first batch (segment_shrink.py).
        is_first_batch = self._is_first and not self.position
        end_without_gap = self.next_offset + header.last_offset_delta + 1
        if is_first_batch or end_without_gap != self._flushed_upto:
            return False
        return self._following_offset(header) is None

    def _following_offset(self, header: BatchHeader) -> int | None:
        """Return the base offset of the batch or segment after the one at `position`, or None if there is none."""
        following = header_at(self._segment.handle.open(), self.position + header.size, self._segment.size)
        if following is not None:
            return following.base_offset
        later = self._next_segment
        if later is None:
            return None
        overlaps = later.base_offset < header.next_offset
        is_foreign = overlaps and later.size > 0 and not starts_with_batch(later)
        return None if is_foreign else later.base_offset

    def _flushed_damage(self) -> Damage | None:
        """Return the damage at `position` if it ends at a valid batch or with the last flushed one, and otherwise None."""
        file = self._segment.handle.open()
        end = self._segment.size
        if self.position >= end or self.next_offset >= self._flushed_upto:
            return None
        offsets = range(self.next_offset, self._segment.base_offset + MAX_RELATIVE_OFFSET + 1)
        header = header_at(file, self.position, end)
        after = end if header is None else self.position + header.size
        # The length is tried first, so that the search does not pass through the values of an ordinary batch.
        found = find_batch(file, range(after, after + 1), end, offsets[1:])
        if found is None:
            found = self._search_batch(file, offsets)
        if found is not None:
            return self.damage_until(found[0], found[1].base_offset)
        if header is None:
            return None
        # If this is the last flushed batch, it starts at this offset. Its own base offset may be the damaged part.
        last_base_offset = self._flushed_upto - header.last_offset_delta - 1
        is_last = last_base_offset in (self.next_offset, header.base_offset)
        return self.damage_until(after, self._flushed_upto) if is_last else None

    def _search_batch(self, file: File, offsets: range) -> tuple[int, BatchHeader] | None:
        """Return the position and header of the first valid batch after `position` whose base offset is in `offsets`."""
        end = self._segment.size
        for start in range(self.position + 1, end, SCAN_CHUNK_BYTES):
            positions = range(start, min(start + SCAN_CHUNK_BYTES, end))
            found = find_batch(file, positions, end, offsets)
            if found is not None:
                return found
            self._pace(0)
        return None

    def damage_until(self, position: int, next_offset: int) -> Damage:
        """Describe the bytes from the current position up to a batch with this position and offset."""
        header = header_at(self._segment.handle.open(), self.position, position)
        return Damage(self.position, position - self.position, self.next_offset, next_offset, header)
