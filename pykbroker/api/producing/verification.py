"""Verify transactional batches with the transaction coordinator before they are appended (KIP-890).

A delayed batch could arrive after its transaction has ended, and open a transaction that is never closed. So before the
first batch of a transaction in a partition, the coordinator must confirm that the partition is part of the transaction. Up
to Produce v11 the producer has added the partition itself; from v12 on it is added here. A partition in which the
producer's transaction is already open needs no verification.

A batch is rejected if the transactional ID belongs to another producer ID, if the epoch is fenced, if the partition
was not added, or while the coordinator is completing the previous transaction. api/error_codes.py maps the errors
to the request version.

This module only decides; appender.py appends. Kafka's counterpart is ReplicaManager.handleProduceAppend.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_error
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import header_of
from pykbroker.server.coordinators.transaction_verification import PendingVerification
from wire.errors import ErrorCode
from wire.records.batch import BatchHeader

if TYPE_CHECKING:
    from wire.messages.produce import ProduceRequest

FIRST_VERSION_THAT_ADDS_PARTITIONS = 12
TRANSACTION_VERSION_2 = 2
ENDED_MESSAGE = "the transaction ended while the request was being processed"

# The default texts of these errors do not say that they are about the transaction coordinator.
COORDINATOR_MESSAGES = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: "the transaction coordinator is still loading its state; retry",
    ErrorCode.COORDINATOR_NOT_AVAILABLE: "the transaction coordinator is not available; retry",
    ErrorCode.NOT_COORDINATOR: "the transaction coordinator has moved to another broker; retry",
    ErrorCode.TRANSACTION_ABORTABLE: "the partition was not added to the transaction",
}

RequestedPartition = tuple[bytes, str, int]  # topic ID, topic name and partition index, as in the request


class TransactionalBatch(NamedTuple):
    requested: RequestedPartition
    partition: TopicPartition
    producer: Producer
    base_sequence: int


class Verification:
    """The result of verifying the transactional batches of one request.

    Attributes:
        headers: The header of every batch in the request, in order, so that none is parsed twice.
        errors: The batches that must not be appended.
        unverified: The partitions in which the producer has no open transaction yet.
    """

    def __init__(self, image: ClusterImage, request: ProduceRequest) -> None:
        """Find the transactional batches. This only reads immutable data, so it may run in a worker thread."""
        self.headers: list[BatchHeader | None] = []
        self.batches: list[TransactionalBatch] = []
        self.producers: set[Producer] = set()
        self.errors: dict[RequestedPartition, ApiError] = {}
        self.unverified: dict[RequestedPartition, TopicPartition] = {}
        for topic in request.topic_data:
            name = topic.name or image.topic_names.get(topic.topic_id, "")
            for data in topic.partition_data:
                header = header_of(data.records)
                self.headers.append(header)
                if header is not None and header.is_transactional:
                    requested = topic.topic_id, topic.name, data.index
                    producer = Producer(header.producer_id, header.producer_epoch)
                    self.producers.add(producer)
                    self.batches.append(
                        TransactionalBatch(requested, (name, data.index), producer, header.base_sequence)
                    )

    def reject_all(self, error: ApiError) -> None:
        self.errors.update((batch.requested, error) for batch in self.batches)


class TransactionGuard:
    """Watches for transaction markers and leader changes while an append is suspended, until it is closed.

    `verification` is None for a request without a transactional ID.
    """

    def __init__(self, ctx: Context, verification: Verification | None) -> None:
        self._ctx = ctx
        self._verification = verification
        self._stack = ExitStack()
        self._watches = []
        # With several producers, all batches are already rejected.
        if verification is not None and len(verification.producers) == 1:
            partitions = [batch.partition for batch in verification.batches]
            for producer in verification.producers:
                watch = ctx.broker.transactions.watch(producer.id, partitions)
                self._watches.append(self._stack.enter_context(watch))

    def recheck(self) -> ApiError | None:
        """If the verification no longer holds, reject the remaining transactional batches and return the retriable error."""
        if self._verification is None or all(watch.is_valid for watch in self._watches):
            return None
        error = produce_error(self._ctx, ErrorCode.CONCURRENT_TRANSACTIONS, ENDED_MESSAGE)
        self._verification.reject_all(error)
        return error

    def close(self) -> None:
        self._stack.close()


@eager
async def verify(ctx: Context, request: ProduceRequest) -> Verification:
    """Verify a request that has a transactional ID, asking the coordinator what the producer state cannot decide.

    The result holds only until the next checkpoint, so the caller must append at once or use a `TransactionGuard`.
    """
    verification = await ctx.maybe_offload(Verification, ctx.broker.metadata.image, request)
    if len(verification.producers) > 1:
        message = "a transactional request must not contain batches of several producer IDs or epochs"
        verification.reject_all(ApiError(ErrorCode.INVALID_PRODUCER_ID_MAPPING, message))
        return verification

    check_producer_state(ctx, verification)
    if not verification.unverified:
        return verification

    (producer,) = verification.producers
    partitions = tuple(verification.unverified.values())
    transactional_id = request.transactional_id
    assert transactional_id is not None
    command: AddPartitions | VerifyPartitions
    if ctx.version >= FIRST_VERSION_THAT_ADDS_PARTITIONS:
        command = AddPartitions(transactional_id, producer, frozenset(partitions), TRANSACTION_VERSION_2)
    elif ctx.broker.config.boolean("transaction.partition.verification.enable"):
        command = VerifyPartitions(transactional_id, producer, partitions)
    else:
        return verification

    result = ctx.broker.transactions.verify(command)
    if isinstance(result, PendingVerification):
        result = await ctx.run_in_task(result.wait)
        reject_if_no_longer_open(ctx, verification)
    return apply_result(ctx, verification, result)


def check_producer_state(ctx: Context, verification: Verification) -> None:
    """Reject the batches that a partition's producer state rules out, and find those that need the coordinator."""
    for requested, (name, index), producer, base_sequence in verification.batches:
        try:
            partition = ctx.broker.replicas.partition(name, index)
            partition.check_leader()  # A follower's producer state may be outdated.
            producers = partition.log.producers
            producers.check_epoch(producer.id, producer.epoch)
        except ApiError as error:
            # The partition does not join the transaction, so the batch must fail even if the error is gone by the append.
            verification.errors[requested] = error
            continue
        entry = producers.entries.get(producer.id)
        if entry is not None and entry.txn_first_offset >= 0 and entry.epoch == producer.epoch:
            continue  # the transaction is open in this partition
        verification.unverified[requested] = name, index
        if ctx.version >= FIRST_VERSION_THAT_ADDS_PARTITIONS and base_sequence != 0 and entry is None:
            verification.errors[requested] = ApiError(
                ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
                f"the first batch of a producer epoch must have sequence number 0, not {base_sequence}",
            )


def reject_if_no_longer_open(ctx: Context, verification: Verification) -> None:
    """Reject the batches that needed no verification, if their transaction has ended during the wait for the others."""
    for requested, (name, index), producer, _ in verification.batches:
        if requested in verification.unverified or requested in verification.errors:
            continue
        try:
            entry = ctx.broker.replicas.partition(name, index).log.producers.entries.get(producer.id)
        except ApiError as error:
            verification.errors[requested] = error
            continue
        # The append itself rejects a fenced epoch.
        if entry is None or (entry.epoch == producer.epoch and entry.txn_first_offset < 0):
            verification.errors[requested] = produce_error(
                ctx, ErrorCode.CONCURRENT_TRANSACTIONS, ENDED_MESSAGE
            )


def apply_result(
    ctx: Context, verification: Verification, result: ErrorCode | Sequence[ErrorCode]
) -> Verification:
    """Record the coordinator's result, which is one error code for all unverified partitions or one for each."""
    codes = [result] * len(verification.unverified) if isinstance(result, ErrorCode) else result
    for requested, code in zip(verification.unverified, codes, strict=True):
        if code is not ErrorCode.NONE:
            verification.errors[requested] = produce_error(ctx, code, COORDINATOR_MESSAGES.get(code))
    return verification


def produce_error(ctx: Context, code: ErrorCode, message: str | None) -> ApiError:
    """Return the error in the form that clients of this Produce version understand."""
    return client_error("Produce", ctx.version, ApiError(code, message))
