"""The unit in which `pykbroker import` reads and writes records."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby, repeat
from operator import attrgetter
from typing import Any, NamedTuple

from wire.records.batch import read_header
from wire.records.compression import MAX_LIMIT
from wire.records.json_lines import LOG_APPEND_TIME
from wire.records.record import Record, read_records

RECORD_OVERHEAD_BYTES = 20  # an estimate of the bytes around the key and the value


class RecordChunk(NamedTuple):
    """Consecutive records of one partition.

    Attributes:
        partition: None if the keys choose the partitions.
        offset: The original offset of the first record, or -1 if it is unknown.
        records: None if the records are only in `batch`.
        batch: The same records as an encoded batch that a broker accepts.
        is_append_time: The timestamps are of type LogAppendTime.
        is_aborted: The records belong to an uncommitted transaction and must not be written.
        topic: The topic that the records name, if the reader was asked to keep the topics apart.
    """

    partition: int | None
    offset: int
    count: int  # type: ignore[assignment]  # shadows tuple.count, which is not needed
    records: Sequence[Record] | None = None
    batch: bytes | None = None
    is_append_time: bool = False
    is_aborted: bool = False
    topic: str | None = None

    @property
    def size(self) -> int:
        """The bytes of the batch, or else an estimate of the records' bytes without compression."""
        return sum(map(estimated_size, self.decode())) if self.batch is None else len(self.batch)

    def has_record_before(self, time_ms: int) -> bool:
        """Return whether a record has an earlier timestamp. Of an undecoded batch, only the first and the latest count."""
        if self.records is not None:
            return any(
                0 <= timestamp < time_ms for timestamp in {*map(attrgetter("timestamp"), self.records)}
            )
        header = read_header(self.batch or b"")
        return 0 <= header.base_timestamp < time_ms or 0 <= header.max_timestamp < time_ms

    def decode(self) -> Sequence[Record]:
        """Return the records, decoding the batch if necessary. Raise InvalidRecord or CorruptBatch."""
        if self.records is not None:
            return self.records
        return read_records(self.batch or b"", limit=MAX_LIMIT)


def estimated_size(record: Record) -> int:
    size = RECORD_OVERHEAD_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += RECORD_OVERHEAD_BYTES + len(name) + len(value or b"")
    return size


def chunks_of_columns(
    partitions: Sequence[int | None], timestamp_types: Sequence[str], columns: Sequence[Sequence[Any]]
) -> list[RecordChunk]:
    """Return the chunks of some rows. `columns` has a sequence for each field of a Record."""
    # This creates the records twice as fast as calling the class.
    records = map(tuple.__new__, repeat(Record), zip(*columns, strict=True))
    append_time_partitions = set()
    if LOG_APPEND_TIME in timestamp_types:
        rows = zip(partitions, timestamp_types, strict=True)
        append_time_partitions = {partition for partition, kind in rows if kind == LOG_APPEND_TIME}
    return list(ordered_chunks(zip(partitions, records, strict=True), append_time_partitions))


def ordered_chunks(
    rows: Iterable[tuple[int | None, Any]], append_time_partitions: Collection[int | None]
) -> Iterator[RecordChunk]:
    """Group pairs of a partition and a record into chunks, so that each partition gets its records in the order of the rows.

    A record without a partition can end in any of them. So no chunk reaches across a change between the two kinds of row.
    """
    for _, run in groupby(rows, lambda row: row[0] is None):
        by_partition: dict[int | None, list[Record]] = defaultdict(list)
        for partition, record in run:
            by_partition[partition].append(record)
        yield from to_chunks(by_partition, append_time_partitions)


def to_chunks(
    by_partition: Mapping[int | None, Sequence[Record]], append_time_partitions: Collection[int | None]
) -> Iterator[RecordChunk]:
    """Yield one chunk for each partition. `append_time_partitions` are those with LogAppendTime timestamps."""
    for partition, records in by_partition.items():
        yield RecordChunk(
            partition,
            records[0].offset,
            len(records),
            records,
            is_append_time=partition in append_time_partitions,
        )
