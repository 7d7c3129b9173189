# cython: language_level=3, boundscheck=True, wraparound=False, annotation_typing=False, infer_types=False
# cython: binding=False, auto_pickle=False
"""The key map of log compaction, and the loops that fill it and filter records with it.

Cython compiles this file with the types in key_offsets.pxd, and the rules of parsing.py apply.
"""

from __future__ import annotations

from array import array
from collections.abc import Mapping
from struct import Struct

from wire.records import yield_gil
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    CONTROL_BIT,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_V2,
    TRANSACTIONAL_BIT,
    BatchHeader,
    InvalidRecord,
    library_crc32c,
)
from wire.records.parsing import RecordCursor
from wire.records.retain import KeptRecords

KEY_OVERHEAD_BYTES = 64
"""The bytes that `KeyOffsets` takes in addition to a key: 24 for the entry, 8 to 24 for slots, and unused heap space."""

_HASH_MASK = (1 << 30) - 1  # Python is fastest with integers of this size.
_ENTRY_LENGTH = 3
_HASH = 1  # the position in an entry
_KEY_END = 2
_ENTRIES_PER_GROWTH = 256
_KEYS_PER_YIELD = 4096
_YIELD_INTERVAL_BYTES = 32 * 1024

# These copies are C integers. An imported name would cost a lookup and Python's arithmetic for each batch.
_HEADER_SIZE = HEADER_SIZE
_LOG_OVERHEAD = LOG_OVERHEAD
_ATTRIBUTES_OFFSET = ATTRIBUTES_OFFSET

_MAX_SMALL_BATCH_BYTES = 2048
_SPECIAL_ATTRIBUTES = CODEC_MASK | TRANSACTIONAL_BIT | CONTROL_BIT
# base_offset, batch_length, magic, crc, attributes, last_offset_delta, producer_id, count
_unpack_batch_fields = Struct(">qi4xbIhi16xq6xi").unpack_from

_new_tuple = tuple.__new__  # twice as fast as calling a NamedTuple class


class KeyOffsets:
    """The last offset of each record key. Keys are stored and compared in full.

    This is a hash table with the probe sequence of Python's dict, but with no Python object per key. An entry is three
    consecutive numbers in `_entries`: the offset, the key's hash, and the key's end in `_keys`. The key starts at the end of
    the previous one. A slot holds the index of an entry, or 0 if it is free. The number of slots is a power of two, and at
    least half are free, so every search ends.

    Attributes:
        count: The number of keys.
        size: An estimate of their memory, in bytes.
    """

    def __init__(self) -> None:
        self.count = 0
        self.size = 0
        self._slots = array("I", [0, 0])
        self._mask = 1
        self._free_slot = 0
        self._keys = bytearray()
        self._keys_startswith = self._keys.startswith
        self._storage = array("q", [-1, 0, 0])  # The first entry stands for a missing key.
        self._entries = self._storage  # Compiled, this is a view that is indexed without calls.

    def _find(self, key: bytes, key_hash: int) -> int:
        """Return the index of the key's entry. If it has none, return 0 and set `_free_slot`."""
        slot = key_hash & self._mask
        perturb = key_hash
        while entry := self._slots[slot]:
            if self._entries[entry + _HASH] == key_hash:
                start = self._entries[entry - _ENTRY_LENGTH + _KEY_END]
                has_same_length = self._entries[entry + _KEY_END] - start == len(key)
                if has_same_length and self._keys_startswith(key, start):
                    return entry
            perturb >>= 5
            slot = (5 * slot + perturb + 1) & self._mask
        self._free_slot = slot
        return 0

    def _insert(self, key: bytes, key_hash: int, offset: int) -> None:
        """Add the key that the last `_find` has missed."""
        entry = (self.count + 1) * _ENTRY_LENGTH
        if entry == len(self._entries):
            self._grow_entries()
        self._entries[entry] = offset
        self._entries[entry + _HASH] = key_hash
        self._keys += key
        self._entries[entry + _KEY_END] = len(self._keys)
        self._slots[self._free_slot] = entry
        self.count += 1
        self.size += len(key) + KEY_OVERHEAD_BYTES
        if 2 * self.count > self._mask:
            self._grow_slots()

    def _grow_entries(self) -> None:
        unused = array("q", [0]) * (_ENTRIES_PER_GROWTH * _ENTRY_LENGTH)
        self._entries = unused  # An array cannot grow while it has a view.
        self._storage += unused
        self._entries = self._storage

    def _grow_slots(self) -> None:
        slots = array("I", [0]) * (2 * len(self._slots))
        mask = len(slots) - 1
        entries = self._entries
        for number in range(1, self.count + 1):
            entry = number * _ENTRY_LENGTH
            perturb = entries[entry + _HASH]
            slot = perturb & mask
            while slots[slot]:
                perturb >>= 5
                slot = (5 * slot + perturb + 1) & mask
            slots[slot] = entry
            if not number % _KEYS_PER_YIELD:
                yield_gil()
        self._slots = slots
        self._mask = mask

    def add_records(self, data: bytes, header: BatchHeader, from_offset: int) -> None:
        """Add the decompressed records of a batch whose offsets are at least `from_offset`. Raises InvalidRecord."""
        self._add(RecordCursor(data, header.count), header.base_offset, from_offset)

    def _add(self, cursor: RecordCursor, base_offset: int, from_offset: int) -> None:
        while cursor.advance():
            key = cursor.key()
            offset = base_offset + cursor.offset_delta
            if key is None or offset < from_offset:
                continue
            key_hash = hash(key) & _HASH_MASK
            entry = self._find(key, key_hash)
            if entry:
                self._entries[entry] = offset
            else:
                self._insert(key, key_hash, offset)

    def get(self, key: bytes) -> int:
        """Return the last offset of `key`, or -1."""
        return self._entries[self._find(key, hash(key) & _HASH_MASK)]

    def latest_records(self, data: bytes, header: BatchHeader, keeps_tombstones: bool) -> KeptRecords:
        """Select the records of a batch that have a key, unless it has a higher offset here. Raises InvalidRecord."""
        spans = []
        span_start = 0
        span_end = 0
        total = 0
        max_timestamp_delta = 0
        has_tombstones = False
        base_offset = header.base_offset
        cursor = RecordCursor(data, header.count)
        while cursor.advance():
            key = cursor.key()
            if key is None or self.get(key) > base_offset + cursor.offset_delta:
                continue
            if cursor.value_start < 0:
                if not keeps_tombstones:
                    continue
                has_tombstones = True
            if not total or cursor.timestamp_delta > max_timestamp_delta:
                max_timestamp_delta = cursor.timestamp_delta
            if cursor.start != span_end:
                if total:
                    spans.append((span_start, span_end))
                span_start = cursor.start
            span_end = cursor.end
            total += 1
        if total:
            spans.append((span_start, span_end))
        return _new_tuple(KeptRecords, (spans, total, max_timestamp_delta, has_tombstones))

    def _supersedes_all(self, cursor: RecordCursor, base_offset: int) -> bool:
        while cursor.advance():
            key = cursor.key()
            if key is None or self.get(key) <= base_offset + cursor.offset_delta:
                return False
        return True


def is_small_batch(size: int, attributes: int) -> bool:
    """Return whether a batch suits `SmallBatches`: it is short, uncompressed, and not part of a transaction."""
    return _HEADER_SIZE < size <= _MAX_SMALL_BATCH_BYTES and not attributes & _SPECIAL_ATTRIBUTES


class SmallBatches:
    """Advance over consecutive small batches for compaction, without creating headers for them.

    This is only a shortcut. It stops before any batch that is not small, is empty or corrupt, or has offsets outside
    `range(next_offset, end_offset)`, and leaves that batch to the caller. It also stops before the last batch of `chunk`,
    and after `_YIELD_INTERVAL_BYTES`.

    Attributes:
        position: The start in `chunk` of the first batch that was not processed.
        next_offset: The offset after the last batch that was processed.
    """

    def __init__(self, chunk: bytes, position: int, next_offset: int, end_offset: int) -> None:
        self.position = position
        self.next_offset = next_offset
        self._chunk = chunk
        self._end_offset = end_offset
        self._limit = min(len(chunk), position + _YIELD_INTERVAL_BYTES)
        self._crc32c = library_crc32c()
        self._records = RecordCursor(b"", 0)

    def add_keys(self, keys: KeyOffsets, from_offset: int, max_size: int) -> None:
        """Add the records of the batches to `keys`, until its size exceeds `max_size`."""
        try:
            while keys.size <= max_size and self._read():
                keys._add(self._records, self._base_offset, from_offset)
                self._advance()
        except InvalidRecord:
            return

    def skip_superseded(self, keys: KeyOffsets, end_offset: int, last_offsets: Mapping[int, int]) -> None:
        """Skip the batches below `end_offset` in which every record's key has a higher offset in `keys`.

        Stop at the last batch of a producer. `last_offsets` has the last offset of each, by producer ID.
        """
        try:
            while self._read() and self._last_offset < end_offset:
                is_last_of_producer = last_offsets.get(self._producer_id) == self._last_offset
                if is_last_of_producer or not keys._supersedes_all(self._records, self._base_offset):
                    return
                self._advance()
        except InvalidRecord:
            return

    def _read(self) -> bool:
        """Read and verify the batch at `position`. Return False if it must be left to the caller."""
        chunk = self._chunk
        records_start = self.position + _HEADER_SIZE
        if records_start >= self._limit:
            return False
        fields = _unpack_batch_fields(chunk, self.position)
        base_offset, length, magic, crc, attributes, last_delta, producer_id, count = fields
        size = _LOG_OVERHEAD + length
        end = self.position + size
        if magic != MAGIC_V2 or count <= 0 or end >= self._limit or not is_small_batch(size, attributes):
            return False
        last_offset = base_offset + last_delta
        if not self.next_offset <= base_offset <= last_offset < self._end_offset:
            return False
        checksummed = chunk[self.position + _ATTRIBUTES_OFFSET : end]
        if self._crc32c(checksummed, 0) != crc:
            return False
        self._records.restart(checksummed, count, _HEADER_SIZE - _ATTRIBUTES_OFFSET)
        self._base_offset = base_offset
        self._last_offset = last_offset
        self._producer_id = producer_id
        self._end = end
        return True

    def _advance(self) -> None:
        self.position = self._end
        self.next_offset = self._last_offset + 1
