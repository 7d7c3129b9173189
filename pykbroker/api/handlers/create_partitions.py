"""CreatePartitions (key 37): increase the partition count of topics (KIP-195). Each topic has its own result.

`count` is the new total. As in CreateTopics, the partitions exist when the response is sent, so `timeout_ms` is ignored.

Versions: v3 adds THROTTLING_QUOTA_EXCEEDED (KIP-599).
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.controller.topic_creation_rules import NewPartitions
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.create_partitions import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
    CreatePartitionsTopicResult,
)

FIRST_WITH_STRICT_QUOTA = 3


async def handle(ctx: Context, request: CreatePartitionsRequest) -> CreatePartitionsResponse:
    duplicates, requested = await ctx.maybe_offload(_split_duplicates, request)
    outcomes = await ctx.broker.controller.topics.create_partitions(
        requested, request.validate_only, ctx.mutation_quota(FIRST_WITH_STRICT_QUOTA)
    )
    return await ctx.maybe_offload(_build_response, duplicates, requested, outcomes)


def _split_duplicates(request: CreatePartitionsRequest) -> tuple[Iterable[str], list[NewPartitions]]:
    """Return the duplicated topic names, and the requests for all other topics."""
    duplicates = repeated(topic.name for topic in request.topics)
    return duplicates, [_new_partitions(topic) for topic in request.topics if topic.name not in duplicates]


def _build_response(
    duplicates: Iterable[str], requested: Iterable[NewPartitions], outcomes: Iterable[TopicImage | ApiError]
) -> CreatePartitionsResponse:
    results = [
        _result(topic.name, result if isinstance(result, ApiError) else None)
        for topic, result in zip(requested, outcomes, strict=True)
    ]
    duplicate_error = ApiError(
        ErrorCode.INVALID_REQUEST, "Duplicate topic name: a request may list each topic only once."
    )
    results.extend(_result(name, duplicate_error) for name in duplicates)
    return CreatePartitionsResponse(results=results)


def error_response(
    ctx: Context, request: CreatePartitionsRequest, error: ApiError
) -> CreatePartitionsResponse:
    names = dict.fromkeys(topic.name for topic in request.topics)
    return CreatePartitionsResponse(results=[_result(name, error) for name in names])


def _new_partitions(topic: CreatePartitionsTopic) -> NewPartitions:
    assignments = topic.assignments
    return NewPartitions(
        topic.name,
        topic.count,
        None if assignments is None else [tuple(each.broker_ids) for each in assignments],
    )


def _result(name: str, error: ApiError | None) -> CreatePartitionsTopicResult:
    if error is None:
        return CreatePartitionsTopicResult(name=name)
    return CreatePartitionsTopicResult(
        name=name, error_code=int(error.code), error_message=error.message or error.code.meaning
    )
