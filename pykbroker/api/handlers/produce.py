"""Produce: append one batch to each partition, and respond when the batches are as durable as `acks` requires.

    acks=1    respond after the write; but while another broker may have been elected leader, first wait until
              this broker's leadership is confirmed or the batch is committed (server/partitions/roles.py)
    acks=-1   respond when the high watermark has passed the batch, or after timeout_ms
    acks=0    send no response; if an append fails, close the connection so that the producer notices

A request goes through `transactional_produce.verify` if it has a transactional ID, then `Appender.append_batches`,
`Appender.wait_for_acks` if necessary, and `Appender.response`. One partition's error does not affect the others. The log
validates the contents of a batch; this module does not decompress it.

A batch that has very many records or must be decompressed is validated in a worker thread, which also writes it if it is
large (log/batches/batch_file.py). A request with many partitions yields to other connections every millisecond. The
connection's next request waits meanwhile, so its batches stay in order. Kafka's counterparts are
KafkaApis.handleProduceRequest and DelayedProduce.

Appending removes the records from the request, so that a request that waits for its replicas holds almost no memory.

Versions: 0-2 carry message sets, which the log converts; as in Kafka, they may also carry a v2 batch, even with zstd. 2: log
append time. 3: v2 batches only. 7: zstd. 8: record errors and an error message per partition (KIP-467). 10: current leader
(KIP-951). 13: topic IDs (KIP-516).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import nullcontext
from functools import partial
from typing import NamedTuple

import trio

from pykbroker.api.context import Context, MaybeAwaitable
from pykbroker.api.delayed_operations import DelayedOperation
from pykbroker.api.error_codes import client_code
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.partitions import (
    PARTITION_ERRORS,
    current_leader,
    error_code_of,
    error_message_of,
    node_endpoints,
)
from pykbroker.api.transactional_produce import Verification, verify
from pykbroker.errors import ApiError, RecordValidationError
from pykbroker.log.batches.validate import (
    CLIENT,
    SMALL_BATCH_BYTES,
    SPECIAL_ATTRIBUTES,
    ValidatedBatch,
    header_of,
    is_slow_to_validate,
    single_batch_size,
)
from pykbroker.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.server.net.connection import Disconnect
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED
from pykbroker.server.partitions.waiters import FetchWaiter
from wire.errors import ErrorCode
from wire.messages.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
    TopicProduceResponse,
)
from wire.records.batch import ATTRIBUTES_OFFSET, CODEC_MASK, MAGIC_OFFSET, MAGIC_V2, BatchHeader, Codec

# The only client ID that may write to internal topics. Kafka's tools use it.
ADMIN_CLIENT_ID = "__admin_client"
ACKS_ALL = -1
VALID_ACKS = frozenset({ACKS_ALL, 0, 1})
MAX_DELAYED_PARTITIONS = 50  # A change in any of them wakes a `DelayedProduce`.

FIRST_VERSION_WITH_BATCHES = 3
FIRST_VERSION_WITH_ZSTD = 7
FIRST_VERSION_WITH_CURRENT_LEADER = 10
FIRST_VERSION_WITH_TOPIC_IDS = 13

ERRORS_WITHOUT_LOG_START = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.KAFKA_STORAGE_ERROR,
)

# The generated classes take positional arguments, which is faster.
# These are index, error_code, base_offset, log_append_time_ms and log_start_offset.
new_partition_response = PartitionProduceResponse.cls
new_topic_response = TopicProduceResponse.cls  # name, topic_id, partition_responses
new_response = ProduceResponse.cls

Validation = tuple[Callable[[int], ValidatedBatch], int]  # the arguments of `Context.run_decompression`
AppendSteps = Generator[Validation | None, ValidatedBatch | None, None]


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


def handle(ctx: Context, request: ProduceRequest) -> MaybeAwaitable[ProduceResponse | None]:
    if request.transactional_id is None:
        return Appender(ctx, request).run()
    verification = verify(ctx, request)
    if isinstance(verification, Verification):
        return Appender(ctx, request, verification).run()
    return append_when_verified(ctx, request, verification)


async def append_when_verified(
    ctx: Context, request: ProduceRequest, verification: Awaitable[Verification]
) -> ProduceResponse | None:
    return await maybe_await(Appender(ctx, request, await verification).run())


def error_response(ctx: Context, request: ProduceRequest, error: ApiError) -> ProduceResponse | None:
    """Return the response to a request that failed as a whole."""
    appender = Appender(ctx, request)
    for topic in request.topic_data:
        rows = [appender.reject(topic, data.index, error) for data in topic.partition_data]
        appender.add_topic(topic, rows)
    return appender.response()


class Appender:
    """Append the batches of one Produce request and collect the results."""

    __slots__ = ("ctx", "failures", "pending", "record_bytes", "request", "topics", "verification")

    def __init__(
        self, ctx: Context, request: ProduceRequest, verification: Verification | None = None
    ) -> None:
        self.ctx = ctx
        self.request = request
        self.verification = verification
        self.topics: list[TopicProduceResponse] = []
        self.pending: list[PendingAck] = []
        self.failures: list[tuple[str, PartitionProduceResponse]] = []  # with the topic name from the request
        self.record_bytes = 0  # removed from the request by `append_batches`

    def run(self) -> MaybeAwaitable[ProduceResponse | None]:
        """Return the response, or a coroutine if anything has to wait."""
        steps = self.append_batches()
        for first_step in steps:  # nearly always there is none
            return self.append_and_wait(steps, [first_step])
        return self.finish()

    def finish(self) -> MaybeAwaitable[ProduceResponse | None]:
        """Return the response when all batches are appended, or something to await for it."""
        if not self.pending:
            return self.response()
        self.release_records()
        if self.request.acks == ACKS_ALL and len(self.pending) <= MAX_DELAYED_PARTITIONS:
            return DelayedProduce(self)
        return self.wait_for_acks(self.deadline())

    def release_records(self) -> None:
        """Free the memory of the records, because waiting for a slow follower must not block other producers."""
        self.ctx.connection.release_buffer(self.ctx.request_bytes - self.record_bytes)

    def deadline(self) -> float:
        return trio.current_time() + max(0, self.request.timeout_ms) / 1000

    async def append_and_wait(
        self, steps: AppendSteps, first_step: list[Validation | None]
    ) -> ProduceResponse | None:
        """Finish a suspended `append_batches`, and respond. The step is in a list, so that its records can be freed."""
        await self.run_steps(steps, first_step.pop())
        self.release_records()
        return await self.wait_for_acks(self.deadline())

    async def run_steps(self, steps: AppendSteps, step: Validation | None) -> None:
        """Drive `append_batches` from its first suspension to its end."""
        with nullcontext() if self.verification is None else self.verification.guard(self.ctx) as recheck:
            while True:
                checked = None
                error = None
                if step is None:
                    await trio.lowlevel.checkpoint()
                else:
                    try:
                        checked = await self.ctx.run_decompression(*step)
                    except ApiError as invalid:
                        error = invalid
                if recheck is not None:
                    error = recheck() or error
                try:
                    # After a step without a validation, no batch is in progress that could take the error.
                    if step is not None and error is not None:
                        step = steps.throw(error)
                    else:
                        step = steps.send(checked)
                except StopIteration:
                    del error  # Its traceback refers to this frame, and that cycle would keep the records.
                    return

    def append_batches(self) -> AppendSteps:
        """Append each batch, and fill `topics`, `pending` and `failures`.

        Yields None after one to two milliseconds, so that other connections can run. Yields a slow validation for a worker
        thread; the caller sends back its result or throws its ApiError.
        """
        clock = self.ctx.broker.clock
        headers = None if self.verification is None else iter(self.verification.headers)
        turn_ms = None
        for topic in self.request.topic_data:
            rows: list[PartitionProduceResponse] = []
            for data in topic.partition_data:
                if rows or self.topics:  # most requests have one partition and need no clock
                    now_ms = clock.monotonic_ms()
                    if turn_ms is None:
                        turn_ms = now_ms
                    elif now_ms > turn_ms + 1:  # One tick of the clock can be a single microsecond.
                        yield None
                        turn_ms = clock.monotonic_ms()
                header = header_of(data.records) if headers is None else next(headers)
                result = self.append(topic, data.index, data.records, header)  # type: ignore[arg-type]
                if isinstance(result, SlowBatch):
                    partition, records = result
                    check_cancelled = partial(self.ctx.broker.world.threads.pause, 0)
                    validate = partial(
                        partition.log.validate_in_thread,
                        records,
                        header,
                        clock.now_ms(),
                        check_cancelled=check_cancelled,
                    )
                    try:
                        checked = yield validate, partition.log.rules.decompression_limit
                    except ApiError as error:
                        result = self.reject_batch(topic, partition, records, header, error)
                    else:
                        result = self.write(topic, partition, records, header, checked)
                rows.append(result)
                self.record_bytes += len(data.records or b"")
                data.records = None
            self.add_topic(topic, rows)

    def add_topic(self, topic: TopicProduceData, rows: list[PartitionProduceResponse]) -> None:
        self.topics.append(new_topic_response(topic.name, topic.topic_id, rows))

    def append(
        self, topic: TopicProduceData, index: int, records: bytes | memoryview, header: BatchHeader | None
    ) -> PartitionProduceResponse | SlowBatch:
        """Check and append one batch, and return its row. After a `SlowBatch`, nothing has happened yet."""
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
        if needs_checks:
            try:
                if is_slow_to_validate(records, header, partition.log.rules, ctx.broker.clock.now_ms()):
                    partition.check_leader()  # fail early, before the expensive validation
                    if acks == ACKS_ALL:
                        partition.check_min_insync_replicas()
                    return SlowBatch(partition, records)
            except PARTITION_ERRORS as error:
                return self.reject_batch(topic, partition, records, header, error)
        return self.write(topic, partition, records, header, None)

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
        base_offset, last_offset, append_time_ms, log_start_offset, _, _ = appended
        row = new_partition_response(partition.index, 0, base_offset, append_time_ms, log_start_offset)
        if partition.high_watermark <= last_offset and (acks == ACKS_ALL or partition.delays_acks()):
            self.pending.append(PendingAck(partition, last_offset + 1, partition.log.truncations, row))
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
        partition.record_rejection(header, error)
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
        ctx = self.ctx
        row = PartitionProduceResponse(index=index, base_offset=-1)
        has_name = ctx.version < FIRST_VERSION_WITH_TOPIC_IDS
        set_error(
            ctx,
            topic.name if has_name else ctx.broker.metadata.image.topic_names.get(topic.topic_id),
            row,
            error,
        )
        if isinstance(error, RecordValidationError):
            row.record_errors = [
                BatchIndexAndErrorMessage(batch_index=index, batch_index_error_message=text)
                for index, text in error.records
            ]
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
                partition.check_rejected_batches(header)
            except ApiError as earlier:
                error = earlier
        elif error.code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
            return self.reject(topic, partition.index, error)
        # If this broker becomes the leader, the producer's next batch must not overtake this one.
        return self.reject_batch(topic, partition, records, header, error)

    async def wait_for_acks(self, deadline: float) -> ProduceResponse | None:
        """Wait until every appended batch can be acknowledged or the request times out, and return the response."""
        acks = self.request.acks
        for partition, end_offset, truncations, row in self.pending:
            try:
                if acks == ACKS_ALL:
                    with trio.move_on_at(deadline) as scope:
                        await partition.wait_high_watermark(end_offset, truncations)
                else:
                    await partition.wait_flushed(end_offset)
                    with trio.move_on_at(deadline) as scope:
                        if acks:
                            await partition.wait_leadership_confirmed(end_offset, truncations)
                if scope.cancelled_caught:
                    raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
            except PARTITION_ERRORS as error:
                # If file descriptors ran out, the batch is in the log and a later flush covers it. After
                # KAFKA_STORAGE_ERROR, librdkafka would report it as not persisted.
                is_kept = isinstance(error, OSError) and error.errno in OUT_OF_DESCRIPTORS
                set_error(
                    self.ctx,
                    partition.topic,
                    row,
                    ApiError(ErrorCode.REQUEST_TIMED_OUT) if is_kept else error,
                )
                self.failures.append((partition.topic, row))
        return self.response()

    def response(self) -> ProduceResponse | None:
        """Return the response, or None for acks=0. Raises Disconnect if an append with acks=0 failed."""
        if self.request.acks == 0:
            if self.failures:
                name, row = self.failures[0]
                raise Disconnect(
                    f"its Produce with acks=0 failed: {name or 'a topic ID'}-{row.index}:"
                    f" {ErrorCode(row.error_code).name}, {row.error_message}"
                )
            return None
        response = new_response()
        response.responses = self.topics
        if self.failures and self.ctx.version >= FIRST_VERSION_WITH_CURRENT_LEADER:
            leaders = {
                row.current_leader.leader_id
                for _, row in self.failures
                if row.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
            }
            response.node_endpoints = node_endpoints(self.ctx, leaders, NodeEndpoint)
        return response


class DelayedProduce(DelayedOperation[ProduceResponse]):
    """A request with acks=all that waits for the high watermark, as a consumer does.

    A flush, an error and the timeout are left to `Appender.wait_for_acks`.
    """

    def __init__(self, appender: Appender) -> None:
        self.appender = appender

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        appender = self.appender
        self.deadline = appender.deadline()
        partitions = [each.partition for each in appender.pending]
        queue = appender.ctx.broker.fetches.producer_queue
        self.waiter = FetchWaiter(partitions, 1, queue, READ_UNCOMMITTED, on_resume)
        if not self._waits_for_replicas():
            self.waiter.wake()

    def _waits_for_replicas(self) -> bool:
        """Remove the committed batches from `pending`, and return whether the others need only their replicas."""
        pending = self.appender.pending
        try:
            while pending:
                oldest = pending[0]
                if not oldest.partition.is_committed(oldest.end_offset, oldest.truncations):
                    break
                del pending[0]
        except ApiError:
            return False
        return bool(pending) and not pending[0].partition.flush_messages

    def try_complete(self) -> ProduceResponse | Coroutine[object, None, ProduceResponse | None] | None:
        if self._waits_for_replicas() and not self.is_expired:
            self.waiter.rearm(1)
            return None
        if not self.appender.pending:
            return self.appender.response()
        self.waiter.close()
        return self.appender.wait_for_acks(self.deadline)


def check_batch(
    ctx: Context,
    request: ProduceRequest,
    partition: Partition,
    records: bytes | memoryview | None,
    header: BatchHeader | None,
) -> None:
    """Raise ApiError if this request must not append the batch, whatever its records contain."""
    version = ctx.version
    if records is None:
        raise ApiError(ErrorCode.INVALID_RECORD, "the request has no records for this partition")
    if header is None:
        if version >= FIRST_VERSION_WITH_BATCHES and is_message_set(records):
            raise ApiError(
                ErrorCode.INVALID_RECORD,
                f"Produce v{version} takes record batches of format v2, not a message set v{records[MAGIC_OFFSET]}",
            )
    elif header.is_transactional:
        if request.transactional_id is None:
            raise ApiError(
                ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                "the batch is transactional, but the request has no transactional ID",
            )
    elif (
        FIRST_VERSION_WITH_BATCHES <= version < FIRST_VERSION_WITH_ZSTD
        and header.attributes & CODEC_MASK == Codec.ZSTD
    ):
        raise ApiError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"zstd needs Produce v7 or later, not v{version}"
        )
    if request.acks not in VALID_ACKS:
        if version >= FIRST_VERSION_WITH_BATCHES:
            single_batch_size(records)  # Kafka reports a malformed batch first
        raise ApiError(ErrorCode.INVALID_REQUIRED_ACKS, f"acks must be -1 (all), 0 or 1, not {request.acks}")
    if partition.is_internal and ctx.client_id != ADMIN_CLIENT_ID:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"clients cannot produce to the internal topic {partition.topic}",
        )


def is_message_set(records: bytes | memoryview) -> bool:
    """Return whether the records are in format v0 or v1. Data too short for any format is left for the log to reject."""
    return len(records) > ATTRIBUTES_OFFSET + 1 and records[MAGIC_OFFSET] < MAGIC_V2


def log_start_for_error(partition: Partition, records: bytes | memoryview, error: ApiError | OSError) -> int:
    """Return the log start offset that Kafka reports with this append error, or -1.

    Kafka reports it only if the batch reached an available log (ReplicaManager.appendRecordsToLeader,
    ProduceRequest.validateRecords).
    """
    if error_code_of(error) in ERRORS_WITHOUT_LOG_START:
        return -1
    try:
        single_batch_size(records)
    except ApiError:
        return -1
    return partition.log_start_offset


def set_error(
    ctx: Context, topic: str | None, row: PartitionProduceResponse, error: ApiError | OSError
) -> None:
    code = client_code("Produce", ctx.version, error_code_of(error))
    row.error_code = int(code)
    row.error_message = error_message_of(error)
    if code == ErrorCode.NOT_LEADER_OR_FOLLOWER and ctx.version >= FIRST_VERSION_WITH_CURRENT_LEADER:
        leader, epoch = current_leader(ctx, topic, row.index)
        row.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)
