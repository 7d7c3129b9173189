"""Kafka's log segments, as `pykbroker export` writes them and `pykbroker import` reads them.

    DIR/orders-0/00000000000000000000.log      the batches exactly as they are stored

This is the layout of a log directory, so a broker can adopt the directories with their offsets, gaps and transactions.
Over the network, a broker assigns new offsets and accepts neither finished transactions nor batches with gaps. So an
import skips aborted transactions, sends the records of batches without gaps unchanged (even if compressed), and
rebuilds the other batches.
"""

from __future__ import annotations

import os
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import IO

from pykbroker.base.processes.programs import quote_argument
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.record_reader import RecordReader
from wire.errors import WireError
from wire.records.batch import (
    CODEC_MASK,
    HEADER_SIZE,
    MAGIC_OFFSET,
    MAGIC_V2,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    BatchHeader,
    CorruptBatch,
    pack_header,
    peek_size,
    read_header,
    require_v2,
    verify_crc,
)
from wire.records.compression import MAX_LIMIT
from wire.records.markers import read_marker
from wire.records.parsing import RawRecords
from wire.records.record import build_batch, decompress_records, read_records
from wire.records.retain import empty_batch, retain_records
from wire.records.visible import legacy_batches

SEGMENT_BYTES = 1 << 30
SEGMENT = re.compile(r"[0-9]{20}\.log")
ZERO_CHECK_BYTES = 1024 * 1024
LOG_DIRECTORY = re.compile(r"(.+)-([0-9]+)")


class SegmentFiles:
    """An export to segments, with a directory and an end offset for each partition.

    Batches stay unchanged, except that the first one loses the records before the start offset, which may have been deleted.

    With `completes_transactions`, a partition also gets the rest of each transaction that spans its end offset, and no
    other batch from there. These transactions must have ended (`require_stable`). The reader must not be `committed_only`,
    because a later transaction that is still open would hide their markers.
    """

    def __init__(
        self, directories: Mapping[int, str], ends: Mapping[int, int], completes_transactions: bool
    ) -> None:
        self._directories = directories
        self._ends = ends
        self._completes_transactions = completes_transactions
        self._open: dict[int, IO[bytes]] = {}
        self._sizes: dict[int, int] = defaultdict(int)
        self._transactions: dict[int, set[int]] = defaultdict(set)
        for path in directories.values():
            os.makedirs(path)

    def write_next(self, reader: RecordReader) -> int:
        """Write the next batches, and return their record count."""
        count = 0
        for number, fetch_offset, data, _ in reader.fetch():
            position = 0
            open_transactions = self._transactions[number]
            while (size := peek_size(data, position, len(data))) and position + size <= len(data):
                batch = data[position : position + size]
                position += size
                if batch[MAGIC_OFFSET] < MAGIC_V2:
                    self._write(number, int.from_bytes(batch[:8], "big"), batch)
                    count += 1
                    continue
                header = read_header(batch)
                if header.last_offset < fetch_offset:
                    continue
                if header.base_offset >= self._ends[number] and header.producer_id not in open_transactions:
                    continue
                if header.base_offset < fetch_offset:
                    batch = without_records_before(fetch_offset, batch, header)
                    header = read_header(batch)
                if header.is_control:
                    open_transactions.discard(header.producer_id)
                else:
                    count += header.count
                    if header.is_transactional and self._completes_transactions:
                        open_transactions.add(header.producer_id)
                self._write(number, header.base_offset, batch)
            if open_transactions:
                reader.extend_end(number)
        return count

    def _write(self, number: int, offset: int, batch: bytes) -> None:
        if number not in self._open or self._sizes[number] + len(batch) > SEGMENT_BYTES:
            path = os.path.join(self._directories[number], f"{offset:020}.log")
            if number in self._open:
                self._open[number].close()
            self._open[number] = open(path, "xb")  # noqa: SIM115
            self._sizes[number] = 0
        self._open[number].write(batch)
        self._sizes[number] += len(batch)

    def close(self) -> None:
        for file in self._open.values():
            file.close()


def without_records_before(offset: int, batch: bytes, header: BatchHeader) -> bytes:
    """Return the batch without its records before `offset`. The others keep their offsets, as after compaction."""
    try:
        data = decompress_records(batch, header, limit=MAX_LIMIT)
        kept = [record for record in RawRecords(data, header) if record.offset >= offset]
    except WireError as error:
        raise CommandError(f"cannot decode the batch at offset {header.base_offset}: {error}") from error
    return retain_records(header, data, kept) if kept else empty_batch(header)


def find_segments(path: str, topic: str) -> dict[int, list[str]]:
    """Return the segments of each partition, in order.

    `path` is a segment, a partition's directory, or a directory of these. `topic` selects among several topics.
    """
    if not os.path.isdir(path):
        return {directory_partition(os.path.dirname(os.path.abspath(path))): [path]}
    if segments := segments_in(path):
        return {directory_partition(path): segments}
    topics: dict[str, dict[int, list[str]]] = defaultdict(dict)
    for name in sorted(os.listdir(path)):
        match = LOG_DIRECTORY.fullmatch(name)
        inside = os.path.join(path, name)
        if match and os.path.isdir(inside):
            topics[match[1]][int(match[2])] = segments_in(inside)
    if topic in topics or len(topics) == 1:
        return topics[topic] if topic in topics else next(iter(topics.values()))
    if not topics:
        raise CommandError(f"{path}: it contains no segments, such as orders-0/00000000000000000000.log")
    example = os.path.join(path, f"{next(iter(topics))}-0")
    raise CommandError(
        f"{path}: it has the topics {', '.join(topics)}, but not {topic}; give one partition, such as {example}"
    )


def segments_in(directory: str) -> list[str]:
    return [
        os.path.join(directory, name) for name in sorted(os.listdir(directory)) if SEGMENT.fullmatch(name)
    ]


def directory_partition(directory: str) -> int:
    match = LOG_DIRECTORY.fullmatch(os.path.basename(directory.rstrip("/")))
    return int(match[2]) if match else 0


def read_segments(path: str, topic: str) -> Iterator[RecordChunk]:
    """Yield the records in segments as chunks, with those of uncommitted transactions marked as aborted."""
    for number, segments in find_segments(path, topic).items():
        aborted = uncommitted_ranges(segments)
        for segment in segments:
            for batch in stored_batches(segment):
                try:
                    yield from batch_chunks(number, batch, aborted)
                except WireError as error:
                    offset = int.from_bytes(batch[:8], "big")
                    raise CommandError(f"{segment}: the batch at offset {offset}: {error}") from error


def stored_batches(path: str, length: int | None = None) -> Iterator[bytes]:
    """Yield the batches of a segment, or those in its first `length` bytes."""
    with open(path, "rb") as file:
        remaining = os.fstat(file.fileno()).st_size if length is None else length
        position = 0
        # A preallocated segment ends with zeros.
        while remaining and (head := file.read(MAGIC_OFFSET + 1)).strip(b"\0"):
            try:
                size = peek_size(head, 0, len(head))
            except CorruptBatch as error:
                raise CommandError(
                    f"{path}: not a log segment, or corrupt at byte {position}: {error}"
                ) from error
            if size is None or size > remaining:
                hint = f"`truncate -s {position} {quote_argument(path)}` keeps the complete batches"
                raise CommandError(f"{path}: it ends in the middle of a batch; {hint}")
            yield head + file.read(size - len(head))
            position += size
            remaining -= size

        # Zeros that are followed by data are a damaged batch, and hide the later ones.
        file.seek(position)
        while remaining and (block := file.read(min(remaining, ZERO_CHECK_BYTES))):
            if block.count(0) < len(block):
                raise CommandError(f"{path}: corrupt at byte {position}: it has zeros instead of a batch")
            remaining -= len(block)


def uncommitted_ranges(segments: list[str]) -> dict[int, list[tuple[int, int]]]:
    """Return each producer's offset ranges of transactions that were aborted or have no marker in these segments."""
    first_offsets: dict[int, int] = {}
    ranges: dict[int, list[tuple[int, int]]] = defaultdict(list)
    for segment in segments:
        for batch in stored_batches(segment):
            if batch[MAGIC_OFFSET] < MAGIC_V2 or len(batch) < HEADER_SIZE:
                continue
            header = read_header(batch)
            if header.is_control:
                first_offset = first_offsets.pop(header.producer_id, None)
                marker = read_marker(read_records(batch, header)[0]) if header.count > 0 else None
                if first_offset is not None and (marker is None or not marker.committed):
                    ranges[header.producer_id].append((first_offset, header.base_offset))
            elif header.is_transactional:
                first_offsets.setdefault(header.producer_id, header.base_offset)
    for producer_id, first_offset in first_offsets.items():
        ranges[producer_id].append((first_offset, 1 << 63))
    return ranges


def batch_chunks(
    number: int, batch: bytes, aborted: Mapping[int, list[tuple[int, int]]]
) -> Iterator[RecordChunk]:
    """Convert a stored batch to chunks that a broker accepts. Raise CorruptBatch or InvalidRecord."""
    if batch[MAGIC_OFFSET] < MAGIC_V2:
        for legacy in legacy_batches(batch, MAX_LIMIT):
            records = list(legacy.records)
            yield RecordChunk(number, records[0].offset, len(records), records, None, legacy.is_append_time)
        return
    require_v2(batch, 0, len(batch))
    header = read_header(batch)
    if header.is_control or header.count == 0:
        return
    verify_crc(batch, header)
    if header.is_transactional and any(
        first_offset <= header.base_offset < end for first_offset, end in aborted.get(header.producer_id, ())
    ):
        yield RecordChunk(number, header.base_offset, header.count, is_aborted=True)
    elif header.count != header.last_offset_delta + 1 or header.is_log_append_time:
        records = read_records(batch, header, limit=MAX_LIMIT)
        built = build_batch(records, codec=header.codec)
        yield RecordChunk(number, records[0].offset, len(records), records, built, header.is_log_append_time)
    else:
        yield RecordChunk(number, header.base_offset, header.count, None, without_producer(batch, header))


def without_producer(batch: bytes, header: BatchHeader) -> bytes:
    """Return the same records in a batch without a producer ID or a transaction."""
    plain = header._replace(
        base_offset=0,
        attributes=header.attributes & CODEC_MASK,
        producer_id=NO_PRODUCER_ID,
        producer_epoch=NO_PRODUCER_EPOCH,
        base_sequence=NO_SEQUENCE,
    )
    records = batch[HEADER_SIZE:]
    return pack_header(plain, [records]) + records
