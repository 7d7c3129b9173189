"""DeleteRecords (key 21): advance the log start offset of partitions (KIP-107).

`offset` is the first offset to keep, or -1 for the high watermark. The records become invisible at once, and the
segments below the new start are deleted. The response waits until that is durable on the leader and on all replicas that
are live or can be elected. It fails with REQUEST_TIMED_OUT if the followers take longer than `timeout_ms`.

Records that wait for a flush can be deleted only after it (api/partitions/pending_flushes.py). If it fails or takes too
long, the committed records are deleted, which frees a full disk, and the partition fails with the retriable
LEADER_NOT_AVAILABLE. Only the next checkpoint or a successful retry makes that deletion durable, because waiting for it
could take as long. The wait never extends a deletion to records or partitions that are newer than the request.

Versions: v2 is flexible.

Kafka counterpart: ReplicaManager.deleteRecords and DelayedDeleteRecords.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.dispatching.long_requests import Steps
from pykbroker.api.partitions.partition_results import (
    PARTITION_ERRORS,
    Rows,
    build_rows,
    error_code_of,
    error_rows,
)
from pykbroker.api.partitions.pending_flushes import wait_for_flushes
from pykbroker.core.cluster.topics import is_internal
from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.record_deletion import HIGH_WATERMARK, delete_records, wait_low_watermark
from wire.errors import ErrorCode
from wire.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopic,
    DeleteRecordsTopicResult,
)
from zk.disk_reserve import OUT_OF_SPACE

FULL_DISK_RETRY_S = 0.5

PendingDeletions = list[tuple[DeleteRecordsPartitionResult, Partition, int]]
"""The result, the partition and the new log start offset of each partition whose records were deleted."""


class Wait(NamedTuple):
    """A request's wait for flushes: the log end offsets before it, and the partitions whose flush has not ended."""

    log_ends: Mapping[Partition, int]
    unflushed: Collection[Partition]


@eager
async def handle(ctx: Context, request: DeleteRecordsRequest) -> DeleteRecordsResponse:
    began_ms = ctx.broker.clock.monotonic_ms()
    log_ends: dict[Partition, int] = {}
    ends = await ctx.run_steps(find_unflushed_ends(ctx, request, log_ends))
    unflushed = await wait_for_flushes(ctx, ends, request.timeout_ms)
    wait = Wait(log_ends, unflushed) if ends else None

    pending: PendingDeletions = []
    steps = build_rows(
        request.topics, lambda topic: topic.partitions, partial(delete_on_leader, ctx, pending, wait)
    )
    rows = await ctx.run_steps(steps)
    if pending:
        waited_ms = ctx.broker.clock.monotonic_ms() - began_ms
        await ctx.run_in_task(wait_until_durable, ctx, request.timeout_ms - waited_ms, pending)
    return await ctx.maybe_offload(build_response, rows)


def find_unflushed_ends(
    ctx: Context, request: DeleteRecordsRequest, log_ends: dict[Partition, int]
) -> Steps[dict[Partition, int]]:
    """Return the offset up to which each partition must be flushed, if the request deletes unflushed records of it.

    `log_ends` receives the log end offsets of all partitions.
    """
    ends = {}
    for topic in request.topics:
        for requested in topic.partitions:
            with suppress(*PARTITION_ERRORS):  # The deletion reports them.
                partition = ctx.broker.replicas.partition(topic.name, requested.partition_index)
                log_end = log_ends[partition] = partition.log_end_offset
                offset = log_end if requested.offset == HIGH_WATERMARK else requested.offset
                if partition.needs_flush and partition.high_watermark < offset <= log_end:
                    ends[partition] = offset
            yield
    return ends


async def wait_until_durable(ctx: Context, timeout_ms: int, pending: PendingDeletions) -> None:
    """Wait until no crash can bring the records back, and fill in the low watermarks."""
    deadline = trio.current_time() + max(timeout_ms, 0) / 1000
    for row, partition, offset in pending:
        try:
            await sync_log_start(ctx, partition, offset, deadline)
        except OSError as error:
            row.low_watermark = -1
            row.error_code = int(error_code_of(error))
    pending = [each for each in pending if not each[0].error_code]
    for row, partition, offset in pending:
        row.low_watermark = -1
        row.error_code = int(ErrorCode.REQUEST_TIMED_OUT)
        with trio.move_on_at(deadline):
            try:
                row.low_watermark = await wait_low_watermark(
                    partition, offset, lambda: ctx.broker.metadata.image.brokers
                )
                row.error_code = 0
            except PARTITION_ERRORS as error:
                row.error_code = int(error_code_of(error))


async def sync_log_start(ctx: Context, partition: Partition, offset: int, deadline: float) -> None:
    """Make the leader's log start offset durable. On a full disk, wait for the space that the deletion frees."""
    while True:
        try:
            return await ctx.broker.replicas.checkpointer.sync_log_start(partition, offset)
        except OSError as error:
            if error.errno not in OUT_OF_SPACE or trio.current_time() + FULL_DISK_RETRY_S > deadline:
                raise
        await trio.sleep(FULL_DISK_RETRY_S)


def build_response(rows: Rows[DeleteRecordsTopic, DeleteRecordsPartitionResult]) -> DeleteRecordsResponse:
    topics = [DeleteRecordsTopicResult(name=topic.name, partitions=partitions) for topic, partitions in rows]
    return DeleteRecordsResponse(topics=topics)


def delete_on_leader(
    ctx: Context,
    pending: PendingDeletions,
    wait: Wait | None,
    topic: DeleteRecordsTopic,
    requested: DeleteRecordsPartition,
) -> DeleteRecordsPartitionResult:
    """Delete one partition's records on the leader, and return its result."""
    try:
        partition = ctx.broker.replicas.partition(topic.name, requested.partition_index)
        if is_internal(topic.name):
            raise ApiError(
                ErrorCode.INVALID_TOPIC_EXCEPTION,
                f"Cannot delete records of the internal topic {topic.name}.",
            )
        if wait is None:
            offset = delete_records(partition, requested.offset)
        else:
            offset = delete_after_wait(partition, requested.offset, wait)
    except PARTITION_ERRORS as error:
        return error_row(error, topic, requested)
    row = DeleteRecordsPartitionResult(partition_index=requested.partition_index, low_watermark=offset)
    pending.append((row, partition, offset))
    return row


def delete_after_wait(partition: Partition, before_offset: int, wait: Wait) -> int:
    log_end = wait.log_ends.get(partition)
    if log_end is None:
        raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} was created while the request waited")
    if before_offset > log_end:
        raise ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE, f"{partition} ended at {log_end} when the request arrived"
        )
    if before_offset == HIGH_WATERMARK and log_end < partition.high_watermark:
        before_offset = log_end
    return delete_records(partition, before_offset, is_flush_late=partition in wait.unflushed)


def error_row(
    error: ApiError | OSError, _topic: DeleteRecordsTopic, requested: DeleteRecordsPartition
) -> DeleteRecordsPartitionResult:
    return DeleteRecordsPartitionResult(
        partition_index=requested.partition_index, low_watermark=-1, error_code=error_code_of(error)
    )


def error_response(_ctx: Context, request: DeleteRecordsRequest, error: ApiError) -> DeleteRecordsResponse:
    return build_response(error_rows(request.topics, lambda topic: topic.partitions, error_row, error))
