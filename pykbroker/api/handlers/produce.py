"""Produce: append one batch to each partition, answer when it is as safe as `acks` asks.

acks 1 and 0 answer after the write, -1 when the high watermark has passed the batch, within timeout_ms; so does 1 while
another broker may have been elected to lead (replicated_partition.py). acks=0 has no answer: when something
failed the connection is closed instead, so that the producer learns it. One partition's failure does not touch the others.
The batch is not unpacked here: what is in it is the log's business. Whether a transactional one may be written is asked
first (transactional_produce.py).

A batch of very many records, or one that has to be unpacked, is checked in a worker thread, which also writes a large one
(log/batch_file.py), and many partitions are served in turns with other connections. This connection's next request waits, so
the order of its batches stays.

Versions: 0-2 bring message sets, which the log converts; as in Kafka a batch v2 is not refused there either, not even with
zstd. 2: log append time. 3: batches v2 and nothing else. 7: zstd. 8: record errors and a message for each partition
(KIP-467). 10: current leader (KIP-951). 13: topic ids (KIP-516).
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import NamedTuple

import trio

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.dispatch import Disconnect
from pykbroker.api.error_codes import told
from pykbroker.api.partitions import (
    FAILURES,
    code_of,
    current_leader,
    message_of,
    node_endpoints,
)
from pykbroker.errors import ApiError, BadRecords
from pykbroker.log.log import Appended
from pykbroker.log.validate import AppendOrigin, Checked, header_of, one_batch, takes_long
from pykbroker.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.server.partitions.partition import Partition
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
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    MAGIC_OFFSET,
    MAGIC_V2,
    TRANSACTIONAL_BIT,
    BatchHeader,
    Codec,
)

ADMIN_CLIENT = "__admin_client"  # the one client id that may write to internal topics (Kafka's tools use it)

FIRST_WITH_BATCHES = 3
FIRST_WITH_ZSTD = 7

SHORT = 4096  # bytes of records that take no time to speak of
SPECIAL_BITS = TRANSACTIONAL_BIT | CODEC_MASK  # of a batch that needs a closer look, however short it is

TELL_NO_START = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.KAFKA_STORAGE_ERROR,
)

Waiting = list[
    tuple[Partition, int, int, PartitionProduceResponse]
]  # the offset behind its records, log.cuts when they were appended
Failures = list[tuple[str, PartitionProduceResponse]]  # with the topic's name as the request has it
Refusals = dict[tuple[bytes, str, int], ApiError]
Check = Callable[[], Checked]
Steps = Generator[Check | None, Checked | ApiError | None, None]


def unwatched() -> AbstractContextManager[Callable[[], Refusals]]:
    return nullcontext(dict)


class Admission(NamedTuple):
    """What is known of a request's batches before the first is appended.

    headers: of all, in order; None: nobody has read them. refusals: transactional batches that may not be written, by topic
    and partition as the request names them. watched: while others have their turn; gives what may not be written any more,
    because of what they did.
    """

    headers: Sequence[BatchHeader | None] | None = None
    refusals: Refusals = {}
    watched: Callable[[], AbstractContextManager[Callable[[], Refusals]]] = unwatched


NOT_ASKED = Admission()


def handle(ctx: Context, request: ProduceRequest) -> AtOnceOrLater[ProduceResponse | None]:
    if request.transactional_id is None:
        return append(ctx, request, NOT_ASKED)
    from pykbroker.api.transactional_produce import admitted

    return admitted(ctx, request)


def append_at_once(ctx: Context, request: ProduceRequest) -> Appended | None:
    """A short and plain batch for one partition, which has no followers: what most requests of small producers bring, with
    acks of 1 or -1. None: it is something else or was refused, and is for `handle`, which can say why.
    """
    (topic,) = request.topic_data
    (data,) = topic.partition_data
    records: memoryview = data.records  # type: ignore[assignment] # whoever reads repeated requests has seen them
    header = header_of(records)
    if header is None or header.attributes & SPECIAL_BITS or len(records) > SHORT:
        return None
    replicas = ctx.broker.replicas
    try:
        if ctx.version < 13:
            partition = replicas.partition(topic.name, data.index)
        else:
            partition = replicas.partition_by_id(topic.topic_id, data.index)
        if partition.followers is not None or partition.flush_messages or partition.is_internal:
            return None
        return partition.append_as_leader(records, CLIENT, request.acks, None, header)
    except FAILURES:
        return None


def append(
    ctx: Context, request: ProduceRequest, admission: Admission
) -> AtOnceOrLater[ProduceResponse | None]:
    responses: list[TopicProduceResponse] = []
    waiting: Waiting = []
    failures: Failures = []
    steps = append_all(ctx, request, admission, responses, waiting, failures)
    for check in steps:  # nearly always there is none: nothing takes long
        return append_rest(ctx, request, admission, steps, check, responses, waiting, failures)
    if waiting:
        return wait(ctx, request, responses, waiting, failures)
    return finish(ctx, request, responses, failures)


async def append_rest(
    ctx: Context,
    request: ProduceRequest,
    admission: Admission,
    steps: Steps,
    check: Check | None,
    responses: list[TopicProduceResponse],
    waiting: Waiting,
    failures: Failures,
) -> ProduceResponse | None:
    """Let others have their turn, or have a batch checked beside them, and append the rest."""
    with admission.watched() as overtaken:
        while True:
            outcome: Checked | ApiError | None = None
            if check is None:
                await trio.lowlevel.checkpoint()
            else:
                try:
                    outcome = await ctx.run_in_thread(check)
                except ApiError as error:
                    outcome = error
            if late := overtaken():
                admission.refusals.update(late)
                outcome = next(iter(late.values()))
            try:
                check = steps.send(outcome)
            except StopIteration:
                break
    return await wait(ctx, request, responses, waiting, failures)


def append_all(
    ctx: Context,
    request: ProduceRequest,
    admission: Admission,
    responses: list[TopicProduceResponse],
    waiting: Waiting,
    failures: Failures,
) -> Steps:
    """Gives what takes long and is sent its outcome; None when a millisecond is over. What has come of it is in the lists:
    the answer's topics, who waits for the high watermark, and what failed."""
    version, acks = ctx.version, request.acks
    begin_ms = 0
    replicas = ctx.broker.replicas
    known, refusals, _ = admission
    headers = None if known is None else iter(known)
    plain = not refusals and -1 <= acks <= 1
    for topic in request.topic_data:
        rows: list[PartitionProduceResponse] = []
        name = topic.name
        for data in topic.partition_data:
            if rows or responses:  # it is not the first, which nearly always is the only one
                now_ms = ctx.broker.clock.monotonic_ms
                if not begin_ms:
                    begin_ms = now_ms()
                elif now_ms() != begin_ms:
                    yield None
                    begin_ms = now_ms()
            records: bytes | memoryview = data.records  # type: ignore[assignment] # `check` refuses None
            header = header_of(records) if headers is None else next(headers)
            try:
                if version < 13:
                    partition = replicas.partition(name, data.index)
                else:
                    partition = replicas.partition_by_id(topic.topic_id, data.index)
                looks_closer = (
                    header is None
                    or header.attributes & SPECIAL_BITS
                    or len(records) > SHORT
                    or not plain
                    or partition.is_internal
                )
                if looks_closer:
                    check(ctx, request, partition, records, header)
                    if refusals and (topic.topic_id, name, data.index) in refusals:
                        raise refusals[topic.topic_id, name, data.index]
                try:
                    checked: Checked | None = None
                    if looks_closer:
                        log, now = partition.log, ctx.broker.clock.now_ms()
                        if takes_long(records, header, log.rules, now):
                            partition.check_leader()  # what comes next is for nothing if it is refused
                            if acks == -1:
                                partition.check_min_insync_replicas()
                            outcome = yield partial(log.check_long, records, header, now)
                            if isinstance(outcome, ApiError):
                                raise outcome
                            checked = outcome
                    appended = partition.append_as_leader(records, CLIENT, acks, checked, header)
                except FAILURES as error:
                    row = refused(ctx, topic, data.index, error)
                    row.log_start_offset = start_told(partition, records, error)
                    partition.note_refusal(header, error)
                    rows.append(row)
                    failures.append((name, row))
                    continue
            except FAILURES as error:
                row = refused(ctx, topic, data.index, error)
                if code_of(error) is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                    # In Kafka this error is the log's, whoever finds it here.
                    row.log_start_offset = partition.log_start_offset
                rows.append(row)
                failures.append((name, row))
                continue
            base_offset, last_offset, append_time_ms, log_start_offset, _ = appended
            row = new_row(data.index, 0, base_offset, append_time_ms, log_start_offset)
            rows.append(row)
            if partition.high_watermark <= last_offset and (acks == -1 or partition.delays_acks()):
                waiting.append((partition, last_offset + 1, partition.log.cuts, row))
        responses.append(new_topic(name, topic.topic_id, rows))


CLIENT = AppendOrigin.CLIENT
# Called with index, error_code, base_offset, log_append_time_ms, log_start_offset
new_row = PartitionProduceResponse.cls
new_response = ProduceResponse.cls
new_topic = TopicProduceResponse.cls  # called with name, topic_id, partition_responses


def check(
    ctx: Context,
    request: ProduceRequest,
    partition: Partition,
    records: bytes | memoryview | None,
    header: BatchHeader | None,
) -> None:
    """What is refused before the log sees it. Raises: ApiError."""
    version = ctx.version
    if records is None:
        raise ApiError(ErrorCode.INVALID_RECORD, "the request has no records for this partition")
    if header is None:
        if version >= FIRST_WITH_BATCHES and is_message_set(records):
            raise ApiError(
                ErrorCode.INVALID_RECORD,
                f"Produce v{version} takes record batches of format v2, not a message set v{records[MAGIC_OFFSET]}",
            )
    elif header.is_transactional:
        if request.transactional_id is None:
            raise ApiError(
                ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                "a transactional batch came in a request without transactional id",
            )
    elif FIRST_WITH_BATCHES <= version < FIRST_WITH_ZSTD and header.attributes & CODEC_MASK == Codec.ZSTD:
        raise ApiError(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, "zstd needs Produce version 7")
    if not -1 <= request.acks <= 1:
        if ctx.version >= FIRST_WITH_BATCHES:
            one_batch(records)
        raise ApiError(ErrorCode.INVALID_REQUIRED_ACKS, f"acks={request.acks}; allowed are -1 (all), 0 and 1")
    if partition.is_internal and ctx.client_id != ADMIN_CLIENT:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION, f"{partition.topic} is internal: clients do not write to it"
        )


def is_message_set(records: bytes | memoryview) -> bool:
    """Of an old producer. What is too short for anything is not: the log refuses it."""
    return len(records) > ATTRIBUTES_OFFSET + 1 and records[MAGIC_OFFSET] < MAGIC_V2


def refused(
    ctx: Context, topic: TopicProduceData, index: int, error: ApiError | OSError
) -> PartitionProduceResponse:
    """The row of a partition to which nothing was appended."""
    row = PartitionProduceResponse(index=index, base_offset=-1)
    name = topic.name if ctx.version < 13 else ctx.broker.metadata.image.topic_names.get(topic.topic_id)
    fail(ctx, name, row, error)
    if isinstance(error, BadRecords):
        row.record_errors = [
            BatchIndexAndErrorMessage(batch_index=index, batch_index_error_message=text)
            for index, text in error.records
        ]
    return row


def start_told(partition: Partition, records: bytes | memoryview, error: ApiError | OSError) -> int:
    """Where the log begins, told with what the log itself refused; -1 where a batch did not get that far, or the log did not
    serve (ReplicaManager.appendRecordsToLeader, ProduceRequest.validateRecords)."""
    if code_of(error) in TELL_NO_START:
        return -1
    try:
        one_batch(records)
    except ApiError:
        return -1
    return partition.log_start_offset


def fail(ctx: Context, name: str | None, row: PartitionProduceResponse, error: ApiError | OSError) -> None:
    code = told("Produce", ctx.version, code_of(error))
    row.error_code = int(code)
    row.error_message = message_of(error)
    if code == ErrorCode.NOT_LEADER_OR_FOLLOWER and ctx.version >= 10:
        leader, epoch = current_leader(ctx, name, row.index)
        row.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)


async def wait(
    ctx: Context,
    request: ProduceRequest,
    responses: list[TopicProduceResponse],
    waiting: Waiting,
    failures: Failures,
) -> ProduceResponse | None:
    """Answer when all that was appended is committed, or at the deadline."""
    deadline = trio.current_time() + max(0, request.timeout_ms) / 1000
    for partition, end_offset, cuts, row in waiting:
        try:
            if request.acks == -1:
                with trio.move_on_at(deadline) as scope:
                    await partition.wait_high_watermark(end_offset, cuts)
            else:
                await partition.wait_flushed(end_offset)
                with trio.move_on_at(deadline) as scope:
                    if request.acks:
                        await partition.wait_certain(end_offset, cuts)
            if scope.cancelled_caught:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
        except FAILURES as error:
            # The batch stands in the log, and a later flush covers it. After KAFKA_STORAGE_ERROR librdkafka would tell its
            # user that it is not stored.
            is_kept = isinstance(error, OSError) and error.errno in OUT_OF_DESCRIPTORS
            fail(ctx, partition.topic, row, ApiError(ErrorCode.REQUEST_TIMED_OUT) if is_kept else error)
            failures.append((partition.topic, row))
    return finish(ctx, request, responses, failures)


def finish(
    ctx: Context, request: ProduceRequest, responses: list[TopicProduceResponse], failures: Failures
) -> ProduceResponse | None:
    if request.acks == 0:
        if failures:
            name, row = failures[0]
            code = ErrorCode(row.error_code)
            raise Disconnect(
                f"its Produce with acks=0 failed: {name or 'a topic id'}-{row.index}: {code.name}, {row.error_message}"
            )
        return None
    response = new_response()
    response.responses = responses
    if failures and ctx.version >= 10:
        leaders = {
            row.current_leader.leader_id
            for _, row in failures
            if row.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        }
        response.node_endpoints = node_endpoints(ctx, leaders, NodeEndpoint)
    return response


def refuse(ctx: Context, request: ProduceRequest, error: ApiError) -> ProduceResponse | None:
    """The answer to a request that failed as a whole, which only a bug can do."""
    responses = []
    failures: Failures = []
    for topic in request.topic_data:
        rows = [refused(ctx, topic, data.index, error) for data in topic.partition_data]
        responses.append(
            TopicProduceResponse(name=topic.name, topic_id=topic.topic_id, partition_responses=rows)
        )
        failures.extend((topic.name, row) for row in rows)
    return finish(ctx, request, responses, failures)
