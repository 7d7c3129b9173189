"""AlterShareGroupOffsets (key 91): reset the start offsets of an empty share group (KIP-932)."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.api.sharing.share_requests import check_share_groups_enabled
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.share.commands import AlterShareOffsets
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)


async def handle(ctx: Context, request: AlterShareGroupOffsetsRequest) -> AlterShareGroupOffsetsResponse:
    check_share_groups_enabled(ctx)
    require_group_id(request.group_id)
    image = ctx.broker.metadata.image
    offsets = await ctx.maybe_offload(existing_offsets, image, request)
    errors = await ctx.broker.groups.submit(request.group_id, AlterShareOffsets(request.group_id, offsets))
    if isinstance(errors, ErrorCode):
        return error_response(ctx, request, ApiError(errors))
    return await ctx.maybe_offload(build_response, image, request, offsets, errors)


StartOffsets = dict[bytes, dict[int, int]]
"""The requested start offsets of the partitions that exist, by topic ID and partition index."""


def existing_offsets(image: ClusterImage, request: AlterShareGroupOffsetsRequest) -> StartOffsets:
    offsets: StartOffsets = {}
    for topic in request.topics:
        for partition in topic.partitions:
            if image.partition(topic.topic_name, partition.partition_index) is not None:
                topic_id = image.topics[topic.topic_name].topic_id
                offsets.setdefault(topic_id, {})[partition.partition_index] = partition.start_offset
    return offsets


def build_response(
    image: ClusterImage,
    request: AlterShareGroupOffsetsRequest,
    offsets: StartOffsets,
    errors: Mapping[tuple[bytes, int], ErrorCode],
) -> AlterShareGroupOffsetsResponse:
    responses = []
    for topic in request.topics:
        topic_image = image.topics.get(topic.topic_name)
        topic_id = bytes(16) if topic_image is None else topic_image.topic_id
        rows = []
        for partition in topic.partitions:
            code = errors.get((topic_id, partition.partition_index), ErrorCode.NONE)
            if partition.partition_index not in offsets.get(topic_id, ()):
                code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            rows.append(
                AlterShareGroupOffsetsResponsePartition(
                    partition_index=partition.partition_index,
                    error_code=code,
                    error_message=code.meaning if code else None,
                )
            )
        responses.append(
            AlterShareGroupOffsetsResponseTopic(
                topic_name=topic.topic_name, topic_id=topic_id, partitions=rows
            )
        )
    return AlterShareGroupOffsetsResponse(responses=responses)


def error_response(
    _ctx: Context, request: AlterShareGroupOffsetsRequest, error: ApiError
) -> AlterShareGroupOffsetsResponse:
    """Report a topic authorization error for each partition, and any other error for the whole request."""
    code = error.code
    message = error.message or error.code.meaning
    if code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return AlterShareGroupOffsetsResponse(error_code=code, error_message=message)
    return AlterShareGroupOffsetsResponse(
        responses=[
            AlterShareGroupOffsetsResponseTopic(
                topic_name=topic.topic_name,
                partitions=[
                    AlterShareGroupOffsetsResponsePartition(
                        partition_index=each.partition_index, error_code=code, error_message=message
                    )
                    for each in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
