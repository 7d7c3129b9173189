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

The loops decode short varints inline because, in plain Python, a call costs more than the decoding. In this module `raw` is
a varint before zigzag decoding: twice the value if the value is not negative, and an odd number otherwise.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from wire.records import yield_gil
from wire.records.batch import (
    BatchHeader,
    Buffer,
    InvalidRecord,
)

IS_COMPILED = not __file__.endswith(".py")

_TRUNCATED = "the records are truncated, or a record declares more bytes than the batch has"
_VARINT_BITS = 35  # 5 bytes of 7 bits
_VARLONG_BITS = 70
_UINT64_MASK = 0xFFFF_FFFF_FFFF_FFFF
# This is about a millisecond of work if objects are created for the smallest records.
_YIELD_INTERVAL_BYTES = 32 * 1024

_new_tuple = tuple.__new__  # twice as fast as calling a NamedTuple class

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
    data as `RecordCursor` and is separate from it only for speed in plain Python.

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


class RecordCursor:
    """Validate a batch's records one at a time and expose the fields of the current one as numbers.

    The record is `data[start:end]`. A null key or value has -1 as its start. Once this class is compiled, only the
    modules of the C extension can use it.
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
        self.restart(data, count, 0)

    def restart(self, data: bytes, count: int, start: int) -> None:
        """Continue with the records in `data[start:]`. For a small batch, a new cursor would cost more than its records."""
        self.data = data
        self.count = count
        self.index = -1
        self.end = start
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
    cursor = RecordCursor(data, header.count)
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
    cursor = RecordCursor(data, header.count)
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
        self._cursor = RecordCursor(data, header.count)

    def __iter__(self) -> RawRecords:
        return self

    def __next__(self) -> RawRecord:
        return self._read()

    def _read(self) -> RawRecord:
        cursor = self._cursor
        if not cursor.advance():
            raise StopIteration
        is_tombstone = cursor.value_start < 0
        fields = (
            cursor.start,
            cursor.after_timestamp,
            cursor.end,
            cursor.timestamp_delta,
            self._base_offset + cursor.offset_delta,
            cursor.key(),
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
    cursor = RecordCursor(data, header.count)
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
