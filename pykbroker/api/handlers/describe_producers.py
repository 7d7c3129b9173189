"""DescribeProducers (key 61): list the active producers of partitions and their open transactions (KIP-664).

Any replica responds, so that operators can find a transaction that hangs on only one of them.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import (
    PARTITION_ERRORS,
    Rows,
    error_code_of,
    error_message_of,
    error_rows,
)
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.errors import ApiError
from pykbroker.log.state.producers import ProducerStateEntry
from wire.errors import ErrorCode
from wire.messages.describe_producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
    PartitionResponse,
    ProducerState,
    TopicRequest,
    TopicResponse,
)

MAX_INLINE_PRODUCERS = 100  # A response with more producers is built in a worker thread.


async def handle(ctx: Context, request: DescribeProducersRequest) -> DescribeProducersResponse:
    """Describe each partition. A repeated partition lists its producers only once, as it may have over 100,000."""
    rows: Rows[TopicRequest, PartitionResponse] = []
    described: dict[tuple[str, int], PartitionResponse] = {}
    turns = TimeSlice(ctx.broker.clock)
    for topic in request.topics:
        partitions: list[PartitionResponse] = []
        rows.append((topic, partitions))
        for index in topic.partition_indexes:
            await turns.yield_if_due()
            key = topic.name, index
            if key not in described:
                described[key] = await describe_partition(ctx, turns, *key)
            elif described[key].active_producers:
                continue
            partitions.append(described[key])
    ctx.is_large = (
        ctx.is_large or sum(len(each.active_producers) for each in described.values()) > MAX_INLINE_PRODUCERS
    )
    return await ctx.maybe_offload(build_response, rows)


def build_response(rows: Rows[TopicRequest, PartitionResponse]) -> DescribeProducersResponse:
    topics = [TopicResponse(name=topic.name, partitions=partitions) for topic, partitions in rows]
    return DescribeProducersResponse(topics=topics)


async def describe_partition(ctx: Context, turns: TimeSlice, topic: str, index: int) -> PartitionResponse:
    try:
        if reason := invalid_topic_name(topic):
            raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, reason)
        partition = ctx.broker.replicas.partition(topic, index)
        partition.check_leader(allow_follower=True)
    except PARTITION_ERRORS as error:
        return error_row(error, None, index)
    states: list[ProducerState] = []
    producers = partition.log.producers.entries
    for producer_id in tuple(producers):
        await turns.yield_if_due()
        if producer_id in producers:
            states.append(producer_state(producer_id, producers[producer_id]))
    return PartitionResponse(partition_index=index, active_producers=states)


def producer_state(producer_id: int, entry: ProducerStateEntry) -> ProducerState:
    return ProducerState(
        producer_id=producer_id,
        producer_epoch=entry.epoch,
        last_sequence=entry.batches[-1].last_sequence if entry.batches else -1,
        last_timestamp=entry.last_timestamp,
        coordinator_epoch=entry.coordinator_epoch,
        current_txn_start_offset=entry.txn_first_offset,
    )


def error_row(error: ApiError | OSError, _topic: TopicRequest | None, index: int) -> PartitionResponse:
    return PartitionResponse(
        partition_index=index, error_code=error_code_of(error), error_message=error_message_of(error)
    )


def error_response(
    _ctx: Context, request: DescribeProducersRequest, error: ApiError
) -> DescribeProducersResponse:
    return build_response(error_rows(request.topics, lambda topic: topic.partition_indexes, error_row, error))
