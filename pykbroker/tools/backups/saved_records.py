"""Read the saved records of a partition, as a restore writes them."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator

from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, Segment
from pykbroker.tools.client.record_chunks import RecordChunk, estimated_size
from pykbroker.tools.client.record_files.segment_files import batch_chunks, stored_batches
from wire.records.batch import Codec, read_header
from wire.records.record import Record, build_batch

SMALL_BATCH_BYTES = 64 * 1024  # Encoding a smaller batch again takes less time than a flush of its own.


class SavedRecords:
    """The records of one generation. Unless `includes_deleted`, they begin at the log start offsets of its last run."""

    def __init__(self, folder: BackupFolder, generation: Generation, includes_deleted: bool) -> None:
        self._folder = folder
        self._generation = generation
        self._includes_deleted = includes_deleted

    def _start_offset(self, number: int) -> int:
        return 0 if self._includes_deleted else self._generation.partitions[number].log_start_offset

    def _segments(self, number: int) -> Iterator[tuple[str, Segment]]:
        for segment in self._generation.partitions[number].segments:
            if segment.end_offset > self._start_offset(number):
                yield self._folder.segment_path(self._generation, number, segment), segment

    def verify(self, number: int) -> None:
        """Raise CommandError or OSError unless the partition's files are intact."""
        for path, segment in self._segments(number):
            self._folder.verify(path, segment)

    def chunks(self, number: int) -> Iterator[RecordChunk]:
        """Yield the partition's records. A chunk without decoded records has consecutive offsets."""
        start = self._start_offset(number)
        for path, segment in self._segments(number):
            for batch in stored_batches(path, segment.size):
                for chunk in batch_chunks(number, batch, {}):
                    if chunk.offset >= start:
                        yield chunk
                    elif end_offset_of(chunk) > start:
                        records = [each for each in decode_with_offsets(chunk) if each.offset >= start]
                        yield RecordChunk(number, records[0].offset, len(records), records)


def end_offset_of(chunk: RecordChunk) -> int:
    return chunk.offset + chunk.count if chunk.records is None else chunk.records[-1].offset + 1


def decode_with_offsets(chunk: RecordChunk) -> list[Record]:
    """Return a chunk's records with their original offsets, which its batch no longer has."""
    if chunk.records is not None:
        return list(chunk.records)
    return [each._replace(offset=chunk.offset + each.offset) for each in chunk.decode()]


class OffsetMap:
    """Finds the new offsets of some original ones, while it is given a partition's chunks in order.

    A restored partition has no gaps, so the new offset is the number of records before the original one.
    """

    def __init__(self, offsets: Collection[int]) -> None:
        self.record_count = 0
        self._unmapped = sorted(offsets, reverse=True)
        self._mapped: dict[int, int] = {}

    def add(self, chunk: RecordChunk) -> None:
        while self._unmapped and self._unmapped[-1] < end_offset_of(chunk):
            offset = self._unmapped.pop()
            if chunk.records is None:
                earlier_count = max(0, offset - chunk.offset)
            else:
                earlier_count = bisect_left(chunk.records, offset, key=lambda record: record.offset)
            self._mapped[offset] = self.record_count + earlier_count
        self.record_count += chunk.count

    def new_offset(self, offset: int) -> int:
        return self._mapped.get(offset, self.record_count)


def merge_small(chunks: Iterable[RecordChunk], max_bytes: int) -> Iterator[RecordChunk]:
    """Combine consecutive small chunks of one partition into batches of up to `max_bytes`, before compression."""
    records: list[Record] = []
    size = 0
    codec = Codec.NONE

    for chunk in chunks:
        is_small = chunk.batch is None or len(chunk.batch) < SMALL_BATCH_BYTES
        added = chunk.decode() if is_small else ()
        added_size = sum(map(estimated_size, added))
        can_merge = is_small and added_size <= max_bytes
        if records and (not can_merge or size + added_size > max_bytes):
            yield merged_chunk(records, codec)
            records = []
            size = 0
            codec = Codec.NONE
        if can_merge:
            records += added
            size += added_size
            codec = codec or codec_of(chunk)
        else:
            yield chunk

    if records:
        yield merged_chunk(records, codec)


def codec_of(chunk: RecordChunk) -> Codec:
    if chunk.batch is None:
        return Codec.NONE
    return read_header(chunk.batch).codec


def merged_chunk(records: list[Record], codec: Codec) -> RecordChunk:
    return RecordChunk(None, -1, len(records), records, build_batch(records, codec=codec))
