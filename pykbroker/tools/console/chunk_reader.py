"""A reader for offset ranges of partitions. It reports errors per range, so that one bad record hides no others.

Only a `read_uncommitted` Fetch returns the records after the last stable offset, and only a `read_committed` one lists the
aborted transactions. So a partition is fetched a second time if the first response has transactions that have ended.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error, error_of
from pykbroker.tools.client.record_reader import fetch
from wire.errors import ErrorCode, FrameError, WireError
from wire.messages.fetch import PartitionData
from wire.records.compression import TooLarge
from wire.records.record import Record, read_records
from wire.records.visible import legacy_batches, next_fetch_offset, stored_batches_in

FETCH_WAIT_MS = 500
MAX_CHUNK_BYTES = 8 * 1024 * 1024
OBJECT_BYTES = 200  # about the memory that a record or a header takes in addition to its data


class AppendTimeRecord(Record):
    """A record whose timestamp type is LogAppendTime."""

    __slots__ = ()


class AbortedRecord(Record):
    """A record of an aborted transaction."""

    __slots__ = ()


class PendingRecord(Record):
    """A transactional record at or after the last stable offset, for which the broker reports no outcome yet."""

    __slots__ = ()


@dataclass
class ScannedChunk:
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

    def read(self, ranges: Mapping[int, tuple[int, int]], is_forward: bool) -> dict[int, ScannedChunk]:
        """Read a range (start, exclusive end) from each partition: a prefix of it if `is_forward`, or else a suffix.

        Raise `CommandError` if a broker is unreachable or denies access to the topic.
        """
        chunks = {number: ScannedChunk(start, end, start) for number, (start, end) in ranges.items()}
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
        self, chunks: Mapping[int, ScannedChunk], numbers: Sequence[int], is_forward: bool
    ) -> None:
        by_leader: dict[int, dict[int, int]] = defaultdict(dict)
        for number in numbers:
            by_leader[self.leaders[number]][number] = chunks[number].position
        for leader, positions in by_leader.items():
            for row in self._fetch_with_outcomes(leader, positions, chunks):
                if row.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    raise broker_error(row.error_code, None, f"records of {self.topic}", "READ")
                chunk = chunks[row.partition_index]
                add_response(chunk, row, is_forward, self.max_kept_bytes, self.committed_only)
                self.bytes_read += len(row.records or b"")

    def _fetch_with_outcomes(
        self, leader: int, positions: Mapping[int, int], chunks: Mapping[int, ScannedChunk]
    ) -> Sequence[PartitionData]:
        """Fetch from one leader, so that each partition lists the aborted transactions among its records."""
        rows = self._fetch(leader, positions, chunks, self.committed_only)
        if self.committed_only:
            return rows
        again = {
            row.partition_index: positions[row.partition_index] for row in rows if has_ended_transaction(row)
        }
        if not again:
            return rows
        others = [row for row in rows if row.partition_index not in again]
        return [*others, *self._fetch(leader, again, chunks, committed_only=True)]

    def _fetch(
        self,
        leader: int,
        positions: Mapping[int, int],
        chunks: Mapping[int, ScannedChunk],
        committed_only: bool,
    ) -> Sequence[PartitionData]:
        """Fetch from one leader. If the response exceeds the size limit, fetch each partition separately."""
        try:
            return fetch(self.cluster, self.topic, leader, positions, FETCH_WAIT_MS, committed_only)
        except CommandError as error:
            if not isinstance(error.__cause__, FrameError):
                raise
        if len(positions) > 1:
            separate = [
                self._fetch(leader, {number: at}, chunks, committed_only) for number, at in positions.items()
            ]
            return [row for rows in separate for row in rows]
        for number in positions:
            chunks[number].error = "too large to be shown here"
        return ()


def has_ended_transaction(row: PartitionData) -> bool:
    # `add_response` reports a corrupt batch.
    with suppress(WireError):
        for _, _, header, _ in stored_batches_in(bytes(row.records or b""), ()):
            if header is not None and header.is_transactional:
                return header.base_offset < row.last_stable_offset
    return False


def batches_in(row: PartitionData, committed_only: bool) -> Iterator[Sequence[Record]]:
    """Yield the records of each batch, as the subclass of `Record` that applies. Markers are left out."""
    data = bytes(row.records or b"")
    aborted = [(each.producer_id, each.first_offset) for each in row.aborted_transactions or ()]
    for position, size, header, is_visible in stored_batches_in(data, aborted):
        if header is None:
            for batch in legacy_batches(data[position : position + size]):
                yield (
                    [AppendTimeRecord(*each) for each in batch.records]
                    if batch.is_append_time
                    else batch.records
                )
            continue
        if header.is_control or (committed_only and not is_visible):
            continue

        records = read_records(data, header, position)
        if not is_visible:
            yield [AbortedRecord(*each) for each in records]
        elif header.is_transactional and 0 <= row.last_stable_offset <= header.base_offset:
            yield [PendingRecord(*each) for each in records]
        elif header.is_log_append_time:
            yield [AppendTimeRecord(*each) for each in records]
        else:
            yield records


def add_response(
    chunk: ScannedChunk, row: PartitionData, is_forward: bool, max_kept_bytes: int, committed_only: bool
) -> None:
    """Add one partition of a fetch response to its chunk."""
    if row.error_code:
        chunk.error, chunk.is_unavailable = error_of(row.error_code).meaning, True
        return
    chunk.size += len(row.records or b"")
    try:
        add_records(chunk, row, is_forward, max_kept_bytes, committed_only)
    except TooLarge as error:
        chunk.error = f"too large to show: {error}"
    except WireError as error:
        chunk.error = f"corrupt: {error}"
    if chunk.size > MAX_CHUNK_BYTES and chunk.position < chunk.end:
        chunk.error = f"the range exceeds {MAX_CHUNK_BYTES} bytes"


def add_records(
    chunk: ScannedChunk,
    row: PartitionData,
    is_forward: bool,
    max_kept_bytes: int,
    committed_only: bool = False,
) -> None:
    """Add the records of fetched batches, and decompress no more of them than needed.

    Raises:
        WireError: A batch is malformed.
    """
    for records in batches_in(row, committed_only):
        for record in records:
            if record.offset >= chunk.end:
                chunk.position = chunk.end
                return
            if record.offset < chunk.start:
                if is_forward:
                    continue
                chunk.start = record.offset  # A backward scan needs the rest of this batch next.
            chunk.records.append(record)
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
    chunk.position = max(chunk.position, next_fetch_offset(bytes(row.records or b"")))


def memory_of(record: Record) -> int:
    size = OBJECT_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += OBJECT_BYTES + len(name) + len(value or b"")
    return size
