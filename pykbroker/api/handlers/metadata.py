"""Metadata (key 3): return the brokers, and the partitions and leaders of topics.

The response is built from one metadata image without waiting, unless a requested topic must be auto-created. The topic
is then created first and is fully described in the same response. Kafka, and an emulation, return LEADER_NOT_AVAILABLE
or UNKNOWN_TOPIC_OR_PARTITION instead, and the client retries.

Each topic's entry is cached, because clients repeat their requests. A response with many topics is built in a worker thread.

Versions:

- In v0 an empty list selects all topics, and an unavailable replica is an error. From v1 on, null selects all topics.
- v4 adds allow_auto_topic_creation, v5 offline replicas, v6 LISTENER_NOT_FOUND (KIP-302), and v7 leader epochs.
- v8 adds the authorized operations of topics and, up to v10, of the cluster (KIP-430).
- v10 returns topic IDs (KIP-516), and v12 accepts them in the request.
- v13 adds a top-level error code (KIP-1102).

Kafka counterpart: KafkaApis.handleTopicMetadataRequest.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.error_codes import client_code
from pykbroker.api.metadata.stranded_clients import disconnect_if_stranded
from pykbroker.api.security.named_resources import CLUSTER_NAME
from pykbroker.api.security.operations import CLUSTER_OPERATIONS, TOPIC_OPERATIONS, AclOperation, ResourceType
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.errors import ApiError
from pykbroker.server.cluster.metadata_cache import TopicResponse
from wire.errors import ErrorCode
from wire.messages.metadata import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)

ZERO_ID = bytes(16)
NO_LEADER = -1
MAX_INLINE_TOPICS = 100  # more are described in a worker thread
NO_TOPICS: list[MetadataRequestTopic] = []
"""The topic list that remains if authorization denies every topic. In v0, any other empty list selects all topics."""
NO_VERSION = 1 << 15  # no Metadata version knows THROTTLING_QUOTA_EXCEEDED


@eager
async def handle(ctx: Context, request: MetadataRequest) -> MetadataResponse:
    disconnect_if_stranded(ctx)
    image: ClusterImage = ctx.broker.metadata.image
    is_large = len(request.topics or image.topics) > MAX_INLINE_TOPICS
    result = await ctx.maybe_offload(_look_up, ctx, request, image, ctx.controller_id, is_large=is_large)
    if isinstance(result, PartialResult):
        return await ctx.run_in_task(_auto_create, ctx, request, result)
    return result


class PartialResult(NamedTuple):
    """The topics and errors found so far, and the names of the topics that must be auto-created first."""

    topics: list[TopicImage]
    errors: list[MetadataResponseTopic]
    missing: list[str]


def _look_up(
    ctx: Context, request: MetadataRequest, image: ClusterImage, controller_id: int
) -> MetadataResponse | PartialResult:
    """Return the response, or the partial result if topics must be auto-created."""
    requested = request.topics
    if requested is None or (ctx.version == 0 and not requested and requested is not NO_TOPICS):
        return _build_response(ctx, request, image, controller_id, image.topics.values(), ())
    topics: list[TopicImage] = []
    errors: list[MetadataResponseTopic] = []
    missing: list[str] = []
    pending_error = ctx.broker.config.behavior.auto_creation_error
    for name, topic_id in _distinct_topics(ctx, requested):
        if topic_id == ZERO_ID:
            topic = image.topics.get(name)
            if topic is None:
                missing.append(name)
                continue
            if pending_error and ctx.broker.controller.topic_auto_creation.is_pending(topic):
                errors.append(_error(ErrorCode(pending_error), name))
                continue
        else:
            topic = image.topic_by_id(topic_id)
            if topic is None:
                errors.append(_error(ErrorCode.UNKNOWN_TOPIC_ID, None, topic_id))
                continue
        topics.append(topic)
    if not missing:
        return _build_response(ctx, request, image, controller_id, topics, errors)
    if request.allow_auto_topic_creation:
        if ctx.broker.config.boolean("auto.create.topics.enable"):
            return PartialResult(topics, errors, missing)
        ctx.broker.controller.topic_auto_creation.log_creation_disabled(missing)
    errors.extend(_error(_missing_code(name), name) for name in missing)
    return _build_response(ctx, request, image, controller_id, topics, errors)


def error_response(ctx: Context, request: MetadataRequest, error: ApiError) -> MetadataResponse:
    """Report the error for each topic too, because only v13 and later have a top-level error code."""
    topics = []
    for entry in request.topics or ():
        has_null_name = ctx.version >= 12 and (entry.name is None or entry.topic_id != ZERO_ID)
        topics.append(_error(error.code, None if has_null_name else entry.name or "", entry.topic_id))
    return MetadataResponse(topics=topics, error_code=int(error.code))


def _distinct_topics(ctx: Context, requested: Iterable[MetadataRequestTopic]) -> Iterable[tuple[str, bytes]]:
    """Return the distinct (name, topic ID) pairs of the request. Raise INVALID_REQUEST for an invalid entry."""
    topics: dict[tuple[str, bytes], None] = {}
    for entry in requested:
        name = entry.name
        topic_id = entry.topic_id
        if ctx.version < 12:
            if name is None:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST, f"Topic name can not be null for version {ctx.version}"
                )
            if topic_id != ZERO_ID:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST,
                    f"Topic IDs are not supported in requests for version {ctx.version}; use version 12 or later.",
                )
        elif name is None and topic_id == ZERO_ID:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Neither topic name nor topic id was specified.")
        topics[name or "", topic_id] = None
    return topics


async def _auto_create(ctx: Context, request: MetadataRequest, result: PartialResult) -> MetadataResponse:
    topics, errors, missing = result
    creatable = await ctx.maybe_offload(_creatable_topics, ctx, missing)
    creation_errors = await ctx.broker.controller.topic_auto_creation.create(creatable, ctx.describe_client())
    image: ClusterImage = ctx.broker.metadata.image
    charge = ctx.mutation_quota(strict_since=NO_VERSION)
    pending_error = ErrorCode(ctx.broker.config.behavior.auto_creation_error)
    for name in missing:
        topic = image.topics.get(name)
        if topic is not None:
            charge(len(topic.partitions))
            if pending_error:
                errors.append(_error(pending_error, name))
            else:
                topics.append(topic)
        else:
            code = creation_errors.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            if pending_error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                code = _missing_code(name)  # In KRaft mode, Kafka responds before the creation can fail.
            errors.append(_error(client_code("Metadata", ctx.version, code), name))
    is_large = len(topics) + len(errors) > MAX_INLINE_TOPICS
    return await ctx.maybe_offload(
        _build_response, ctx, request, image, ctx.controller_id, topics, errors, is_large=is_large
    )


def _creatable_topics(ctx: Context, missing: list[str]) -> list[str]:
    """Return the topics that the client may create. One that was deleted since the authorization has not been checked."""
    if ctx.allows(AclOperation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME):
        return missing
    return [name for name in missing if ctx.allows(AclOperation.CREATE, ResourceType.TOPIC, name)]


def _missing_code(name: str) -> ErrorCode:
    if invalid_topic_name(name) is not None:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _error(code: ErrorCode, name: str | None, topic_id: bytes = ZERO_ID) -> MetadataResponseTopic:
    return MetadataResponseTopic(
        error_code=int(code), name=name, topic_id=topic_id, is_internal=name is not None and is_internal(name)
    )


def _build_response(
    ctx: Context,
    request: MetadataRequest,
    image: ClusterImage,
    controller_id: int,
    topics: Iterable[TopicImage],
    errors: Iterable[MetadataResponseTopic],
) -> MetadataResponse:
    brokers, reachable = _broker_rows(ctx, image)
    variant = (reachable, ctx.version == 0, ctx.version >= 6)
    cache = ctx.broker.metadata.topic_responses
    built = []
    for topic in topics:
        key = (topic.name, variant)
        cached = cache.get(key)
        if cached is None or cached.topic is not topic or cached.brokers is not image.brokers:
            cached = TopicResponse(topic, image.brokers, _topic_row(image, topic, *variant))
            cache[key] = cached
        built.append(cached.row)
    built.extend(errors)

    response = MetadataResponse(
        brokers=brokers, cluster_id=image.cluster_id, controller_id=controller_id, topics=built
    )
    if request.topics is not None and not request.topics:
        ctx.broker.on_controller_reported(ctx.connection, ctx.correlation_id, response.controller_id)
    if request.include_topic_authorized_operations:
        response.topics = [_with_operations(topic) for topic in built]
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = CLUSTER_OPERATIONS
    return response


def _broker_rows(ctx: Context, image: ClusterImage) -> tuple[list[MetadataResponseBroker], frozenset[int]]:
    """Return the entries and IDs of the brokers that have this client's listener. They are cached in the context."""
    if ctx.client.broker_list_cache is None or ctx.client.broker_list_cache[0] is not image.brokers:
        rows = []
        for broker in image.brokers.values():
            endpoint = ctx.endpoint(broker.id)
            if endpoint is not None:
                host, port = endpoint
                rows.append(MetadataResponseBroker(node_id=broker.id, host=host, port=port, rack=broker.rack))
        ctx.client.broker_list_cache = image.brokers, (rows, frozenset(row.node_id for row in rows))
    return ctx.client.broker_list_cache[1]


def _with_operations(topic: MetadataResponseTopic) -> MetadataResponseTopic:
    """Return a copy of the cached entry with the authorized operations set."""
    if topic.name is None:  # an unknown topic ID
        return topic
    return MetadataResponseTopic(
        error_code=topic.error_code,
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=topic.is_internal,
        partitions=topic.partitions,
        topic_authorized_operations=TOPIC_OPERATIONS,
    )


def _topic_row(
    image: ClusterImage,
    topic: TopicImage,
    reachable: frozenset[int],
    version_0: bool,
    has_listener_error: bool,
) -> MetadataResponseTopic:
    """Build a topic's entry. `reachable` are the brokers that have the client's listener."""
    partitions = []
    for partition in topic.partitions:
        replicas = partition.replicas
        isr = partition.isr
        leader = partition.leader
        code = ErrorCode.NONE
        if leader not in reachable:
            missing_listener = has_listener_error and leader in image.brokers
            code = ErrorCode.LISTENER_NOT_FOUND if missing_listener else ErrorCode.LEADER_NOT_AVAILABLE
            leader = NO_LEADER
        if version_0:
            live = tuple(broker for broker in replicas if broker in reachable)
            if len(live) < len(replicas) and code is ErrorCode.NONE:
                code = ErrorCode.REPLICA_NOT_AVAILABLE
            replicas, isr = live, tuple(broker for broker in isr if broker in reachable)
        partitions.append(
            MetadataResponsePartition(
                error_code=int(code),
                partition_index=partition.index,
                leader_id=leader,
                leader_epoch=partition.leader_epoch,
                replica_nodes=replicas,
                isr_nodes=isr,
                offline_replicas=[broker for broker in partition.replicas if broker not in image.brokers],
            )
        )
    return MetadataResponseTopic(
        name=topic.name, topic_id=topic.topic_id, is_internal=is_internal(topic.name), partitions=partitions
    )
