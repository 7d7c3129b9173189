# cython: language_level=3, boundscheck=True, wraparound=False, annotation_typing=False, infer_types=False
# cython: binding=False, auto_pickle=False
"""Parse and validate the records inside a v2 batch. All loops that read records byte by byte are in this module.

    length varint | attributes int8 | timestamp_delta varlong | offset_delta varint | key_length varint, key
    | value_length varint, value | header count varint | { key_length varint, key | value_length varint, value } ...

Varints are zigzag-encoded (KIP-98). A length of -1 means null, which a header's key must not be. Parsing is strict: a record
must have exactly its declared length, and the records must fill the batch exactly. Kafka's counterpart is DefaultRecord.

This file runs as plain Python, and Cython compiles it into a C extension with the types in parsing.pxd. Both must give the
same results for any input (tests/programs/fuzzing/extension.py), so these rules hold:

1. No C integer overflows. A varint has at most 5 bytes (35 bits), and the data is indexed after every advance, so positions
   stay far below 2**63. A varlong is truncated to 64 bits, as in Kafka. Sums with a batch's base offset or base timestamp
   use Python integers.
2. Every index is bounds-checked and never negative. A wrong length raises IndexError, which becomes InvalidRecord.
3. Compiled code does not release the GIL by itself, so every loop calls `yield_gil` as it advances through the data.

`KeyOffsets` and `SmallBatches` are the inner loops of compaction. They are here because the extension has one module.

The loops decode short varints inline because, in plain Python, a call costs more than the decoding. In this module `raw` is
a varint before zigzag decoding: twice the value if the value is not negative, and an odd number otherwise.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Mapping, Sequence
from struct import Struct
from typing import NamedTuple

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
    Buffer,
    InvalidRecord,
    library_crc32c,
)

IS_COMPILED = not __file__.endswith(".py")

_TRUNCATED = "the records are truncated, or a record declares more bytes than the batch has"
_VARINT_BITS = 35  # 5 bytes of 7 bits
_VARLONG_BITS = 70
_UINT64_MASK = 0xFFFF_FFFF_FFFF_FFFF
_YIELD_INTERVAL_BYTES = (
    32 * 1024
)  # about a millisecond of work if objects are created for the smallest records

_new_tuple = tuple.__new__  # twice as fast as calling a NamedTuple class

_SHARDS = 61  # odd, so that a key's shard says nothing about its slot
_HASH_MASK = (1 << 30) - 1  # Python is fastest with integers of this size.
_ENTRY_LENGTH = 3
_HASH = 1  # the position in an entry
_KEY_END = 2
_KEYS_PER_YIELD = 4096
_PAGE_BYTES = 16 * 1024
_PAGE_SPAN = 1 << 32  # more than the length of any page

KEY_OVERHEAD_BYTES = 64
"""The bytes that `KeyOffsets` takes in addition to a key: 24 for the entry, 8 to 16 for slots, and unused heap space."""

_MAX_SMALL_BATCH_BYTES = 2048
_SPECIAL_ATTRIBUTES = CODEC_MASK | TRANSACTIONAL_BIT | CONTROL_BIT
# base_offset, batch_length, magic, crc, attributes, last_offset_delta, producer_id, count
_unpack_batch_fields = Struct(">qi4xbIhi16xq6xi").unpack_from

Header = tuple[str, bytes | None]


class Record(NamedTuple):
    """A decoded record. The timestamp is in ms, or -1 for none. A record whose value is None is a tombstone."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header] = ()


class RawRecord(NamedTuple):
    """A record's key and its position in the decompressed records, for copying it without decoding it."""

    start: int
    after_timestamp: int  # the position after the timestamp delta
    end: int
    timestamp_delta: int  # ms from the batch's base timestamp
    offset: int
    key: bytes | None
    is_tombstone: bool


class RecordSummary(NamedTuple):
    """The facts about a batch's records that validation needs."""

    min_timestamp: int  # ms
    max_timestamp: int
    null_keys: int
    has_consecutive_offsets: bool  # the offset deltas are 0, 1, 2 ...
    largest_record: int  # bytes, without the length prefix


class RecordPosition(NamedTuple):
    """The result of a search by timestamp."""

    timestamp: int
    offset: int


def _finish_varint(data: Buffer, pos: int, raw: int, max_bits: int) -> tuple[int, int]:
    """Read the rest of a varint whose first byte `raw` has the continuation bit. Return (raw value, next position)."""
    raw &= 0x7F
    shift = 7
    while shift < max_bits:
        byte = data[pos]
        pos += 1
        raw |= (byte & 0x7F) << shift
        if byte < 0x80:
            return raw & _UINT64_MASK, pos
        shift += 7
    raise InvalidRecord(f"a varint in a record is longer than {max_bits // 7} bytes")


def _negative_length(field: str, raw: int) -> InvalidRecord:
    return InvalidRecord(f"invalid {field} length {-(raw >> 1) - 1} in a record")


def _wrong_length(index: int) -> InvalidRecord:
    return InvalidRecord(f"record {index} does not have its declared length")


def _trailing_bytes(count: int) -> InvalidRecord:
    return InvalidRecord(f"{count} bytes remain after the last record")


def _skip_headers(data: Buffer, pos: int) -> int:
    """Validate the record headers whose count is at `pos`, and return the position after them."""
    size = len(data)
    yield_at = pos + _YIELD_INTERVAL_BYTES
    raw = data[pos]
    pos += 1
    if raw > 0x7F:
        raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
    if raw & 1 or raw > size - pos:  # a header has at least two bytes
        raise InvalidRecord(f"{size - pos} bytes cannot hold {(raw >> 1) ^ -(raw & 1)} record headers")
    for _ in range(raw >> 1):
        raw = data[pos]
        pos += 1
        if raw > 0x7F:
            raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
        if raw & 1:
            raise _negative_length("header key", raw)
        pos += raw >> 1
        raw = data[pos]
        pos += 1
        if raw > 0x7F:
            raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
        if not raw & 1:
            pos += raw >> 1
        elif raw != 1:
            raise _negative_length("header value", raw)
        if pos > yield_at:
            yield_gil()
            yield_at = pos + _YIELD_INTERVAL_BYTES
    if pos > size:
        raise InvalidRecord(_TRUNCATED)
    return pos


def validate_records(data: Buffer, count: int) -> int | None:
    """Check that `data` consists of exactly `count` well-formed records, without copying it.

    Every uncompressed batch that is produced passes through here, so this is the broker's hottest loop. It accepts the same
    data as `_RecordCursor` and is separate from it only for speed in plain Python.

    Returns:
        The largest timestamp delta in ms. None if the offset deltas are not 0, 1, 2 ... or the first timestamp delta is
        negative, which no usual client writes; the caller then needs `summarize_records`.

    Raises:
        InvalidRecord: The records are malformed.
    """
    max_raw_delta = 0
    is_regular = True
    pos = 0
    yield_at = _YIELD_INTERVAL_BYTES
    try:
        for raw_index in range(0, 2 * count, 2):
            # length
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                if data[pos] > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                else:
                    raw += data[pos] * 0x80 - 0x80
                    pos += 1
            raw_end = pos + pos + raw  # odd for a negative length, so that it matches no position
            # attributes (unused) and timestamp delta
            raw_delta = data[pos + 1]
            pos += 2
            if raw_delta > 0x7F:
                if data[pos] > 0x7F:
                    raw_delta, pos = _finish_varint(data, pos, raw_delta, _VARLONG_BITS)
                else:
                    raw_delta += data[pos] * 0x80 - 0x80
                    pos += 1
            if raw_delta > max_raw_delta:
                if not raw_delta & 1:
                    max_raw_delta = raw_delta
                elif not raw_index:
                    is_regular = False
            # offset delta
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                if data[pos] > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                else:
                    raw += data[pos] * 0x80 - 0x80
                    pos += 1
            if raw != raw_index:
                is_regular = False
            # key
            raw = data[pos]
            pos += 1
            if raw != 1:
                if raw > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                if not raw & 1:
                    pos += raw >> 1
                elif raw != 1:
                    raise _negative_length("key", raw)
            # value
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                if data[pos] > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                else:
                    raw += data[pos] * 0x80 - 0x80
                    pos += 1
            if not raw & 1:
                pos += raw >> 1
            elif raw != 1:
                raise _negative_length("value", raw)
            pos = _skip_headers(data, pos) if data[pos] else pos + 1
            if pos + pos != raw_end:
                raise _wrong_length(raw_index >> 1)
            if pos > yield_at:
                yield_gil()
                yield_at = pos + _YIELD_INTERVAL_BYTES
    except IndexError:
        raise InvalidRecord(_TRUNCATED) from None
    if pos != len(data):
        raise _trailing_bytes(len(data) - pos)
    return max_raw_delta >> 1 if is_regular else None


class _RecordCursor:
    """Validate a batch's records one at a time and expose the fields of the current one as numbers.

    The record is `data[start:end]`. A null key or value has -1 as its start.
    """

    __slots__ = (
        "after_timestamp",
        "count",
        "data",
        "end",
        "headers_start",
        "index",
        "key_end",
        "key_start",
        "length",
        "offset_delta",
        "start",
        "timestamp_delta",
        "value_start",
        "yield_at",
    )

    def __init__(self, data: bytes, count: int) -> None:
        self.data = data
        self.count = count
        self.index = -1
        self.end = 0
        self.yield_at = _YIELD_INTERVAL_BYTES

    def advance(self) -> bool:
        """Move to the next record. Return False after the last one. Raises InvalidRecord."""
        data = self.data
        self.start = pos = self.end
        self.index += 1
        if self.index >= self.count:
            if pos != len(data):
                raise _trailing_bytes(len(data) - pos)
            return False
        if pos > self.yield_at:
            yield_gil()
            self.yield_at = pos + _YIELD_INTERVAL_BYTES
        try:
            # length
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                if data[pos] > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                else:
                    raw += data[pos] * 0x80 - 0x80
                    pos += 1
            self.length = raw >> 1
            raw_end = pos + pos + raw  # odd for a negative length, so that it matches no position
            # attributes (unused) and timestamp delta
            raw_delta = data[pos + 1]
            pos += 2
            if raw_delta > 0x7F:
                raw_delta, pos = _finish_varint(data, pos, raw_delta, _VARLONG_BITS)
            delta = raw_delta >> 1
            self.timestamp_delta = ~delta if raw_delta & 1 else delta
            self.after_timestamp = pos
            # offset delta
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                if data[pos] > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                else:
                    raw += data[pos] * 0x80 - 0x80
                    pos += 1
            self.offset_delta = ~(raw >> 1) if raw & 1 else raw >> 1
            # key
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
            if raw == 1:
                self.key_start = -1
            elif raw & 1:
                raise _negative_length("key", raw)
            else:
                self.key_start = pos
                self.key_end = pos = pos + (raw >> 1)
            # value
            raw = data[pos]
            pos += 1
            if raw > 0x7F:
                if data[pos] > 0x7F:
                    raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
                else:
                    raw += data[pos] * 0x80 - 0x80
                    pos += 1
            if raw == 1:
                self.value_start = -1
            elif raw & 1:
                raise _negative_length("value", raw)
            else:
                self.value_start = pos
                pos += raw >> 1
            self.headers_start = pos
            self.end = pos = _skip_headers(data, pos) if data[pos] else pos + 1
        except IndexError:
            raise InvalidRecord(_TRUNCATED) from None
        if pos + pos != raw_end:
            raise _wrong_length(self.index)
        return True

    def key(self) -> bytes | None:
        return None if self.key_start < 0 else self.data[self.key_start : self.key_end]


def summarize_records(data: bytes, header: BatchHeader) -> RecordSummary:
    """Validate the decompressed records of a batch without creating objects for them. Raises InvalidRecord."""
    cursor = _RecordCursor(data, header.count)
    min_delta = max_delta = null_keys = largest = 0
    is_consecutive = True
    while cursor.advance():
        if cursor.timestamp_delta < min_delta or not cursor.index:
            min_delta = cursor.timestamp_delta
        if cursor.timestamp_delta > max_delta or not cursor.index:
            max_delta = cursor.timestamp_delta
        if cursor.offset_delta != cursor.index:
            is_consecutive = False
        if cursor.key_start < 0:
            null_keys += 1
        if cursor.length > largest:
            largest = cursor.length
    base = header.base_timestamp
    return RecordSummary(base + min_delta, base + max_delta, null_keys, is_consecutive, largest)


def decode_records(
    data: bytes, header: BatchHeader, emit: Callable[[Record], object], with_headers: bool = True
) -> None:
    """Call `emit` with each of the decompressed records of a batch, so that the caller need not keep them all.

    Args:
        with_headers: If false, the records have no headers. Decoded headers can take 40 times their encoded size.

    Raises:
        InvalidRecord: A record is malformed. The records before it have been emitted.
    """
    base_offset = header.base_offset
    base_timestamp = header.base_timestamp
    append_time = header.max_timestamp if header.is_log_append_time else None
    cursor = _RecordCursor(data, header.count)
    while cursor.advance():
        fields = (
            base_offset + cursor.offset_delta,
            base_timestamp + cursor.timestamp_delta if append_time is None else append_time,
            None if cursor.key_start < 0 else data[cursor.key_start : cursor.key_end],
            None if cursor.value_start < 0 else data[cursor.value_start : cursor.headers_start],
            _decode_headers(data, cursor.headers_start)
            if with_headers and data[cursor.headers_start]
            else (),
        )
        emit(_new_tuple(Record, fields))


def _decode_headers(data: bytes, pos: int) -> tuple[Header, ...]:
    """Decode record headers that `_skip_headers` has accepted."""
    headers: list[Header] = []
    yield_at = pos + _YIELD_INTERVAL_BYTES
    raw = data[pos]
    pos += 1
    if raw > 0x7F:
        raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
    for _ in range(raw >> 1):
        raw = data[pos]
        pos += 1
        if raw > 0x7F:
            raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
        end = pos + (raw >> 1)
        key = data[pos:end].decode("utf-8", "surrogateescape")  # Kafka accepts any bytes here
        raw = data[end]
        pos = end + 1
        if raw > 0x7F:
            raw, pos = _finish_varint(data, pos, raw, _VARINT_BITS)
        end = pos + (raw >> 1)
        headers.append((key, None if raw == 1 else data[pos:end]))
        pos = end
        if pos > yield_at:
            yield_gil()
            yield_at = pos + _YIELD_INTERVAL_BYTES
    return tuple(headers)


class RawRecords:
    """Iterate over the decompressed records of a batch without decoding their values and headers.

    The iterator raises InvalidRecord when it reaches a malformed record.
    """

    def __init__(self, data: bytes, header: BatchHeader) -> None:
        self._base_offset = header.base_offset
        self._cursor = _RecordCursor(data, header.count)

    def __iter__(self) -> RawRecords:
        return self

    def __next__(self) -> RawRecord:
        if not self._cursor.advance():
            raise StopIteration
        return _raw_record(self._cursor, self._base_offset + self._cursor.offset_delta, self._cursor.key())


def _raw_record(cursor: _RecordCursor, offset: int, key: bytes | None) -> RawRecord:
    is_tombstone = cursor.value_start < 0
    fields = (
        cursor.start,
        cursor.after_timestamp,
        cursor.end,
        cursor.timestamp_delta,
        offset,
        key,
        is_tombstone,
    )
    return _new_tuple(RawRecord, fields)


def find_by_timestamp(
    data: bytes, header: BatchHeader, from_offset: int, timestamp: int | None
) -> RecordPosition | None:
    """Search the decompressed records of a batch whose offsets are at least `from_offset`.

    Args:
        timestamp: Find the first record at or after this time (ms). None finds the first record with the largest timestamp.

    Raises:
        InvalidRecord: A record is malformed, and the search did not end before it.
    """
    base_offset = header.base_offset
    base_timestamp = header.base_timestamp
    append_time = header.max_timestamp if header.is_log_append_time else None
    latest = None
    cursor = _RecordCursor(data, header.count)
    while cursor.advance():
        record_time = base_timestamp + cursor.timestamp_delta if append_time is None else append_time
        offset = base_offset + cursor.offset_delta
        if offset < from_offset:
            continue
        if timestamp is not None:
            if record_time >= timestamp:
                return RecordPosition(record_time, offset)
        elif latest is None or record_time > latest.timestamp:
            latest = _new_tuple(RecordPosition, (record_time, offset))
    return latest


class _KeyShard:
    """A hash table from key to offset, with the probe sequence of Python's dict and no Python object per key.

    An entry is three consecutive numbers in `entries`, so that it usually costs one cache miss: the offset, the key's
    hash, and the key's end. A slot holds the index of an entry, or 0 if it is free. The number of slots is a power of two,
    and at least half are free, so every search ends.

    Keys are stored in pages, because large growing arrays fragment the heap. `keys` is the last page. A key's end is its
    page number times `_PAGE_SPAN`, plus a position in that page. It starts after the previous key of its page.
    """

    __slots__ = ("entries", "free_slot", "keys", "mask", "pages", "slots")

    def __init__(self) -> None:
        self.slots = array("I", [0, 0])
        self.mask = 1
        self.free_slot = 0
        self.keys = bytearray()
        self.pages: list[bytes | bytearray] = [self.keys]
        self.entries = array("q", [-1, 0, 0])  # The first entry stands for a missing key.

    def find(self, key: bytes, key_hash: int) -> int:
        """Return the index of the key's entry. If it has none, return 0 and set `free_slot`."""
        entries = self.entries
        slot = key_hash & self.mask
        perturb = key_hash
        while entry := self.slots[slot]:
            entry_hash = entries[entry + _HASH]
            if entry_hash == key_hash:
                previous_end = entries[entry - _ENTRY_LENGTH + _KEY_END]
                end = entries[entry + _KEY_END]
                page = end // _PAGE_SPAN
                start = previous_end % _PAGE_SPAN if previous_end // _PAGE_SPAN == page else 0
                if end % _PAGE_SPAN - start == len(key) and self.pages[page].startswith(key, start):
                    return entry
            perturb >>= 5
            slot = (5 * slot + perturb + 1) & self.mask
        self.free_slot = slot
        return 0

    def insert(self, key: bytes, key_hash: int, offset: int) -> None:
        """Add the key that the last `find` has missed."""
        entry = len(self.entries)
        self.keys += key
        page = len(self.pages) - 1
        self.entries.fromlist([offset, key_hash, page * _PAGE_SPAN + len(self.keys)])
        if len(self.keys) >= _PAGE_BYTES:
            self.pages.insert(page, bytes(self.keys))
            self.keys.clear()
        self.slots[self.free_slot] = entry
        count = entry // _ENTRY_LENGTH
        if 2 * count > self.mask:
            self._grow_slots()

    def _grow_slots(self) -> None:
        slots = array("I", [0]) * (2 * len(self.slots))
        mask = len(slots) - 1
        entries = self.entries
        for number in range(1, len(entries) // _ENTRY_LENGTH):
            entry = number * _ENTRY_LENGTH
            perturb = entries[entry + _HASH]
            slot = perturb & mask
            while slots[slot]:
                perturb >>= 5
                slot = (5 * slot + perturb + 1) & mask
            slots[slot] = entry
            if not number % _KEYS_PER_YIELD:
                yield_gil()
        self.slots = slots
        self.mask = mask


class KeyOffsets:
    """The last offset of each record key, for log compaction. Keys are stored and compared in full.

    The keys are sharded by hash, because growing or freeing one large array would block all threads.

    Attributes:
        count: The number of keys.
        size: An estimate of their memory, in bytes.
    """

    def __init__(self) -> None:
        self._shards = [_KeyShard() for _ in range(_SHARDS)]
        self.count = 0
        self.size = 0

    def add_records(self, data: bytes, header: BatchHeader, from_offset: int) -> None:
        """Add the decompressed records of a batch whose offsets are at least `from_offset`. Raises InvalidRecord."""
        self._add(_RecordCursor(data, header.count), header.base_offset, from_offset)

    def _add(self, cursor: _RecordCursor, base_offset: int, from_offset: int) -> None:
        while cursor.advance():
            key = cursor.key()
            offset = base_offset + cursor.offset_delta
            if key is None or offset < from_offset:
                continue
            key_hash = hash(key) & _HASH_MASK
            shard = self._shards[key_hash % _SHARDS]
            entry = shard.find(key, key_hash)
            if entry:
                shard.entries[entry] = offset
            else:
                shard.insert(key, key_hash, offset)
                self.count += 1
                self.size += len(key) + KEY_OVERHEAD_BYTES

    def get(self, key: bytes) -> int:
        """Return the last offset of `key`, or -1."""
        key_hash = hash(key) & _HASH_MASK
        shard = self._shards[key_hash % _SHARDS]
        return shard.entries[shard.find(key, key_hash)]

    def latest_records(self, data: bytes, header: BatchHeader) -> list[RawRecord]:
        """Return the records of a batch that have a key, unless it has a higher offset here. Raises InvalidRecord."""
        latest = []
        base_offset = header.base_offset
        cursor = _RecordCursor(data, header.count)
        while cursor.advance():
            key = cursor.key()
            offset = base_offset + cursor.offset_delta
            if key is not None and self.get(key) <= offset:
                latest.append(_raw_record(cursor, offset, key))
        return latest

    def _supersedes_all(self, cursor: _RecordCursor, base_offset: int) -> bool:
        while cursor.advance():
            key = cursor.key()
            if key is None or self.get(key) <= base_offset + cursor.offset_delta:
                return False
        return True

    def free(self) -> None:
        """Free the memory one shard at a time. The object cannot be used afterwards."""
        while self._shards:
            self._shards.pop()
            yield_gil()


def is_small_batch(size: int, attributes: int) -> bool:
    """Return whether a batch suits `SmallBatches`: it is short, uncompressed, and not part of a transaction."""
    return HEADER_SIZE < size <= _MAX_SMALL_BATCH_BYTES and not attributes & _SPECIAL_ATTRIBUTES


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
        records_start = self.position + HEADER_SIZE
        if records_start >= self._limit:
            return False
        fields = _unpack_batch_fields(chunk, self.position)
        base_offset, length, magic, crc, attributes, last_delta, producer_id, count = fields
        size = LOG_OVERHEAD + length
        end = self.position + size
        if magic != MAGIC_V2 or count <= 0 or end >= self._limit or not is_small_batch(size, attributes):
            return False
        last_offset = base_offset + last_delta
        if not self.next_offset <= base_offset <= last_offset < self._end_offset:
            return False
        if self._crc32c(chunk[self.position + ATTRIBUTES_OFFSET : end], 0) != crc:
            return False
        self._records = _RecordCursor(chunk[records_start:end], count)
        self._base_offset = base_offset
        self._last_offset = last_offset
        self._producer_id = producer_id
        self._end = end
        return True

    def _advance(self) -> None:
        self.position = self._end
        self.next_offset = self._last_offset + 1
