"""Checks of record batches and legacy message sets: checksums, lengths, varints and offsets."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator

from crc32c import crc32c

from pykbroker_conformance.frame.strict.codecs import Unreadable, decompress, require

PREFIX = struct.Struct(">qi")  # The offset and the length, with which every batch and message starts.
MAGIC_AT = 16
CHECKED_FROM = 21
LAST_DELTA_END = 27
COUNT_AT = 57
RECORDS_AT = 61
HEADER = struct.Struct(">qiibIhi")  # Up to the last offset delta.
MIN_MESSAGE_BYTES = 14
CODEC_MASK = 0x07
CONTROL = 0x20
VARINT_BYTES = 5
VARLONG_BYTES = 10


def check_records(
    data: bytes, newest_magic: int = 2, is_own: Callable[[bytes], bool] = lambda batch: False
) -> None:
    """Raise Unreadable unless all common clients can read a partition's records.

    An incomplete batch at the end is allowed, because clients fetch it again.

    Args:
        newest_magic: The newest message format that the request's version knows.
        is_own: Whether the case itself produced the content of a batch, for which the broker is not to blame.
    """
    next_offset = 0
    for offset, entry in _entries(data):
        magic = entry[MAGIC_AT]
        try:
            require(
                magic <= newest_magic, f"it has message format v{magic}, which this request does not know"
            )
            require(
                offset >= next_offset, f"it is before offset {next_offset}, so consumers skip its records"
            )
            next_offset = _check_batch(entry, is_own) if magic == 2 else _check_message(entry) + 1
        except Unreadable as error:
            raise Unreadable(f"the batch at offset {offset}: {error}") from None


def has_complete_batch(data: bytes) -> bool:
    return next(_entries(data), None) is not None


def is_batch_in(sent: bytes, batch: bytes) -> bool:
    """Return whether a request contains a batch with the same codec, offset range, count and records."""
    at = sent.find(batch[COUNT_AT:]) - COUNT_AT
    return (
        at >= 0
        and (sent[at + CHECKED_FROM + 1] ^ batch[CHECKED_FROM + 1]) & CODEC_MASK == 0
        and sent[at + CHECKED_FROM + 2 : at + LAST_DELTA_END] == batch[CHECKED_FROM + 2 : LAST_DELTA_END]
    )


def _entries(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and the bytes of each complete batch or message."""
    at = 0
    while at + PREFIX.size <= len(data):
        offset, length = PREFIX.unpack_from(data, at)
        require(length >= MIN_MESSAGE_BYTES, f"the batch at byte {at} has the impossible length {length}")
        end = at + PREFIX.size + length
        if end > len(data):
            return
        yield offset, data[at:end]
        at = end


# --- format v2


def _check_batch(batch: bytes, is_own: Callable[[bytes], bool]) -> int:
    """Return the offset after the batch."""
    require(len(batch) >= RECORDS_AT, f"it has only {len(batch)} bytes")
    base_offset, _, _, _, checksum, attributes, last_delta = HEADER.unpack_from(batch)
    require(checksum == crc32c(batch[CHECKED_FROM:]), "its CRC is wrong")
    count = int.from_bytes(batch[COUNT_AT:RECORDS_AT], "big", signed=True)
    try:
        require(count >= 0, f"its record count is {count}")
        if count or len(batch) > RECORDS_AT:  # Compaction leaves headers without any data.
            records = decompress(attributes & CODEC_MASK, batch[RECORDS_AT:], 2)
            _check_batch_records(_Reader(records), count, last_delta, bool(attributes & CONTROL))
    except Unreadable:
        if not is_own(batch):
            raise
    return int(base_offset + last_delta + 1)


def _check_batch_records(reader: _Reader, count: int, last_delta: int, is_control: bool) -> None:
    previous = -1
    for number in range(count):
        require(reader.remaining, f"it declares {count} records, but has {number}")
        length = reader.varint()
        end = reader.at + length
        reader.take(1)  # The attributes are unused.
        reader.varint(VARLONG_BYTES)
        delta = reader.varint()
        require(
            previous < delta <= last_delta,
            f"record {number} has the offset delta {delta}, after {previous} and with a last one of {last_delta}",
        )
        previous = delta
        key = reader.field()
        require(not is_control or len(key or b"") >= 4, "its control record has no version and type")
        reader.field()
        _check_headers(reader)
        require(
            reader.at == end, f"record {number} declares {length} bytes, but has {length + reader.at - end}"
        )
    require(not reader.remaining, f"{reader.remaining} bytes follow the {count} records that it declares")


def _check_headers(reader: _Reader) -> None:
    count = reader.varint()
    require(count >= 0, f"a record has {count} headers")
    for _ in range(count):
        key = reader.field()
        if key is None:
            raise Unreadable("a header has a null key")
        try:
            key.decode()
        except UnicodeDecodeError:
            raise Unreadable("a header's key is not UTF-8, which kafka-python needs") from None
        reader.field()


# --- formats v0 and v1


def _check_message(message: bytes, is_inner: bool = False) -> int:
    """Return the message's offset, which for a compressed wrapper is that of its last inner message."""
    reader = _Reader(message)
    offset, _ = PREFIX.unpack(reader.take(PREFIX.size))
    require(int.from_bytes(reader.take(4), "big") == zlib.crc32(message[MAGIC_AT:]), "its CRC is wrong")
    magic, attributes = reader.take(2)
    reader.take(8 if magic else 0)
    _, value = [reader.sized(int.from_bytes(reader.take(4), "big", signed=True)) for _ in range(2)]
    require(not reader.remaining, f"{reader.remaining} bytes follow its value")
    codec = attributes & CODEC_MASK
    if codec:
        require(not is_inner, "an inner message is compressed again")
        inner = decompress(codec, value or b"", magic)
        entries = [entry for _, entry in _entries(inner)]
        require(
            entries and sum(map(len, entries)) == len(inner), "its inner messages are missing or truncated"
        )
        offsets = [_check_message(entry, is_inner=True) for entry in entries]
        require(offsets == sorted(set(offsets)), "the offsets of its inner messages do not increase")
    return int(offset)


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self.at = 0

    @property
    def remaining(self) -> int:
        return len(self._data) - self.at

    def take(self, count: int) -> bytes:
        if count > self.remaining:
            raise Unreadable(f"a field needs {count} bytes, but {self.remaining} remain")
        self.at += count
        return self._data[self.at - count : self.at]

    def varint(self, max_bytes: int = VARINT_BYTES) -> int:
        value = 0
        for index, byte in enumerate(self._data[self.at : self.at + max_bytes]):
            value |= (byte & 0x7F) << (7 * index)
            if byte < 0x80:
                self.at += index + 1
                return (value >> 1) ^ -(value & 1)
        raise Unreadable(f"a varint is truncated, or longer than the {max_bytes} bytes that Java reads")

    def sized(self, length: int) -> bytes | None:
        if length < -1:
            raise Unreadable(f"a field has the length {length}, but only -1 means null for librdkafka")
        return None if length == -1 else self.take(length)

    def field(self) -> bytes | None:
        return self.sized(self.varint())
