"""What is checked of records before a leader appends them, and in what form they are then stored.

What old producers send, message sets of format v0 or v1, is first made a batch of format v2 (convert.py): a log holds no
other. Then, from the header, always: format, size, checksum, exactly one batch, a count that agrees with the offsets, no
control batch, a sequence where there is a producer id, the bounds on timestamps. The records themselves are walked where the
header cannot answer (a compacted topic needs keys; a bound on old timestamps) and where the batch is rewritten anyway
(LogAppendTime, another codec), or where pykbroker.validate.all.records asks for it. Else those of a batch that is not
compressed must be whole (validate_records), and a compressed one is not unpacked: docs/decisions/0002-log.md has what that
costs, and what it leaves to differ from Kafka.

The log goes by the header: retention, searches by time, rolling and the expiry of producers by its largest timestamp,
compaction by its attributes. So a header is not believed where its records say otherwise: it is put right. The times of a
compressed batch are believed as long as they are about now, when they can do no harm; else it is unpacked.

The checks stand in Kafka's order, so that a batch with two faults gets Kafka's code. The counterparts are LogValidator,
UnifiedLog.analyzeAndValidateRecords and ProduceRequest.validateRecords.
"""

from __future__ import annotations

from contextlib import suppress
from enum import Enum, auto
from typing import NoReturn

from pykbroker.config.topic_settings import ANY_SIZE, NEVER, TopicSettings
from pykbroker.errors import ApiError, BadRecords
from pykbroker.machine.files import Buffer
from wire.errors import ErrorCode
from wire.records import batch as batches
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MAGIC_V2,
    NO_TIMESTAMP,
    PREFIX_SIZE,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
    BatchHeader,
    Codec,
    CorruptBatch,
    InvalidRecord,
)
from wire.records.compression import TooLarge, compress, decompress
from wire.records.parsing import summarize_records, validate_records
from wire.records.record import (
    Record,
    build_batch,
    read_records,
    unpack_records,
)

MOST_NAMED = 1000  # bad records that an error lists
MANY_RECORDS = 10_000  # that are looked at in 4 ms, or 0.1 with the C extension
LONG_BYTES, LONG_COUNT = 16 * 1024, 1000  # of a batch that has to be unpacked, or converted
LONG_UNPACKED = 256 * 1024
LONG_TO_SUM = 4 * 1024 * 1024  # bytes whose checksum takes milliseconds
SMALL_BATCH_BYTES = 4096  # `takes_long` is false for an uncompressed batch that is no larger
SPECIAL_ATTRIBUTES = (
    TRANSACTIONAL_BIT | CODEC_MASK
)  # the Produce handler checks such a batch, however small it is
ABOUT_NOW_MS = 3_600_000  # as far ahead as a record may be by default (message.timestamp.after.max.ms)
EARLIEST_MS, LATEST_MS = -(1 << 63), (1 << 63) - 1
BROKERS_BITS = TIMESTAMP_TYPE_BIT | DELETE_HORIZON_BIT  # attributes that only a broker may set
PLAIN = frozenset(map(int, Codec))  # attributes that tell the codec and nothing else
UNPACK = HEADER.unpack_from
_new_header = tuple.__new__

CODECS = {
    "uncompressed": Codec.NONE,
    "gzip": Codec.GZIP,
    "snappy": Codec.SNAPPY,
    "lz4": Codec.LZ4,
    "zstd": Codec.ZSTD,
}


class AppendOrigin(Enum):
    """Who appends, which decides what is checked (Kafka's AppendOrigin)."""

    CLIENT = auto()  # a producer: everything
    COORDINATOR = auto()  # the broker itself, with batches that it has built: control batches, no sequences


CLIENT = AppendOrigin.CLIENT


class ValidationRules:
    """A topic's settings in the form in which the checks use them."""

    __slots__ = (
        "after_max_ms",
        "before_max_ms",
        "codec",
        "compacted",
        "largest_record",
        "level",
        "log_append_time",
        "max_message_bytes",
        "segment_bytes",
        "walk",
    )

    def __init__(self, settings: TopicSettings) -> None:
        self.max_message_bytes = settings.max_message_bytes
        self.largest_record = settings.max_decompressed_message_bytes  # of a compressed batch
        self.segment_bytes = settings.segment_bytes
        self.before_max_ms = settings.message_timestamp_before_max_ms
        self.after_max_ms = settings.message_timestamp_after_max_ms
        self.log_append_time = settings.is_log_append_time
        self.compacted = settings.is_compacted
        self.codec = CODECS.get(settings.compression_type)  # None: as the producer sent it
        self.level = {
            Codec.GZIP: settings.compression_gzip_level,
            Codec.LZ4: settings.compression_lz4_level,
            Codec.ZSTD: settings.compression_zstd_level,
        }.get(self.codec or Codec.NONE)
        self.walk = (
            settings.validate_all_records
            or self.compacted
            or self.log_append_time
            or self.before_max_ms != NEVER
            or self.largest_record != ANY_SIZE
        )

    def is_bad_time(self, timestamp: int, now_ms: int) -> bool:
        """Whether a record of this time (ms, -1: none) is refused: never where the broker gives its own."""
        if timestamp == NO_TIMESTAMP or self.log_append_time:
            return False
        return not now_ms - self.before_max_ms <= timestamp <= now_ms + self.after_max_ms


Checked = tuple[BatchHeader, int, list[Buffer]]
"""A batch that may be stored: its header, its size as it will stand in the file, and what follows the 16 bytes that the log
writes anew, in pieces."""


def header_of(records: Buffer | None) -> BatchHeader | None:
    """The header of a batch that somebody wants appended. It is read here, once, and handed on to all who go by it.

    None where there is no whole one of format v2: `check` says what is wrong with these bytes, or converts them.
    """
    if records is None or len(records) < HEADER_SIZE or records[MAGIC_OFFSET] != MAGIC_V2:
        return None
    return _new_header(BatchHeader, UNPACK(records))


def check(
    records: Buffer,
    header: BatchHeader | None,
    rules: ValidationRules,
    origin: AppendOrigin,
    now_ms: int,
) -> Checked:
    """Checks what a producer or a coordinator wants appended: one batch. header: as `header_of` gives it.

    Raises: ApiError with the code that Kafka gives.
    """
    from_client = origin is CLIENT
    if header is None:
        records = _of_format_v2(records, rules)
        header = batches.read_header(records)
    size = len(records)
    base_offset, length, _, _, crc, attributes, delta, base_ms, timestamp, producer_id, _, sequence, count = (
        header
    )
    if length + LOG_OVERHEAD != size:
        size = one_batch(records)
    view = memoryview(records)
    if from_client:
        if base_offset != 0:
            _invalid(f"the base offset of a produced batch must be 0, not {base_offset}")
        if size > rules.max_message_bytes:
            _too_large(size, rules)
        computed = batches.crc32c(view[ATTRIBUTES_OFFSET:size])
        if computed != crc:
            _corrupt(f"record batch is corrupt: it states crc {crc}, its bytes have {computed}")
        if delta + 1 != count or count <= 0 or attributes not in PLAIN or producer_id >= 0 > sequence:
            _check_unusual_header(header)
    # A coordinator bounds what it takes on, and has to be able to end it when max.message.bytes was lowered since.
    codec = attributes & CODEC_MASK
    if (
        (rules.walk if from_client else rules.log_append_time)
        or attributes & BROKERS_BITS
        or (rules.codec is not None and codec != rules.codec)
        or timestamp - now_ms > rules.after_max_ms
        or (codec and from_client and not is_plausible(base_ms, timestamp, now_ms, count, length))
    ):
        return _walked(view[:size], header, rules, now_ms)
    if from_client and not codec:
        try:
            max_delta = validate_records(view[HEADER_SIZE:size], count)
        except InvalidRecord as error:
            _invalid(str(error))
        if max_delta is None or base_ms + max_delta != timestamp:
            return _walked(view[:size], header, rules, now_ms)
    if size > rules.segment_bytes:
        _too_large_for_segment(size, rules)
    return header, size, [view[PREFIX_SIZE:size]]


def takes_long(records: Buffer, header: BatchHeader | None, rules: ValidationRules, now_ms: int) -> bool:
    """Whether `check` may take more than a few milliseconds; it may be done in another thread then."""
    size = len(records)
    if header is None:
        is_old = size > MAGIC_OFFSET and records[MAGIC_OFFSET] != MAGIC_V2
        return is_old and (size > LONG_BYTES or _has_wrapper(records))
    codec = header.attributes & CODEC_MASK
    is_unpacked = codec and (
        rules.walk
        or header.attributes & BROKERS_BITS
        or (rules.codec is not None and codec != rules.codec)
        or header.max_timestamp - now_ms > rules.after_max_ms
        or not is_plausible(
            header.base_timestamp, header.max_timestamp, now_ms, header.count, header.batch_length
        )
    )
    if is_unpacked:
        return size > LONG_BYTES or header.count > LONG_COUNT or _is_dense(records, header)
    return header.count > MANY_RECORDS or size > LONG_TO_SUM


def is_plausible(base_ms: int, newest_ms: int, now_ms: int, count: int, length: int) -> bool:
    """Whether a compressed batch is believed without a look at its records.

    Not where its largest timestamp cannot be theirs, or is so far from now that it matters whether it is. Nor where there
    are more records than bytes: the offsets that they take would be gone for good.
    """
    return base_ms <= newest_ms and -ABOUT_NOW_MS <= newest_ms - now_ms <= ABOUT_NOW_MS and count <= length


def _has_wrapper(records: Buffer) -> bool:
    """Whether a message in the set is compressed: nobody knows what is in it."""
    from wire.records.legacy import message_bounds  # nothing that a start should pay for

    with suppress(CorruptBatch, InvalidRecord):
        return any(records[begin + MAGIC_OFFSET + 1] & CODEC_MASK for begin, _ in message_bounds(records))
    return False


def _is_dense(records: Buffer, header: BatchHeader) -> bool:
    """Whether few bytes unpack to very many."""
    try:
        unpack_records(records, header, 0, LONG_UNPACKED)
    except TooLarge:
        return True
    except (CorruptBatch, InvalidRecord):
        return False  # which `check` will say
    return False


def _of_format_v2(records: Buffer, rules: ValidationRules) -> Buffer:
    """A message set as one batch. Whatever else is no batch is refused.

    Raises: ApiError.
    """
    if len(records) > MAGIC_OFFSET and records[MAGIC_OFFSET] < MAGIC_V2:
        from pykbroker.log.old_message_formats import convert_up

        return convert_up(records, rules.max_message_bytes)
    one_batch(records)
    raise AssertionError("a whole batch of format v2 was taken for something else")


def one_batch(records: Buffer) -> int:
    """Size of the one batch in `records`. An incomplete one behind it is dropped, as Kafka does; a whole one refused.

    Raises: ApiError.
    """
    end = len(records)
    try:
        size = batches.peek_size(records, 0, end)
        if size is None or size > end:
            _invalid("a produce request needs one record batch for each partition, and there is none")
        batches.require_v2(records, 0, size)
        if size != end:
            second = batches.peek_size(records, size, end)
            if second is not None and size + second <= end:
                _invalid("a produce request may hold one record batch for each partition, and there are more")
    except CorruptBatch as error:
        _corrupt(str(error))
    except InvalidRecord as error:
        _invalid(str(error))
    return size


def _check_unusual_header(header: BatchHeader) -> None:
    """For a header that is not the plainest kind: says what is wrong, if anything is."""
    attributes = header.attributes
    count = header.count
    if header.last_offset_delta + 1 != count or count <= 0:
        _invalid(f"{count} records and a last offset delta of {header.last_offset_delta} do not agree")
    if attributes & CONTROL_BIT:
        _invalid("clients may not write control records")
    if header.producer_id >= 0 and header.base_sequence < 0:
        _invalid(f"sequence {header.base_sequence} with producer id {header.producer_id}")
    if attributes & CODEC_MASK > Codec.ZSTD:
        raise ApiError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"unknown compression codec {attributes & CODEC_MASK}"
        )


def _walked(batch: memoryview, header: BatchHeader, rules: ValidationRules, now_ms: int) -> Checked:
    """The checks that need the records, and the batch in the form that the topic asks for."""
    try:
        data = unpack_records(batch, header)
        summary = summarize_records(data, header)
    except InvalidRecord as error:
        _invalid(str(error))
    except CorruptBatch as error:
        _corrupt(str(error))
    if header.codec != Codec.NONE and summary.largest_record > rules.largest_record:
        _invalid(f"a record of {summary.largest_record} bytes exceeds the limit of {rules.largest_record}")
    if summary.min_timestamp < EARLIEST_MS or summary.max_timestamp > LATEST_MS:
        _invalid("a record's timestamp is beyond an int64")
    needs_keys = rules.compacted and not header.attributes & CONTROL_BIT
    if (
        (needs_keys and summary.null_keys)
        or (rules.log_append_time and header.attributes & TIMESTAMP_TYPE_BIT)
        or rules.is_bad_time(summary.min_timestamp, now_ms)
        or rules.is_bad_time(summary.max_timestamp, now_ms)
    ):
        _bad_records(read_records(batch, header), header, needs_keys, rules, now_ms)
    if not summary.has_consecutive_offsets:
        header, batch = _with_consecutive_offsets(batch, header, rules)
    return _with_topic_settings(batch, header, summary.max_timestamp, rules, now_ms)


def _with_consecutive_offsets(
    batch: memoryview, header: BatchHeader, rules: ValidationRules
) -> tuple[BatchHeader, memoryview]:
    """Some old clients count the offsets in compressed batches wrongly; Kafka writes those batches anew, and so do we.

    Also those that are not compressed: some consumers take their next offset from records, and compaction takes the record
    with the largest one for its key's last.
    """
    records = read_records(batch, header)
    again = memoryview(
        build_batch(
            records,
            codec=header.codec,
            producer_id=header.producer_id,
            producer_epoch=header.producer_epoch,
            base_sequence=header.base_sequence,
            attributes=header.attributes & ~CODEC_MASK,
        )
    )
    return batches.read_header(again), again


def _with_topic_settings(
    batch: memoryview, header: BatchHeader, max_timestamp: int, rules: ValidationRules, now_ms: int
) -> Checked:
    """The batch with the topic's codec and timestamp type. The records' bytes are touched only for another codec; markers of
    transactions stay as they are, as in Kafka.
    """
    body, codec = _apply_compression_type(batch[HEADER_SIZE:], header, rules)
    attributes = header.attributes & ~(BROKERS_BITS | CODEC_MASK) | codec
    if rules.log_append_time:
        attributes |= TIMESTAMP_TYPE_BIT
        max_timestamp = now_ms
    size = HEADER_SIZE + len(body)
    if size > rules.max_message_bytes:
        _too_large(size, rules)
    if size > rules.segment_bytes:
        _too_large_for_segment(size, rules)
    if attributes == header.attributes and max_timestamp == header.max_timestamp:
        return header, size, [batch[PREFIX_SIZE:]]
    header = header._replace(
        attributes=attributes, max_timestamp=max_timestamp, batch_length=size - LOG_OVERHEAD, magic=MAGIC_V2
    )
    return header, size, [batches.pack_header(header, [body])[PREFIX_SIZE:], body]


def _apply_compression_type(
    body: Buffer, header: BatchHeader, rules: ValidationRules
) -> tuple[Buffer, Codec]:
    if rules.codec is None or header.codec == rules.codec or header.is_control:
        return body, header.codec
    return compress(rules.codec, decompress(header.codec, body), rules.level), rules.codec


def _invalid(message: str) -> NoReturn:
    raise ApiError(ErrorCode.INVALID_RECORD, message)


def _corrupt(message: str) -> NoReturn:
    raise ApiError(ErrorCode.CORRUPT_MESSAGE, message)


def _too_large(size: int, rules: ValidationRules) -> NoReturn:
    raise ApiError(
        ErrorCode.MESSAGE_TOO_LARGE,
        f"a record batch of {size} bytes, and max.message.bytes is {rules.max_message_bytes}",
    )


def _too_large_for_segment(size: int, rules: ValidationRules) -> NoReturn:
    raise ApiError(
        ErrorCode.RECORD_LIST_TOO_LARGE,
        f"a batch of {size} bytes does not fit into a segment of {rules.segment_bytes}",
    )


def _bad_records(
    records: list[Record], header: BatchHeader, needs_keys: bool, rules: ValidationRules, now_ms: int
) -> NoReturn:
    """Says which records are to blame; of a record without a key no more is said. One bad time makes the code of all."""
    found = []
    code = ErrorCode.INVALID_RECORD
    for index, record in enumerate(records):
        if needs_keys and record.key is None:
            found.append((index, "a compacted topic needs a key in every record"))
            continue
        if rules.log_append_time and header.attributes & TIMESTAMP_TYPE_BIT:
            text = "a producer may not set the timestamp type LogAppendTime"
        elif rules.is_bad_time(record.timestamp, now_ms):
            bounds = f"{now_ms - rules.before_max_ms} to {now_ms + rules.after_max_ms}"
            text = f"timestamp {record.timestamp} is outside of {bounds}"
        else:
            continue
        code = ErrorCode.INVALID_TIMESTAMP
        found.append((index, text))
    index, text = found[0]
    raise BadRecords(
        code, f"{len(found)} records are refused; the first is number {index}: {text}", found[:MOST_NAMED]
    )


def check_run(records: Buffer, next_offset: int) -> list[tuple[int, BatchHeader]]:
    """(position, header) of each whole batch that a leader sent, which must follow on `next_offset` and on each other.

    Raises: ApiError CORRUPT_MESSAGE, INVALID_RECORD.
    """
    found: list[tuple[int, BatchHeader]] = []
    try:
        for position, header in batches.iterate_batches(records):
            batches.verify_crc(records, header, position)
            if header.base_offset < next_offset:
                raise InvalidRecord(f"offset {header.base_offset} cannot follow {next_offset - 1}")
            next_offset = header.next_offset
            found.append((position, header))
    except CorruptBatch as error:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    except InvalidRecord as error:
        raise ApiError(ErrorCode.INVALID_RECORD, str(error)) from None
    return found
