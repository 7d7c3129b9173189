"""A partition's batches in offset order, each from any replica that has it intact.

Invariants:

1. A batch has a valid checksum, and the leader epoch that the local log has recorded for its offset. If that epoch is
   unknown, the batch comes from the local log or from an ISR member.
2. No offset is absent, between the batches or within one. Replicas compact at different times, so a mix of compacted
   sources could keep a value and lose its tombstone.
3. As the only exception, gaps are allowed while every batch so far has come from one unmarked leader of a compacted
   topic. That leader keeps its tombstones while this replica is marked (log_cleaner.py).
"""

from __future__ import annotations

from pykbroker.core.cluster.image import BrokerImage
from pykbroker.errors import ApiError
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES
from pykbroker.log.recovery.segment_reader import is_failed_marker
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.upkeep.repair.sources import ReplicaSources
from wire.records.batch import HEADER_SIZE, MAGIC_V2, BatchHeader, compute_crc, read_header

READ_BYTES = 1024 * 1024
# The first read from a source has room for two batches of the default maximum size (`_overlaps_next`).
FIRST_READ_BYTES = 2 * READ_BYTES + 1024
MAX_STEP_BATCHES = 200  # Verifying and appending them takes 2 to 3 ms.


class UnobtainableBatch(Exception):
    """No replica has returned a usable batch at `offset`. `problems` has the reason of each broker."""

    def __init__(self, offset: int, problems: dict[int, str]) -> None:
        reasons = "; ".join(
            f"broker {broker_id}: {problem}" for broker_id, problem in sorted(problems.items())
        )
        super().__init__(f"no replica can provide offset {offset} ({reasons})")
        self.offset = offset


class RejectedBatch(Exception):
    """A source's next batch would violate an invariant."""


class BatchReader:
    """Reads from `offset` on. The first batch may start earlier.

    Attributes:
        offset: The offset after the batches that were returned.
        has_gaps: Offsets were absent among them (invariant 3).
    """

    def __init__(self, sources: ReplicaSources, offset: int, *, allows_compaction: bool) -> None:
        self._sources = sources
        self._partition = sources.partition
        self._log = sources.partition.log
        self._first_offset = offset
        self._initial_end_offset = self._log.log_end_offset
        self._source: int | None = None  # of the last batch
        self._unread = memoryview(b"")  # the rest of that source's last response
        self._leader: BrokerImage | None = None  # until another source is used
        if allows_compaction:
            self._leader = sources.image().brokers.get(self._partition.leader)
        self.offset = offset
        self.has_gaps = False

    async def read(self) -> memoryview:
        """Return the next batches, which are few enough for one append on the event loop. Raise UnobtainableBatch."""
        if self._source is not None and self._unread:
            try:
                return await self._take(self._source, self._unread)
            except RejectedBatch:
                self._unread = memoryview(b"")
        problems: dict[int, str] = {}
        attempts = [
            (each, READ_BYTES if each == self._source else FIRST_READ_BYTES) for each in self._candidates()
        ]
        while attempts:
            source, max_bytes = attempts.pop(0)
            try:
                records = await self._sources.read(source, self.offset, max_bytes)
                return await self._take(source, memoryview(records))
            except RejectedBatch as error:
                problems[source] = str(error)
            except (ApiError, OSError) as error:
                problems[source] = error.code.name if isinstance(error, ApiError) else str(error)
                if max_bytes > 1:  # The read may have failed only after its first batch.
                    attempts.append((source, 1))
        raise UnobtainableBatch(self.offset, problems)

    def _candidates(self) -> list[int]:
        """Return all replicas, the best source for the next batch first."""
        own_id = self._partition.broker_id
        sources = self._sources
        candidates = [each for each in self._partition.replicas if each != own_id]
        candidates.sort(
            key=lambda each: (each != self._source, sources.is_marked(each), not sources.is_in_sync(each))
        )
        if self.offset in self._log.damage.offsets:
            candidates.append(own_id)
        else:
            candidates.insert(0, own_id)
        if self.offset < self._initial_end_offset:
            candidates.sort(key=self._may_have_gaps, reverse=True)
        return candidates

    def _may_have_gaps(self, source: int) -> bool:
        leader = self._leader
        if leader is None or leader.id != source or not leader.is_repair_source:
            return False
        current = self._sources.image().brokers.get(source)
        is_same_process = current is not None and current.running_since == leader.running_since
        return is_same_process and not self._sources.is_marked(source)

    async def _take(self, source: int, records: memoryview) -> memoryview:
        """Return the first usable batches of `records`, and keep the rest. Raise RejectedBatch if there is none."""
        if len(records) >= LARGE_BATCH_BYTES:
            size = await self._sources.threads.run(self._advance, source, records)
        else:
            size = self._advance(source, records)
        if not self._may_have_gaps(source):
            self._leader = None
        self._source = source
        self._unread = records[size:]
        return records[:size]

    def _advance(self, source: int, records: memoryview) -> int:
        """Advance `offset` past the first usable batches, and return their size."""
        if not records:
            raise RejectedBatch("it has no committed record there")
        allows_gaps = self._may_have_gaps(source)
        position = 0
        for _ in range(MAX_STEP_BATCHES):
            try:
                header = _intact_header(records, position)
                if header is None:
                    raise RejectedBatch("the batch is corrupt")
                # Only a batch that continues its predecessor in the same log is known to have the right offset.
                is_continuation = header.base_offset == self.offset and (
                    position > 0 or source == self._source
                )
                if not is_continuation and _overlaps_next(records, position, header):
                    raise RejectedBatch("the batch overlaps the next one")
                self._check_epoch(source, header)
                self._accept_offsets(header, allows_gaps)
            except RejectedBatch:
                if position == 0:
                    raise
                break
            position += header.size
            if position >= min(len(records), READ_BYTES):
                break
        return position

    def _check_epoch(self, source: int, header: BatchHeader) -> None:
        epoch = header.partition_leader_epoch
        recorded = self._log.epochs.epoch_of(header.last_offset)
        if recorded != NO_EPOCH:
            if epoch != recorded:
                raise RejectedBatch(f"the batch has leader epoch {epoch} instead of {recorded}")
        elif source != self._partition.broker_id and not self._sources.is_in_sync(source):
            raise RejectedBatch("it is not in sync")
        elif epoch > next(iter(self._log.epochs.epochs), self._partition.leader_epoch):
            raise RejectedBatch(f"the batch's leader epoch {epoch} is above that of later records")

    def _accept_offsets(self, header: BatchHeader, allows_gaps: bool) -> None:
        starts_too_early = header.base_offset < self.offset and self.offset != self._first_offset
        if starts_too_early or not self.offset < header.next_offset <= self._log.log_end_offset:
            raise RejectedBatch(f"the batch has offsets {header.base_offset} to {header.last_offset}")
        if header.base_offset > self.offset or header.count <= header.last_offset_delta:
            if not allows_gaps:
                raise RejectedBatch("records are missing or compacted")
            self.has_gaps = True
        self.offset = header.next_offset


def _intact_header(records: memoryview, position: int) -> BatchHeader | None:
    """Return the header at `position` if its batch is complete and has a valid checksum."""
    available = len(records) - position
    if available < HEADER_SIZE:
        return None
    header = read_header(records, position)
    if header.magic != MAGIC_V2 or not HEADER_SIZE <= header.size <= available or is_failed_marker(header):
        return None
    return header if compute_crc(records, position, header.size) == header.crc else None


def _overlaps_next(records: memoryview, position: int, header: BatchHeader) -> bool:
    """Return whether the batch may be an earlier one whose offset was raised, which its checksum does not show."""
    following = _intact_header(records, position + header.size)
    return following is not None and following.base_offset < header.next_offset
