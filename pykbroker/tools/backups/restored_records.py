"""Compare a topic with the saved records, to recognize the result of an earlier restore.

This compares the last COMPARED_RECORDS records before an offset, because a single record could match by chance.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pykbroker.tools.backups.saved_records import RecordCounter, SavedRecords, decode_in_slices
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.partial_import import COMPARED_RECORDS, content_hash
from pykbroker.tools.client.record_reader import RecordReader
from wire.records.record import Record
from wire.records.visible import stored_batches_in


class Prefix(NamedTuple):
    """The saved records with which a partition begins.

    Attributes:
        next_offset: The original offset after the last of them.
        is_whole: Retention and compaction have removed none of the compared ones.
    """

    record_count: int
    next_offset: int
    is_whole: bool


def match_prefix(
    cluster: Cluster, topic: str, saved: SavedRecords, number: int, end_offset: int, keeps_offsets: bool
) -> Prefix | None:
    """Return the saved records that the partition has before `end_offset`, or None if it has others."""
    counter = RecordCounter([end_offset])
    for chunk in saved.chunks(number):
        counter.add(chunk)
    if end_offset > (saved.offsets(number).stop if keeps_offsets else counter.record_count):
        return None
    record_count = counter.count_before(end_offset) if keeps_offsets else end_offset

    expected = {}
    next_offset = 0
    for index, record in records_between(saved, number, record_count - COMPARED_RECORDS, record_count):
        expected[record.offset if keeps_offsets else index] = fingerprint(record)
        next_offset = record.offset + 1

    first_offset = min(expected) if record_count > COMPARED_RECORDS else 0
    found_count = 0
    for record in read_partition(cluster, topic, number, range(first_offset, end_offset)):
        if expected.get(record.offset) != fingerprint(record):
            return None
        found_count += 1
    if expected and not found_count:
        return None  # Its records are deleted, so nothing shows where they came from.
    return Prefix(record_count, next_offset, is_whole=found_count == len(expected))


def fingerprint(record: Record) -> tuple[int, int]:
    return record.timestamp, content_hash(record)


def records_between(saved: SavedRecords, number: int, begin: int, end: int) -> Iterator[tuple[int, Record]]:
    """Yield the saved records whose indexes are from `begin` to before `end`, each with its index."""
    first_index = 0
    for chunk in saved.chunks(number):
        if first_index >= end:
            return
        if first_index + chunk.record_count > begin:
            for index, record in enumerate(chunk.decode(), first_index):
                if begin <= index < end:
                    yield index, record
        first_index += chunk.record_count


def read_partition(cluster: Cluster, topic: str, number: int, offsets: range) -> Iterator[Record]:
    reader = RecordReader(cluster, topic, {number: offsets.start}, {number: offsets.stop}, skips_deleted=True)
    while reader.unfinished_partitions():
        for _, fetch_offset, data, _ in reader.fetch():
            for position, size, _, is_visible in stored_batches_in(data, ()):
                if is_visible:
                    for records in decode_in_slices(data[position : position + size]):
                        yield from (each for each in records if fetch_offset <= each.offset < offsets.stop)
