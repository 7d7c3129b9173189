"""DescribeProducers (key 61): list the active producers of partitions and their open transactions (KIP-664)."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.partitions import FAILURES, Rows, code_of, message_of, refused_rows
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.errors import ApiError
from pykbroker.log.producers import ProducerEntry
from pykbroker.machine.turns import Turns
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
    turns = Turns(ctx.broker.clock)
    for topic in request.topics:
        partitions: list[PartitionResponse] = []
        rows.append((topic, partitions))
        for index in topic.partition_indexes:
            await turns.others()
            key = topic.name, index
            if key not in described:
                described[key] = await describe_partition(ctx, turns, *key)
            elif described[key].active_producers:
                continue
            partitions.append(described[key])
    ctx.is_long = (
        ctx.is_long or sum(len(each.active_producers) for each in described.values()) > MAX_INLINE_PRODUCERS
    )
    return await ctx.compute(build_response, rows)


def build_response(rows: Rows[TopicRequest, PartitionResponse]) -> DescribeProducersResponse:
    topics = [TopicResponse(name=topic.name, partitions=partitions) for topic, partitions in rows]
    return DescribeProducersResponse(topics=topics)


async def describe_partition(ctx: Context, turns: Turns, topic: str, index: int) -> PartitionResponse:
    try:
        if reason := invalid_topic_name(topic):
            raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, reason)
        partition = ctx.broker.replicas.partition(topic, index)
        partition.check_leader()
    except FAILURES as error:
        return error_row(error, None, index)
    states: list[ProducerState] = []
    producers = partition.log.producers.entries
    for producer_id in tuple(producers):
        await turns.others()
        if producer_id in producers:
            states.append(producer_state(producer_id, producers[producer_id]))
    return PartitionResponse(partition_index=index, active_producers=states)


def producer_state(producer_id: int, entry: ProducerEntry) -> ProducerState:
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
        partition_index=index, error_code=code_of(error), error_message=message_of(error)
    )


def refuse(_ctx: Context, request: DescribeProducersRequest, error: ApiError) -> DescribeProducersResponse:
    return build_response(
        refused_rows(request.topics, lambda topic: topic.partition_indexes, error_row, error)
    )
