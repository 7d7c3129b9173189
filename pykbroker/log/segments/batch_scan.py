"""Sequential reads of the batches in a segment file, and the search for the next valid batch after damaged bytes."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator

from pykbroker.base.machine.files import File
from pykbroker.errors import StartError
from wire.records import batch as batches
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    HEADER_SIZE,
    LEGACY_OVERHEAD_MIN,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MAGIC_V2,
    BatchHeader,
)

SCAN_CHUNK_BYTES = 1024 * 1024


def scan_batches(
    file: File, position: int, end: int, *, verify: bool, skip: Callable[[bytes, int], int] | None = None
) -> Iterator[tuple[int, BatchHeader, memoryview]]:
    """Yield (position, header, bytes) for each batch from `position` on, and stop at an incomplete or invalid one.

    Checksums are checked only with `verify`. A corrupt length field never causes a read past `end`.

    Args:
        skip: Called after each yield, with a chunk of the file and the position of the next batch in it. It returns the
            position in the chunk at which the scan continues.

    Raises:
        StartError: The file contains a message in format v0 or v1.
    """
    while end - position >= HEADER_SIZE:
        data = file.pread(min(SCAN_CHUNK_BYTES, end - position), position)
        chunk = memoryview(data)
        crc32c = batches.library_crc32c()
        at = 0
        while len(chunk) - at >= HEADER_SIZE:
            header = batches.read_header(chunk, at)
            size = header.batch_length + LOG_OVERHEAD
            if position + at + size > end:
                return
            if at + size > len(chunk):
                if at:
                    break
                data = file.pread(size, position)
                chunk = memoryview(data)
                if len(chunk) < size:
                    return
            batch = chunk[at : at + size]
            if header.magic != MAGIC_V2 or size < HEADER_SIZE:
                reject_legacy_message(batch)
                return
            if verify and crc32c(batch[ATTRIBUTES_OFFSET:], 0) != header.crc:
                return
            yield position + at, header, batch
            at += size
            if skip is not None:
                at = skip(data, at)
        if not at:
            return
        position += at
    # The remainder is too short for a batch header, but it may be a legacy message.
    rest = memoryview(file.pread(end - position, position))
    reject_legacy_message(rest[: LOG_OVERHEAD + int.from_bytes(rest[LOG_OVERHEAD - 4 : LOG_OVERHEAD], "big")])


def header_at(file: File, position: int, end: int) -> BatchHeader | None:
    """Return the header at `position` if it is in format v2 and its batch ends by `end`. The checksum is not verified."""
    data = file.pread(HEADER_SIZE, position)
    header = batches.read_header(data) if len(data) == HEADER_SIZE else None
    return header if header is not None and _is_plausible(header, end - position) else None


def _is_plausible(header: BatchHeader, max_size: int) -> bool:
    return (
        header.magic == MAGIC_V2 and HEADER_SIZE <= header.size <= max_size and header.last_offset_delta >= 0
    )


def find_batch(file: File, positions: range, end: int, offsets: range) -> tuple[int, BatchHeader] | None:
    """Return the position and header of the first valid batch that starts in `positions`, or None if there is none.

    The batch must end by `end`, and have a base offset in `offsets`. That condition also excludes nearly all batches
    that are merely part of a record's value.
    """
    for start in positions[::SCAN_CHUNK_BYTES]:
        chunk = file.pread(min(SCAN_CHUNK_BYTES, positions.stop - start) + HEADER_SIZE - 1, start)
        at = -1
        last_magic = max(len(chunk) - HEADER_SIZE + MAGIC_OFFSET + 1, 0)
        while (at := chunk.find(MAGIC_V2, at + 1 + MAGIC_OFFSET, last_magic) - MAGIC_OFFSET) >= 0:
            header = batches.read_header(chunk, at)
            position = start + at
            if header.base_offset in offsets and _is_plausible(header, end - position):
                data = memoryview(file.pread(header.size, position))
                if batches.crc32c(data[ATTRIBUTES_OFFSET:]) == header.crc:
                    return position, header
    return None


def end_of_batches(file: File, position: int, end: int) -> int:
    """Return the offset after the last batch that can be reached from `position` with ascending offsets, or 0."""
    next_offset = 0
    try:
        for _, header, _ in scan_batches(file, position, end, verify=False):
            if header.base_offset < next_offset:
                break
            next_offset = header.next_offset
    except StartError:
        return next_offset
    return next_offset


def reject_legacy_message(batch: memoryview) -> None:
    """Raise StartError if `batch` is a complete v0 or v1 message with a valid checksum, rather than corrupt data."""
    if len(batch) >= LOG_OVERHEAD + LEGACY_OVERHEAD_MIN and batch[MAGIC_OFFSET] < MAGIC_V2:
        stated = int.from_bytes(batch[LOG_OVERHEAD:MAGIC_OFFSET], "big")
        if stated == zlib.crc32(batch[MAGIC_OFFSET:]):
            raise StartError(
                f"the log contains message format v{batch[MAGIC_OFFSET]}, which is not supported on disk: "
                "the oldest supported format is v2 (Kafka 0.11)"
            )
