"""Consistent errors for an idempotent producer's in-flight batches after one of them was rejected.

Such a producer has several batches in flight, with consecutive sequence numbers. One may be rejected with a retriable
error, such as NOT_ENOUGH_REPLICAS, and the next may arrive after the cause is gone. That batch is out of order, and a
producer that gets OUT_OF_ORDER_SEQUENCE_NUMBER must assume the worst: librdkafka starts a new epoch and resends every
unacknowledged batch, including those that are already in the log. So later batches get the same error as the first one
until that one is retried. All clients retry in order and with the original sequence numbers.

Kafka returns OUT_OF_ORDER_SEQUENCE_NUMBER instead, or accepts the later batch if it does not know the producer yet.

A partition cannot record a rejection from before it existed. So while it has never held a record, it rejects a batch with
a sequence other than 0 once, which makes the producer resend from its earliest batch. If that is the same batch, none is
missing: the producer has written the earlier ones to a deleted topic with this name, or the log has lost them. Kafka 4.5
returns OUT_OF_ORDER_SEQUENCE_NUMBER every time (KAFKA-15591), which is fatal for such a librdkafka producer.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

from wire.errors import ErrorCode
from wire.records.batch import BatchHeader

SEQUENCE_MODULUS = 1 << 31  # Sequence numbers wrap around to 0.
MAX_IN_FLIGHT_MS = 30_000  # A producer has given up on a batch that is in flight for longer.
MAX_ENTRIES = 10_000


class RejectedBatch(NamedTuple):
    """The first rejected batch of a producer. `latest_sequence` is the highest base sequence among those that followed."""

    epoch: int
    sequence: int
    code: ErrorCode
    at_ms: int
    latest_sequence: int


def is_idempotent(batch: BatchHeader) -> bool:
    return batch.producer_id >= 0 and batch.base_sequence >= 0


class RejectedBatches:
    """The rejected batches of all partitions of a broker. Times are monotonic.

    Attributes:
        entries: By partition and producer ID, oldest first. Appends need no check while this is empty.
    """

    def __init__(self) -> None:
        self.entries: dict[tuple[Hashable, int], RejectedBatch] = {}

    def record(self, partition: Hashable, batch: BatchHeader, code: ErrorCode, now_ms: int) -> None:
        """Record that a batch was rejected with a retriable error."""
        if not is_idempotent(batch):
            return
        key = partition, batch.producer_id
        previous = self.entries.get(key)
        if (
            previous is not None
            and previous.epoch == batch.producer_epoch
            and _is_after(batch.base_sequence, previous.sequence)
            and now_ms - previous.at_ms <= MAX_IN_FLIGHT_MS
        ):
            if _is_after(batch.base_sequence, previous.latest_sequence):
                self.entries[key] = previous._replace(latest_sequence=batch.base_sequence)
            return
        self.entries.pop(key, None)
        self.entries[key] = RejectedBatch(
            batch.producer_epoch, batch.base_sequence, code, now_ms, batch.base_sequence
        )
        if len(self.entries) > MAX_ENTRIES:
            del self.entries[next(iter(self.entries))]

    def is_retry(self, partition: Hashable, batch: BatchHeader) -> bool:
        """Return whether this is the producer's earliest rejected batch."""
        entry = self.entries.get((partition, batch.producer_id))
        return entry is not None and (entry.epoch, entry.sequence) == (
            batch.producer_epoch,
            batch.base_sequence,
        )

    def error_for(
        self, partition: Hashable, batch: BatchHeader, last_sequence: int | None, now_ms: int
    ) -> ErrorCode | None:
        """Return the error of an earlier rejected batch that this batch has to get too, or None.

        `last_sequence` is the last sequence number in the log for this producer and epoch, if any.
        """
        while self.entries:
            oldest = next(iter(self.entries))
            if now_ms - self.entries[oldest].at_ms <= MAX_IN_FLIGHT_MS:
                break
            del self.entries[oldest]
        entry = self.entries.get((partition, batch.producer_id))
        if entry is None or entry.epoch != batch.producer_epoch:
            return None
        # Another leader may have accepted the first rejected batch, while a later one is still missing.
        for sequence in (entry.sequence, entry.latest_sequence):
            if last_sequence is None or _is_after(sequence, last_sequence):
                return entry.code if _is_after(batch.base_sequence, sequence) else None
        return None  # The rejected batches were retried, so this is a different gap.


def _is_after(sequence: int, other: int) -> bool:
    return 0 < (sequence - other) % SEQUENCE_MODULUS < SEQUENCE_MODULUS // 2
