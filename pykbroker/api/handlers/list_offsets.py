"""ListOffsets: the offset of a point in time, or of a named point, for each partition.

timestamp: ms, then the first readable record that is not older; -1 the end of what can be read, -2 and -4 the start of
the log, -3 the record with the greatest timestamp, -5 and -6 concern tiered storage, of which there is none. No such
record: offset -1. A name that the version does not have yet is refused for its partition.

Replica id -2 is a debugging one, which followers answer, too. By it the controller learns whose log goes on furthest, so the
end comes with the leader epoch of the last record.

A search by time may take long, so it is made in a task of the request's, in steps, and given up when the client has gone.

Versions: 0 gives up to max_num_offsets beginnings of segments, by the time of their files, and knows -1 and -2 alone. 1: one
offset, by the time of the records (KIP-79). 2 isolation level. 4 leader epoch, in and out (KIP-320). 5:
OFFSET_NOT_AVAILABLE from a new leader (KIP-207). 7: -3 (KIP-734). 8: -4
(KIP-405). 9: -5 (KIP-1005). 10 timeout, for tiered reads. 11: -6 (KIP-1023).
"""

from __future__ import annotations

from collections import Counter

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.error_codes import told
from pykbroker.api.long_requests import Steps, take_at_once, take_in_turns
from pykbroker.api.partitions import FAILURES, code_of, refused_rows
from pykbroker.errors import ApiError
from pykbroker.machine.turns import Turns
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
from pykbroker.server.partitions.partition_reads import ISOLATION_LEVELS, READ_ALL
from wire.errors import ErrorCode
from wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopic,
    ListOffsetsTopicResponse,
)

FIRST_BY_RECORD = 1
FIRST_VERSION = {
    LATEST: 0,
    EARLIEST: 0,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL: 8,
    LATEST_TIERED: 9,
    EARLIEST_PENDING_UPLOAD: 11,
}
NEVER = 1 << 15
CONSUMER, DEBUGGING = -1, -2  # replica ids


Searching = list[
    tuple[ListOffsetsPartitionResponse, Partition, int]
]  # row that gets the outcome, where to search, timestamp


def handle(ctx: Context, request: ListOffsetsRequest) -> AtOnceOrLater[ListOffsetsResponse]:
    if ctx.is_long:
        return look_up_many(ctx, request)
    response, searching = take_at_once(look_up_all(ctx, request))
    return search(ctx, request, response, searching) if searching else response


async def look_up_many(ctx: Context, request: ListOffsetsRequest) -> ListOffsetsResponse:
    response, searching = await take_in_turns(ctx.broker.clock, look_up_all(ctx, request))
    return await search(ctx, request, response, searching)


def look_up_all(ctx: Context, request: ListOffsetsRequest) -> Steps[tuple[ListOffsetsResponse, Searching]]:
    """The response, and what has to be searched for it."""
    named: Counter[tuple[str, int]] = Counter()
    for topic in request.topics:
        for asked in topic.partitions:
            named[topic.name, asked.partition_index] += 1
            yield
    topics = []
    searching: Searching = []
    for topic in request.topics:
        rows = []
        for asked in topic.partitions:
            twice = named[topic.name, asked.partition_index] > 1
            rows.append(look_up(ctx, request, topic.name, asked, twice, searching))
            yield
        topics.append(ListOffsetsTopicResponse(name=topic.name, partitions=rows))
    return ListOffsetsResponse(topics=topics), searching


def look_up(
    ctx: Context,
    request: ListOffsetsRequest,
    name: str,
    asked: ListOffsetsPartition,
    twice: bool,
    searching: Searching,
) -> ListOffsetsPartitionResponse:
    """The row of one partition; without an offset if that has to be searched."""
    row = ListOffsetsPartitionResponse(partition_index=asked.partition_index)
    timestamp = asked.timestamp
    try:
        if (twice and ctx.version >= FIRST_BY_RECORD) or request.isolation_level not in ISOLATION_LEVELS:
            raise ApiError(ErrorCode.INVALID_REQUEST)
        if timestamp < 0 and ctx.version < FIRST_VERSION.get(timestamp, NEVER):
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
        partition = ctx.broker.replicas.partition(name, asked.partition_index)
        debugging = request.replica_id == DEBUGGING
        partition.check_leader(asked.current_leader_epoch, followers_too=debugging)
        if debugging and timestamp == LATEST and ctx.version >= FIRST_BY_RECORD:
            row.leader_epoch, row.offset = partition.last_record
            return row
        if ctx.version < FIRST_BY_RECORD:
            if asked.max_num_offsets < 0:
                raise ApiError(ErrorCode.INVALID_REQUEST)
            now_ms = ctx.broker.clock.now_ms()
            row.old_style_offsets = segment_offsets(partition, timestamp, asked.max_num_offsets, now_ms)
            return row
    except FAILURES as error:
        row.error_code = int(told("ListOffsets", ctx.version, code_of(error)))
        return row
    isolation = isolation_of(request)
    found = special_offset(partition, timestamp, isolation)
    if timestamp == LATEST and isolation != READ_ALL and not partition.knows_committed_end:
        row.error_code = unavailable(ctx)
    elif found is None:
        searching.append((row, partition, timestamp))
    else:
        row.timestamp, row.offset, row.leader_epoch = found
    return row


def isolation_of(request: ListOffsetsRequest) -> int:
    """Only consumers are kept from what is not committed yet. (Kafka: ReplicaManager.fetchOffset)"""
    return int(request.isolation_level) if request.replica_id == CONSUMER else READ_ALL


def unavailable(ctx: Context) -> int:
    """A new leader does not know yet what is committed, and the client is to ask again."""
    return int(told("ListOffsets", ctx.version, ErrorCode.OFFSET_NOT_AVAILABLE))


async def search(
    ctx: Context, request: ListOffsetsRequest, response: ListOffsetsResponse, searching: Searching
) -> ListOffsetsResponse:
    """Fill in the rows whose records have to be searched."""
    turns = Turns(ctx.broker.clock)
    for row, partition, timestamp in searching:
        await turns.others()
        try:
            if ctx.connection.ended:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
            found = await ctx.broker.replicas.searches.run(partition, timestamp)
        except FAILURES as error:
            row.error_code = int(told("ListOffsets", ctx.version, code_of(error)))
            continue
        isolation = isolation_of(request)
        if found is not None and found.offset < partition.readable_upto(isolation):
            row.timestamp, row.offset, row.leader_epoch = found
        elif isolation != READ_ALL and not partition.knows_committed_end:
            row.error_code = unavailable(ctx)
    return response


def refused(
    error: ApiError, _topic: ListOffsetsTopic, asked: ListOffsetsPartition
) -> ListOffsetsPartitionResponse:
    return ListOffsetsPartitionResponse(partition_index=asked.partition_index, error_code=error.code)


def refuse(_ctx: Context, request: ListOffsetsRequest, error: ApiError) -> ListOffsetsResponse:
    rows = refused_rows(request.topics, lambda topic: topic.partitions, refused, error)
    topics = [ListOffsetsTopicResponse(name=topic.name, partitions=found) for topic, found in rows]
    return ListOffsetsResponse(topics=topics)
