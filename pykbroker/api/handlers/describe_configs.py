"""DescribeConfigs (key 32): describe the configs of topics, this broker, its loggers, client metrics and groups.

Each resource has its own result. A broker describes only itself, and an empty broker name selects the cluster-wide
defaults. A null or empty key list selects all keys. As in Kafka, a group need not exist to be described.

Versions: v0 reports only whether a value is the default. v1 adds its source and synonyms (KIP-226). v3 adds
types and documentation (KIP-569).

Kafka counterpart: ConfigHelper.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.config.client_metrics import describe_client_metrics
from pykbroker.config.config_entry import ConfigEntry, ConfigSource, ConfigSynonym
from pykbroker.config.group import describe_group
from pykbroker.config.topic import describe_topic
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.controller.config_rules import ConfigResourceType, check_broker_name, check_resource_type
from pykbroker.core.controller.duplicate_names import distinct, limit_duplicates
from pykbroker.core.controller.internal_topics import effective_settings
from pykbroker.errors import ApiError
from pykbroker.server.cluster.broker_loggers import levels
from wire.errors import ErrorCode
from wire.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
    DescribeConfigsSynonym,
)

DYNAMIC_BROKER_LOGGER = 6  # ConfigSource
DEFAULT_CONFIG = 5


@eager
async def handle(ctx: Context, request: DescribeConfigsRequest) -> DescribeConfigsResponse:
    """Describe a single resource inline and several in a worker thread, because a broker's configs take milliseconds."""
    is_large = len(request.resources) > 1
    return await ctx.maybe_offload(describe, ctx, request, is_large=is_large)


def describe(ctx: Context, request: DescribeConfigsRequest) -> DescribeConfigsResponse:
    results = []
    for resource in limit_duplicates(request.resources, resource_key):
        try:
            configs = _describe_resource(ctx, resource, request)
        except ApiError as error:
            results.append(_error_row(resource, error))
        else:
            results.append(
                DescribeConfigsResult(
                    error_message=None,
                    resource_type=resource.resource_type,
                    resource_name=resource.resource_name,
                    configs=configs,
                )
            )
    return DescribeConfigsResponse(results=results)


def resource_key(resource: DescribeConfigsResource) -> Hashable:
    """Return the key by which duplicate resources are detected."""
    return resource.resource_type, resource.resource_name, tuple(resource.configuration_keys or ())


def error_response(ctx: Context, request: DescribeConfigsRequest, error: ApiError) -> DescribeConfigsResponse:
    return DescribeConfigsResponse(results=[_error_row(resource, error) for resource in request.resources])


def _error_row(resource: DescribeConfigsResource, error: ApiError) -> DescribeConfigsResult:
    return DescribeConfigsResult(
        error_code=int(error.code),
        error_message=error.message or error.code.meaning,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


def _describe_resource(
    ctx: Context, resource: DescribeConfigsResource, request: DescribeConfigsRequest
) -> list[DescribeConfigsResourceResult]:
    """Return one resource's configs, or raise INVALID_REQUEST, INVALID_TOPIC_EXCEPTION or UNKNOWN_TOPIC_OR_PARTITION."""
    kind = resource.resource_type
    name = resource.resource_name
    keys = resource.configuration_keys
    check_resource_type(kind, ctx.broker.config)
    if kind == ConfigResourceType.TOPIC:
        rows = _topic_configs(ctx, name, keys)
    elif kind == ConfigResourceType.BROKER:
        rows = _broker_configs(ctx, name, keys)
    elif kind == ConfigResourceType.GROUP:
        rows = _group_configs(ctx, name, keys)
    elif kind == ConfigResourceType.CLIENT_METRICS:
        rows = _client_metrics_configs(ctx, name, keys)
    elif kind == ConfigResourceType.BROKER_LOGGER:
        return _logger_rows(ctx, name, keys)
    else:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Unsupported resource type {kind}; expected TOPIC (2), BROKER (4), BROKER_LOGGER (8), CLIENT_METRICS (16)"
            " or GROUP (32).",
        )
    with_is_default = ctx.broker.config.behavior.reports_is_default
    return [_config_row(each, request, with_is_default) for each in rows]


def _topic_configs(ctx: Context, name: str, keys: Sequence[str] | None) -> Iterable[ConfigEntry]:
    invalid = invalid_topic_name(name)
    if invalid is not None:
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, invalid)
    topic = ctx.broker.metadata.image.topics.get(name)
    if topic is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
    return describe_topic(ctx.broker.config, topic.config, keys)


def _broker_configs(ctx: Context, name: str, keys: Sequence[str] | None) -> Iterable[ConfigEntry]:
    if not name:
        return ctx.broker.config.describe_default(keys)
    check_broker_name(name, ctx.broker.id)
    effective = effective_settings(ctx.broker.config, ctx.broker.metadata.image)
    return [
        _with_default(entry, str(effective[entry.name])) if entry.name in effective else entry
        for entry in ctx.broker.config.describe(keys)
    ]


def _with_default(entry: ConfigEntry, value: str) -> ConfigEntry:
    """Report a default that depends on the number of brokers."""
    if entry.source is not ConfigSource.DEFAULT:
        return entry
    return entry._replace(value=value, synonyms=(ConfigSynonym(entry.name, value, ConfigSource.DEFAULT),))


def _group_configs(ctx: Context, name: str, keys: Sequence[str] | None) -> Iterable[ConfigEntry]:
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
    overrides = ctx.broker.metadata.image.config(f"groups/{sanitize(name)}")
    return describe_group(ctx.broker.config, overrides, keys)


def _client_metrics_configs(ctx: Context, name: str, keys: Sequence[str] | None) -> Iterable[ConfigEntry]:
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Client metrics subscription name must not be empty")
    return describe_client_metrics(ctx.broker.metadata.image.config(f"client-metrics/{sanitize(name)}"), keys)


def _logger_rows(ctx: Context, name: str, keys: Sequence[str] | None) -> list[DescribeConfigsResourceResult]:
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Broker id must not be empty")
    check_broker_name(name, ctx.broker.id)
    requested = distinct(keys or ())
    return [
        DescribeConfigsResourceResult(
            name=logger, value=level, config_source=DYNAMIC_BROKER_LOGGER, documentation=None
        )
        for logger, level in levels().items()
        if not requested or logger in requested
    ]


def _config_row(
    row: ConfigEntry, request: DescribeConfigsRequest, with_is_default: bool
) -> DescribeConfigsResourceResult:
    result = DescribeConfigsResourceResult(
        name=row.name,
        value=row.value,
        read_only=row.read_only,
        is_default=with_is_default and row.source == DEFAULT_CONFIG,
        config_source=int(row.source),
        is_sensitive=row.sensitive,
        config_type=row.type_code,
        documentation=row.doc if request.include_documentation else None,
    )
    if request.include_synonyms:
        result.synonyms = [
            DescribeConfigsSynonym(name=each.name, value=each.value, source=int(each.source))
            for each in row.synonyms
        ]
    return result
