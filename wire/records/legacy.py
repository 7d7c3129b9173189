"""Message sets of formats v0 and v1, which Kafka 0.8 to 0.10 and their clients use instead of record batches.

    offset int64 | size int32 | crc uint32 | magic int8 | attributes int8 | [v1: timestamp int64]
    | key_length int32, key | value_length int32, value

A message set is a sequence of such messages without a header of its own. `size` counts the bytes after it, the CRC-32 (as in
zlib) covers everything from `magic` on, and a length of -1 means null. v1 adds the timestamp and its type (KIP-32).

A compressed set is a single wrapper message whose value is a compressed message set. In v0 the inner messages have absolute
offsets. In v1 their offsets are relative to the first one (KIP-31), and the wrapper has the absolute offset of the last
one. A wrapper's LogAppendTime applies to all inner messages. Wrappers do not nest.

In v0, an LZ4 bug became part of the format: the checksum of the frame header also covers the frame's magic number
(KAFKA-3160). Readers of v0 require that checksum, so this module writes it, and accepts any checksum when reading.

Kafka's counterparts are LegacyRecord and AbstractLegacyRecordBatch.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple
from zlib import crc32

from wire.records.batch import (
    CODEC_MASK,
    LEGACY_OVERHEAD_MIN,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MAGIC_V2,
    NO_TIMESTAMP,
    TIMESTAMP_TYPE_BIT,
    Buffer,
    Codec,
    CorruptBatch,
    InvalidRecord,
)
from wire.records.compression import DEFAULT_LIMIT, compress, decompress
from wire.records.lz4_frames import DICTIONARY, FLAGS_AT, header_checksum, header_size

HEADERS = (Struct(">qiIbbi"), Struct(">qiIbbqi"))  # indexed by magic; up to and including the key length
OVERHEADS = (26, 34)  # indexed by magic; the size of a message without key and value
SIZE = Struct(">i")

_FROM_SIZE = Struct(">iIB")  # size, crc, magic
_PREFIX = Struct(">qiI")  # not covered by the CRC: offset, size, crc
_HEADS = (Struct(">bbi"), Struct(">bbqi"))  # covered by the CRC, up to and including the key length
_NULL = SIZE.pack(-1)


class UnsupportedCodec(InvalidRecord):
    """Message sets do not support the codec. zstd requires format v2 (KIP-110)."""


class Message(NamedTuple):
    """A legacy message. The value of a wrapper is still compressed. The timestamp is in ms, and -1 in v0."""

    offset: int
    magic: int
    attributes: int
    timestamp: int
    key: bytes | None
    value: bytes | None

    @property
    def codec(self) -> Codec:
        """The compression type. Raises UnsupportedCodec."""
        number = self.attributes & CODEC_MASK
        if number >= Codec.ZSTD:
            raise UnsupportedCodec(f"compression codec {number} in message format v{self.magic}")
        return Codec(number)


_new_message = tuple.__new__  # twice as fast as calling a NamedTuple class


# reading


def message_bounds(data: Buffer) -> Iterator[tuple[int, int]]:
    """Yield the start and end position of each complete message. As in Kafka, a partial last message is ignored.

    Raises:
        CorruptBatch: A size is too small, or a magic byte is unknown.
        InvalidRecord: The set contains a v2 batch.
    """
    pos = 0
    end = len(data)
    while end - pos > MAGIC_OFFSET:
        size, _, magic = _FROM_SIZE.unpack_from(data, pos + 8)
        if size < LEGACY_OVERHEAD_MIN:
            raise CorruptBatch(f"a message declares {size} bytes, which is too few for any message format")
        if magic >= MAGIC_V2:
            if magic > MAGIC_V2:
                raise CorruptBatch(f"invalid magic {magic} in a message set")
            raise InvalidRecord("a record batch of format v2 in a message set of format v0 or v1")
        stop = pos + LOG_OVERHEAD + size
        if stop > end:
            return
        yield pos, stop
        pos = stop


def verify_crc(data: Buffer, begin: int, end: int) -> None:
    """Raise CorruptBatch if the message in `data[begin:end]` does not match its CRC."""
    _, stored, _ = _FROM_SIZE.unpack_from(data, begin + 8)
    computed = crc32(memoryview(data)[begin + MAGIC_OFFSET : end])
    if computed != stored:
        raise CorruptBatch(f"message is corrupt: stored crc {stored}, computed {computed}")


def read_messages(data: bytes, *, verify: bool = True, base_offset: int = 0) -> Iterator[Message]:
    """Yield each complete message of a set, without decompressing wrappers. Raises CorruptBatch or InvalidRecord.

    Args:
        verify: Check each message's CRC.
        base_offset: Added to each offset.
    """
    read_size = SIZE.unpack_from
    for pos, stop in message_bounds(data):
        if verify:
            verify_crc(data, pos, stop)
        magic = data[pos + MAGIC_OFFSET]
        if stop - pos < OVERHEADS[magic]:
            raise InvalidRecord(f"a message of {stop - pos} bytes is too short for format v{magic}")
        header = HEADERS[magic]
        if magic:
            offset, _, _, _, attributes, timestamp, length = header.unpack_from(data, pos)
        else:
            offset, _, _, _, attributes, length = header.unpack_from(data, pos)
            timestamp = NO_TIMESTAMP
        at = pos + header.size
        key = value = None
        if length >= 0:
            key = data[at : at + length]
            at += length
        if length < -1 or at + SIZE.size > stop:
            raise InvalidRecord(f"a key of {length} bytes in a message of {stop - pos}")
        length = read_size(data, at)[0]
        at += SIZE.size
        if length >= 0:
            value = data[at : at + length]
            at += length
        if length < -1 or at != stop:
            raise InvalidRecord(f"a value of {length} bytes in a message of {stop - pos}")
        yield _new_message(Message, (base_offset + offset, magic, attributes, timestamp, key, value))


def decompress_wrapper(wrapper: Message, limit: int = DEFAULT_LIMIT) -> Iterator[Message]:
    """Yield the inner messages of a wrapper, with absolute offsets, and with its timestamp if that is LogAppendTime.

    In v1 the base offset follows from the last message, so all sizes are scanned before the first message is
    yielded. `limit` bounds the decompressed size. Raises CorruptBatch or InvalidRecord, including its
    subclasses TooLarge and UnsupportedCodec.
    """
    codec = wrapper.codec
    magic = wrapper.magic
    if wrapper.value is None:
        raise InvalidRecord("a compressed message without a value")
    compressed: Buffer = wrapper.value
    if codec == Codec.LZ4 and magic == 0:
        compressed = repair_lz4(compressed)
    data = bytes(decompress(codec, compressed, limit))
    base_offset = 0
    if magic and wrapper.offset:  # some producers send 0 and let the broker assign offsets
        last_offset = _last_offset(data)
        base_offset = wrapper.offset - last_offset
        if base_offset < 0:
            raise InvalidRecord(
                f"a wrapper with offset {wrapper.offset} around a message with offset {last_offset}"
            )
    is_append_time = magic and wrapper.attributes & TIMESTAMP_TYPE_BIT
    message = None
    for message in read_messages(data, base_offset=base_offset):
        if message.magic != magic:
            raise InvalidRecord(f"a message of format v{message.magic} in a wrapper of v{magic}")
        if message.attributes & CODEC_MASK:
            raise InvalidRecord("a compressed message inside a compressed message")
        yield message._replace(timestamp=wrapper.timestamp) if is_append_time else message
    if message is None:
        raise InvalidRecord("a compressed message with no messages inside")


def _last_offset(data: bytes) -> int:
    """Return the offset field of the last complete message, or 0 if there is none."""
    offset = 0
    for begin, _ in message_bounds(data):
        offset = int.from_bytes(data[begin : begin + 8], "big", signed=True)
    return offset


# writing


def write_message(
    out: bytearray,
    magic: int,
    offset: int,
    timestamp: int,
    key: Buffer | None,
    value: Buffer | None,
    attributes: int = 0,
) -> None:
    """Append one message to `out`. In v0, the timestamp and all attributes except the codec are dropped."""
    if key is None:
        length = -1
        key = b""
    else:
        length = len(key)
    head = (
        _HEADS[1].pack(1, attributes, timestamp, length)
        if magic
        else _HEADS[0].pack(0, attributes & CODEC_MASK, length)
    )
    if value is None:
        body = b"".join((head, key, _NULL))
    else:
        body = b"".join((head, key, SIZE.pack(len(value)), value))
    out += _PREFIX.pack(offset, 4 + len(body), crc32(body))
    out += body


def build_wrapper(
    messages: Buffer,
    codec: Codec,
    magic: int,
    last_offset: int,
    timestamp: int,
    attributes: int = 0,
    level: int | None = None,
) -> bytes:
    """Compress a message set into a wrapper. `timestamp` is the messages' largest one, or the log append time."""
    compressed = compress(codec, messages, level)
    if codec == Codec.LZ4 and magic == 0:
        compressed = with_legacy_lz4_checksum(compressed)
    out = bytearray()
    write_message(out, magic, last_offset, timestamp, None, compressed, attributes | codec)
    return bytes(out)


# the LZ4 checksum bug of v0


def repair_lz4(frame: Buffer) -> bytes:
    """Return the frame with the standard header checksum. Raises CorruptBatch if it has no valid header."""
    return _with_checksum(frame, FLAGS_AT)


def with_legacy_lz4_checksum(frame: Buffer) -> bytes:
    """Return the frame with the header checksum that readers of v0 expect."""
    return _with_checksum(frame, 0)


def _with_checksum(frame: Buffer, start: int) -> bytes:
    """Return the frame with a header checksum that covers the bytes from `start` on."""
    fixed = bytearray(frame)
    at = header_size(fixed) - 1
    if fixed[FLAGS_AT] & DICTIONARY or len(fixed) <= at:
        raise CorruptBatch("lz4: the frame uses a dictionary or is truncated")
    fixed[at] = header_checksum(fixed[start:at])
    return bytes(fixed)
