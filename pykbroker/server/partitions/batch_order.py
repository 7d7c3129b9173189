"""Keep an idempotent producer's later batch from being stored while an earlier one is being retried.

core/replication/rejected_batches.py has the rules and their reasons. These functions apply them to a leader's log.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.core.replication.rejected_batches import is_idempotent
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.records.batch import BatchHeader

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition


def record_rejected_batch(partition: Partition, batch: BatchHeader | None, error: ApiError | OSError) -> None:
    """Record that a client's batch was rejected, so that the producer's later in-flight batches get the same error."""
    code = error.code if isinstance(error, ApiError) else ErrorCode.KAFKA_STORAGE_ERROR
    if code.retriable and batch is not None:
        key = (partition.topic_id, partition.index)
        partition.options.rejected_batches.record(key, batch, code, partition.clock.monotonic_ms())


def check_rejected_batches(
    partition: Partition, batch: BatchHeader | None, only_unknown: bool = False
) -> None:
    """If an earlier batch of this producer was rejected and not retried yet, raise the same error.

    Before the append, only unknown producers need the check, because the log accepts any sequence number from them.
    """
    if batch is None or not is_idempotent(batch):
        return
    producer = partition.log.producers.entries.get(batch.producer_id)
    if producer is not None and only_unknown:
        return

    last_sequence = None
    if producer is not None and producer.epoch == batch.producer_epoch and producer.batches:
        last_sequence = producer.batches[-1].last_sequence
    key = (partition.topic_id, partition.index)
    now_ms = partition.clock.monotonic_ms()
    code = partition.options.rejected_batches.error_for(key, batch, last_sequence, now_ms)
    if code is not None:
        raise ApiError(code, "an earlier batch of this producer was rejected and must be retried first")


def check_first_batch(partition: Partition, batch: BatchHeader | None) -> None:
    """Reject a batch that may have overtaken the producer's first one, until `record_rejected_batch` has recorded it."""
    if batch is None or not is_idempotent(batch) or not batch.base_sequence:
        return
    if not partition.options.rejected_batches.is_retry((partition.topic_id, partition.index), batch):
        raise ApiError(
            ErrorCode.NOT_ENOUGH_REPLICAS,  # Kafka also uses this code to make any producer retry.
            f"{partition} is new, but the batch has sequence {batch.base_sequence}; retry, beginning with any earlier batch",
        )


def is_stored_already(partition: Partition, batch: BatchHeader | None) -> bool:
    """Return whether a batch is the retry of a stored one. Rejecting it would report a stored record as failed."""
    if batch is None or not is_idempotent(batch):
        return False
    try:
        return partition.log.producers.check(batch) is not None
    except ApiError:
        return False
