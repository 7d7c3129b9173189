"""The indexes of a segment: where its batches are by offset and by time, and which transactions were aborted in it.

The first two are sparse, in memory as columns and on disk in Kafka's format:

    .index      { relative_offset int32 | position int32 }    the last offset of the batch that begins at that position
    .timeindex  { timestamp int64 | relative_offset int32 }   the largest timestamp so far, and the last offset of its batch

An entry is made when more than `index.interval.bytes` were appended since the last one. Offsets are relative to the
segment's base offset. Kafka preallocates and maps these files, so after its crash they end in zeros; it trims them
when it closes or rolls a segment. Ours are written when a segment is sealed, flushed or closed and hold entries only:
until then the entries are in memory, since after a crash everything behind the recovery point is scanned and indexed
again in any case.

The third, .txnindex, says what a reader with read_committed has to leave out. It is made with the first entry, in Kafka's
format (AbortedTxn, TransactionIndex):

    { version int16 (0) | producer_id int64 | first_offset int64 | last_offset int64 | last_stable_offset int64 } ...

An entry stands with the segment that holds the transaction's marker, `last_offset`, in the order of the markers. Readers get
producer and first offset, and skip that producer's records from there to its next marker.
"""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from operator import le, lt
from struct import Struct
from typing import NamedTuple

from pykbroker.machine.files import Files
from wire.records.batch import Buffer

OFFSET_ENTRY_SIZE = 8
TIME_ENTRY = Struct(">qi")
TIME_ENTRY_SIZE = TIME_ENTRY.size  # 12
ABORTED_ENTRY = Struct(">hqqqq")
MAX_RELATIVE = (1 << 31) - 1
SWAP = sys.byteorder == "little"


class OffsetIndex:
    """Offset to position. Offsets are relative to the segment's base offset."""

    __slots__ = ("offsets", "positions", "saved", "stale")

    def __init__(self) -> None:
        self.offsets = array("i")
        self.positions = array("i")
        self.saved = 0  # entries that the file holds, and that are right there
        self.stale = True  # the file is missing, or holds other than these entries

    @classmethod
    def decode(cls, data: Buffer) -> OffsetIndex | None:
        """The index that a file holds, without the zeros behind it; None if the file makes no sense."""
        used = -(-len(bytes(data).rstrip(b"\0")) // OFFSET_ENTRY_SIZE) * OFFSET_ENTRY_SIZE
        if used > len(data):
            return None
        columns = array("i", bytes(data[:used]))
        if SWAP:
            columns.byteswap()
        index = cls()
        index.offsets, index.positions = columns[0::2], columns[1::2]
        index.saved = len(index.offsets)
        index.stale = used != len(data)
        return index if _rises(index.offsets) and _rises(index.positions) else None

    def encode(self, start: int = 0) -> bytes:
        """Entries from number `start` on, as the file holds them."""
        columns = array("i", bytes((len(self.offsets) - start) * OFFSET_ENTRY_SIZE))
        columns[0::2], columns[1::2] = self.offsets[start:], self.positions[start:]
        if SWAP:
            columns.byteswap()
        return columns.tobytes()

    def __len__(self) -> int:
        return len(self.offsets)

    def append(self, relative_offset: int, position: int) -> None:
        self.offsets.append(relative_offset)
        self.positions.append(position)
        self.stale = True

    def lookup(self, relative_offset: int) -> int:
        """A position at or before the batch that holds the offset: the closest that is known."""
        slot = bisect_right(self.offsets, relative_offset) - 1
        return self.positions[slot] if slot >= 0 else 0

    def boundary_at_or_before(self, position: int) -> int:
        """The largest indexed batch start that is not behind `position`; 0 if there is none."""
        slot = bisect_right(self.positions, position) - 1
        return self.positions[slot] if slot >= 0 else 0

    def truncate(self, position: int) -> None:
        """Drops the entries of batches that begin at `position` or behind."""
        keep = bisect_left(self.positions, position)
        del self.offsets[keep:], self.positions[keep:]
        self.saved = min(self.saved, keep)
        self.stale = True


class TimeIndex:
    """Timestamp to offset. Both columns rise."""

    __slots__ = ("offsets", "saved", "stale", "timestamps")

    def __init__(self) -> None:
        self.timestamps = array("q")
        self.offsets = array("i")
        self.saved = 0
        self.stale = True

    @classmethod
    def decode(cls, data: Buffer) -> TimeIndex | None:
        """The index that a file holds, without the zeros behind it; None if the file makes no sense."""
        used = -(-len(bytes(data).rstrip(b"\0")) // TIME_ENTRY_SIZE) * TIME_ENTRY_SIZE
        if not used and len(data) == TIME_ENTRY_SIZE:
            used = TIME_ENTRY_SIZE  # timestamp 0 at the base offset, and nothing preallocated
        if used > len(data):
            return None
        index = cls()
        for timestamp, offset in TIME_ENTRY.iter_unpack(data[:used]):
            index.timestamps.append(timestamp)
            index.offsets.append(offset)
        index.saved = len(index.offsets)
        index.stale = used != len(data)
        return index if _rises(index.timestamps) and _rises(index.offsets, le) else None

    def encode(self, start: int = 0) -> bytes:
        """Entries from number `start` on, as the file holds them."""
        return b"".join(map(TIME_ENTRY.pack, self.timestamps[start:], self.offsets[start:]))

    def __len__(self) -> int:
        return len(self.offsets)

    def append(self, timestamp: int, relative_offset: int) -> None:
        """Adds an entry if the timestamp is larger than the last one's."""
        if timestamp > (self.timestamps[-1] if self.timestamps else -1):
            self.timestamps.append(timestamp)
            self.offsets.append(relative_offset)
            self.stale = True

    def lookup(self, timestamp: int) -> int:
        """A relative offset before which every record is older than `timestamp`, its batch excepted."""
        slot = bisect_right(self.timestamps, timestamp) - 1
        return self.offsets[slot] if slot >= 0 else 0

    def truncate(self, relative_offset: int) -> None:
        """Drops the entries of offsets from `relative_offset` on."""
        keep = bisect_left(self.offsets, relative_offset)
        del self.timestamps[keep:], self.offsets[keep:]
        self.saved = min(self.saved, keep)
        self.stale = True


def _rises(column: array[int], in_order: Callable[[int, int], bool] = lt) -> bool:
    if column and column[0] < 0:
        return False
    return all(map(in_order, column, islice(column, 1, None)))


class AbortedTransaction(NamedTuple):
    """last_offset: of the marker. last_stable_offset: below it everything was decided when the marker was written."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class AbortedIndex:
    """The entries of one segment: read at the first look, kept in memory until `forget`, written by `save`.

    Until a flush the file may lack the last ones: recovery finds them again in the batches behind the recovery point.
    """

    __slots__ = ("_added", "_entries", "_files", "_saved", "path", "unsynced")

    def __init__(self, files: Files, path: str) -> None:
        self._files = files
        self.path = path
        self._entries: list[AbortedTransaction] | None = None
        self._added: list[AbortedTransaction] = []  # since the last look
        self._saved = True  # the file holds these entries; none: there is no file
        self.unsynced = False  # there is a file, and it is not durable

    def _listed(self) -> list[AbortedTransaction]:
        if self._entries is None:
            try:
                self._entries = decode_aborted(self._files.read(self.path))
            except FileNotFoundError:
                self._entries = []
        if self._added:
            self._entries += self._added
            self._added = []
        return self._entries

    def __iter__(self) -> Iterator[AbortedTransaction]:
        """Raises: OSError."""
        return iter(self._listed())

    def append(self, entries: Iterable[AbortedTransaction]) -> None:
        """Reads no file: their markers stand in the log already, so nothing may fail any more."""
        self._added += entries
        self._saved = False

    def truncate(self, offset: int) -> None:
        """Drops the transactions whose markers stand at `offset` or behind. Raises: OSError."""
        kept = [entry for entry in self if entry.last_offset < offset]
        if len(kept) < len(self._listed()):
            self._entries, self._saved = kept, False

    def clear(self) -> None:
        """All of them are to be found again."""
        self._entries, self._added, self._saved = [], [], False

    def forget(self) -> None:
        """Drops the entries from memory, if the file has them: the next look reads them. There may be millions of a week."""
        if self._saved:
            self._entries = None

    def save(self) -> None:
        """Brings the file up to date. Raises: OSError."""
        if self._saved:
            return
        entries = self._listed()
        if entries:
            data = b"".join(ABORTED_ENTRY.pack(0, *entry) for entry in entries)
            self._files.atomic_write(self.path, data, durable=False)
        else:
            self._files.unlink(self.path)
        self._saved, self.unsynced = True, bool(entries)


def decode_aborted(data: Buffer) -> list[AbortedTransaction]:
    """What a file holds; a last entry that was cut off is none."""
    whole = memoryview(data)[: len(data) - len(data) % ABORTED_ENTRY.size]
    return [AbortedTransaction(*fields[1:]) for fields in ABORTED_ENTRY.iter_unpack(whole)]
