"""The conversion between the message formats of Kafka 0.8 to 0.10 clients (v0, v1) and the stored format (v2).

wire/records/convert.py does the conversion itself. This module adds Kafka's checks of a message
set, the limit on how much one read converts, and the error codes. Kafka counterparts:
LogValidator, UnifiedLog.analyzeAndValidateRecords and LazyDownConversionRecords.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.base.machine.files import Buffer
from pykbroker.errors import ApiError, DecompressionLimitError
from wire.errors import ErrorCode
from wire.records.batch import CorruptBatch, InvalidRecord, iterate_batches
from wire.records.compression import DEFAULT_LIMIT, TooLarge
from wire.records.convert import batch_to_messages, messages_to_batch
from wire.records.legacy import UnsupportedCodec, message_bounds, read_messages, verify_crc

# One read stops after the batch that reaches this many records. Each takes 2-4 us, for which the consumer waits.
MAX_CONVERTED_RECORDS = 10_000


def convert_up(
    records: Buffer, max_message_bytes: int, limit: int, check_cancelled: Callable[[], None] | None = None
) -> bytes:
    """Convert a produced message set to one batch with base offset 0, which the log then validates like any other.

    `max_message_bytes` limits each message or compressed wrapper, and `limit` the decompressed records. As in Kafka, all
    sizes and checksums are checked first, so that a set with two defects gets Kafka's error code.

    Raises:
        ApiError: MESSAGE_TOO_LARGE, CORRUPT_MESSAGE or INVALID_RECORD.
    """
    data = bytes(records)
    try:
        for begin, end in message_bounds(data):
            if end - begin > max_message_bytes:
                raise ApiError(
                    ErrorCode.MESSAGE_TOO_LARGE,
                    f"the message has {end - begin} bytes, but max.message.bytes is {max_message_bytes}",
                )
            verify_crc(data, begin, end)
        return messages_to_batch(read_messages(data, verify=False), limit, check_cancelled)
    except TooLarge:
        raise DecompressionLimitError(ErrorCode.INVALID_RECORD, limit) from None
    except CorruptBatch as error:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    except InvalidRecord as error:
        raise ApiError(ErrorCode.INVALID_RECORD, str(error)) from None


def convert_down(
    records: Buffer, magic: int, from_offset: int, budget: int, limit: int = DEFAULT_LIMIT
) -> tuple[list[bytes], int]:
    """Convert batches to message sets in format `magic`. Return them with the offset after the last batch read.

    Conversion stops after the batch that reaches `budget` bytes or MAX_CONVERTED_RECORDS. It also stops at a batch that
    cannot be converted, which is an error only if no message set precedes it. So the consumer first receives the
    earlier records, and gets the error with its next fetch.

    Raises:
        ApiError: UNSUPPORTED_COMPRESSION_TYPE (zstd), MESSAGE_TOO_LARGE (more than `limit` bytes) or CORRUPT_MESSAGE.
    """
    pieces: list[bytes] = []
    size = count = 0
    next_offset = from_offset
    for position, header in iterate_batches(records):
        try:
            piece = batch_to_messages(records, header, position, magic, from_offset, limit)
        except (CorruptBatch, InvalidRecord) as error:
            if pieces:
                break
            raise _api_error(error, limit) from None
        next_offset = header.next_offset
        if piece:
            pieces.append(piece)
            size += len(piece)
            count += header.count
            if size >= budget or count >= MAX_CONVERTED_RECORDS:
                break
    return pieces, next_offset


def _api_error(error: Exception, limit: int) -> ApiError:
    if isinstance(error, TooLarge):
        return DecompressionLimitError(ErrorCode.MESSAGE_TOO_LARGE, limit)
    if isinstance(error, UnsupportedCodec):
        return ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, str(error))
    return ApiError(ErrorCode.CORRUPT_MESSAGE, str(error))
