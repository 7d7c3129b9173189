"""Isolation levels, the result of `Partition.read`, and the steps of a read that need only the log.

Kafka counterparts: Partition.readRecords, UnifiedLog.read.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from pykbroker.errors import ApiError
from pykbroker.log.log import Log
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.segments.segment import CorruptSegmentError
from pykbroker.log.state.epochs import NO_EPOCH, EpochEnd, diverges
from pykbroker.log.verification.read_check import ReadCheck
from wire.errors import ErrorCode
from wire.records.batch import HEADER_SIZE, LOG_OVERHEAD, iterate_batches, read_header

READ_UNCOMMITTED = 0
READ_COMMITTED = 1
ISOLATION_LEVELS = (READ_UNCOMMITTED, READ_COMMITTED)
READ_ALL = 2  # Followers read up to the log end offset.

NO_OFFSET = -1

MAX_EMPTY_READS = 256  # Consecutive reads that return only empty batches.
SAMPLE_BYTES = 100 * HEADER_SIZE
EMPTY_BATCH_LENGTH = (HEADER_SIZE - LOG_OVERHEAD).to_bytes(4, "big")
LENGTH_OFFSET = 8


class PartitionRead(NamedTuple):
    """The result of a read, with the partition's offsets at that moment.

    Attributes:
        records: Complete batches as they are stored. It is empty at the end of the log and if the logs diverge.
        diverging: See `diverging_epoch`.
        aborted: For READ_COMMITTED, the producer ID and first offset of each aborted transaction among the records.
        check: A verification that was deferred. Only the result of `Partition.finish_check` may then be sent.
    """

    records: bytes | FileSlice
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    diverging: EpochEnd | None = None
    aborted: Sequence[tuple[int, int]] = ()
    check: ReadCheck | None = None


def read_error_code(error: ApiError | OSError) -> ErrorCode:
    """Return the error code for a failed read.

    Clients retry KAFKA_STORAGE_ERROR silently, which cannot help with corrupt data. They report CORRUPT_MESSAGE.
    """
    if isinstance(error, ApiError):
        return error.code
    if isinstance(error, CorruptSegmentError):
        return ErrorCode.CORRUPT_MESSAGE
    return ErrorCode.KAFKA_STORAGE_ERROR


def diverging_epoch(log: Log, offset: int, last_fetched_epoch: int) -> EpochEnd | None:
    """Return the epoch and end offset up to which a reader's log can match `log`, or None if it does not diverge (KIP-595).

    The reader's log ends at `offset`, in `last_fetched_epoch`. This raises OFFSET_OUT_OF_RANGE if `log` does not cover them.
    """
    is_latest_epoch = last_fetched_epoch == log.epochs.latest != NO_EPOCH
    if is_latest_epoch and log.log_start_offset <= offset <= log.log_end_offset:
        return None  # This is nearly every fetch of a follower.
    epoch_end = log.epochs.end_offset(last_fetched_epoch, log.log_end_offset)
    if epoch_end.epoch == NO_EPOCH or epoch_end.end_offset == NO_OFFSET:
        raise ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE, f"the log has no end offset for leader epoch {last_fetched_epoch}"
        )
    if offset < log.log_start_offset:
        raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)
    return epoch_end if diverges(epoch_end, last_fetched_epoch, offset) else None


def available_bytes(log: Log, offset: int, upto: int, limit: int) -> int:
    """Return how many bytes from `offset` to `upto` count towards the min_bytes of a fetch that can take `limit` bytes.

    A read returns only complete batches, so it usually falls short of its limit although the log has more. Waiting would
    add nothing then. The batch that does not fit therefore counts too, and so does everything after the end of a segment.

    Raises:
        OSError: The segment cannot be read.
    """
    if offset >= upto or limit <= 0:
        return 0
    segment = log.segments.active
    if offset < segment.base_offset:
        return limit
    end = segment.size if upto >= log.log_end_offset else segment.position_of(upto)
    return min(limit, end - segment.position_of(offset))


def aborted_in(log: Log, offset: int, upto: int, records: bytes | FileSlice) -> Sequence[tuple[int, int]]:
    """Return the aborted transactions that overlap `records`, which were read from `offset`."""
    aborted = log.aborted_transactions(offset, upto)
    if not aborted:
        return ()
    if isinstance(records, FileSlice):
        upto = records.next_offset
    else:
        for _, header in iterate_batches(records):
            upto = header.next_offset
    return [(producer_id, first_offset) for producer_id, first_offset in aborted if first_offset < upto]


def aborted_before(log: Log, offset: int, upto: int, next_offset: int) -> Sequence[tuple[int, int]]:
    """Like `aborted_in`, for records that are known to end before `next_offset`."""
    aborted = log.aborted_transactions(offset, upto)
    return [
        (producer_id, first_offset) for producer_id, first_offset in aborted if first_offset < next_offset
    ]


def begin_check(log: Log, offset: int, records: bytes | FileSlice, now_ms: int) -> ReadCheck | None:
    """Return the verification of the `records` that were just read from `offset`, or None if they are trusted."""
    if log.trusted.is_just_written(offset, log.log_end_offset, now_ms):
        return None
    if isinstance(records, FileSlice) and log.trusted.is_just_verified(
        range(offset, records.next_offset), now_ms
    ):
        return None
    return ReadCheck(log, offset, records)


def skip_empty_batches(
    log: Log,
    offset: int,
    records: bytes | FileSlice,
    max_bytes: int,
    upto: int,
    min_one: bool,
    max_in_memory: int | None,
    now_ms: int,
) -> tuple[int, bytes | FileSlice]:
    """If `records` holds only intact, empty batches and more data follows, return the offset of that read and its data.

    Otherwise return `offset` and `records`.

    Compaction leaves batches without records. KafkaJS and kafka-go take their next fetch offset from the records, so they
    would fetch the same empty batches forever.
    """
    for _ in range(MAX_EMPTY_READS):
        next_offset = _offset_after_empty_batches(records)
        if next_offset is None or next_offset >= upto:
            break
        check = begin_check(log, offset, records, now_ms)
        if check is not None and check.finish(now_ms) is not records:
            break  # A damaged offset would skip records.
        more = log.read_or_slice(next_offset, max_bytes, upto, min_one, max_in_memory)
        if not more:
            break
        offset = next_offset
        records = more
    return offset, records


def _offset_after_empty_batches(records: bytes | FileSlice) -> int | None:
    """Return the offset after these batches, or None if any of them has a record."""
    if isinstance(records, FileSlice):
        if not _are_all_empty(records.read(min(len(records), SAMPLE_BYTES))):
            return None  # The rest does not have to be loaded.
        records = bytes(records)
    return read_header(records, len(records) - HEADER_SIZE).next_offset if _are_all_empty(records) else None


def _are_all_empty(records: bytes) -> bool:
    # Each strided slice compares one byte of the length field of all batches at once.
    count, rest = divmod(len(records), HEADER_SIZE)
    return not rest and all(
        records[LENGTH_OFFSET + at :: HEADER_SIZE] == bytes([byte]) * count
        for at, byte in enumerate(EMPTY_BATCH_LENGTH)
    )
