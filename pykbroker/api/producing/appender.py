"""Check and append one batch of a Produce request at a time, and collect the results."""

from __future__ import annotations

from time import thread_time
from typing import NamedTuple

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import PARTITION_ERRORS, error_code_of
from pykbroker.api.producing.checks import ACKS_ALL, VALID_ACKS, check_batch
from pykbroker.api.producing.errors import FIRST_VERSION_WITH_TOPIC_IDS, error_row, log_start_for_error
from pykbroker.api.producing.holding import is_held
from pykbroker.api.producing.verification import Verification
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import (
    CLIENT,
    SMALL_BATCH_BYTES,
    SPECIAL_ATTRIBUTES,
    SlowValidation,
    ValidatedBatch,
    validate_batch,
)
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.batch_order import check_rejected_batches, record_rejected_batch
from pykbroker.server.partitions.directory_space import SAMPLE_BYTES
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from wire.messages.produce import (
    PartitionProduceResponse,
    ProduceRequest,
    TopicProduceData,
    TopicProduceResponse,
)
from wire.records.batch import BatchHeader

# The generated classes take positional arguments, which is faster.
# These are index, error_code, base_offset, log_append_time_ms and log_start_offset.
new_partition_response = PartitionProduceResponse.cls
new_topic_response = TopicProduceResponse.cls  # name, topic_id, partition_responses


class PendingAck(NamedTuple):
    """A batch that is appended but cannot be acknowledged yet."""

    partition: Partition
    end_offset: int  # the offset after its last record
    truncations: int  # the log's truncation count at the time of the append
    row: PartitionProduceResponse


class SlowBatch(NamedTuple):
    """A batch that a worker thread must validate before `Appender.write`."""

    partition: Partition
    records: bytes | memoryview


class HeldBatch(NamedTuple):
    """A batch that must wait for a change of its partition's leader, and then be passed to `Appender.append` again."""

    partition: Partition


class Appender:
    """Append the batches of one Produce request and collect the results."""

    __slots__ = (
        "backlogged",
        "ctx",
        "failures",
        "pending",
        "record_bytes",
        "request",
        "topics",
        "verification",
    )

    origin = CLIENT  # for the validation

    def __init__(
        self, ctx: Context, request: ProduceRequest, verification: Verification | None = None
    ) -> None:
        self.ctx = ctx
        self.request = request
        self.verification = verification
        self.topics: list[TopicProduceResponse] = []
        self.pending: list[PendingAck] = []
        self.backlogged: list[tuple[Partition, int]] = []  # with the end offsets; see backpressure.py
        self.failures: list[tuple[str, PartitionProduceResponse]] = []  # with the topic name from the request
        self.record_bytes = 0  # removed from the request by `append_batches`

    def add_topic(self, topic: TopicProduceData, rows: list[PartitionProduceResponse]) -> None:
        self.topics.append(new_topic_response(topic.name, topic.topic_id, rows))

    def append(
        self, topic: TopicProduceData, index: int, records: bytes | memoryview, header: BatchHeader | None
    ) -> PartitionProduceResponse | SlowBatch | HeldBatch:
        """Check and append one batch, and return its row. After any other result, nothing has happened yet."""
        ctx = self.ctx
        acks = self.request.acks
        try:
            if ctx.version < FIRST_VERSION_WITH_TOPIC_IDS:
                partition = ctx.broker.replicas.partition(topic.name, index)
            else:
                partition = ctx.broker.replicas.partition_by_id(topic.topic_id, index)
        except PARTITION_ERRORS as error:
            self.record_rejection_during_recovery(topic, index, header)
            return self.reject(topic, index, error)
        if partition.yielding.leader_epoch != NO_EPOCH and self.must_hold(partition):
            return HeldBatch(partition)
        try:
            # A small, plain batch for an ordinary topic passes `check_batch`, and is quick to validate.
            needs_checks = (
                header is None
                or header.attributes & SPECIAL_ATTRIBUTES
                or len(records) > SMALL_BATCH_BYTES
                or acks not in VALID_ACKS
                or partition.is_internal
            )
            if needs_checks:
                check_batch(ctx, self.request, partition, records, header)
        except PARTITION_ERRORS as error:
            return self.reject(topic, index, error)
        if self.verification is not None and self.verification.errors:
            rejection = self.verification.errors.get((topic.topic_id, topic.name, index))
            if rejection is not None:
                return self.reject_unverified(topic, partition, records, header, rejection)
        if not needs_checks:
            return self.write(topic, partition, records, header, None)
        now_ms = ctx.broker.clock.now_ms()
        try:
            checked = validate_batch(
                records,
                header,
                partition.log.rules,
                self.origin,
                now_ms,
                is_inline=True,
                cpu_clock=thread_time,
            )
        except SlowValidation:
            return self._defer(topic, partition, records, header)
        except ApiError:
            # The append finds the defect again. It reports the partition's own errors first, and counts the failure.
            checked = None
        return self.write(topic, partition, records, header, checked)

    def must_hold(self, partition: Partition) -> bool:
        """A producer with `acks=0` retries nothing, so its batch has a better chance in this leader's log."""
        return self.request.acks != 0 and is_held(partition)

    def _defer(
        self,
        topic: TopicProduceData,
        partition: Partition,
        records: bytes | memoryview,
        header: BatchHeader | None,
    ) -> PartitionProduceResponse | SlowBatch:
        """Leave a batch to a worker thread, unless the partition would reject it after the expensive validation."""
        try:
            partition.check_leader()
            if self.request.acks == ACKS_ALL:
                partition.check_min_insync_replicas()
            partition.check_space(header)
        except PARTITION_ERRORS as error:
            return self.reject_batch(topic, partition, records, header, error)
        return SlowBatch(partition, records)

    def record_rejection_during_recovery(
        self, topic: TopicProduceData, index: int, header: BatchHeader | None
    ) -> None:
        """If the log is being recovered, keep the producer's next batch from overtaking this one afterwards."""
        broker = self.ctx.broker
        image = broker.metadata.image
        known = image.topics.get(topic.name or image.topic_names.get(topic.topic_id, ""))
        if (
            header is not None
            and known is not None
            and broker.replicas.logs.is_recovering((known.name, index))
        ):
            broker.replicas.options.rejected_batches.record(
                (known.topic_id, index), header, ErrorCode.KAFKA_STORAGE_ERROR, broker.clock.monotonic_ms()
            )

    def write(
        self,
        topic: TopicProduceData,
        partition: Partition,
        records: bytes | memoryview,
        header: BatchHeader | None,
        checked: ValidatedBatch | None,
    ) -> PartitionProduceResponse:
        acks = self.request.acks
        try:
            appended = partition.append_as_leader(records, CLIENT, acks, checked, header)
        except PARTITION_ERRORS as error:
            return self.reject_batch(topic, partition, records, header, error)
        if len(partition.isr) == 1:  # See api/metadata/stranded_clients.py.
            self.ctx.client.is_served_alone = True
        base_offset, last_offset, append_time_ms, log_start_offset, _, size = appended
        row = new_partition_response(partition.index, 0, base_offset, append_time_ms, log_start_offset)
        end_offset = last_offset + 1
        is_uncommitted = partition.high_watermark < end_offset
        if is_uncommitted and acks and (acks == ACKS_ALL or not partition.may_acknowledge(end_offset)):
            self.pending.append(PendingAck(partition, end_offset, partition.log.truncations, row))
            if header is None or header.producer_id < 0:
                partition.yielding.record_awaited(end_offset)

        space = partition.space
        space.unsampled_bytes += size
        if space.unsampled_bytes >= SAMPLE_BYTES:
            space.take_sample(partition.topic, self.ctx.describe_client())

        backlog = partition.backlog.directory
        if backlog.byte_count > backlog.bound_bytes and partition.needs_flush:
            client = self.ctx.client
            client.backlog_allowance_bytes -= size
            if client.backlog_allowance_bytes < 0:
                self.backlogged.append((partition, end_offset))
        return row

    def reject_batch(
        self,
        topic: TopicProduceData,
        partition: Partition,
        records: bytes | memoryview,
        header: BatchHeader | None,
        error: ApiError | OSError,
    ) -> PartitionProduceResponse:
        """Like `reject`, for a batch that has reached its partition."""
        row = self.reject(topic, partition.index, error)
        row.log_start_offset = log_start_for_error(partition, records, error)
        record_rejected_batch(partition, header, error)
        if error_code_of(error) == ErrorCode.INVALID_TIMESTAMP:
            # The broker's clock may be the wrong one, and many clients show only the error code.
            connection = self.ctx.connection
            what = (
                f"Produce from {connection.peer} to {partition.topic}-{partition.index}: {row.error_message}"
            )
            self.ctx.warn_about_client(connection, what, "INVALID_TIMESTAMP")
        return row

    def reject(
        self, topic: TopicProduceData, index: int, error: ApiError | OSError
    ) -> PartitionProduceResponse:
        """Record that nothing was appended to a partition, and return its part of the response."""
        row = error_row(self.ctx, topic, index, error)
        self.failures.append((topic.name, row))
        return row

    def reject_unverified(
        self,
        topic: TopicProduceData,
        partition: Partition,
        records: bytes | memoryview,
        header: BatchHeader | None,
        error: ApiError,
    ) -> PartitionProduceResponse:
        """Like `reject`, for a transactional batch that has failed its verification."""
        if error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:  # In Kafka the log raises this error.
            try:
                check_rejected_batches(partition, header)
            except ApiError as earlier:
                error = earlier
        elif error.code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            return self.reject(topic, partition.index, error)
        # If this broker becomes the leader, the producer's next batch must not overtake this one.
        return self.reject_batch(topic, partition, records, header, error)
