"""A partition's batches in offset order, each from any replica that has it intact.

A repair builds a new log from these batches. No single source may be enough, because several replicas can be damaged at
different offsets. And no source can simply be trusted: it may be corrupt too, may have diverged, or may have compacted
other records than the rest. So the reader checks every batch, and turns to the next *source* when one is rejected.

It asks the local log first. Then it asks the source of the last batch, the replicas without a damage marker, and the
rest, in each group the ISR members first. At the damaged offsets it still asks the local log, but last. If none has a
usable batch, `read` raises UnobtainableBatch with the reason of each.

The reader of a compacted or restored log has two states. While it has a *gap source*, which is one unmarked ISR member,
it asks that one first and accepts its gaps. The first batch from any other source ends this state permanently, and so does
a restart of the gap source.

Invariants:

1. A batch has a valid checksum. That does not cover its leader epoch, which must be the one that the local log has
   recorded for its offset. This rejects a flipped bit, and the records of a replica that has diverged.
2. Where the local log cannot know the epoch, the batch comes from that log or from an ISR member. See below.
3. No offset is absent, between the batches or within one. Replicas compact at different times, so a mix of compacted
   sources could keep a value and lose its tombstone.
4. As the only exception, gaps are allowed while every batch so far has come from the gap source. It keeps its tombstones
   while this replica is marked (log_cleaner.py). If the topic is not compacted, that applies only within a batch, where a
   restore leaves offsets unused (wire/records/gaps.py). A gap between batches may then be a loss.

Example: broker 1 has the offsets 0 to 999 of a topic that is not compacted, and 400 to 499 are damaged. The reader takes
0 to 399 from the local log, and 400 to 449 from broker 2, whose next batch has a wrong checksum. Broker 3 supplies that
batch, and what else is usable in its response. After that, the reader returns to the local log if the offset is above
499. Had broker 3 been down, the repair would have failed at offset 450 and changed nothing.

A log that was copied with gaps knows each epoch only from its first surviving batch. Suppose that epoch 2 began at offset
100, but compaction had removed offsets 100 to 379, so the copy has recorded epoch 0 up to offset 379. A less compacted
replica then rightly returns epoch 2 for offset 100. Such a later epoch is accepted only if no replica has a batch with
the recorded one, and only up to the next recorded epoch.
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

    def __init__(self, offset: int, problems: dict[int, str], remark: str = "") -> None:
        reasons = "; ".join(
            f"broker {broker_id}: {problem}" for broker_id, problem in sorted(problems.items())
        )
        super().__init__(f"no replica can provide offset {offset} ({reasons}){remark}")
        self.offset = offset


class RejectedBatch(Exception):
    """A source's next batch would violate an invariant."""


class LaterEpoch(RejectedBatch):
    """An ISR member's batch is usable if its leader epoch began earlier than the local log has recorded."""

    def __init__(self, epoch: int, expected: int) -> None:
        super().__init__(f"the batch has leader epoch {epoch} instead of {expected}")
        self.epoch = epoch


class BatchReader:
    """Reads from `offset` on. The first batch may start earlier. Only `gap_source` may have gaps (invariant 4).

    Attributes:
        offset: The offset after the batches that were returned.
        has_gaps: Offsets were absent among them.
    """

    def __init__(self, sources: ReplicaSources, offset: int, gap_source: BrokerImage | None = None) -> None:
        self._sources = sources
        self._partition = sources.partition
        self._log = sources.partition.log
        self._initial_end_offset = self._log.log_end_offset
        self._source: int | None = None  # of the last batch
        self._unread = memoryview(b"")  # the rest of that source's last response
        self._gap_source = gap_source  # until another source is used
        self._gap_source_failure = ""  # where and why another source was used
        self._later_epoch = NO_EPOCH  # the last one that was accepted before its recorded start
        self.first_offset = offset
        self.offset = offset
        self.has_gaps = False

    async def read(self) -> memoryview:
        """Return the next batches, which are few enough for one append on the event loop. Raise UnobtainableBatch."""
        if self._source is not None and self._unread:
            try:
                return await self._take(self._source, self._unread)
            except RejectedBatch:
                self._unread = memoryview(b"")

        offset = self.offset
        gap_source = self._gap_source
        problems: dict[int, str] = {}
        later_epochs = []
        attempts = [
            (each, READ_BYTES if each == self._source else FIRST_READ_BYTES) for each in self._candidates()
        ]
        while attempts:
            source, max_bytes = attempts.pop(0)
            try:
                records = await self._sources.read(source, offset, max_bytes)
                batches = await self._take(source, memoryview(records))
            except RejectedBatch as error:
                problems[source] = str(error)
                if isinstance(error, LaterEpoch):
                    later_epochs.append(error.epoch)
            except (ApiError, OSError) as error:
                problems[source] = error.code.name if isinstance(error, ApiError) else str(error)
                if max_bytes > 1:  # The read may have failed only after its first batch.
                    attempts.append((source, 1))
            else:
                if gap_source is not None and gap_source.id in problems and source != gap_source.id:
                    kind = "compacted log" if self._log.settings.is_compacted else "log"
                    self._gap_source_failure = (
                        f", because the {kind} of broker {gap_source.id} failed at offset {offset}:"
                        f" {problems[gap_source.id]}"
                    )
                return batches

        # No replica has the recorded epoch, so the earliest of the later ones is accepted.
        if later_epochs:
            self._later_epoch = min(later_epochs)
            return await self.read()
        raise UnobtainableBatch(offset, problems, self._gap_source_failure)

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
        # The gap source goes first, except for the records that have arrived since the reader began.
        if self.offset < self._initial_end_offset:
            candidates.sort(key=self._may_have_gaps, reverse=True)
        return candidates

    def _may_have_gaps(self, source: int) -> bool:
        gap_source = self._gap_source
        if gap_source is None or gap_source.id != source:
            return False
        return any(
            each.id == source and each.running_since == gap_source.running_since
            for each in self._sources.gap_sources()
        )

    async def _take(self, source: int, records: memoryview) -> memoryview:
        """Return the first usable batches of `records`, and keep the rest. Raise RejectedBatch if there is none."""
        if len(records) >= LARGE_BATCH_BYTES:
            size = await self._sources.threads.run(self._advance, source, records)
        else:
            size = self._advance(source, records)
        if not self._may_have_gaps(source):
            self._gap_source = None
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
                self._check_offsets(header, allows_gaps)
                self._check_epoch(source, header)
            except RejectedBatch:
                if position == 0:
                    raise
                break

            self.has_gaps |= self._has_gap(header)
            self.offset = header.next_offset
            position += header.size
            if position >= min(len(records), READ_BYTES):
                break
        return position

    def _check_offsets(self, header: BatchHeader, allows_gaps: bool) -> None:
        starts_too_early = header.base_offset < self.offset and self.offset != self.first_offset
        if starts_too_early or not self.offset < header.next_offset <= self._log.log_end_offset:
            raise RejectedBatch(f"the batch has offsets {header.base_offset} to {header.last_offset}")
        may_be_loss = header.base_offset > self.offset and not self._log.settings.is_compacted
        if may_be_loss or (self._has_gap(header) and not allows_gaps):
            raise RejectedBatch("records are missing or compacted")

    def _has_gap(self, header: BatchHeader) -> bool:
        return header.base_offset > self.offset or header.count <= header.last_offset_delta

    def _check_epoch(self, source: int, header: BatchHeader) -> None:
        epoch = header.partition_leader_epoch
        epochs = self._log.epochs
        recorded = epochs.epoch_of(header.last_offset)
        is_own = source == self._partition.broker_id
        # In a compacted log's gap, the recorded epoch can also match the tail of a replica that has diverged.
        is_confirmed = recorded != NO_EPOCH and epoch == recorded and not self._log.settings.is_compacted
        if not (is_confirmed or is_own or self._sources.is_in_sync(source)):
            raise RejectedBatch("it is not in sync")

        if recorded == NO_EPOCH:
            if epoch > next(iter(epochs.epochs), self._partition.leader_epoch):
                raise RejectedBatch(f"the batch's leader epoch {epoch} is above that of later records")
            return
        expected = max(recorded, self._later_epoch)
        if epoch == expected:
            return
        next_recorded = next((each for each in epochs.epochs if each > recorded), recorded)
        if expected < epoch <= next_recorded and not is_own:
            raise LaterEpoch(epoch, expected)
        raise RejectedBatch(f"the batch has leader epoch {epoch} instead of {expected}")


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
