"""The offset, time and transaction indexes of a segment. Kafka counterparts: OffsetIndex, TimeIndex, TransactionIndex.

The first two are sparse. They are columns in memory, and have Kafka's format on disk:

    .index      { relative_offset int32 | position int32 }    the last offset of the batch that starts at that position
    .timeindex  { timestamp int64 | relative_offset int32 }   the largest timestamp so far, and the last offset of its batch

An entry is added when more than `index.interval.bytes` were appended since the last one. Offsets are relative to the
segment's base offset. Kafka preallocates these files and trims them on a roll or close, so after a Kafka crash they end
in zeros. Ours contain only entries, and are written together with a producer snapshot (snapshots.py). Until then the
entries stay in memory, because recovery reindexes everything after that snapshot anyway.

The transaction index lists the records that a read_committed consumer must skip. Its file is created with the first
entry:

    .txnindex   { version int16 (0) | producer_id int64 | first_offset int64 | last_offset int64 | last_stable_offset int64 }

An entry belongs to the segment with the abort marker, at `last_offset`, and entries are in marker order. A consumer
receives the producer ID and the first offset, and skips that producer's records from there to its next marker.

A segment without aborted transactions has no such file, so a deleted one would go unnoticed. The empty file `.aborts`
therefore says that the segment has a transaction index, and a startup that finds it alone rebuilds the index. It is only
evidence, and is never synced: a wrong one costs one scan of the segment, and a startup creates any that is missing.
"""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from itertools import islice, takewhile
from operator import le, lt
from struct import Struct
from typing import NamedTuple

from pykbroker.base.machine.files import Files
from wire.records.batch import Buffer

OFFSET_ENTRY_SIZE = 8
TIME_ENTRY = Struct(">qi")
TIME_ENTRY_SIZE = TIME_ENTRY.size  # 12
ABORTED_ENTRY = Struct(">hqqqq")
TXN_INDEX_SUFFIX = ".txnindex"
ABORTS_SUFFIX = ".aborts"
MAX_RELATIVE_OFFSET = (1 << 31) - 1
NEEDS_BYTESWAP = sys.byteorder == "little"


class OffsetIndex:
    """A sparse map from offsets, relative to the segment's base offset, to file positions."""

    __slots__ = ("offsets", "positions", "saved", "stale")

    def __init__(self) -> None:
        self.offsets = array("i")
        self.positions = array("i")
        self.saved = 0  # the number of entries that are correct in the file
        self.stale = True  # the file is missing, or differs from these entries

    @classmethod
    def decode(cls, data: Buffer) -> OffsetIndex | None:
        """Parse an index file, ignoring trailing zeros. Return None if it is corrupt."""
        used = -(-len(bytes(data).rstrip(b"\0")) // OFFSET_ENTRY_SIZE) * OFFSET_ENTRY_SIZE
        if used > len(data):
            return None
        columns = array("i", bytes(data[:used]))
        if NEEDS_BYTESWAP:
            columns.byteswap()
        index = cls()
        index.offsets = columns[0::2]
        index.positions = columns[1::2]
        index.saved = len(index.offsets)
        index.stale = used != len(data)
        return index if _is_ascending(index.offsets) and _is_ascending(index.positions) else None

    def encode(self, start: int = 0) -> bytes:
        """Return the entries from index `start` on in the file format."""
        columns = array("i", bytes((len(self.offsets) - start) * OFFSET_ENTRY_SIZE))
        columns[0::2] = self.offsets[start:]
        columns[1::2] = self.positions[start:]
        if NEEDS_BYTESWAP:
            columns.byteswap()
        return columns.tobytes()

    @property
    def last_position(self) -> int:
        """The position of the last indexed batch, or 0 if there is no entry."""
        return self.positions[-1] if self.positions else 0

    def __len__(self) -> int:
        return len(self.offsets)

    def append(self, relative_offset: int, position: int) -> None:
        self.offsets.append(relative_offset)
        self.positions.append(position)
        self.stale = True

    def lookup(self, relative_offset: int) -> int:
        """Return the closest indexed position at or before the batch that contains the offset."""
        slot = bisect_right(self.offsets, relative_offset) - 1
        return self.positions[slot] if slot >= 0 else 0

    def boundary_at_or_before(self, position: int) -> int:
        """Return the last indexed position at or before `position`, or 0 if there is none."""
        slot = bisect_right(self.positions, position) - 1
        return self.positions[slot] if slot >= 0 else 0

    def boundary_after(self, position: int, end: int) -> int:
        """Return the first indexed position after `position`, or `end` if there is none."""
        slot = bisect_right(self.positions, position)
        return self.positions[slot] if slot < len(self) else end

    def position_from(self, relative_offset: int, end: int) -> int:
        """Return the position of the first entry from `relative_offset` on, but at most `end`."""
        slot = bisect_left(self.offsets, relative_offset)
        return min(self.positions[slot], end) if slot < len(self) else end

    def truncate(self, position: int) -> None:
        """Remove the entries of batches that start at or after `position`."""
        keep = bisect_left(self.positions, position)
        del self.offsets[keep:], self.positions[keep:]
        self.saved = min(self.saved, keep)
        self.stale = True


class TimeIndex:
    """A sparse map from timestamps to relative offsets. Both columns ascend."""

    __slots__ = ("offsets", "saved", "stale", "timestamps")

    def __init__(self) -> None:
        self.timestamps = array("q")
        self.offsets = array("i")
        self.saved = 0
        self.stale = True

    @classmethod
    def decode(cls, data: Buffer) -> TimeIndex | None:
        """Parse an index file, ignoring trailing zeros. Return None if it is corrupt."""
        used = -(-len(bytes(data).rstrip(b"\0")) // TIME_ENTRY_SIZE) * TIME_ENTRY_SIZE
        if not used and len(data) == TIME_ENTRY_SIZE:
            used = TIME_ENTRY_SIZE  # a real entry for timestamp 0 at the base offset, not preallocated space
        if used > len(data):
            return None
        index = cls()
        for timestamp, offset in TIME_ENTRY.iter_unpack(data[:used]):
            index.timestamps.append(timestamp)
            index.offsets.append(offset)
        index.saved = len(index.offsets)
        index.stale = used != len(data)
        return index if _is_ascending(index.timestamps) and _is_ascending(index.offsets, le) else None

    def encode(self, start: int = 0) -> bytes:
        """Return the entries from index `start` on in the file format."""
        return b"".join(map(TIME_ENTRY.pack, self.timestamps[start:], self.offsets[start:]))

    @property
    def largest_timestamp(self) -> int:
        """The timestamp of the last entry, or -1 if there is none."""
        return self.timestamps[-1] if self.timestamps else -1

    def __len__(self) -> int:
        return len(self.offsets)

    def append(self, timestamp: int, relative_offset: int) -> None:
        """Add an entry if its timestamp is larger than the last one."""
        if timestamp > (self.timestamps[-1] if self.timestamps else -1):
            self.timestamps.append(timestamp)
            self.offsets.append(relative_offset)
            self.stale = True

    def lookup(self, timestamp: int) -> int:
        """Return a relative offset such that all batches before its own are older than `timestamp`."""
        slot = bisect_right(self.timestamps, timestamp) - 1
        return self.offsets[slot] if slot >= 0 else 0

    def truncate(self, relative_offset: int) -> None:
        """Remove the entries from `relative_offset` on."""
        keep = bisect_left(self.offsets, relative_offset)
        del self.timestamps[keep:], self.offsets[keep:]
        self.saved = min(self.saved, keep)
        self.stale = True


def _is_ascending(column: array[int], in_order: Callable[[int, int], bool] = lt) -> bool:
    if column and column[0] < 0:
        return False
    return all(map(in_order, column, islice(column, 1, None)))


class AbortedTransaction(NamedTuple):
    """An entry of the transaction index: `last_offset` is the marker's, and `last_stable_offset` is as of that marker."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


def update_aborts_marker(files: Files, index_path: str) -> None:
    """Create or remove a segment's `.aborts` file, according to whether its transaction index exists."""
    prefix, suffix, rest = index_path.rpartition(TXN_INDEX_SUFFIX)
    if rest or not suffix:
        return  # The index has a temporary name.
    with suppress(OSError):  # The next startup does it.
        if files.exists(index_path):
            files.open(prefix + ABORTS_SUFFIX, create=True).close()
        elif files.exists(prefix + ABORTS_SUFFIX):
            files.unlink(prefix + ABORTS_SUFFIX)


class TransactionIndex:
    """The aborted transactions of one segment: loaded at first use, cached until `evict`, and written by `save`.

    Until a flush, the file may lack the latest entries, which recovery rebuilds. Entries are appended to the file, so a
    power cut never affects the flushed ones.
    """

    __slots__ = ("_added", "_entries", "_files", "_saved", "_stored", "path", "unsynced")

    def __init__(self, files: Files, path: str) -> None:
        self._files = files
        self.path = path
        self._entries: list[AbortedTransaction] | None = None
        self._added: list[AbortedTransaction] = []  # not yet merged into `_entries`
        self._saved = True  # the file matches the entries; without entries, there is no file
        self._stored = 0  # the number of `_entries` that are correct in the file
        self.unsynced = False  # the file exists but is not durable yet

    def _listed(self) -> list[AbortedTransaction]:
        if self._entries is None:
            try:
                self._entries = decode_aborted(self._files.read(self.path))
            except FileNotFoundError:
                self._entries = []
            self._stored = len(self._entries)
        if self._added:
            self._entries += self._added
            self._added = []
        return self._entries

    def __iter__(self) -> Iterator[AbortedTransaction]:
        """Iterate over the entries. The first use reads the file, and may raise OSError."""
        return iter(self._listed())

    def append(self, entries: Iterable[AbortedTransaction]) -> None:
        """Add entries without reading the file. Their markers are already in the log, so this must not fail."""
        self._added += entries
        self._saved = False

    def truncate(self, offset: int) -> None:
        """Remove the transactions whose markers are at or after `offset`."""
        kept = [entry for entry in self if entry.last_offset < offset]
        if len(kept) < len(self._listed()):
            self._entries, self._stored, self._saved = kept, min(self._stored, len(kept)), False

    def clear(self) -> None:
        """Remove all entries, before recovery rebuilds them."""
        self._entries = []
        self._added = []
        self._stored = 0
        self._saved = False

    def is_emptied(self) -> bool:
        """Return whether the file has no entries. Versions up to 1.2.0 replaced it, so a power cut could empty it."""
        return not self._listed() and self._files.exists(self.path)

    def evict(self) -> None:
        """Drop the entries from memory if they are saved. A week's log can have millions."""
        if self._saved:
            self._entries = None

    def save(self) -> None:
        """Bring the file up to date, without syncing it."""
        if self._saved:
            return
        entries = self._listed()
        if entries:
            data = b"".join(ABORTED_ENTRY.pack(0, *entry) for entry in entries[self._stored :])
            is_new = not self._stored and not self._files.exists(self.path)
            try:
                write_tail(self._files, self.path, self._stored * ABORTED_ENTRY.size, data)
            except OSError:
                if is_new:  # A startup rebuilds a missing index, but not an incomplete one.
                    self._files.unlink(self.path)
                raise
        else:
            self._files.unlink(self.path)
        if not (entries and self._stored):
            update_aborts_marker(self._files, self.path)
        self._stored = len(entries)
        self._saved = True
        self.unsynced = bool(entries)

    def save_durably(self) -> None:
        """Write a rebuilt index atomically, because a startup would take a part of it for the complete one."""
        entries = self._listed()
        if entries:
            self._files.atomic_write(self.path, b"".join(ABORTED_ENTRY.pack(0, *entry) for entry in entries))
            update_aborts_marker(self._files, self.path)
            self._stored = len(entries)
            self._saved = True
        else:
            self.save()


def write_tail(files: Files, path: str, position: int, data: bytes, sets_size_first: bool = False) -> None:
    """Replace the content of an index file from `position` on, and create the file if necessary."""
    with closing(files.open(path, create=True)) as file:
        file.truncate(position)
        if sets_size_first:
            file.truncate(position + len(data))
        if data:
            file.pwritev([data], len(data), position)


def decode_aborted(data: Buffer) -> list[AbortedTransaction]:
    """Parse a .txnindex file, ignoring the incomplete entry or the zeros that a power cut can leave at its end."""
    complete = memoryview(data)[: len(data) - len(data) % ABORTED_ENTRY.size]
    entries = (AbortedTransaction(*fields[1:]) for fields in ABORTED_ENTRY.iter_unpack(complete))
    return list(takewhile(lambda entry: entry.first_offset < entry.last_offset, entries))
