"""Turn a partition's saved records into the batches that a restore writes.

`BatchBuilder` merges the small ones. If the original offsets are kept, the batches follow each other without a gap, as
wire/records/gaps.py describes. Otherwise the broker numbers the records.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter

from pykbroker.tools.backups.saved_records import SavedChunk
from pykbroker.tools.client.batch_builder import BatchBuilder, OutgoingBatch
from pykbroker.tools.client.record_chunks import RecordChunk, estimated_size
from pykbroker.tools.client.record_files.segment_files import without_producer
from wire.records import gaps
from wire.records.batch import NO_TIMESTAMP, Codec, read_header
from wire.records.record import Record, build_batch

MAX_SPARSE_OFFSETS = (
    1 << 20
)  # The member of a share group acknowledges each offset of a batch that has records.
BASE_OFFSET_BYTES = 8


class SparseBatchBuilder(BatchBuilder):
    """Keeps the offsets of merged records. A batch begins at `next_offset`, unless it would then have too many."""

    def __init__(self, max_bytes: int, next_offset: int) -> None:
        super().__init__(Codec.NONE, max_bytes)
        self.next_offset = next_offset

    def encode(self, records: Sequence[Record], codec: Codec) -> Iterator[bytes]:
        while records:
            count = bisect_left(records, records[0].offset + MAX_SPARSE_OFFSETS, key=attrgetter("offset"))
            part = records[:count]
            records = records[count:]
            includes_gap = part[-1].offset - self.next_offset < MAX_SPARSE_OFFSETS
            base_offset = self.next_offset if includes_gap else part[0].offset
            self.next_offset = part[-1].offset + 1
            yield build_batch(part, base_offset=base_offset, codec=codec, keeps_offsets=True)


def renumbered_batches(chunks: Iterable[SavedChunk], max_bytes: int) -> Iterator[bytes]:
    return (each.data for each in build(chunks, BatchBuilder(Codec.NONE, max_bytes), keeps_offsets=False))


def batches_with_offsets(chunks: Iterable[SavedChunk], max_bytes: int, offsets: range) -> Iterator[bytes]:
    """Yield batches that take exactly these offsets."""
    builder = SparseBatchBuilder(max_bytes, offsets.start)
    next_offset = offsets.start
    timestamp_ms = NO_TIMESTAMP
    for batch in build(chunks, builder, keeps_offsets=True):
        # Retention and rolling should see the age of the records, but a search for the latest timestamp must find a record.
        timestamp_ms = max(NO_TIMESTAMP, batch.header.max_timestamp - 1)
        yield from empty_batches(range(next_offset, batch.header.base_offset), timestamp_ms)
        yield batch.data
        next_offset = batch.header.next_offset
        builder.next_offset = (
            next_offset  # The builder has not seen the offsets of a batch that it left as it was.
        )

    if next_offset < offsets.stop:
        yield from empty_batches(range(next_offset, offsets.stop - 1), timestamp_ms)
        yield gaps.build_closing_marker(offsets.stop - 1, timestamp_ms)


def build(
    chunks: Iterable[SavedChunk], builder: BatchBuilder, keeps_offsets: bool
) -> Iterator[OutgoingBatch]:
    batches: deque[OutgoingBatch] = deque()
    for chunk in chunks:
        if chunk.batch is None:
            builder.add_records(chunk.records or (), chunk.codec, batches)
        else:
            batch = without_producer(chunk.batch, read_header(chunk.batch))
            if keeps_offsets:
                batch = chunk.offset.to_bytes(BASE_OFFSET_BYTES) + batch[BASE_OFFSET_BYTES:]
            builder.add(RecordChunk(None, chunk.offset, chunk.record_count, batch=batch), batches)
        while batches:
            yield batches.popleft()
    builder.finish(batches)
    yield from batches


def empty_batches(offsets: range, timestamp_ms: int) -> Iterator[bytes]:
    for start in offsets[:: gaps.MAX_BATCH_OFFSETS]:
        end = min(start + gaps.MAX_BATCH_OFFSETS, offsets.stop)
        yield gaps.build_empty_batch(range(start, end), timestamp_ms)


def largest_batch_bytes(chunk: SavedChunk, max_bytes: int) -> int:
    """Return the size of the largest batch that a restore writes for the chunk, unless that is below `max_bytes`."""
    if chunk.batch is not None:
        return len(chunk.batch)
    large = [each for each in chunk.decode() if estimated_size(each) > max_bytes]
    # The offset of a record can take more bytes after a gap, and compression may then take a few more.
    return max((len(build_batch([each], codec=chunk.codec)) + 16 for each in large), default=0)
