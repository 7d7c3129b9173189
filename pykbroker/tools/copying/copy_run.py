"""Writes the steps of a round in short transactions. The package's docstring has the invariants."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.read_ends import require_stable
from pykbroker.tools.client.read_ranges import Range
from pykbroker.tools.client.record_writer import RecordWriter, RejectedRecord, Transaction
from pykbroker.tools.client.transactional_producer import FENCING_ERRORS, TransactionalProducer
from pykbroker.tools.copying.expiry import ExpiryCheck
from pykbroker.tools.copying.job import Job, Ranges, RoundKind
from pykbroker.tools.copying.source_steps import SourceSteps, Step

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

# Steps are gathered for a transaction until one of these is reached.
GATHER_MS = 1000
GATHER_BYTES = 16 * 1024 * 1024
TRANSACTIONS_PER_SECOND = 4  # with a rate
MAX_FAILURES_IN_A_ROW = 3
TAKEOVER_S = 2.0  # A new run stores its ID within this time. Otherwise that run is the one to stop.


class RejectedCopy(Exception):
    """A broker has rejected the copy of the record at this offset of the source."""

    def __init__(self, source: TopicPartition, offset: int, reason: str) -> None:
        self.source = source
        self.offset = offset
        self.reason = reason


class CopyRun:
    """One run of a job.

    Args:
        rate: The largest number of records per second, or None.
        on_progress: Is called now and then with the fraction of the round's offsets that are done.

    Attributes:
        copied: The committed copies of each target topic.
        kind: That of the round with which this run began.
    """

    def __init__(
        self,
        cluster: Cluster,
        job: Job,
        steps: SourceSteps,
        expiry: ExpiryCheck | None,
        rate: int | None,
        on_progress: Callable[[float], object],
    ) -> None:
        self.copied: Counter[str] = Counter()
        self.kind = RoundKind.FIRST
        self._cluster = cluster
        self._job = job
        self._steps = steps
        self._expiry = expiry
        self._rate = rate
        self._on_progress = on_progress
        self._clock = SystemClock()
        self._next_write_ms = 0.0
        self._remaining: dict[TopicPartition, Range] = {}
        self._offset_count = 0
        self._uncommitted: Counter[str] = (
            Counter()
        )  # the copies of the last transaction, until its outcome is known
        self._failures_in_a_row = 0
        if rate is not None:
            steps.max_records = max(rate // TRANSACTIONS_PER_SECOND, 1)

    def run(self, topics: Sequence[MetadataResponseTopic]) -> None:
        """Finish a round. Raise CommandError at an obstacle, after the records before it are committed."""
        self._job.load()  # A command with other options must not fence a running copy.
        producer = TransactionalProducer(self._cluster, self._job.group)
        ranges, self.kind = self._job.plan_round(topics, owns_job=True)
        self._remaining = dict(ranges)
        self._offset_count = _count_offsets(ranges)
        while True:
            try:
                self._copy_remaining(producer)
                return
            except RejectedCopy as rejected:
                # The next attempt stops before that record.
                self._steps.rejected[rejected.source, rejected.offset] = rejected.reason
            except CommandError as error:
                if error.code not in FENCING_ERRORS:
                    raise
                self._require_ownership(error)
            producer = TransactionalProducer(self._cluster, self._job.group)
            self._reload_position()

    def _require_ownership(self, fencing: CommandError) -> None:
        """Raise CommandError unless this run may take the ID back.

        A coordinator also fences a producer after a timeout, and if a failover has lost the response to InitProducerId.
        """
        system.time.sleep(TAKEOVER_S)
        self._job.load()
        if not self._job.is_latest_run:
            raise CommandError(f"another run of job {self._job.name} has taken over") from None
        self._failures_in_a_row += 1
        if self._failures_in_a_row >= MAX_FAILURES_IN_A_ROW:
            raise CommandError(f"{fencing}; its transactions keep timing out, and --rate makes them smaller")

    def _reload_position(self) -> None:
        """Continue at the stored position, which shows whether the last transaction was committed."""
        stored = self._job.load(owns_job=True)
        if any(stored.get(tp, old) != old for tp, old in self._remaining.items()):
            self.copied += self._uncommitted
        self._remaining = {tp: stored.get(tp, old) for tp, old in self._remaining.items()}

    def _copy_remaining(self, producer: TransactionalProducer) -> None:
        ranges = dict(self._remaining)
        self._commit(producer, [Step(tp, begin) for tp, (begin, _) in ranges.items()])
        require_stable(self._cluster, {tp: end for tp, (begin, end) in ranges.items() if begin < end})

        gathered: list[Step] = []
        record_count = 0
        byte_count = 0
        due_ms = self._clock.monotonic_ms() + GATHER_MS
        for step in self._steps.read(ranges):
            if self._expiry is not None:
                self._expiry.check(step)
            gathered.append(step)
            if step.obstacle is not None:
                self._commit(producer, gathered)
                raise CommandError(str(step.obstacle))

            record_count += sum(chunk.count for _, chunk in step.pieces)
            byte_count += sum(chunk.size for _, chunk in step.pieces)
            has_enough_records = (
                self._steps.max_records is not None and record_count >= self._steps.max_records
            )
            if has_enough_records or byte_count >= GATHER_BYTES or self._clock.monotonic_ms() >= due_ms:
                self._commit(producer, gathered)
                gathered = []
                record_count = 0
                byte_count = 0
                due_ms = self._clock.monotonic_ms() + GATHER_MS
        self._commit(producer, gathered)

    def _commit(self, producer: TransactionalProducer, steps: Sequence[Step]) -> None:
        if not steps:
            return
        counts: Counter[str] = Counter()
        for step in steps:
            for (topic, _), chunk in step.pieces:
                counts[topic] += chunk.count
        self._wait_for_rate(counts.total())
        self._uncommitted = counts

        reached = {step.source: self._remaining[step.source]._replace(begin=step.position) for step in steps}
        with producer.transaction({target for step in steps for target, _ in step.pieces}) as transaction:
            for topic in counts:
                self._write(transaction, topic, steps)
            producer.commit_offsets(
                self._job.group, {tp: self._job.stored_offset(*each) for tp, each in reached.items()}
            )
        self._remaining |= reached
        self.copied += counts
        self._uncommitted = Counter()
        if counts:
            self._failures_in_a_row = 0
        self._on_progress(1 - _count_offsets(self._remaining) / max(self._offset_count, 1))

    def _wait_for_rate(self, record_count: int) -> None:
        if self._rate is not None and record_count:
            now_ms = self._clock.monotonic_ms()
            system.time.sleep(max(self._next_write_ms - now_ms, 0) / 1000)
            self._next_write_ms = max(self._next_write_ms, now_ms) + 1000 * record_count / self._rate

    def _write(self, transaction: Transaction, topic: str, steps: Sequence[Step]) -> None:
        stored_counts: Counter[int] = Counter()

        def on_stored(partition: int, _base_offset: int, count: int) -> None:
            stored_counts[partition] += count

        codec = max(step.codec for step in steps)
        writer = RecordWriter(self._cluster, topic, codec, on_stored, transaction=transaction)
        try:
            for step in steps:
                for (name, partition), chunk in step.pieces:
                    if name == topic:
                        writer.write_chunk(partition, chunk)
            writer.flush()
        except RejectedRecord as error:
            source, offset = _find_record(steps, (topic, error.partition), stored_counts[error.partition])
            raise RejectedCopy(source, offset, str(error)) from None


def _count_offsets(ranges: Ranges) -> int:
    return sum(end - begin for begin, end in ranges.values())


def _find_record(steps: Sequence[Step], target: TopicPartition, index: int) -> tuple[TopicPartition, int]:
    """Return the source partition and the offset of the copy with this index among those for a target partition."""
    chunks = [(step.source, chunk) for step in steps for each, chunk in step.pieces if each == target]
    for source, chunk in chunks:
        if index < chunk.count:
            return source, chunk.offset + index if chunk.records is None else chunk.records[index].offset
        index -= chunk.count
    raise AssertionError("the broker has acknowledged all records")
