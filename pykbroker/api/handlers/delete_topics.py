"""DeleteTopics (key 20): delete topics with their records and configs. Each topic has its own result.

As in Kafka, internal topics can be deleted too. They are recreated when needed.

Versions: v3 returns TOPIC_DELETION_DISABLED instead of INVALID_REQUEST. v5 adds error messages and
THROTTLING_QUOTA_EXCEEDED (KIP-599). v6 accepts topic IDs (KIP-516).
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import NamedTuple

from pykbroker.api.context import Context
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.controller.duplicate_names import distinct, repeated
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.delete_topics import DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse

ZERO_ID = bytes(16)
TopicRef = tuple[str | None, bytes]  # name, topic ID


class Rejection(NamedTuple):
    """A rejected topic: the name and ID to report, and the error."""

    topic: TopicRef
    error: ApiError


FIRST_WITH_STRICT_QUOTA = 5


async def handle(ctx: Context, request: DeleteTopicsRequest) -> DeleteTopicsResponse:
    if not ctx.broker.config.boolean("delete.topic.enable"):
        return await ctx.maybe_offload(error_response, ctx, request, _disabled(ctx.version))
    image: ClusterImage = ctx.broker.metadata.image
    rejected, names, ids = await ctx.maybe_offload(_resolve, image, request)
    errors = await ctx.broker.controller.topics.delete(
        names, ids, ctx.mutation_quota(FIRST_WITH_STRICT_QUOTA), ctx.describe_client()
    )
    return await ctx.maybe_offload(_build_response, ctx, image, rejected, names, ids, errors)


def _build_response(
    ctx: Context,
    image: ClusterImage,
    rejected: dict[TopicRef, Rejection],
    names: Iterable[str],
    ids: Container[str],
    errors: Iterable[ApiError | None],
) -> DeleteTopicsResponse:
    results = [_result(*rejection) for rejection in dict.fromkeys(rejected.values())]
    for name, error in zip(names, errors, strict=True):
        reports_id = name in ids or ctx.broker.config.behavior.reports_id_of_deleted_topic
        topic = image.topics.get(name) if reports_id else None
        if name in ids and error is not None and error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            error = _unknown_id()  # another request deleted it first
        results.append(_result((name, ZERO_ID if topic is None else topic.topic_id), error))
    return DeleteTopicsResponse(responses=results)


def _resolve(
    image: ClusterImage, request: DeleteTopicsRequest
) -> tuple[dict[TopicRef, Rejection], list[str], dict[str, bytes]]:
    """Return the rejected topics, the names of those to delete, and the IDs of those that were requested by ID."""
    requested = _requested_topics(request)
    rejected = _validate(image, requested)
    names: dict[str, None] = {}
    ids: dict[str, bytes] = {}
    for topic_key in distinct(requested):
        if topic_key not in rejected:
            name, topic_id = topic_key
            if name is None:
                name = image.topic_names[topic_id]
                ids[name] = topic_id
            names[name] = None
    return rejected, list(names), ids


def error_response(ctx: Context, request: DeleteTopicsRequest, error: ApiError) -> DeleteTopicsResponse:
    return _fail_all(_requested_topics(request), error)


def _requested_topics(request: DeleteTopicsRequest) -> list[TopicRef]:
    return [(name, ZERO_ID) for name in request.topic_names] + [
        (each.name, each.topic_id) for each in request.topics
    ]


def _validate(image: ClusterImage, requested: list[TopicRef]) -> dict[TopicRef, Rejection]:
    """Return the invalid topic references. A topic that is requested both by name and by ID gets a single result."""
    rejected: dict[TopicRef, Rejection] = {}
    ref_by_name: dict[str, TopicRef] = {}
    duplicates = repeated(requested)
    for topic_key in distinct(requested):
        name, topic_id = topic_key
        resolved_name = image.topic_names.get(topic_id) if name is None else name
        if name is None and topic_id == ZERO_ID:
            error = _invalid("Neither topic name nor id were specified.")
        elif name is not None and topic_id != ZERO_ID:
            error = _invalid("You may not specify both topic name and topic id.")
        elif resolved_name is None:
            error = _unknown_id()
        elif resolved_name in ref_by_name:
            earlier = ref_by_name[resolved_name]
            error = _invalid("The provided topic name maps to an ID that was already supplied.")
            rejected[topic_key] = rejected[earlier] = Rejection(
                (resolved_name, max(topic_id, earlier[1])), error
            )
            continue
        else:
            ref_by_name[resolved_name] = topic_key
            if topic_key not in duplicates:
                continue
            error = _invalid(f"Duplicate topic {'name' if name is not None else 'id'}.")
        rejected[topic_key] = Rejection(topic_key, error)
    return rejected


def _unknown_id() -> ApiError:
    return ApiError(ErrorCode.UNKNOWN_TOPIC_ID, "No topic with this ID exists.")


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, message)


def _disabled(version: int) -> ApiError:
    code = ErrorCode.INVALID_REQUEST if version < 3 else ErrorCode.TOPIC_DELETION_DISABLED
    return ApiError(code, "Topic deletion is disabled: start the broker with delete.topic.enable=true.")


def _fail_all(requested: list[TopicRef], error: ApiError) -> DeleteTopicsResponse:
    return DeleteTopicsResponse(responses=[_result(each, error) for each in distinct(requested)])


def _result(topic: TopicRef, error: ApiError | None) -> DeletableTopicResult:
    result = DeletableTopicResult(name=topic[0], topic_id=topic[1])
    if error is not None:
        result.error_code = int(error.code)
        result.error_message = error.message or error.code.meaning
    return result
