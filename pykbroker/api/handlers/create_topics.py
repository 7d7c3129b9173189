"""CreateTopics (key 19): create topics. Each topic has its own result.

The topics accept writes when the response is sent. `timeout_ms` is ignored: Kafka waits that long for its brokers to
learn of the topics, and here they already have.

Versions: v1 adds validate_only and error messages. v4 allows -1 for the broker's defaults (KIP-464), which is accepted
in older versions too, as in Kafka. v5 returns the partition count, replication factor and configs (KIP-525). v6 adds
THROTTLING_QUOTA_EXCEEDED (KIP-599). v7 returns the topic ID (KIP-516).

Kafka counterpart: ZkAdminManager.createTopics.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.config.topic import describe_topic
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfigs,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)

FIRST_WITH_STRICT_QUOTA = 6


async def handle(ctx: Context, request: CreateTopicsRequest) -> CreateTopicsResponse:
    duplicates, requested = await ctx.maybe_offload(_split_duplicates, request)
    outcomes = await ctx.broker.controller.topics.create(
        requested, request.validate_only, ctx.mutation_quota(FIRST_WITH_STRICT_QUOTA), ctx.describe_client()
    )
    return await ctx.maybe_offload(_build_response, ctx, request, duplicates, requested, outcomes)


def _split_duplicates(request: CreateTopicsRequest) -> tuple[Iterable[str], list[NewTopic]]:
    """Return the duplicated topic names, and the requests for all other topics."""
    duplicates = repeated(topic.name for topic in request.topics)
    return duplicates, [_new_topic(topic) for topic in request.topics if topic.name not in duplicates]


def _build_response(
    ctx: Context,
    request: CreateTopicsRequest,
    duplicates: Iterable[str],
    requested: Iterable[NewTopic],
    outcomes: Iterable[TopicImage | ApiError],
) -> CreateTopicsResponse:
    config_cache: dict[tuple[tuple[str, str], ...], list[CreatableTopicConfigs]] = {}
    results = []
    for topic, result in zip(requested, outcomes, strict=True):
        if isinstance(result, TopicImage):
            results.append(_success_row(ctx, result, request.validate_only, config_cache))
        else:
            results.append(_error_row(topic.name, result))
    duplicate_error = ApiError(
        ErrorCode.INVALID_REQUEST, "Duplicate topic name: a request may list each topic only once."
    )
    results.extend(_error_row(name, duplicate_error) for name in duplicates)
    return CreateTopicsResponse(topics=results)


def error_response(ctx: Context, request: CreateTopicsRequest, error: ApiError) -> CreateTopicsResponse:
    names = dict.fromkeys(topic.name for topic in request.topics)
    return CreateTopicsResponse(topics=[_error_row(name, error) for name in names])


def _new_topic(topic: CreatableTopic) -> NewTopic:
    return NewTopic(
        topic.name,
        topic.num_partitions,
        topic.replication_factor,
        [(each.partition_index, tuple(each.broker_ids)) for each in topic.assignments],
        {each.name: each.value for each in topic.configs},
    )


def _success_row(
    ctx: Context,
    topic: TopicImage,
    validate_only: bool,
    config_cache: dict[tuple[tuple[str, str], ...], list[CreatableTopicConfigs]],
) -> CreatableTopicResult:
    """Build a created topic's result. `config_cache` has the config lists built so far, since most topics share one."""
    result = CreatableTopicResult(name=topic.name, error_message=None)
    if ctx.version < 5:
        return result
    if not validate_only:  # a topic that was only validated has no ID
        result.topic_id = topic.topic_id
    result.num_partitions = len(topic.partitions)
    result.replication_factor = len(topic.partitions[0].replicas)
    overrides = tuple(sorted(topic.config.items()))
    if overrides not in config_cache:
        config_cache[overrides] = _config_rows(ctx, topic)
    result.configs = config_cache[overrides]
    return result


def _config_rows(ctx: Context, topic: TopicImage) -> list[CreatableTopicConfigs]:
    as_given = {} if ctx.broker.config.behavior.normalizes_created_configs else topic.config
    return [
        CreatableTopicConfigs(
            name=each.name,
            value=as_given.get(each.name, each.value),
            read_only=each.read_only,
            config_source=int(each.source),
            is_sensitive=each.sensitive,
        )
        for each in describe_topic(ctx.broker.config, topic.config)
    ]


def _error_row(name: str, error: ApiError) -> CreatableTopicResult:
    return CreatableTopicResult(
        name=name, error_code=int(error.code), error_message=error.message or error.code.meaning
    )
