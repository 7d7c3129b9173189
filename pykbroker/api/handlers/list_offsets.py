"""ListOffsets (key 2): look up an offset in each partition, by timestamp or by a special value.

A timestamp selects the first readable record that is not older, or offset -1 if there is none. The special values are
-1 (the readable end), -2 and -4 (the log start), -3 (the record with the highest timestamp), and -5 and -6 (tiered
storage, which is not supported). A value that is newer than the request's version fails with UNSUPPORTED_VERSION.

Followers also accept the debugging replica ID -2. The controller uses it to find the longest log, so the end offset
then comes with the leader epoch of the last record.

A consumer's lookup that depends on the high watermark first waits for the flush of the earlier records
(api/partitions/pending_flushes.py).

A search by timestamp can be slow, so it runs in steps in the request's task, and stops if the client disconnects.

Versions:

- v0 returns up to max_num_offsets segment base offsets by file modification time, and knows only -1 and -2.
- v1 returns one offset, by record timestamp (KIP-79).
- v2 adds the isolation level, v4 leader epochs (KIP-320), and v5 OFFSET_NOT_AVAILABLE from a new leader (KIP-207).
- v7 adds -3 (KIP-734), v8 -4 (KIP-405), v9 -5 (KIP-1005), v10 a timeout (KIP-1075), and v11 -6 (KIP-1023).

Kafka counterpart: ReplicaManager.fetchOffset.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.dispatching.long_requests import Steps
from pykbroker.api.error_codes import client_code
from pykbroker.api.metadata.stranded_clients import record_rejection
from pykbroker.api.partitions.partition_results import PARTITION_ERRORS, error_rows
from pykbroker.api.partitions.pending_flushes import wait_for_flushes
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.errors import ApiError
from pykbroker.server.partitions.offset_lookups import (
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING_UPLOAD,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    segment_offsets,
    special_offset,
)
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS, READ_ALL, read_error_code
from wire.errors import ErrorCode
from wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopic,
    ListOffsetsTopicResponse,
)

FIRST_WITH_RECORD_TIMESTAMPS = 1
FIRST_WITH_TIMEOUT = 10
FIRST_VERSION = {
    LATEST: 0,
    EARLIEST: 0,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL: 8,
    LATEST_TIERED: 9,
    EARLIEST_PENDING_UPLOAD: 11,
}
NO_VERSION = 1 << 15
# replica IDs
CONSUMER = -1
DEBUGGING = -2


PendingSearches = list[tuple[ListOffsetsPartitionResponse, Partition, int]]
"""The response entry to fill in, the partition and the timestamp of each search."""


@eager
async def handle(ctx: Context, request: ListOffsetsRequest) -> ListOffsetsResponse:
    ends = await ctx.run_steps(find_unflushed_ends(ctx, request))
    timeout_ms = request.timeout_ms if ctx.version >= FIRST_WITH_TIMEOUT else None
    unflushed = await wait_for_flushes(ctx, ends, timeout_ms)

    response, searches = await ctx.run_steps(look_up_all(ctx, request, unflushed))
    if searches:
        await ctx.run_in_task(run_searches, ctx, request, searches, unflushed)
    return response


def find_unflushed_ends(ctx: Context, request: ListOffsetsRequest) -> Steps[dict[Partition, int]]:
    """Return the log end offsets of the partitions in which a pending flush can change the result."""
    ends: dict[Partition, int] = {}
    if request.replica_id != CONSUMER:
        return ends
    for topic in request.topics:
        for requested in topic.partitions:
            if depends_on_end(requested.timestamp):
                partition = ctx.broker.replicas.get(topic.name, requested.partition_index)
                if partition is not None and partition.needs_flush:
                    ends[partition] = partition.log_end_offset
            yield
    return ends


def depends_on_end(timestamp: int) -> bool:
    return timestamp >= 0 or timestamp in (LATEST, MAX_TIMESTAMP)


def look_up_all(
    ctx: Context, request: ListOffsetsRequest, unflushed: Collection[Partition]
) -> Steps[tuple[ListOffsetsResponse, PendingSearches]]:
    """Return the response, and the timestamp searches that must still complete it."""
    occurrences: Counter[tuple[str, int]] = Counter()
    for topic in request.topics:
        for requested in topic.partitions:
            occurrences[topic.name, requested.partition_index] += 1
            yield
    topics = []
    searches: PendingSearches = []
    for topic in request.topics:
        rows = []
        for requested in topic.partitions:
            is_duplicate = occurrences[topic.name, requested.partition_index] > 1
            rows.append(look_up(ctx, request, topic.name, requested, is_duplicate, searches, unflushed))
            yield
        topics.append(ListOffsetsTopicResponse(name=topic.name, partitions=rows))
    return ListOffsetsResponse(topics=topics), searches


def look_up(
    ctx: Context,
    request: ListOffsetsRequest,
    name: str,
    requested: ListOffsetsPartition,
    is_duplicate: bool,
    searches: PendingSearches,
    unflushed: Collection[Partition],
) -> ListOffsetsPartitionResponse:
    """Return one partition's entry. If its offset needs a search, append that to `searches`.

    Args:
        unflushed: The partitions whose high watermark omits records from before the request.
    """
    row = ListOffsetsPartitionResponse(partition_index=requested.partition_index)
    timestamp = requested.timestamp
    try:
        if (
            is_duplicate and ctx.version >= FIRST_WITH_RECORD_TIMESTAMPS
        ) or request.isolation_level not in ISOLATION_LEVELS:
            raise ApiError(ErrorCode.INVALID_REQUEST)
        if timestamp < 0 and ctx.version < FIRST_VERSION.get(timestamp, NO_VERSION):
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
        debugging = request.replica_id == DEBUGGING
        asks_for_log_end = debugging and timestamp == LATEST and ctx.version >= FIRST_WITH_RECORD_TIMESTAMPS
        if asks_for_log_end and (
            missing := ctx.broker.replicas.logs.missing.get((name, row.partition_index))
        ):
            row.leader_epoch, row.offset = (
                missing.end
            )  # An unclean election can choose only a replica that reports.
            return row
        partition = ctx.broker.replicas.partition(name, requested.partition_index)
        partition.check_leader(requested.current_leader_epoch, allow_follower=debugging)
        if timestamp != LATEST and not debugging:
            partition.options.damaged.check_readable(partition, partition.log.replicated_start_offset)
        if asks_for_log_end:
            row.leader_epoch, row.offset = partition.last_epoch_and_offset
            return row
        if ctx.version < FIRST_WITH_RECORD_TIMESTAMPS:
            if requested.max_num_offsets < 0:
                raise ApiError(ErrorCode.INVALID_REQUEST)
            if partition in unflushed and depends_on_end(timestamp):
                raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
            now_ms = ctx.broker.clock.now_ms()
            row.old_style_offsets = segment_offsets(partition, timestamp, requested.max_num_offsets, now_ms)
            return row
    except PARTITION_ERRORS as error:
        record_rejection(ctx, name, requested.partition_index)
        row.error_code = int(client_code("ListOffsets", ctx.version, read_error_code(error)))
        return row
    isolation = isolation_of(request)
    result = special_offset(partition, timestamp, isolation)
    if timestamp == LATEST and isolation != READ_ALL and not partition.knows_committed_end:
        row.error_code = offset_not_available(ctx)
    elif timestamp == LATEST and partition in unflushed:
        # librdkafka's query for the watermarks retries this error, but not OFFSET_NOT_AVAILABLE.
        row.error_code = int(ErrorCode.LEADER_NOT_AVAILABLE)
    elif result is None:
        searches.append((row, partition, timestamp))
    else:
        row.timestamp, row.offset, row.leader_epoch = result
        if timestamp == EARLIEST and request.replica_id >= 0:  # A follower deletes up to this offset.
            row.offset = partition.log.replicated_start_offset
    return row


def isolation_of(request: ListOffsetsRequest) -> int:
    """Return the isolation level. Only consumers are limited to committed offsets."""
    return int(request.isolation_level) if request.replica_id == CONSUMER else READ_ALL


def offset_not_available(ctx: Context) -> int:
    """Return the retriable error of a leader that does not know the committed offset yet."""
    return int(client_code("ListOffsets", ctx.version, ErrorCode.OFFSET_NOT_AVAILABLE))


async def run_searches(
    ctx: Context, request: ListOffsetsRequest, searches: PendingSearches, unflushed: Collection[Partition]
) -> None:
    """Run the timestamp searches and fill in their entries."""
    turns = TimeSlice(ctx.broker.clock)
    for row, partition, timestamp in searches:
        await turns.yield_if_due()
        try:
            if ctx.connection.ended:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
            result = await ctx.broker.replicas.searches.run(partition, timestamp)
        except PARTITION_ERRORS as error:
            row.error_code = int(client_code("ListOffsets", ctx.version, read_error_code(error)))
            continue
        isolation = isolation_of(request)
        if result is not None and result.offset < partition.readable_end_offset(isolation):
            row.timestamp, row.offset, row.leader_epoch = result
        elif partition in unflushed or (isolation != READ_ALL and not partition.knows_committed_end):
            # After LEADER_NOT_AVAILABLE, librdkafka's search would return the offset -1 without raising an error.
            row.error_code = offset_not_available(ctx)


def error_row(
    error: ApiError, _topic: ListOffsetsTopic, requested: ListOffsetsPartition
) -> ListOffsetsPartitionResponse:
    return ListOffsetsPartitionResponse(partition_index=requested.partition_index, error_code=error.code)


def error_response(_ctx: Context, request: ListOffsetsRequest, error: ApiError) -> ListOffsetsResponse:
    rows = error_rows(request.topics, lambda topic: topic.partitions, error_row, error)
    topics = [ListOffsetsTopicResponse(name=topic.name, partitions=partitions) for topic, partitions in rows]
    return ListOffsetsResponse(topics=topics)
