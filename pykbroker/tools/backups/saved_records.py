"""Read the saved records of a partition.

A small batch can decompress to gigabytes. So a batch stays encoded if a restore can write it as it is, and any other is
decoded in slices of a few megabytes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterator
from typing import NamedTuple

from pykbroker.base.text.words import join_first
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Generation, Segment
from pykbroker.tools.backups.salvage import Salvage, salvage_segment
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_files.segment_files import stored_batches
from wire.records.batch import MAGIC_OFFSET, MAGIC_V2, Codec, read_header
from wire.records.compression import MAX_LIMIT
from wire.records.parsing import decode_records
from wire.records.record import Record
from wire.records.slices import RecordSlices
from wire.records.visible import legacy_batches


class SavedChunk(NamedTuple):
    """Records of one stored batch, from `offset` to before `end_offset`.

    Attributes:
        batch: The stored batch if it has just these records, with consecutive offsets and timestamps of their own.
        records: The decoded records otherwise.
    """

    offset: int
    end_offset: int
    record_count: int
    codec: Codec
    batch: bytes | None = None
    records: list[Record] | None = None

    @classmethod
    def of(cls, records: list[Record], codec: Codec) -> SavedChunk:
        return cls(records[0].offset, records[-1].offset + 1, len(records), codec, records=records)

    def decode(self) -> Iterator[Record]:
        if self.batch is None:
            yield from self.records or ()
        else:
            for records in decode_in_slices(self.batch):
                yield from records


class SavedRecords:
    """The records of one generation. Unless `includes_deleted`, they begin at the log start offsets of its last run."""

    def __init__(self, folder: BackupFolder, generation: Generation, includes_deleted: bool) -> None:
        self._folder = folder
        self._generation = generation
        self._includes_deleted = includes_deleted
        self._salvages: dict[str, Salvage] = {}

    def offsets(self, number: int) -> range:
        """Return the partition's original offsets, from its log start offset to its end offset."""
        partition = self._generation.partitions[number]
        start = partition.log_start_offset
        if self._includes_deleted and partition.segments:
            start = min(start, partition.segments[0].base_offset)
        return range(start, max(start, partition.end_offset))

    def _segments(self, number: int, start: int) -> Iterator[tuple[str, Segment]]:
        for segment in self._generation.partitions[number].segments:
            if segment.end_offset > start:
                yield self._folder.segment_path(self._generation, number, segment), segment

    def verify(self, number: int, skips_damaged: bool) -> list[str]:
        """Raise CommandError if a file of the partition is damaged, or else return a notice for each such file."""
        notices = []
        for path, segment in self._segments(number, self.offsets(number).start):
            damage = self._folder.damage_of(path, segment)
            if damage is None:
                continue
            if not skips_damaged:
                raise CommandError(f"{path} is damaged: {damage}; --skip-damaged restores the intact records")
            salvage = salvage_segment(path, segment)
            self._salvages[path] = salvage
            lost = join_first([f"{each.start} to {each.stop - 1}" for each in salvage.lost_offsets])
            result = f"The records at the offsets {lost} are left out" if lost else "Its records are intact"
            notices.append(f"{path} is damaged: {damage}. {result}.")
        return notices

    def decode(self, number: int) -> Iterator[Record]:
        """Yield all records of a partition."""
        for chunk in self.chunks(number):
            yield from chunk.decode()

    def chunks(self, number: int, start: int = 0) -> Iterator[SavedChunk]:
        """Yield the partition's records from the original offset `start` on."""
        start = max(start, self.offsets(number).start)
        for path, segment in self._segments(number, start):
            salvage = self._salvages.get(path)
            if salvage is None:
                batches = stored_batches(path, segment.size)
            else:
                batches = salvage.batches(path)
            for batch in batches:
                yield from chunks_of(batch, start)


def chunks_of(batch: bytes, start: int) -> Iterator[SavedChunk]:
    codec = Codec.NONE
    if batch[MAGIC_OFFSET] == MAGIC_V2:
        header = read_header(batch)
        codec = header.codec
        if header.next_offset <= start or not header.count:
            return
        is_whole = header.base_offset >= start and header.count == header.last_offset_delta + 1
        if is_whole and not header.is_log_append_time:
            yield SavedChunk(header.base_offset, header.next_offset, header.count, codec, batch)
            return
    for records in decode_in_slices(batch):
        if wanted := records[bisect_left(records, start, key=lambda record: record.offset) :]:
            yield SavedChunk.of(wanted, codec)


def decode_in_slices(batch: bytes) -> Iterator[list[Record]]:
    if batch[MAGIC_OFFSET] < MAGIC_V2:
        yield from (list(each.records) for each in legacy_batches(batch, MAX_LIMIT))
        return
    for data, header in RecordSlices(batch, read_header(batch), MAX_LIMIT):
        records: list[Record] = []
        decode_records(data, header, records.append)
        yield records


class RecordCounter:
    """Counts the records before some offsets, while it is given a partition's chunks in order.

    That count is also the new offset, if a restore cannot keep the original ones.
    """

    def __init__(self, offsets: Collection[int]) -> None:
        self.record_count = 0
        self._remaining = sorted(offsets, reverse=True)
        self._counts: dict[int, int] = {}

    def add(self, chunk: SavedChunk) -> None:
        while self._remaining and self._remaining[-1] < chunk.end_offset:
            offset = self._remaining.pop()
            if chunk.records is None:
                earlier_count = max(0, offset - chunk.offset)
            else:
                earlier_count = bisect_left(chunk.records, offset, key=lambda record: record.offset)
            self._counts[offset] = self.record_count + earlier_count
        self.record_count += chunk.record_count

    def count_before(self, offset: int) -> int:
        return self._counts.get(offset, self.record_count)
