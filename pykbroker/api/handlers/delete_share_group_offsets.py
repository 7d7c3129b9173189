"""DeleteShareGroupOffsets (key 92): delete an empty share group's offsets for some topics (KIP-932)."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.groups.group_ids import require_group_id
from pykbroker.api.sharing.share_requests import check_share_groups_enabled
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.share.commands import DeleteShareOffsets
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
)


async def handle(ctx: Context, request: DeleteShareGroupOffsetsRequest) -> DeleteShareGroupOffsetsResponse:
    check_share_groups_enabled(ctx)
    require_group_id(request.group_id)
    ids = await ctx.maybe_offload(existing_topic_ids, ctx.broker.metadata.image, request)
    command = DeleteShareOffsets(request.group_id, tuple(ids.values()))
    codes = await ctx.broker.groups.submit(request.group_id, command)
    if isinstance(codes, ErrorCode):
        return error_response(ctx, request, ApiError(codes))
    return await ctx.maybe_offload(build_response, request, ids, codes)


def existing_topic_ids(image: ClusterImage, request: DeleteShareGroupOffsetsRequest) -> dict[str, bytes]:
    names = (topic.topic_name for topic in request.topics)
    return {name: image.topics[name].topic_id for name in names if name in image.topics}


def build_response(
    request: DeleteShareGroupOffsetsRequest, ids: Mapping[str, bytes], codes: Mapping[bytes, ErrorCode]
) -> DeleteShareGroupOffsetsResponse:
    responses = []
    for topic in request.topics:
        topic_id = ids.get(topic.topic_name, bytes(16))
        code = codes.get(topic_id, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        responses.append(
            DeleteShareGroupOffsetsResponseTopic(
                topic_name=topic.topic_name,
                topic_id=topic_id,
                error_code=code,
                error_message=code.meaning if code else None,
            )
        )
    return DeleteShareGroupOffsetsResponse(responses=responses)


def error_response(
    _ctx: Context, request: DeleteShareGroupOffsetsRequest, error: ApiError
) -> DeleteShareGroupOffsetsResponse:
    """Report a topic authorization error for each topic, and any other error for the whole request."""
    code = error.code
    message = error.message or error.code.meaning
    if code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        return DeleteShareGroupOffsetsResponse(error_code=code, error_message=message)
    return DeleteShareGroupOffsetsResponse(
        responses=[
            DeleteShareGroupOffsetsResponseTopic(
                topic_name=topic.topic_name, error_code=code, error_message=message
            )
            for topic in request.topics
        ]
    )
