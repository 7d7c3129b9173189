"""A producer that writes batches byte for byte, for `import`, `restore`, `copy` and the console.

librdkafka replaces a timestamp of 0 with the current time, and rejects header names that are not UTF-8.

    writer = RecordWriter(cluster, "orders", on_stored=check_offset)
    writer.write_chunk(0, chunk)    # small ones are merged, and one that is too large is split
    writer.write_batch(1, batch)    # sent as it is
    writer.flush()                  # Only now is everything stored. Any of the three can raise an earlier batch's error.

A broker flushes its disk before it acknowledges, so waiting for each batch would cost a flush each. The writer queues
BUFFER_BYTES, and sends them in *rounds*. In a round, each leader gets up to five requests without a wait in between, and
each request has the next batch of every partition. The last round stays in flight while the caller prepares more.

1. Batches have sequence numbers, so a broker stores a repeated one only once, and rejects those after a failed one. It
   remembers five batches per partition, which is the limit of a round.
2. A broker accepts any sequence number from a producer that it does not know. So a partition's first batch is sent alone.
3. If the user may not get a producer ID, every batch is sent alone, and is not repeated if it may have been stored.
4. If the writer gives up after an attempt with an unknown outcome, its error says so.
5. In a transaction, a batch with an invalid record is split until that record is found. The caller has to name it.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.batch_builder import BatchBuilder, OutgoingBatch
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, broker_error, require_success
from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.request_effects import Effect, with_uncertainty
from pykbroker.tools.client.retries import LEADER_ERRORS, RetryRule
from pykbroker.tools.client.topic_lookup import (
    Leaderless,
    current_leaders,
    leader_rule,
    leaders_of,
    require_topics,
)
from wire.errors import ErrorCode
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from wire.records.batch import (
    HEADER_SIZE,
    TRANSACTIONAL_BIT,
    Codec,
    advance_sequence,
    pack_header,
    read_header,
)
from wire.records.record import Record

REQUEST_TIMEOUT_MS = 20_000  # shorter than the connection's response timeout
ACKS_ALL = -1
BATCH_BYTES = 512 * 1024
BUFFER_BYTES = 8 * 1024 * 1024
MAX_IN_FLIGHT = 5
TOO_LARGE = ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE
INVALID = (
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TIMESTAMP,
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.POLICY_VIOLATION,
)
TRANSACTIONAL_VERSIONS = 3, 11  # Later ones belong to the protocol of KIP-890.
MAY_BE_STORED = "what was sent last may have been stored"

OnStored = Callable[[int, int, int], None]
"""Receives the partition, the base offset and the number of offsets of each acknowledged batch, in order."""


class Producer(NamedTuple):
    id: int
    epoch: int


class Transaction(NamedTuple):
    """An open transaction, which has all partitions that the writer uses (transactional_producer.py)."""

    id: str
    producer: Producer


class RejectedRecord(CommandError):
    """In a transaction, the broker has rejected the first record of this partition that is not acknowledged."""

    def __init__(self, partition: int, cause: CommandError) -> None:
        super().__init__(str(cause))
        self.partition = partition


@dataclass
class PartitionQueue:
    """The unacknowledged batches of a partition. `sequence` is that of the first."""

    builder: BatchBuilder
    batches: deque[OutgoingBatch] = field(default_factory=deque)
    sequence: int = 0
    is_known_to_broker: bool = False


class Flight(NamedTuple):
    """The requests of a round to one leader. `counts` has the number of batches of each partition."""

    counts: Mapping[TopicPartition, int]
    responses: Iterator[ProduceResponse]


class RecordWriter:
    """Writes batches to one topic, in the order of the calls within each partition.

    Args:
        codec: For the batches that the writer builds.
        tags: The tagged fields of each Produce request.
        max_batch_bytes: The size up to which records and small batches are merged, if not BATCH_BYTES.
        transaction: The transaction of all batches. No other writer may use its epoch for this topic.

    Attributes:
        written: The number of acknowledged records.
        has_replaced_timestamps: The broker has replaced timestamps with its LogAppendTime.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        codec: int = Codec.NONE,
        on_stored: OnStored | None = None,
        tags: dict[int, bytes] | None = None,
        max_batch_bytes: int | None = None,
        transaction: Transaction | None = None,
    ) -> None:
        self.written = 0
        self.has_replaced_timestamps = False
        self.on_stored = on_stored
        self._cluster = cluster
        self._topic = topic
        self._tags = tags
        self._leaders = leaders_of(require_topics(cluster, [topic]))
        self._queues = {
            tp: PartitionQueue(BatchBuilder(Codec(codec), max_batch_bytes or BATCH_BYTES))
            for tp in self._leaders
        }
        self._buffered_bytes = 0
        self._flights: list[Flight] = []
        self._transaction = transaction
        self._producer = None if transaction is None else transaction.producer
        self._has_requested_producer = transaction is not None

    @property
    def partitions(self) -> int:
        return len(self._queues)

    @property
    def is_waiting(self) -> bool:
        """Whether batches have been sent that are not acknowledged, and so are missing from `written`."""
        return any(batch.attempts for queue in self._queues.values() for batch in queue.batches)

    def request_id(self) -> Producer | None:
        """Return the producer of all batches, or None if this user gets none."""
        if not self._has_requested_producer:
            self._producer = request_producer(self._cluster)
            self._has_requested_producer = True
        return self._producer

    def continue_as(self, producer: Producer, counts: Mapping[int, int]) -> None:
        """Before the first write: continue an earlier writer, which has written this many records to each partition."""
        self._producer = producer
        self._has_requested_producer = True
        for partition, count in counts.items():
            self._queue(partition).sequence = advance_sequence(0, count)

    def write_chunk(self, partition: int, chunk: RecordChunk) -> None:
        """Queue a chunk, as its stored batch unless that is small or too large."""
        queue = self._queue(partition)
        self._buffered_bytes += queue.builder.add(chunk, queue.batches)
        self._send_if_full()

    def write_batch(self, partition: int, batch: bytes) -> None:
        """Queue a batch that is neither merged nor split. It may have unused offsets, or be a control batch."""
        queue = self._queue(partition)
        queue.builder.finish(queue.batches)
        queue.batches.append(OutgoingBatch(batch, may_split=False))
        self._buffered_bytes += len(batch)
        self._send_if_full()

    def write_records(self, partition: int, records: Sequence[Record]) -> None:
        """Write records, and flush."""
        self.write_chunk(partition, RecordChunk(partition, -1, len(records), records))
        self.flush()

    def flush(self) -> None:
        """Wait until all batches are acknowledged."""
        self._send_buffered()
        while self._flights:
            self._finish_round()
            self._start_round(self._queued_partitions())

    def _queue(self, partition: int) -> PartitionQueue:
        if (self._topic, partition) not in self._queues:
            numbers = [number for _, number in self._queues]
            raise CommandError(f"topic {self._topic} has no partition {partition}; it has {numbers}")
        return self._queues[self._topic, partition]

    def _queued_partitions(self) -> list[TopicPartition]:
        return [tp for tp, queue in self._queues.items() if queue.batches]

    def _send_if_full(self) -> None:
        if self._buffered_bytes >= BUFFER_BYTES:
            self._send_buffered()

    def _send_buffered(self) -> None:
        """Send rounds until every batch is acknowledged or in flight."""
        self._buffered_bytes = 0
        for queue in self._queues.values():
            queue.builder.finish(queue.batches)
        while True:
            self._finish_round()
            self._start_round(self._queued_partitions())
            sent_count = sum(count for flight in self._flights for count in flight.counts.values())
            if sent_count == sum(len(queue.batches) for queue in self._queues.values()):
                return

    def _start_round(self, partitions: Sequence[TopicPartition]) -> None:
        if partitions:
            self.request_id()

        by_leader: dict[int, dict[TopicPartition, list[bytes]]] = defaultdict(dict)
        for tp in partitions:
            by_leader[self._leaders[tp]][tp] = self._next_batches(self._queues[tp])
        for leader, batches in by_leader.items():
            counts = {tp: len(each) for tp, each in batches.items()}
            responses: Iterator[ProduceResponse] = iter(())
            if leader >= 0:
                requests = [self._request(batches, index) for index in range(max(counts.values()))]
                versions = None if self._transaction is None else TRANSACTIONAL_VERSIONS
                responses = self._cluster.send_pipelined(requests, leader, versions)
                for tp, count in counts.items():
                    for batch in islice(self._queues[tp].batches, count):
                        batch.attempts += 1
            self._flights.append(Flight(counts, responses))

    def _next_batches(self, queue: PartitionQueue) -> list[bytes]:
        """Return a partition's batches for one round, with their sequence numbers."""
        first = queue.batches[0]
        if self._producer is None or first.header.is_control:
            return [first.data]
        stamped = []
        sequence = queue.sequence
        for batch in islice(queue.batches, MAX_IN_FLIGHT if queue.is_known_to_broker else 1):
            if batch.header.is_control:  # It has no sequence number that would keep it in order.
                break
            stamped.append(with_sequence(batch.data, self._producer, sequence, self._transaction is not None))
            sequence = advance_sequence(sequence, batch.offset_count)
        return stamped

    def _request(self, batches: Mapping[TopicPartition, Sequence[bytes]], index: int) -> ProduceRequest:
        rows = [
            PartitionProduceData(index=number, records=each[index])
            for (_, number), each in batches.items()
            if index < len(each)
        ]
        return ProduceRequest(
            transactional_id=None if self._transaction is None else self._transaction.id,
            acks=ACKS_ALL,
            timeout_ms=REQUEST_TIMEOUT_MS,
            topic_data=[TopicProduceData(name=self._topic, partition_data=rows)],
            unknown_tags=self._tags,
        )

    def _finish_round(self) -> None:
        """Wait for the round in flight, and repeat it for the partitions that have a transient failure."""

        def attempt(partitions: list[TopicPartition], is_retry: bool) -> dict[TopicPartition, Any]:
            if is_retry:
                self._leaders |= current_leaders(self._cluster, partitions)
                self._start_round(partitions)
            results: dict[TopicPartition, Any] = {}
            while self._flights:
                results |= self._receive(self._flights.pop())
            return results

        retrier = self._cluster.retrier
        partitions = [tp for flight in self._flights for tp in flight.counts]
        with retrier.using(retrier.policy.for_transfer()):
            outcome = retrier.run(partitions, attempt, self._retry_rule())

        for tp, row in outcome.results.items():
            is_searched = self._transaction is not None and row.error_code in (*TOO_LARGE, *INVALID)
            if (is_searched or row.error_code in TOO_LARGE) and self._split_first(self._queues[tp]):
                continue
            if row.error_code:
                error = broker_error(row.error_code, row.error_message, f"{tp[0]}-{tp[1]}", "WRITE")
                if is_searched:
                    raise RejectedRecord(tp[1], error)
                is_uncertain = not outcome.uncertain.isdisjoint(outcome.results)
                raise with_uncertainty(error, MAY_BE_STORED) if is_uncertain else error

    def _retry_rule(self) -> RetryRule:
        if (
            self._transaction is not None
        ):  # It is aborted after an error, so no attempt has an uncertain effect.
            return leader_rule()
        effect = Effect.NOT_IDEMPOTENT if self._producer is None else Effect.IDEMPOTENT
        return leader_rule(effect)._replace(uncertainty=MAY_BE_STORED)

    def _receive(self, flight: Flight) -> dict[TopicPartition, Any]:
        """Acknowledge the batches of each partition up to its first failure, and return those failures."""
        failures: dict[TopicPartition, Any] = {}
        remaining = dict(flight.counts)
        unanswered: Leaderless | BrokerUnavailable = Leaderless()
        try:
            for response in flight.responses:
                for row in response.responses[0].partition_responses:
                    tp = self._topic, row.index
                    if tp in failures:
                        continue
                    if row.error_code:
                        failures[tp] = row
                    else:
                        remaining[tp] -= 1
                        self._acknowledge(tp, row.base_offset, row.log_append_time_ms)
        except BrokerUnavailable as error:
            unanswered = error
        return {tp: failures.get(tp, unanswered) for tp, count in remaining.items() if count}

    def _acknowledge(self, tp: TopicPartition, base_offset: int, append_time_ms: int) -> None:
        queue = self._queues[tp]
        batch = queue.batches.popleft()
        if not batch.header.is_control:
            self.written += batch.header.count
            queue.sequence = advance_sequence(queue.sequence, batch.offset_count)
            queue.is_known_to_broker = True
        # For a duplicate batch, a broker returns a timestamp whatever the timestamp type.
        self.has_replaced_timestamps |= append_time_ms >= 0 and batch.attempts == 1
        if self.on_stored is not None:
            self.on_stored(tp[1], base_offset, batch.offset_count)

    def _split_first(self, queue: PartitionQueue) -> bool:
        """Replace the first batch with its halves, if it has any. The sequence numbers of later batches stay the same."""
        halves = queue.builder.split(queue.batches[0])
        if halves:
            queue.batches.popleft()
            queue.batches.extendleft(reversed(halves))
        return bool(halves)


def request_producer(cluster: Cluster) -> Producer | None:
    """Return a new producer ID, or None if the cluster does not give this user one."""
    response = cluster.send(InitProducerIdRequest(transactional_id=None))
    if response.error_code in LEADER_ERRORS:  # It has lasted until the deadline, and is no refusal.
        require_success(response, "cannot get a producer ID")
    return None if response.error_code else Producer(response.producer_id, response.producer_epoch)


def with_sequence(batch: bytes, producer: Producer, sequence: int, is_transactional: bool = False) -> bytes:
    header = read_header(batch)
    header = header._replace(
        attributes=header.attributes | TRANSACTIONAL_BIT if is_transactional else header.attributes,
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        base_sequence=sequence,
    )
    records = memoryview(batch)[HEADER_SIZE:]
    return pack_header(header, [records]) + records
