"""The validation of records before a leader appends them, and their conversion to the stored form.

A message set in format v0 or v1 is first converted to a v2 batch (old_message_formats.py), because logs contain only v2.
These checks need only the header, and always run: format, size, checksum, exactly one batch, a record count that matches the
offsets, no control batch, a sequence number if there is a producer ID, LZ4 that Java can read, and the timestamp limits.

Then every record is parsed, because one malformed batch would stop all consumers of its partition. For most batches it is
enough to know that the records are well-formed and agree with the header (`validate_records`). The others need a summary of
their records: for a topic that checks keys or old timestamps, or to be rewritten. The log relies on the header: retention,
timestamp searches, rolling and producer expiration use its largest timestamp, and compaction uses its attributes. So a
header that contradicts its records is corrected. Records whose framing only some consumers can read are compressed again.

The cost of a batch is unknown until it is decompressed. So the event loop calls `validate_batch` with `is_inline`, which
raises SlowValidation before any step that may take more than a few milliseconds. A worker thread then calls it again. The
thread decompresses the records as a stream (wire/records/slices.py), so memory limits only the size of each one.
The time that a batch may take there grows with its compressed size (`_slices_of`), and its caller can cancel the validation.

With pykbroker.validate.all.records=false, a compressed batch is decompressed only if it needs a summary, or if its header
could do harm (`can_trust_compressed_header`).

A restore may also send the batches of wire/records/gaps.py. Their records keep their offsets, which must ascend.

The checks run in Kafka's order, so that a batch with two defects gets Kafka's error code. Kafka counterparts:
LogValidator, UnifiedLog.analyzeAndValidateRecords and ProduceRequest.validateRecords.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from enum import Enum, auto
from itertools import chain, starmap
from typing import NoReturn

from pykbroker.base.machine.files import Buffer
from pykbroker.config.topic_settings import NEVER, TopicSettings
from pykbroker.errors import ApiError, DecompressionLimitError, RecordValidationError
from pykbroker.log.batches.old_message_formats import convert_up
from wire.errors import ErrorCode
from wire.records import batch as batches
from wire.records import gaps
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
from wire.records.bounded import CpuClock, decompress_bounded
from wire.records.compression import (
    TooLarge,
    compress_pieces,
    has_linked_lz4_blocks,
    has_unusual_snappy_header,
)
from wire.records.legacy import message_bounds
from wire.records.lz4_frames import is_one_plain_frame
from wire.records.parsing import RawRecords, RecordSummary, summarize_records, validate_records
from wire.records.record import read_varint, write_varint
from wire.records.slices import RecordSlice, RecordSlices, RecordTooLarge

MAX_RECORD_ERRORS = 1000  # invalid records listed in one response
# For a compressed batch. Java's producer counts a batch's uncompressed bytes in an int, and librdkafka
# allows at most 1 GB and a million records.
MAX_BATCH_BYTES = 4 * 1024 * 1024 * 1024
MAX_BATCH_RECORDS = 10_000_000
# A small batch gets less. Gzip cannot exceed this ratio, and zstd needs 0.8 bytes for each record's own offset.
MAX_COMPRESSION_RATIO = 1032
MAX_RECORDS_PER_BYTE = 2
SMALL_BATCH_MAX_RECORDS = 1_000_000
SLOW_RECORD_COUNT = 10_000  # validating this many takes 4 ms, or 0.1 ms with the C extension
SLOW_PYTHON_RECORD_COUNT = 1000  # for records that are renumbered, or listed in an error
SLOW_MESSAGE_SET_BYTES = 16 * 1024
SLOW_COMPRESSION_BYTES = 256 * 1024  # before compression
SLOW_CHECKSUM_BYTES = 4 * 1024 * 1024  # checksumming this many bytes takes milliseconds
SMALL_BATCH_BYTES = 4096  # An uncompressed batch up to this size is never slow.
# The Produce handler checks a batch with these attributes, however small it is.
SPECIAL_ATTRIBUTES = TRANSACTIONAL_BIT | CODEC_MASK
MAX_TRUSTED_SKEW_MS = 3_600_000  # the default of message.timestamp.after.max.ms
EARLIEST_MS = -(1 << 63)
LATEST_MS = (1 << 63) - 1
BROKER_ONLY_BITS = TIMESTAMP_TYPE_BIT | DELETE_HORIZON_BIT  # attributes that only a broker may set
PLAIN_ATTRIBUTES = frozenset(map(int, Codec))  # attribute values that contain only a codec
LZ4 = int(Codec.LZ4)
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
    """The source of an append, which determines what is validated. Kafka counterpart: AppendOrigin."""

    CLIENT = auto()  # a producer: everything is validated
    # batches that the broker built: control batches are allowed, and sequences are not checked
    COORDINATOR = auto()
    RESTORE = auto()  # like CLIENT, but the batch names its base offset, and may leave offsets unused


CLIENT = AppendOrigin.CLIENT
RESTORE = AppendOrigin.RESTORE


class SlowValidation(Exception):
    """The batch may take too long for the event loop, so a worker thread must validate it."""


class ValidationRules:
    """The topic settings that validation uses, precomputed."""

    __slots__ = (
        "after_max_ms",
        "before_max_ms",
        "codec",
        "compacted",
        "decompression_limit",
        "level",
        "log_append_time",
        "max_message_bytes",
        "max_record_bytes",
        "needs_summary",
        "segment_bytes",
        "validates_all",
    )

    def __init__(self, settings: TopicSettings) -> None:
        self.max_message_bytes = settings.max_message_bytes
        self.max_record_bytes = settings.max_decompressed_message_bytes  # in a compressed batch
        self.decompression_limit = settings.decompression_limit
        self.segment_bytes = settings.segment_bytes
        self.before_max_ms = settings.message_timestamp_before_max_ms
        self.after_max_ms = settings.message_timestamp_after_max_ms
        self.log_append_time = settings.is_log_append_time
        self.compacted = settings.is_compacted
        self.codec = CODECS.get(settings.compression_type)  # None keeps the producer's codec
        self.level = {
            Codec.GZIP: settings.compression_gzip_level,
            Codec.LZ4: settings.compression_lz4_level,
            Codec.ZSTD: settings.compression_zstd_level,
        }.get(self.codec or Codec.NONE)
        self.validates_all = settings.validate_all_records
        self.needs_summary = self.compacted or self.log_append_time or self.before_max_ms != NEVER

    def is_invalid_timestamp(self, timestamp: int, now_ms: int) -> bool:
        """Return whether a record with this timestamp is rejected. That never happens for -1 or with LogAppendTime."""
        if timestamp == NO_TIMESTAMP or self.log_append_time:
            return False
        return not now_ms - self.before_max_ms <= timestamp <= now_ms + self.after_max_ms


ValidatedBatch = tuple[BatchHeader, int, list[Buffer]]
"""A validated batch: its header, its stored size, and the buffers that follow the 16-byte prefix, which the log rewrites."""


def header_of(records: Buffer | None) -> BatchHeader | None:
    """Parse the header of a produced batch, once for all code that needs it.

    Return None if there is no complete v2 header. `validate_batch` then converts or rejects the data.
    """
    if records is None or len(records) < HEADER_SIZE or records[MAGIC_OFFSET] != MAGIC_V2:
        return None
    return _new_header(BatchHeader, UNPACK(records))


def validate_batch(
    records: Buffer,
    header: BatchHeader | None,
    rules: ValidationRules,
    origin: AppendOrigin,
    now_ms: int,
    limit: int | None = None,
    check_cancelled: Callable[[], None] | None = None,
    is_inline: bool = False,
    cpu_clock: CpuClock | None = None,
) -> ValidatedBatch:
    """Validate one batch from a producer or a coordinator. `header` is the result of `header_of`.

    Args:
        limit: Given by a worker thread. A value below the topic's decompression limit applies to all records together,
            and the caller can try again with a higher one.
        check_cancelled: Called regularly while records are decompressed. It can raise an exception to end that.
        is_inline: The caller is the event loop.
        cpu_clock: With it, a batch also counts as slow if its decompression takes long.

    Raises:
        ApiError: The batch is invalid. The code is the one that Kafka returns.
        SlowValidation: Only if `is_inline`.
    """
    from_client = origin is CLIENT or origin is RESTORE
    is_sparse = False
    if is_inline and _is_slow_before_decompression(records, header):
        raise SlowValidation
    if header is None:
        records = _convert_legacy(records, rules, limit, check_cancelled)
        header = batches.read_header(records)
    size = len(records)
    base_offset, length, _, _, crc, attributes, delta, base_ms, timestamp, producer_id, _, sequence, count = (
        header
    )
    if length + LOG_OVERHEAD != size:
        size = single_batch_size(records)
    view = memoryview(records)
    if from_client:
        if base_offset != 0 and origin is CLIENT:
            _invalid(f"the base offset of a produced batch must be 0, not {base_offset}")
        if size > rules.max_message_bytes:
            _too_large(size, rules)
        computed = batches.crc32c(view[ATTRIBUTES_OFFSET:size])
        if computed != crc:
            _corrupt(f"record batch is corrupt: stored crc {crc}, computed crc {computed}")
        if (
            delta + 1 != count
            or count <= 0
            or attributes not in PLAIN_ATTRIBUTES
            or (producer_id >= 0 and sequence < 0)
        ):
            if origin is RESTORE and (count == 0 or attributes & CONTROL_BIT):
                return _validate_without_records(view[:size], header, rules, now_ms)
            is_sparse = origin is RESTORE and 0 < count <= delta < gaps.MAX_BATCH_OFFSETS
            _check_unusual_header(header, is_sparse)
    # A coordinator limits what it accepts, and must be able to complete it even if max.message.bytes was lowered since.
    codec = attributes & CODEC_MASK
    body = view[HEADER_SIZE:size]
    if codec == LZ4 and has_linked_lz4_blocks(body):
        _invalid(
            "the LZ4 frame has dependent blocks, which Java consumers cannot read; use independent blocks"
        )
    needs_summary = (
        (rules.needs_summary if from_client else rules.log_append_time)
        or attributes & BROKER_ONLY_BITS
        or (rules.codec is not None and codec != rules.codec)
        or timestamp - now_ms > rules.after_max_ms
        or is_sparse
    )
    needs_parsing = from_client and (
        not codec
        or rules.validates_all
        or not can_trust_compressed_header(base_ms, timestamp, now_ms, count, length)
    )

    data: Buffer | None = body  # the decompressed records, or None if they must be read as a stream
    if codec and (needs_summary or needs_parsing):
        # A batch reaches a worker thread only after the event loop has tried this.
        data = decompress_bounded(codec, body, cpu_clock) if limit is None else None
        needs_summary = needs_summary or data is None or len(data) > rules.max_record_bytes
    if needs_parsing and not needs_summary and data is not None:
        try:
            max_delta = validate_records(data, count)
        except InvalidRecord as error:
            _invalid(str(error))
        # Only a negative base timestamp lets a record's timestamp fall below the range of an int64.
        needs_summary = max_delta is None or base_ms + max_delta != timestamp or base_ms < 0

    if needs_summary:
        if is_inline and (data is None or _is_slow_to_compress(len(data), codec, rules)):
            raise SlowValidation
        slices = _slices_of(view[:size], header, data, rules, limit, check_cancelled)
        summary = _summarize(slices, header, rules)
        if origin is RESTORE and (is_sparse or not summary.has_consecutive_offsets):
            if is_inline and count > SLOW_PYTHON_RECORD_COUNT:
                raise SlowValidation
            _check_ascending_offsets(slices, header)
            summary = summary._replace(has_consecutive_offsets=True)  # so that they are not renumbered
        return _apply_rules(view[:size], header, slices, summary, rules, now_ms, is_inline)
    if size > rules.segment_bytes:
        _too_large_for_segment(size, rules)
    return header, size, [view[PREFIX_SIZE:size]]


def _is_slow_before_decompression(records: Buffer, header: BatchHeader | None) -> bool:
    size = len(records)
    if header is not None:
        return header.count > SLOW_RECORD_COUNT or size > SLOW_CHECKSUM_BYTES
    is_legacy = size > MAGIC_OFFSET and records[MAGIC_OFFSET] != MAGIC_V2
    return is_legacy and (size > SLOW_MESSAGE_SET_BYTES or _has_compressed_message(records))


def _is_slow_to_compress(byte_count: int, codec: int, rules: ValidationRules) -> bool:
    """Return whether the topic requires another codec than `codec`, and compressing so many bytes is slow."""
    return byte_count > SLOW_COMPRESSION_BYTES and rules.codec not in (None, Codec.NONE, codec)


def can_trust_compressed_header(base_ms: int, max_ms: int, now_ms: int, count: int, length: int) -> bool:
    """Return whether a compressed batch's header can be trusted without decompressing the records.

    It cannot if the largest timestamp is below the base timestamp, or so far from now that a wrong value would matter.
    Nor can it claim more records than bytes, because the offsets that it takes would be lost permanently.
    """
    return (
        base_ms <= max_ms
        and -MAX_TRUSTED_SKEW_MS <= max_ms - now_ms <= MAX_TRUSTED_SKEW_MS
        and count <= length
    )


def _has_compressed_message(records: Buffer) -> bool:
    """Return whether a legacy message set contains a compressed message, whose real size is unknown."""
    with suppress(CorruptBatch, InvalidRecord):
        # A message's attributes follow its magic byte.
        return any(records[begin + MAGIC_OFFSET + 1] & CODEC_MASK for begin, _ in message_bounds(records))
    return False


def _convert_legacy(
    records: Buffer, rules: ValidationRules, limit: int | None, check_cancelled: Callable[[], None] | None
) -> Buffer:
    """Convert a legacy message set to one v2 batch. Raise ApiError for any other data without a v2 header."""
    if len(records) > MAGIC_OFFSET and records[MAGIC_OFFSET] < MAGIC_V2:
        return convert_up(
            records, rules.max_message_bytes, limit or rules.decompression_limit, check_cancelled
        )
    single_batch_size(records)
    raise AssertionError("header_of returned None for a complete v2 batch")


def single_batch_size(records: Buffer) -> int:
    """Return the size of the single batch in `records`, or raise ApiError.

    As in Kafka, an incomplete second batch is ignored, and a complete one is rejected.
    """
    end = len(records)
    try:
        size = batches.peek_size(records, 0, end)
        if size is None or size > end:
            _invalid("a produce request must have one record batch per partition, but has none")
        batches.require_v2(records, 0, size)
        if size != end:
            second = batches.peek_size(records, size, end)
            if second is not None and size + second <= end:
                _invalid("a produce request must have one record batch per partition, but has more")
    except CorruptBatch as error:
        _corrupt(str(error))
    except InvalidRecord as error:
        _invalid(str(error))
    return size


def _validate_without_records(
    batch: memoryview, header: BatchHeader, rules: ValidationRules, now_ms: int
) -> ValidatedBatch:
    """Validate an empty batch or a closing marker of a restore. Any other control batch could end a transaction."""
    if header.is_control:
        expected = gaps.build_closing_marker(header.base_offset, header.max_timestamp)
        if batch[ATTRIBUTES_OFFSET:] != expected[ATTRIBUTES_OFFSET:]:
            _invalid("the only control batch that a restore may write is a closing marker")
    else:
        if header.attributes or len(batch) != HEADER_SIZE:
            _invalid("a batch without records must have no attributes and no data")
        if not 0 <= header.last_offset_delta < gaps.MAX_BATCH_OFFSETS:
            _invalid(f"an empty batch must have from 1 to {gaps.MAX_BATCH_OFFSETS} offsets")
        _check_unusual_header(header, is_sparse=True)
    if rules.is_invalid_timestamp(header.max_timestamp, now_ms):
        raise ApiError(
            ErrorCode.INVALID_TIMESTAMP, _describe_invalid_timestamp(header.max_timestamp, rules, now_ms)
        )
    return header, len(batch), [batch[PREFIX_SIZE:]]


def _check_ascending_offsets(slices: Iterable[RecordSlice], header: BatchHeader) -> None:
    next_offset = header.base_offset
    last_offset = header.last_offset
    for record in chain.from_iterable(starmap(RawRecords, slices)):
        if not next_offset <= record.offset <= last_offset:
            _invalid(
                f"a record has the offset {record.offset}, which is out of order or outside of its batch"
            )
        next_offset = record.offset + 1


def _check_unusual_header(header: BatchHeader, is_sparse: bool) -> None:
    """Raise ApiError if a header that failed the fast check is invalid."""
    attributes = header.attributes
    count = header.count
    if not is_sparse and (header.last_offset_delta + 1 != count or count <= 0):
        _invalid(f"the record count {count} does not match the last offset delta {header.last_offset_delta}")
    if attributes & CONTROL_BIT:
        _invalid("clients may not write control records")
    if header.producer_id >= 0 and header.base_sequence < 0:
        _invalid(f"invalid sequence number {header.base_sequence} for producer ID {header.producer_id}")
    if attributes & CODEC_MASK > Codec.ZSTD:
        raise ApiError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"unknown compression codec {attributes & CODEC_MASK}"
        )


def _slices_of(
    batch: memoryview,
    header: BatchHeader,
    data: Buffer | None,
    rules: ValidationRules,
    limit: int | None,
    check_cancelled: Callable[[], None] | None,
) -> Iterable[RecordSlice]:
    """Return the records in a form that can be iterated repeatedly. `data` has them if they are decompressed already."""
    if data is not None:
        return (RecordSlice(bytes(data), header),)

    max_count = min(max(MAX_RECORDS_PER_BYTE * len(batch), SMALL_BATCH_MAX_RECORDS), MAX_BATCH_RECORDS)
    if header.count > max_count:
        # Such a count is usually false, and Kafka returns this error for a false count.
        _invalid(f"the batch claims more than {max_count} records; send smaller batches")

    if limit and limit < rules.decompression_limit:
        max_bytes = limit
    else:
        max_bytes = min(rules.decompression_limit + MAX_COMPRESSION_RATIO * len(batch), MAX_BATCH_BYTES)
    return RecordSlices(batch, header, rules.max_record_bytes, max_bytes, check_cancelled)


def _apply_rules(
    batch: memoryview,
    header: BatchHeader,
    slices: Iterable[RecordSlice],
    summary: RecordSummary,
    rules: ValidationRules,
    now_ms: int,
    is_inline: bool,
) -> ValidatedBatch:
    """Check well-formed records against the topic's settings, and return the batch in the form that the topic requires."""
    batch_codec = header.codec
    # `decompress_bounded` accepts only the usual framing.
    needs_reframing = isinstance(slices, RecordSlices) and _needs_reframing(batch, batch_codec, slices)
    if batch_codec != Codec.NONE and summary.largest_record > rules.max_record_bytes:
        _record_too_large(summary.largest_record, rules)
    if summary.min_timestamp < EARLIEST_MS or summary.max_timestamp > LATEST_MS:
        _invalid("a record's timestamp does not fit into an int64")
    needs_keys = rules.compacted and not header.attributes & CONTROL_BIT
    has_invalid_records = (
        (needs_keys and summary.null_keys)
        or (rules.log_append_time and header.attributes & TIMESTAMP_TYPE_BIT)
        or rules.is_invalid_timestamp(summary.min_timestamp, now_ms)
        or rules.is_invalid_timestamp(summary.max_timestamp, now_ms)
    )
    if is_inline and has_invalid_records and header.count > SLOW_PYTHON_RECORD_COUNT:
        raise SlowValidation
    if has_invalid_records:
        _reject_records(slices, header, needs_keys, rules, now_ms)

    codec = batch_codec if rules.codec is None or header.is_control else rules.codec
    body: Buffer | None = None
    if not summary.has_consecutive_offsets:
        if is_inline and (batch_codec != Codec.NONE or header.count > SLOW_PYTHON_RECORD_COUNT):
            raise SlowValidation
        body = _compress(_with_consecutive_offsets(slices), codec, rules)
    elif codec != batch_codec or needs_reframing:
        body = _compress((each.data for each in slices), codec, rules)
    return _with_topic_settings(batch, body, codec, header, summary.max_timestamp, rules, now_ms)


def _needs_reframing(batch: memoryview, codec: Codec, slices: RecordSlices) -> bool:
    """Return whether Kafka accepts the framing of the compressed records, but some consumers stop at it.

    librdkafka reads only one gzip member, and kafka-python only one zstd frame. Raise ApiError if Java cannot read the
    records either, because Kafka then rejects them.
    """
    body = batch[HEADER_SIZE:]
    if codec == Codec.LZ4 and not is_one_plain_frame(body, max_blocks=len(body)):
        _invalid("the records are not one LZ4 frame without a dictionary, so Java consumers cannot read them")
    return has_unusual_snappy_header(body) if codec == Codec.SNAPPY else slices.has_several_frames


def _summarize(slices: Iterable[RecordSlice], header: BatchHeader, rules: ValidationRules) -> RecordSummary:
    """Validate all records, and return the summary of the whole batch. Raise ApiError if they cannot be read."""
    try:
        return _merge_summaries(slices, header, rules)
    except RecordTooLarge as error:
        _record_too_large(error.size, rules)
    except TooLarge as error:
        if error.limit == MAX_BATCH_BYTES or error.limit > rules.decompression_limit:
            _too_large_to_validate(f"{error.limit} bytes")
        raise DecompressionLimitError(ErrorCode.INVALID_RECORD, error.limit) from None
    except InvalidRecord as error:
        _invalid(str(error))
    except CorruptBatch as error:
        _corrupt(str(error))


def _merge_summaries(
    slices: Iterable[RecordSlice], header: BatchHeader, rules: ValidationRules
) -> RecordSummary:
    parts: list[RecordSummary] = []
    index = key_bytes = 0
    is_consecutive = True
    for record_slice in slices:
        parts.append(summarize_records(*record_slice))
        if record_slice.header is header:  # the only slice
            return parts[0]
        for record in RawRecords(*record_slice):
            is_consecutive = is_consecutive and record.offset == header.base_offset + index
            index += 1
            key_bytes += len(record.key or b"")
        if rules.compacted and key_bytes > rules.decompression_limit:  # Compaction keeps them in memory.
            _invalid(
                f"the keys of the batch decompress to more than {rules.decompression_limit} bytes;"
                " increase max.decompressed.message.bytes"
            )
    earliest, latest, null_keys, _, largest = zip(*parts, strict=True)
    return RecordSummary(min(earliest), max(latest), sum(null_keys), is_consecutive, max(largest))


def _with_consecutive_offsets(slices: Iterable[RecordSlice]) -> Iterator[Buffer]:
    """Give the records consecutive offset deltas, as Kafka does for compressed batches of some old clients.

    Uncompressed batches are corrected too, because some consumers take their next offset from the records, and compaction
    treats the record with the largest offset as the last of its key.
    """
    index = 0
    for data, header in slices:
        renumbered = bytearray()
        for record in RawRecords(data, header):
            _, after_offset = read_varint(data, record.after_timestamp, record.end)
            body = bytearray(b"\x00")  # attributes: none are defined
            write_varint(body, record.timestamp_delta)
            write_varint(body, index)
            body += data[after_offset : record.end]
            write_varint(renumbered, len(body))
            renumbered += body
            index += 1
        yield renumbered


def _compress(records: Iterable[Buffer], codec: Codec, rules: ValidationRules) -> bytes:
    """Return the new body of a batch. Raise MESSAGE_TOO_LARGE as soon as it is too large."""
    pieces = []
    size = HEADER_SIZE
    for piece in compress_pieces(codec, records, rules.level if codec == rules.codec else None):
        pieces.append(piece)
        size += len(piece)
        if size > rules.max_message_bytes:
            _too_large(size, rules)
    return b"".join(pieces)


def _with_topic_settings(
    batch: memoryview,
    new_body: Buffer | None,
    codec: Codec,
    header: BatchHeader,
    max_timestamp: int,
    rules: ValidationRules,
    now_ms: int,
) -> ValidatedBatch:
    """Apply the topic's timestamp type, and replace the records if there is a `new_body`, which has `codec`."""
    body = batch[HEADER_SIZE:] if new_body is None else new_body
    attributes = header.attributes & ~(BROKER_ONLY_BITS | CODEC_MASK) | codec
    if rules.log_append_time:
        attributes |= TIMESTAMP_TYPE_BIT
        max_timestamp = now_ms
    size = HEADER_SIZE + len(body)
    if size > rules.max_message_bytes:
        _too_large(size, rules)
    if size > rules.segment_bytes:
        _too_large_for_segment(size, rules)
    if new_body is None and attributes == header.attributes and max_timestamp == header.max_timestamp:
        return header, size, [batch[PREFIX_SIZE:]]
    header = header._replace(
        attributes=attributes, max_timestamp=max_timestamp, batch_length=size - LOG_OVERHEAD, magic=MAGIC_V2
    )
    return header, size, [batches.pack_header(header, [body])[PREFIX_SIZE:], body]


def _invalid(message: str) -> NoReturn:
    raise ApiError(ErrorCode.INVALID_RECORD, message)


def _corrupt(message: str) -> NoReturn:
    raise ApiError(ErrorCode.CORRUPT_MESSAGE, message)


def _too_large(size: int, rules: ValidationRules) -> NoReturn:
    raise ApiError(
        ErrorCode.MESSAGE_TOO_LARGE,
        f"the record batch has {size} bytes, but max.message.bytes is {rules.max_message_bytes}",
    )


def _too_large_to_validate(limit: str) -> NoReturn:
    raise ApiError(
        ErrorCode.MESSAGE_TOO_LARGE, f"the batch decompresses to more than {limit}; send smaller batches"
    )


def _record_too_large(size: int, rules: ValidationRules) -> NoReturn:
    _invalid(
        f"a record decompresses to {size} bytes, but max.decompressed.message.bytes is {rules.max_record_bytes}"
    )


def _too_large_for_segment(size: int, rules: ValidationRules) -> NoReturn:
    raise ApiError(
        ErrorCode.RECORD_LIST_TOO_LARGE,
        f"the record batch has {size} bytes, but segment.bytes is {rules.segment_bytes}",
    )


def _reject_records(
    slices: Iterable[RecordSlice], header: BatchHeader, needs_keys: bool, rules: ValidationRules, now_ms: int
) -> NoReturn:
    """Raise RecordValidationError with the invalid records. A missing key hides a record's other defects.

    If any timestamp is invalid, the code for the whole batch is INVALID_TIMESTAMP.
    """
    errors: list[tuple[int, str]] = []
    count = 0
    code = ErrorCode.INVALID_RECORD
    for index, record in enumerate(chain.from_iterable(starmap(RawRecords, slices))):
        timestamp = header.base_timestamp + record.timestamp_delta
        if needs_keys and record.key is None:
            text = "a compacted topic needs a key in every record"
        elif rules.log_append_time and header.attributes & TIMESTAMP_TYPE_BIT:
            code = ErrorCode.INVALID_TIMESTAMP
            text = "a producer may not set the timestamp type LogAppendTime"
        elif rules.is_invalid_timestamp(timestamp, now_ms):
            code = ErrorCode.INVALID_TIMESTAMP
            text = _describe_invalid_timestamp(timestamp, rules, now_ms)
        else:
            continue
        count += 1
        if count <= MAX_RECORD_ERRORS:
            errors.append((index, text))
    index, text = errors[0]
    raise RecordValidationError(
        code, f"rejected {count} records; the first is at index {index}: {text}", errors
    )


def _describe_invalid_timestamp(timestamp: int, rules: ValidationRules, now_ms: int) -> str:
    if timestamp > now_ms:
        side = "after"
        limit_ms = rules.after_max_ms
    else:
        side = "before"
        limit_ms = rules.before_max_ms
    return (
        f"timestamp {timestamp} is {abs(timestamp - now_ms)} ms {side} the broker's time {now_ms},"
        f" but message.timestamp.{side}.max.ms is {limit_ms}"
    )


def validate_follower_batches(records: Buffer, next_offset: int) -> list[tuple[int, BatchHeader]]:
    """Return (position, header) for each complete batch from a leader. Offsets must ascend from `next_offset` on.

    Raises:
        ApiError: CORRUPT_MESSAGE or INVALID_RECORD.
    """
    validated: list[tuple[int, BatchHeader]] = []
    try:
        for position, header in batches.iterate_batches(records):
            batches.verify_crc(records, header, position)
            if header.base_offset < next_offset:
                raise InvalidRecord(f"offset {header.base_offset} cannot follow {next_offset - 1}")
            next_offset = header.next_offset
            validated.append((position, header))
    except CorruptBatch as error:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    except InvalidRecord as error:
        raise ApiError(ErrorCode.INVALID_RECORD, str(error)) from None
    return validated
