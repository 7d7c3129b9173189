"""Reads record batches for a share group, and marks the aborted batches, which are not delivered.

As in Kafka, a member acquires transaction markers like records, and acknowledges them as gaps.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pykbroker.core.sharing.acquisition import BatchSpan
from pykbroker.core.sharing.in_flight import AcquiredRecords
from pykbroker.errors import ApiError
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_COMMITTED
from wire.records.batch import HEADER_SIZE, BatchHeader, iterate_batches, read_header
from wire.records.markers import read_marker
from wire.records.record import read_records

MAX_READ_BYTES = 1024 * 1024
"""The limit of one read. A larger batch is returned alone, as a slice of its file."""


def read_batches(
    partition: Partition, offset: int, max_bytes: int, isolation: int
) -> tuple[bytes | FileSlice, list[BatchSpan]]:
    """Read batches from `offset` on, and return them with their offset spans.

    Raise ApiError with OFFSET_OUT_OF_RANGE, or OSError, as `Partition.read` does.
    """
    result = partition.read(offset, min(max_bytes, MAX_READ_BYTES), isolation, max_in_memory=MAX_READ_BYTES)
    aborted = sorted(result.aborted, key=lambda each: each[1]) if isolation == READ_COMMITTED else ()
    if isinstance(result.records, FileSlice):
        header = read_header(result.records.read(HEADER_SIZE))
        is_aborted = header.is_transactional and any(each[0] == header.producer_id for each in aborted)
        return result.records, [BatchSpan(header.base_offset, header.last_offset, is_aborted)]
    return result.records, spans_of(result.records, aborted)


def spans_of(data: bytes, aborted: Sequence[tuple[int, int]]) -> list[BatchSpan]:
    """Return each batch's span. `aborted` has the producer ID and first offset of aborted transactions, in log order."""
    spans = []
    upcoming = list(aborted)
    aborting: set[int] = set()  # Producers whose current transaction aborts.
    for position, header in iterate_batches(data):
        while upcoming and upcoming[0][1] <= header.last_offset:
            aborting.add(upcoming.pop(0)[0])
        is_aborted = header.is_transactional and header.producer_id in aborting
        if header.is_control and is_aborted and is_abort_marker(data, position, header):
            aborting.discard(header.producer_id)
        # An empty batch of a restore can have millions of offsets, which a member would acknowledge one by one.
        is_skipped = (is_aborted and not header.is_control) or not header.count
        spans.append(BatchSpan(header.base_offset, header.last_offset, is_skipped))
    return spans


def is_abort_marker(data: bytes, position: int, header: BatchHeader) -> bool:
    records = read_records(data, header, position)
    marker = read_marker(records[0]) if records else None
    return marker is not None and not marker.committed


def trim_to_acquired(data: bytes | FileSlice, acquired: Iterable[AcquiredRecords]) -> bytes | FileSlice:
    """Trim `data` to the batches from the first acquired record to the last."""
    ranges = list(acquired)
    if not ranges:
        return b""
    if isinstance(data, FileSlice):
        return data
    begin = end = 0
    for position, header in iterate_batches(data):
        if header.last_offset < ranges[0].first:
            begin = position + header.size
        if header.base_offset <= ranges[-1].last:
            end = position + header.size
    return data[begin:end]


def as_file_slice(partition: Partition, batches: bytes | FileSlice, offset: int) -> bytes | FileSlice:
    """Return a slice of the file in place of the batches that were just read from `offset`, so that their copy is freed."""
    if isinstance(batches, FileSlice):
        return batches
    try:
        stored = partition.read(offset, len(batches), max_in_memory=0, as_stored=True).records
    except (ApiError, OSError):
        return batches  # The member has acquired these records already.
    # A read returns fewer batches if it finds damage after them.
    return stored if len(stored) == len(batches) else batches
