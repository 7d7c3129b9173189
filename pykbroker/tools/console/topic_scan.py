"""A scan that merges the partitions of a topic by timestamp, newest or oldest first, and reads only as far as needed.

Each partition has a range of unread offsets, which shrinks in the direction of the scan. It is read in chunks. The
chunk size grows after each successful read, and shrinks down to one record to isolate an oversized or corrupt one.

A merge needs a chunk of each of its partitions in memory. So a wide topic is scanned in rounds of MAX_PARTITIONS
partitions, and only the records of one round are ordered by timestamp.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from heapq import heappop, heappush
from typing import Any, NamedTuple

from pykbroker.base.machine.clock import Clock
from pykbroker.tools.console.chunk_reader import ChunkReader, ScannedChunk
from wire.records.record import Record

MAX_PARTITIONS = 100  # per round
INITIAL_CHUNK_OFFSETS = 64
MAX_CHUNK_OFFSETS = 4096
MAX_SCAN_BYTES = 64 * 1024 * 1024
SCAN_TIMEOUT_MS = 4000


class Unreadable(NamedTuple):
    """The placeholder for a record that cannot be read. Its `timestamp` only makes it sort first."""

    offset: int
    timestamp: int
    error: str


class Row(NamedTuple):
    """A record in the result. If it `is_unreadable`, the document has the reason."""

    offset: int
    document: Any
    is_unreadable: bool = False


Describe = Callable[[int, Record], Any]
"""Takes a partition number and a record, and returns the record's JSON form, or None if it does not match the search."""


@dataclass(eq=False)
class PartitionScan:
    """The scan of one partition.

    Attributes:
        first, end: The range of unread offsets.
        buffered: Records that the merge has not taken yet, in scan order.
        size: The number of offsets to read next.
    """

    number: int
    first: int
    end: int
    newest_first: bool
    buffered: deque[Record | Unreadable] = field(default_factory=deque)
    size: int = INITIAL_CHUNK_OFFSETS

    @property
    def needs_read(self) -> bool:
        """Whether the buffer is empty although unread offsets remain."""
        return not self.buffered and self.first < self.end

    def next_range(self) -> tuple[int, int]:
        """Return the offset range to read next."""
        if self.newest_first:
            return max(self.first, self.end - self.size), self.end
        return self.first, min(self.end, self.first + self.size)

    def add_chunk(self, chunk: ScannedChunk) -> None:
        is_usable = chunk.position >= chunk.end if self.newest_first else chunk.position > chunk.start
        if is_usable:
            self.size = min(len(chunk.records) if chunk.is_trimmed else self.size * 4, MAX_CHUNK_OFFSETS)
            self._buffer(chunk)
        elif self.size > 1 and not chunk.is_unavailable:
            self.size = max(self.size // 8, 1)
        else:
            self._skip_unreadable(chunk)

    def _buffer(self, chunk: ScannedChunk) -> None:
        records = [record for record in chunk.records if self.first <= record.offset < self.end]
        if self.newest_first:
            self.end = chunk.start
            records.reverse()
        else:
            self.first = min(chunk.position, self.end)
        self.buffered.extend(records)

    def _skip_unreadable(self, chunk: ScannedChunk) -> None:
        """Skip one record, or the rest of an unavailable partition."""
        if self.newest_first:
            self.end -= 1
            self.buffered.append(Unreadable(self.end, 2**63, chunk.error or ""))
        else:
            self.buffered.append(Unreadable(self.first, -1, chunk.error or ""))
            self.first += 1
        if chunk.is_unavailable:
            self.first = self.end

    def cursor(self) -> int:
        """Return where the next page starts: an exclusive end offset for newest first, and otherwise a start offset."""
        if self.newest_first:
            return self.buffered[0].offset + 1 if self.buffered else self.end
        return self.buffered[0].offset if self.buffered else self.first


@dataclass
class TopicScan:
    """Merges partition scans. It stops at MAX_SCAN_BYTES or SCAN_TIMEOUT_MS, even if nothing has matched.

    Both limits count from its first progress, so that a scan that is continued page by page always ends. Records are
    examined in merge order, so the cursors separate the examined records from the others wherever the scan stops.

    Attributes:
        partitions: The partitions of the current round.
        waiting: The partitions of later rounds.
        searched: The number of examined records.
        searched_to_ms: The timestamp of the last one.
    """

    partitions: Sequence[PartitionScan]
    reader: ChunkReader
    newest_first: bool
    clock: Clock
    waiting: Sequence[PartitionScan] = ()
    searched: int = 0
    searched_to_ms: int | None = None
    _deadline_ms: int | None = None
    _max_bytes_read: int = 0

    def rows(self, describe: Describe) -> Iterator[Row]:
        sign = -1 if self.newest_first else 1
        heads: list[tuple[int, int, PartitionScan]] = []
        pending = self.partitions
        while self._fill(pending):
            for part in pending:
                if part.buffered:
                    heappush(heads, (sign * part.buffered[0].timestamp, sign * part.number, part))
            if not heads:
                if not self.waiting:
                    return
                self.partitions = pending = self.waiting[:MAX_PARTITIONS]
                self.waiting = self.waiting[MAX_PARTITIONS:]
                continue
            part = heappop(heads)[2]
            row = self._examine(part.number, part.buffered.popleft(), describe)
            self._start_limits()
            if row is not None:
                yield row
            pending = [part]

    def _examine(self, number: int, record: Record | Unreadable, describe: Describe) -> Row | None:
        if isinstance(record, Unreadable):
            return Row(
                record.offset, {"partition": number, "offset": record.offset, "trouble": record.error}, True
            )
        self.searched += 1
        self.searched_to_ms = record.timestamp
        document = describe(number, record)
        return None if document is None else Row(record.offset, document)

    def _fill(self, partitions: Sequence[PartitionScan]) -> bool:
        """Read until each of these partitions has a buffered record or has ended. Return False at a limit."""
        while self._deadline_ms is None or self.clock.monotonic_ms() <= self._deadline_ms:
            drained = [part for part in partitions if part.needs_read]
            if not drained:
                return True
            if self._deadline_ms is not None and self.reader.bytes_read > self._max_bytes_read:
                break
            chunks = self.reader.read(
                {part.number: part.next_range() for part in drained}, not self.newest_first
            )
            for part in drained:
                before = part.cursor()
                part.add_chunk(chunks[part.number])
                if not part.buffered and part.cursor() != before:  # These offsets have no records.
                    self._start_limits()
        return False

    def _start_limits(self) -> None:
        if self._deadline_ms is None:
            self._deadline_ms = self.clock.monotonic_ms() + SCAN_TIMEOUT_MS
            self._max_bytes_read = self.reader.bytes_read + MAX_SCAN_BYTES

    @property
    def has_more(self) -> bool:
        return bool(self.waiting) or any(part.buffered or part.needs_read for part in self.partitions)
