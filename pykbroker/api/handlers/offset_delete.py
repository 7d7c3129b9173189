"""OffsetDelete (key 47): delete a group's committed offsets for topics that it no longer subscribes to (KIP-496)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.commands import DeleteOffsets
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)


async def handle(ctx: Context, request: OffsetDeleteRequest) -> OffsetDeleteResponse:
    require_group_id(request.group_id)
    partitions = await ctx.maybe_offload(existing_partitions, ctx.broker.metadata.image, request)
    command = DeleteOffsets(
        request.group_id, tuple((name, tuple(indexes)) for name, indexes in partitions.items())
    )
    result = await ctx.broker.groups.submit(request.group_id, command)
    if isinstance(result, ErrorCode):
        return OffsetDeleteResponse(error_code=result)
    return await ctx.maybe_offload(
        build_response, request, partitions, dict(zip(partitions, result, strict=True))
    )


KnownPartitions = dict[str, dict[int, None]]
"""The request's partitions that exist, by topic."""


def existing_partitions(image: ClusterImage, request: OffsetDeleteRequest) -> KnownPartitions:
    partitions: KnownPartitions = {}
    for topic in request.topics:
        for partition in topic.partitions:
            if image.partition(topic.name, partition.partition_index) is not None:
                partitions.setdefault(topic.name, {})[partition.partition_index] = None
    return partitions


def build_response(
    request: OffsetDeleteRequest, partitions: KnownPartitions, codes: Mapping[str, ErrorCode]
) -> OffsetDeleteResponse:
    def code_of(topic: str, index: int) -> ErrorCode:
        return codes[topic] if index in partitions.get(topic, ()) else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    return OffsetDeleteResponse(
        topics=[topic_row(topic, partial(code_of, topic.name)) for topic in request.topics]
    )


def topic_row(
    topic: OffsetDeleteRequestTopic, code_of: Callable[[int], ErrorCode]
) -> OffsetDeleteResponseTopic:
    """Build a topic's entry. `code_of` returns the error code for a partition index."""
    return OffsetDeleteResponseTopic(
        name=topic.name,
        partitions=[
            OffsetDeleteResponsePartition(
                partition_index=each.partition_index, error_code=code_of(each.partition_index)
            )
            for each in topic.partitions
        ],
    )


def error_response(_ctx: Context, request: OffsetDeleteRequest, error: ApiError) -> OffsetDeleteResponse:
    """Report a topic authorization error for each partition, and any other error for the whole request."""
    if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return OffsetDeleteResponse(error_code=error.code)
    return OffsetDeleteResponse(topics=[topic_row(topic, lambda _: error.code) for topic in request.topics])
