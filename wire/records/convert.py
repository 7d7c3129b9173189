"""Convert between message sets (v0 and v1, legacy.py) and record batches (v2), for old producers and consumers.

Up-conversion turns a whole message set, compressed or not, into one batch with the same codec and consecutive offsets.
Messages of v0 have no timestamp. If any message has the timestamp type LogAppendTime, the batch has it too.

Down-conversion turns a batch into a message set with the same offsets, including any gaps. Headers, producer fields and
control batches cannot be represented and are dropped. A compressed batch becomes one wrapper message. An uncompressed batch
becomes single messages, without those before the requested offset, because some clients rely on that.

Both process one record at a time, so memory is bounded by the input and output bytes. Kafka's counterparts
are LogValidator and RecordsUtil.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import error as StructError

from wire.records.batch import (
    CODEC_MASK,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_V2,
    NO_LEADER_EPOCH,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    TIMESTAMP_TYPE_BIT,
    BatchHeader,
    Buffer,
    Codec,
    InvalidRecord,
    pack_header,
)
from wire.records.compression import DEFAULT_LIMIT, TooLarge, compress
from wire.records.legacy import (
    OVERHEADS,
    Message,
    UnsupportedCodec,
    build_wrapper,
    decompress_wrapper,
    write_message,
)
from wire.records.parsing import decode_records
from wire.records.record import Record, decompress_records, write_record

MAX_DELTA = (1 << 63) - 1  # the largest timestamp delta of a record
FAST_GZIP = 1  # three times as fast as the default level; the wrapper is compressed again for each fetch
MESSAGES_PER_CHECK = 10_000  # about 30 ms
WRAPPER_NOT_ALONE = "a compressed message must be the only message in its set"


def messages_to_batch(
    messages: Iterator[Message], limit: int = DEFAULT_LIMIT, check_cancelled: Callable[[], None] | None = None
) -> bytes:
    """Up-convert the result of `read_messages`, which is single messages or one wrapper, to a batch with base offset 0.

    `limit` bounds the size of the records before compression. `check_cancelled` is called regularly, and
    can raise an exception to end the conversion. Raises CorruptBatch or InvalidRecord, including its
    subclasses TooLarge and UnsupportedCodec.
    """
    first = next(messages, None)
    if first is None:
        raise InvalidRecord("the message set has no complete message")
    codec = first.codec
    if codec == Codec.NONE:
        messages = _check_uniform(first, messages)
    elif next(messages, None) is None:
        messages = decompress_wrapper(first, limit)
    else:
        raise InvalidRecord(WRAPPER_NOT_ALONE)
    body = bytearray()
    attributes = first.attributes
    count = base_timestamp = 0
    max_timestamp = NO_TIMESTAMP
    for message in messages:
        _, _, message_attributes, timestamp, key, value = message
        if not count:
            base_timestamp = timestamp
        if timestamp > max_timestamp:
            max_timestamp = timestamp
        delta = timestamp - base_timestamp
        if timestamp < NO_TIMESTAMP or delta > MAX_DELTA:
            raise InvalidRecord(
                f"a timestamp of {timestamp} in a message set that begins with {base_timestamp}"
            )
        attributes |= message_attributes
        write_record(body, count, delta, key, value)
        if len(body) > limit:
            raise TooLarge(limit)
        count += 1
        if check_cancelled is not None and count % MESSAGES_PER_CHECK == 0:
            check_cancelled()
    append_time = attributes & TIMESTAMP_TYPE_BIT if first.magic else 0
    return _encode_batch(compress(codec, body), codec | append_time, count, base_timestamp, max_timestamp)


def _check_uniform(first: Message, messages: Iterator[Message]) -> Iterator[Message]:
    yield first
    for message in messages:
        if message.magic != first.magic:
            raise InvalidRecord(f"messages of formats v{first.magic} and v{message.magic} in one set")
        if message.attributes & CODEC_MASK:
            raise InvalidRecord(WRAPPER_NOT_ALONE)
        yield message


def _encode_batch(body: bytes, attributes: int, count: int, base_timestamp: int, max_timestamp: int) -> bytes:
    header = BatchHeader(
        base_offset=0,
        batch_length=HEADER_SIZE - LOG_OVERHEAD + len(body),
        partition_leader_epoch=NO_LEADER_EPOCH,
        magic=MAGIC_V2,
        crc=0,
        attributes=attributes,
        last_offset_delta=count - 1,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        producer_id=NO_PRODUCER_ID,
        producer_epoch=NO_PRODUCER_EPOCH,
        base_sequence=NO_SEQUENCE,
        count=count,
    )
    return pack_header(header, [body]) + body


class _MessageWriter:
    """Encode the records of one batch as messages into `out`, tracking the last offset and the largest timestamp.

    If `relative` is true, the encoded offsets count from that of the first record.
    """

    __slots__ = (
        "_attributes",
        "_base",
        "_from_offset",
        "_magic",
        "_relative",
        "last_offset",
        "max_timestamp",
        "out",
    )

    def __init__(self, magic: int, attributes: int, from_offset: int, relative: bool) -> None:
        self._magic = magic
        self._attributes = attributes
        self._from_offset = from_offset
        self._relative = relative
        self._base = 0
        self.last_offset = -1
        self.max_timestamp = NO_TIMESTAMP
        self.out = bytearray()

    def append(self, record: Record, /) -> None:
        offset, timestamp, key, value, _ = record
        if offset < self._from_offset:
            return
        if self._relative and not self.out:
            self._base = offset
        self.last_offset = offset
        if timestamp > self.max_timestamp:
            self.max_timestamp = timestamp
        write_message(self.out, self._magic, offset - self._base, timestamp, key, value, self._attributes)


def batch_to_messages(
    batch: Buffer, header: BatchHeader, pos: int, magic: int, from_offset: int = 0, limit: int = DEFAULT_LIMIT
) -> bytes:
    """Down-convert the v2 batch at `batch[pos:]` to format `magic` (0 or 1). Return b"" if no message remains.

    Args:
        from_offset: The records of an uncompressed batch before this offset are left out.
        limit: The maximum size of the messages before compression.

    Raises:
        UnsupportedCodec: The batch uses zstd.
        TooLarge: The limit is exceeded.
        InvalidRecord, CorruptBatch: The batch is malformed.
    """
    if header.is_control:
        return b""
    codec = header.codec
    if codec == Codec.ZSTD:
        raise UnsupportedCodec(f"message format v{magic} does not support zstd")
    data = decompress_records(batch, header, pos, limit)
    if len(data) + header.count * OVERHEADS[magic] > limit:
        raise TooLarge(limit)
    attributes = TIMESTAMP_TYPE_BIT if magic and header.is_log_append_time else 0
    is_compressed = codec != Codec.NONE
    writer = _MessageWriter(
        magic, attributes, 0 if is_compressed else from_offset, is_compressed and magic == 1
    )
    level = FAST_GZIP if codec == Codec.GZIP else None
    try:
        decode_records(data, header, writer.append, with_headers=False)
        if not is_compressed or not writer.out:
            return bytes(writer.out)
        return build_wrapper(
            writer.out, codec, magic, writer.last_offset, writer.max_timestamp, attributes, level
        )
    except StructError:
        raise InvalidRecord("a record's offset or timestamp does not fit into an int64") from None
