"""DescribeTopicPartitions (key 75): describe topics in name order, one page of partitions at a time (KIP-966).

The response's cursor names the first partition of the next page. An empty topic list selects all topics. An eligible
leader replica that has returned after it may have lost records is in the last known ELR instead.

Kafka counterpart: DescribeTopicPartitionsRequestHandler.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.security.operations import TOPIC_OPERATIONS, AclOperation, ResourceType
from pykbroker.core.cluster.image import NO_LEADER, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.describe_topic_partitions import (
    Cursor,
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
)

MAX_INLINE_TOPICS = 100  # more are described in a worker thread


@eager
async def handle(ctx: Context, request: DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse:
    image = ctx.broker.metadata.image
    is_large = len(request.topics or image.topics) > MAX_INLINE_TOPICS
    return await ctx.maybe_offload(_build_page, ctx, request, image, is_large=is_large)


def error_response(
    ctx: Context, request: DescribeTopicPartitionsRequest, error: ApiError
) -> DescribeTopicPartitionsResponse:
    return DescribeTopicPartitionsResponse(
        topics=[_error_row(name, error.code) for name in {each.name: None for each in request.topics}]
    )


def _build_page(
    ctx: Context, request: DescribeTopicPartitionsRequest, image: ClusterImage
) -> DescribeTopicPartitionsResponse:
    """Build the page that starts at the request's cursor. Raise INVALID_REQUEST for an invalid cursor."""
    names = {each.name for each in request.topics} or image.topics.keys()
    first = ""
    start = 0
    if request.cursor is not None:
        first = request.cursor.topic_name
        start = request.cursor.partition_index
        if request.topics and first not in names:
            raise ApiError(
                ErrorCode.INVALID_REQUEST, f"The cursor's topic {first!r} is not in the request's topic list."
            )
        if start < 0:
            raise ApiError(
                ErrorCode.INVALID_REQUEST, f"The cursor's partition must not be negative, but is {start}."
            )
    max_partitions = ctx.broker.config.integer("max.request.partition.size.limit")
    remaining = max(1, min(max_partitions, request.response_partition_limit))
    topics: list[DescribeTopicPartitionsResponseTopic] = []
    next_cursor: Cursor | None = None
    for name in sorted(each for each in names if each >= first):
        # The cursor and the size of the page must not depend on topics that the client may not see.
        if not ctx.allows(AclOperation.DESCRIBE, ResourceType.TOPIC, name):
            continue
        if not remaining:
            next_cursor = Cursor(topic_name=name, partition_index=0)
            break
        topic = image.topics.get(name)
        if topic is None:
            invalid = invalid_topic_name(name) is not None
            code = ErrorCode.INVALID_TOPIC_EXCEPTION if invalid else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            topics.append(_error_row(name, code))
            # Kafka reports the operations that will be authorized once the topic exists.
            topics[-1].topic_authorized_operations = TOPIC_OPERATIONS
            continue
        begin = start if name == first else 0
        end = min(len(topic.partitions), begin + remaining)
        topics.append(_topic_row(ctx, image, topic, topic.partitions[begin:end]))
        if end < len(topic.partitions):
            next_cursor = Cursor(topic_name=name, partition_index=end)
            break
        remaining -= max(0, end - begin)
    return DescribeTopicPartitionsResponse(topics=topics, next_cursor=next_cursor)


def _error_row(name: str, code: ErrorCode) -> DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponseTopic(
        error_code=int(code), name=name, is_internal=is_internal(name)
    )


def _may_have_lost_records(image: ClusterImage, partition: PartitionImage, replica: int) -> bool:
    broker = image.brokers.get(replica)
    return broker is not None and broker.log_incarnation != partition.isr_incarnations.get(replica)


def _topic_row(
    ctx: Context, image: ClusterImage, topic: TopicImage, partitions: tuple[PartitionImage, ...]
) -> DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponseTopic(
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=is_internal(topic.name),
        partitions=[
            DescribeTopicPartitionsResponsePartition(
                partition_index=each.index,
                leader_id=each.leader if ctx.endpoint(each.leader) is not None else NO_LEADER,
                leader_epoch=each.leader_epoch,
                replica_nodes=each.replicas,
                isr_nodes=each.isr,
                eligible_leader_replicas=[
                    one for one in each.eligible if not _may_have_lost_records(image, each, one)
                ],
                last_known_elr=[one for one in each.eligible if _may_have_lost_records(image, each, one)],
                offline_replicas=[broker for broker in each.replicas if broker not in image.brokers],
            )
            for each in partitions
        ],
        topic_authorized_operations=TOPIC_OPERATIONS,
    )
