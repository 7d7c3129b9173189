"""Record batches of message format v2 (KIP-98): the 61-byte header, the CRC, and iteration over consecutive batches.

    base_offset int64 | batch_length int32 | partition_leader_epoch int32 | magic int8 | crc uint32
    | attributes int16 | last_offset_delta int32 | base_timestamp int64 | max_timestamp int64
    | producer_id int64 | producer_epoch int16 | base_sequence int32 | count int32 | records ...

`batch_length` counts the bytes after it, so a batch has `batch_length + 12` bytes. The CRC-32C covers everything from
`attributes` to the end, so a broker can set the base offset and the leader epoch without touching the rest. That makes an
append cheap: it writes 16 new bytes, followed by the rest of the batch as it was received.

These functions accept any buffer and do not copy the records. Kafka's counterpart is DefaultRecordBatch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from enum import IntEnum
from functools import cache
from struct import Struct
from typing import NamedTuple

from wire.errors import WireError

Buffer = bytes | bytearray | memoryview

HEADER = Struct(">qiibIhiqqqhii")
HEADER_SIZE = HEADER.size  # 61
LOG_OVERHEAD = 12  # base_offset and batch_length, which batch_length does not count
PREFIX = Struct(">qii")  # base_offset, batch_length, partition_leader_epoch
PREFIX_SIZE = PREFIX.size  # 16
_unpack_length = Struct(">8xi").unpack_from
CRC_OFFSET = 17
ATTRIBUTES_OFFSET = 21  # where the checksummed part begins
MAGIC_OFFSET = 16
MAGIC_V2 = 2
LEGACY_OVERHEAD_MIN = 14  # the smallest body of a v0 message, and so the smallest valid length in any format

CODEC_MASK = 0x07
TIMESTAMP_TYPE_BIT = 0x08  # if set, the type is LogAppendTime and every record has the batch's max_timestamp
TRANSACTIONAL_BIT = 0x10
CONTROL_BIT = 0x20
DELETE_HORIZON_BIT = 0x40  # KIP-534: base_timestamp is the delete horizon

NO_TIMESTAMP = -1
NO_PRODUCER_ID = -1
NO_PRODUCER_EPOCH = -1
NO_SEQUENCE = -1
NO_LEADER_EPOCH = -1


class CorruptBatch(WireError):
    """The bytes are not a record batch, or its CRC is wrong (CORRUPT_MESSAGE)."""


class InvalidRecord(WireError):
    """The batch is complete, but its contents are inconsistent (INVALID_RECORD)."""


class Codec(IntEnum):
    """The compression type of a batch, which is the low three bits of its attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


class BatchHeader(NamedTuple):
    """The fields of a batch header in wire order, and values derived from them."""

    base_offset: int
    batch_length: int
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int  # ms; of the first record
    max_timestamp: int  # ms; of the records, or the append time for all
    producer_id: int  # -1: none
    producer_epoch: int
    base_sequence: int
    count: int  # type: ignore[assignment]  # shadows tuple.count, which is not needed here

    @property
    def size(self) -> int:
        """The size of the whole batch in bytes."""
        return self.batch_length + LOG_OVERHEAD

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def last_sequence(self) -> int:
        """The sequence number of the last record, or -1 if the batch has no producer ID."""
        if self.base_sequence < 0:
            return NO_SEQUENCE
        return advance_sequence(self.base_sequence, self.last_offset_delta)

    @property
    def codec(self) -> Codec:
        """The compression type. Raises InvalidRecord if it is unknown."""
        number = self.attributes & CODEC_MASK
        if number > Codec.ZSTD:
            raise InvalidRecord(f"unknown compression codec {number} in a batch's attributes")
        return Codec(number)

    @property
    def is_log_append_time(self) -> bool:
        return self.attributes & TIMESTAMP_TYPE_BIT != 0

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL_BIT != 0

    @property
    def is_control(self) -> bool:
        return self.attributes & CONTROL_BIT != 0


def advance_sequence(sequence: int, by: int) -> int:
    """Return the sequence number `by` records later. Sequence numbers wrap from 2**31 - 1 to 0."""
    return (sequence + by) & 0x7FFF_FFFF


def crc32c(data: Buffer, value: int = 0) -> int:
    """Return the CRC-32C of `data`, continuing from `value`."""
    return library_crc32c()(data, value)


@cache
def library_crc32c() -> Callable[[Buffer, int], int]:
    """Return the function that `crc32c` calls, for a loop over many small batches."""
    from crc32c import crc32c  # noqa: PLC0415 - Its import takes 30 ms, which a command without records does not need.

    return crc32c


_new_tuple = tuple.__new__  # twice as fast as NamedTuple._make


def read_header(buf: Buffer, pos: int = 0) -> BatchHeader:
    """Read the header at `pos` without validating it. The buffer must have HEADER_SIZE bytes there."""
    return _new_tuple(BatchHeader, HEADER.unpack_from(buf, pos))


def peek_size(buf: Buffer, pos: int, end: int) -> int | None:
    """Return the size of the batch or legacy message at `pos`, or None if `buf[pos:end]` is too short to tell.

    Raises:
        CorruptBatch: The length is too small for any format, or the magic byte is above 2.
    """
    if end - pos < LOG_OVERHEAD:
        return None
    length: int = _unpack_length(buf, pos)[0]
    if length < LEGACY_OVERHEAD_MIN:
        raise CorruptBatch(f"a record batch declares {length} bytes, which is too few for any message format")
    if end - pos <= MAGIC_OFFSET:
        return None
    if buf[pos + MAGIC_OFFSET] > MAGIC_V2:
        raise CorruptBatch(f"invalid magic {buf[pos + MAGIC_OFFSET]} in a record batch")
    return length + LOG_OVERHEAD


def iterate_batches(buf: Buffer, pos: int = 0) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of each complete batch from `pos` on. As in Kafka, a partial last batch is ignored.

    Raises:
        CorruptBatch: The bytes cannot be a batch.
        InvalidRecord: They are a v0 or v1 message set.
    """
    limit = len(buf)
    while True:
        size = peek_size(buf, pos, limit)
        if size is None or pos + size > limit:
            return
        require_v2(buf, pos, size)
        yield pos, read_header(buf, pos)
        pos += size


def require_v2(buf: Buffer, pos: int, size: int) -> None:
    """Raise InvalidRecord for message format v0 or v1, and CorruptBatch for a v2 batch that is shorter than a header."""
    magic = buf[pos + MAGIC_OFFSET]
    if magic != MAGIC_V2:
        raise InvalidRecord(f"expected a record batch of format v2, but found message format v{magic}")
    if size < HEADER_SIZE:
        raise CorruptBatch(f"a record batch of {size} bytes is shorter than its header of {HEADER_SIZE}")


def compute_crc(buf: Buffer, pos: int, size: int) -> int:
    """Compute the CRC of the batch in `buf[pos:pos + size]`."""
    return crc32c(memoryview(buf)[pos + ATTRIBUTES_OFFSET : pos + size])


def verify_crc(buf: Buffer, header: BatchHeader, pos: int = 0) -> None:
    """Raise CorruptBatch if the batch at `pos` does not match the CRC in its header."""
    computed = compute_crc(buf, pos, header.batch_length + LOG_OVERHEAD)
    if computed != header.crc:
        raise CorruptBatch(f"record batch is corrupt: stored crc {header.crc}, computed {computed}")


def pack_header(header: BatchHeader, body: list[Buffer]) -> bytes:
    """Encode `header`, with its CRC computed over `body`, which is the records in one or more pieces."""
    raw = bytearray(HEADER.pack(*header))
    crc = crc32c(memoryview(raw)[ATTRIBUTES_OFFSET:])
    for piece in body:
        crc = crc32c(piece, crc)
    raw[CRC_OFFSET:ATTRIBUTES_OFFSET] = crc.to_bytes(4, "big")
    return bytes(raw)
