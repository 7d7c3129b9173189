"""Decode fetched bytes as a consumer does: without control records, and without the records of aborted transactions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from wire.records.batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MAGIC_V2,
    TIMESTAMP_TYPE_BIT,
    BatchHeader,
    Codec,
    InvalidRecord,
    peek_size,
    read_header,
    require_v2,
)
from wire.records.compression import DEFAULT_LIMIT
from wire.records.legacy import decompress_wrapper, read_messages
from wire.records.markers import read_marker
from wire.records.parsing import decode_records
from wire.records.record import Record, read_records


class VisibleBatch(NamedTuple):
    """The records of one batch. `is_append_time` is true if their timestamp type is LogAppendTime."""

    is_append_time: bool
    records: Sequence[Record]


def visible_records(
    data: bytes, aborted: Iterable[tuple[int, int]] = (), limit: int = DEFAULT_LIMIT
) -> Iterator[Record]:
    """Yield the records of `visible_batches` one by one."""
    for batch in visible_batches(data, aborted, limit):
        yield from batch.records


def visible_batches(
    data: bytes, aborted: Iterable[tuple[int, int]] = (), limit: int = DEFAULT_LIMIT
) -> Iterator[VisibleBatch]:
    """Yield each complete batch or legacy message. A partial last one is ignored. Raises CorruptBatch or InvalidRecord.

    Args:
        aborted: The producer ID and first offset of each aborted transaction, from the Fetch response.
        limit: The maximum decompressed size of each batch, in bytes.
    """
    for position, size, header, is_visible in stored_batches_in(data, aborted):
        if header is None:
            yield from legacy_batches(data[position : position + size], limit)
        elif is_visible:
            yield VisibleBatch(header.is_log_append_time, read_records(data, header, position, limit))


def merged_visible_batches(
    data: bytes, aborted: Iterable[tuple[int, int]] = (), limit: int = DEFAULT_LIMIT
) -> Iterator[VisibleBatch]:
    """Like `visible_batches`, but the leading batches without any attribute are yielded as one.

    Those are neither compressed nor transactional, so a shorter loop can decode them. It takes a third of the time for
    batches of one record. `visible_batches` continues at the first other batch, and reports any error.
    """
    records: list[Record] = []
    position = 0
    while position + HEADER_SIZE <= len(data):
        header = read_header(data, position)
        end = position + LOG_OVERHEAD + header.batch_length
        is_complete = position + HEADER_SIZE <= end <= len(data)
        if header.magic != MAGIC_V2 or header.attributes or header.count < 0 or not is_complete:
            break
        count = len(records)
        try:
            decode_records(data[position + HEADER_SIZE : end], header, records.append)
        except InvalidRecord:
            del records[count:]
            break
        position = end

    yield VisibleBatch(False, records)
    yield from visible_batches(data[position:], aborted, limit)


def stored_batches_in(
    data: bytes, aborted: Iterable[tuple[int, int]]
) -> Iterator[tuple[int, int, BatchHeader | None, bool]]:
    """Yield the position, the size and the header of each complete batch, and whether a consumer sees its records.

    A legacy message has no header. `aborted` is as for `visible_batches`.
    """
    upcoming = sorted((first_offset, producer_id) for producer_id, first_offset in aborted)
    aborting: set[int] = set()  # producers whose records are skipped until their abort marker
    position = 0
    end = len(data)
    while (size := peek_size(data, position, end)) is not None and position + size <= end:
        if data[position + MAGIC_OFFSET] < MAGIC_V2:
            yield position, size, None, True
            position += size
            continue
        require_v2(data, position, size)
        header = read_header(data, position)
        while upcoming and upcoming[0] < (header.next_offset,):
            _, producer_id = upcoming.pop(0)
            aborting.add(producer_id)
        if header.is_control and header.count:  # Compaction can leave an empty batch of a marker.
            marker = read_marker(read_records(data, header, position)[0])
            if marker is not None and not marker.committed:
                aborting.discard(header.producer_id)
        is_aborted = header.is_transactional and header.producer_id in aborting
        yield position, size, header, not (header.is_control or is_aborted)
        position += size


def legacy_batches(data: bytes, limit: int = DEFAULT_LIMIT) -> Iterator[VisibleBatch]:
    """Yield each message of format v0 or v1 as a batch. A wrapper's batch has its inner messages."""
    for message in read_messages(data):
        inside = (message,) if message.codec == Codec.NONE else decompress_wrapper(message, limit)
        records = [Record(each.offset, each.timestamp, each.key, each.value) for each in inside]
        yield VisibleBatch(message.attributes & TIMESTAMP_TYPE_BIT != 0, records)


def next_fetch_offset(data: bytes) -> int:
    """Return the offset after the last complete batch or message, or -1 if there is none. Raises CorruptBatch."""
    last = None
    position = 0
    end = len(data)
    while (size := peek_size(data, position, end)) is not None and position + size <= end:
        last = position
        position += size
    if last is None:
        return -1
    if data[last + MAGIC_OFFSET] < MAGIC_V2:
        return int.from_bytes(data[last : last + 8], "big") + 1
    return read_header(data, last).next_offset
