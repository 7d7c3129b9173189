"""A reader for offset ranges of partitions. It reports errors per range, so that one bad record hides no others."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error, error_of
from pykbroker.tools.client.record_reader import fetch
from wire.errors import ErrorCode, FrameError, WireError
from wire.messages.fetch import PartitionData
from wire.records.compression import TooLarge
from wire.records.record import Record
from wire.records.visible import next_fetch_offset, visible_batches

FETCH_WAIT_MS = 500
MAX_CHUNK_BYTES = 8 * 1024 * 1024
OBJECT_BYTES = 200  # about the memory that a record or a header takes in addition to its data


class AppendTimeRecord(Record):
    """A record whose timestamp type is LogAppendTime."""

    __slots__ = ()


@dataclass
class RecordChunk:
    """The records of one partition from offset `start` up to `end`.

    Attributes:
        position: The offset that reading has reached.
        records: All records from `start` up to `position`. A backward read moves `start` to the first one that it keeps.
        size: The bytes that were fetched.
        kept_bytes: The memory that `records` take.
        is_trimmed: Whether records were dropped to limit that memory.
        error: The reason why reading stopped before `end`.
        is_unavailable: Whether the error affects the whole partition.
    """

    start: int
    end: int
    position: int
    records: deque[Record] = field(default_factory=deque)
    size: int = 0
    kept_bytes: int = 0
    is_trimmed: bool = False
    error: str | None = None
    is_unavailable: bool = False

    @property
    def is_incomplete(self) -> bool:
        return self.error is None and self.position < self.end


@dataclass
class ChunkReader:
    """Reads chunks of one topic from its partition leaders. A chunk keeps `max_kept_bytes`, or at least one record.

    With `committed_only`, it skips aborted transactions, and its ranges must end at or before the last stable offset.
    """

    cluster: Cluster
    topic: str
    leaders: Mapping[int, int]
    max_kept_bytes: int = MAX_CHUNK_BYTES
    committed_only: bool = False
    bytes_read: int = 0

    def read(self, ranges: Mapping[int, tuple[int, int]], is_forward: bool) -> dict[int, RecordChunk]:
        """Read a range (start, exclusive end) from each partition: a prefix of it if `is_forward`, or else a suffix.

        Raise `CommandError` if a broker is unreachable or denies access to the topic.
        """
        chunks = {number: RecordChunk(start, end, start) for number, (start, end) in ranges.items()}
        pending = list(chunks)
        while pending:
            before = {number: chunks[number].position for number in pending}
            self._fetch_more(chunks, pending, is_forward)
            stalled = [number for number in pending if chunks[number].position == before[number]]
            candidates = stalled if is_forward else pending
            pending = [number for number in candidates if chunks[number].is_incomplete]
            if len(stalled) == len(before):
                for number in pending:
                    chunks[number].error, chunks[number].is_unavailable = (
                        "the leader returned no records",
                        True,
                    )
                break
        return chunks

    def _fetch_more(
        self, chunks: Mapping[int, RecordChunk], numbers: Sequence[int], is_forward: bool
    ) -> None:
        by_leader: dict[int, dict[int, int]] = defaultdict(dict)
        for number in numbers:
            by_leader[self.leaders[number]][number] = chunks[number].position
        for leader, positions in by_leader.items():
            for row in self._fetch(leader, positions, chunks):
                if row.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    raise broker_error(row.error_code, None, f"records of {self.topic}", "READ")
                add_response(chunks[row.partition_index], row, is_forward, self.max_kept_bytes)
                self.bytes_read += len(row.records or b"")

    def _fetch(
        self, leader: int, positions: Mapping[int, int], chunks: Mapping[int, RecordChunk]
    ) -> Sequence[PartitionData]:
        """Fetch from one leader. If the response exceeds the size limit, fetch each partition separately."""
        try:
            return fetch(self.cluster, self.topic, leader, positions, FETCH_WAIT_MS, self.committed_only)
        except CommandError as error:
            if not isinstance(error.__cause__, FrameError):
                raise
        if len(positions) > 1:
            separate = [self._fetch(leader, {number: at}, chunks) for number, at in positions.items()]
            return [row for rows in separate for row in rows]
        for number in positions:
            chunks[number].error = "too large to be shown here"
        return ()


def add_response(chunk: RecordChunk, row: PartitionData, is_forward: bool, max_kept_bytes: int) -> None:
    """Add one partition of a fetch response to its chunk."""
    if row.error_code:
        chunk.error, chunk.is_unavailable = error_of(row.error_code).meaning, True
        return
    data = bytes(row.records or b"")
    chunk.size += len(data)
    aborted = [(each.producer_id, each.first_offset) for each in row.aborted_transactions or ()]
    try:
        add_records(chunk, data, is_forward, max_kept_bytes, aborted)
    except TooLarge as error:
        chunk.error = f"too large to show: {error}"
    except WireError as error:
        chunk.error = f"corrupt: {error}"
    if chunk.size > MAX_CHUNK_BYTES and chunk.position < chunk.end:
        chunk.error = f"the range exceeds {MAX_CHUNK_BYTES} bytes"


def add_records(
    chunk: RecordChunk,
    data: bytes,
    is_forward: bool,
    max_kept_bytes: int,
    aborted: Sequence[tuple[int, int]] = (),
) -> None:
    """Add the records of fetched batches, and decompress no more of them than needed. `aborted` is as for `visible_batches`.

    Raises:
        WireError: A batch is malformed.
    """
    for batch in visible_batches(data, aborted):
        for record in batch.records:
            if record.offset >= chunk.end:
                chunk.position = chunk.end
                return
            if record.offset < chunk.start:
                if is_forward:
                    continue
                chunk.start = record.offset  # A backward scan needs the rest of this batch next.
            chunk.records.append(AppendTimeRecord(*record) if batch.is_append_time else record)
            chunk.kept_bytes += memory_of(record)
            chunk.position = max(chunk.position, record.offset + 1)
            while chunk.kept_bytes > max_kept_bytes:
                chunk.is_trimmed = True
                if is_forward:
                    return
                if len(chunk.records) == 1:
                    break
                chunk.kept_bytes -= memory_of(chunk.records.popleft())
                chunk.start = chunk.records[0].offset
        if chunk.position >= chunk.end:
            return
    chunk.position = max(chunk.position, next_fetch_offset(data))


def memory_of(record: Record) -> int:
    size = OBJECT_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += OBJECT_BYTES + len(name) + len(value or b"")
    return size
