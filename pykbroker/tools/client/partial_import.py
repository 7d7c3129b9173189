"""Find out how much of a file an interrupted import has written, and skip that part.

An interrupted import can be resumed, because the end offsets show how far it got: in a topic that was empty, the file's
records for a partition have the offsets 0, 1, 2 and so on. `--resume` first checks this against the last records of
each partition. It compares many, because a single record could match by chance.

With `--append`, append_journal.py finds the import's records among the others, and numbers them in the same way.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.offset_target import Target, resolve_target
from pykbroker.tools.client.record_files.partitioning import AssignedChunk
from pykbroker.tools.client.record_reader import RecordReader
from pykbroker.tools.client.topic_lookup import await_leaders, require_leaders, require_topics
from wire.records.record import Record

COMPARED_RECORDS = 100  # per partition


class PartitionTail(NamedTuple):
    """The end offset of a non-empty partition, and the `content_hash` of its last records by their offsets.

    A transaction marker may follow the records. They are not kept, because those of all partitions may not fit in memory.
    """

    end: int
    hashes: Mapping[int, int]
    ends_with_marker: bool = False


def content_hash(record: Record) -> int:
    return hash((record.key, record.value, *record.headers))


def read_tails(cluster: Cluster, topic: str) -> dict[int, PartitionTail]:
    """Read the tail of each partition that has records."""
    topics = await_leaders(cluster, require_topics(cluster, [topic]))
    ranges = resolve_target(cluster, topics, Target(shift=-COMPARED_RECORDS), None)
    require_leaders(topics, ranges)
    non_empty = {number: span for (_, number), span in ranges.items() if span.end > span.first}
    ends = {number: span.end for number, span in non_empty.items()}
    reader = RecordReader(
        cluster, topic, {number: span.target for number, span in non_empty.items()}, ends, skips_deleted=True
    )
    hashes: dict[int, dict[int, int]] = defaultdict(dict)
    while reader.unfinished_partitions():
        for each in reader.poll():
            hashes[each.partition][each.record.offset] = content_hash(each.record)
    return {
        number: PartitionTail(end, hashes[number], end - 1 not in hashes[number])
        for number, end in ends.items()
    }


def require_prefix(
    chunks: Iterable[AssignedChunk], tails: Mapping[int, PartitionTail], topic: str, source: str
) -> None:
    """Raise CommandError unless the last records of each partition match the file's records at the same positions."""
    remaining = dict(tails)
    passed = Counter[int]()
    for number, chunk in chunks:
        if not remaining:
            return
        if chunk.is_aborted or number not in remaining:
            continue
        before = passed[number]
        passed[number] += chunk.count
        end, hashes, ends_with_marker = remaining[number]
        if passed[number] < end - COMPARED_RECORDS:
            continue  # No need to decode it.
        records = chunk.decode()
        overlap = [offset for offset in hashes if before <= offset < passed[number]]
        differs = any(content_hash(records[offset - before]) != hashes[offset] for offset in overlap)
        if passed[number] >= end:
            del remaining[number]
            differs |= ends_with_marker
        if differs:
            mismatch = f"the last records of partition {number} differ"
            raise CommandError(
                f"{topic} is not a partial import of {source}: {mismatch}; --append writes the whole file"
            )
    if remaining:
        number = min(remaining)
        excess = f"partition {number} has {remaining[number].end} records, and the file has {passed[number]}"
        raise CommandError(
            f"{topic} is not a partial import of {source}: {excess}; --append writes the whole file"
        )


def skip_imported(chunks: Iterable[AssignedChunk], imported: Mapping[int, int]) -> Iterator[AssignedChunk]:
    """Skip the first records of each partition. `imported` says how many the topic already has."""
    remaining = Counter(imported)
    for number, chunk in chunks:
        skipped = 0 if chunk.is_aborted else min(remaining[number], chunk.count)
        remaining[number] -= skipped
        if not skipped:
            yield (number, chunk)
        elif skipped < chunk.count:
            records: Sequence[Record] = chunk.decode()[skipped:]
            yield (
                number,
                chunk._replace(offset=records[0].offset, count=len(records), records=records, batch=None),
            )
