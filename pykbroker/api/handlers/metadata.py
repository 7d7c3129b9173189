"""Metadata: where the brokers are, which topics there are, who leads their partitions.

It answers from one image and waits for nothing, unless a named topic is missing and may be created: then it is created
first and stands whole in this very answer (Kafka answers LEADER_NOT_AVAILABLE or UNKNOWN_TOPIC_OR_PARTITION and lets the
client ask again, and so does an emulation).

What is built for a topic is kept with the image, since clients ask the same again and again. An answer about many topics is
made beside the loop.

Versions: 0 knows no null, an empty list is all topics, and unavailable replicas are an error; 1+ null is all, empty is none.
4+ allow_auto_topic_creation. 5+ offline replicas. 6+ LISTENER_NOT_FOUND (KIP-302: told apart from LEADER_NOT_AVAILABLE).
7+ leader epochs. 8+ authorized operations (KIP-430); 8-10 of the cluster too. 10+ topic ids (KIP-516), 12+ also to ask by.
13+ an error code of the whole answer (KIP-1102).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pykbroker.api.context import AtOnceOrLater, Context
from pykbroker.api.error_codes import told
from pykbroker.api.operations import CLUSTER_OPERATIONS, TOPIC_OPERATIONS
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.errors import ApiError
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
FEW = 100  # topics
NO_TOPICS: list[MetadataRequestTopic] = []
"""What a gate leaves of a request whose topics are all refused: any other empty list asks for all topics in version 0."""
NEVER = 1 << 15  # a version of which clients know that changes of topics may be refused for a while


def handle(ctx: Context, request: MetadataRequest) -> AtOnceOrLater[MetadataResponse]:
    image: ClusterImage = ctx.broker.metadata.image
    if len(request.topics or image.topics) > FEW:
        return _look_up_in_thread(ctx, request, image)
    found = _look_up(ctx, request, image)
    return _create(ctx, request, found) if isinstance(found, Incomplete) else found


async def _look_up_in_thread(ctx: Context, request: MetadataRequest, image: ClusterImage) -> MetadataResponse:
    found = await ctx.run_in_thread(_look_up, ctx, request, image)
    return await _create(ctx, request, found) if isinstance(found, Incomplete) else found


class Incomplete(NamedTuple):
    """missing: to be created, and then in the answer with the others."""

    topics: list[TopicImage]
    errors: list[MetadataResponseTopic]
    missing: list[str]


def _look_up(ctx: Context, request: MetadataRequest, image: ClusterImage) -> MetadataResponse | Incomplete:
    """The answer, or what there is of it."""
    asked = request.topics
    if asked is None or (ctx.version == 0 and not asked and asked is not NO_TOPICS):
        return _answer(ctx, request, image, image.topics.values(), ())
    topics: list[TopicImage] = []
    errors: list[MetadataResponseTopic] = []
    missing: list[str] = []
    pending_error = ctx.broker.config.behavior.auto_creation_error
    for name, topic_id in _wanted(ctx, asked):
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
        return _answer(ctx, request, image, topics, errors)
    if request.allow_auto_topic_creation:
        if ctx.broker.config.boolean("auto.create.topics.enable"):
            return Incomplete(topics, errors, missing)
        ctx.broker.controller.topic_auto_creation.tell(missing)
    errors.extend(_error(_missing_code(name), name) for name in missing)
    return _answer(ctx, request, image, topics, errors)


def refuse(ctx: Context, request: MetadataRequest, error: ApiError) -> MetadataResponse:
    """The answer to a request that failed as a whole: below version 13 only topics carry a code."""
    asked = request.topics or ()
    topics = [
        _error(error.code, each.name if ctx.version >= 12 else each.name or "", each.topic_id)
        for each in asked
    ]
    return MetadataResponse(topics=topics, error_code=int(error.code))


def _wanted(ctx: Context, asked: Iterable[MetadataRequestTopic]) -> Iterable[tuple[str, bytes]]:
    """(name, id) of each topic asked for, once each. Raises: INVALID_REQUEST."""
    wanted: dict[tuple[str, bytes], None] = {}
    for each in asked:
        name, topic_id = each.name, each.topic_id
        if ctx.version < 12:
            if name is None:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST, f"Topic name can not be null for version {ctx.version}"
                )
            if topic_id != ZERO_ID:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST,
                    f"Topic IDs are not supported in requests for version {ctx.version}; ask with version 12 or later.",
                )
        elif name is None and topic_id == ZERO_ID:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Neither topic name nor topic id was specified.")
        wanted[name or "", topic_id] = None
    return wanted


async def _create(ctx: Context, request: MetadataRequest, found: Incomplete) -> MetadataResponse:
    topics, errors, missing = found
    refused = await ctx.broker.controller.topic_auto_creation.create(missing)
    image: ClusterImage = ctx.broker.metadata.image
    charge = ctx.changes_topics(told_since=NEVER)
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
            code = refused.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            errors.append(_error(told("Metadata", ctx.version, code), name))
    if len(topics) + len(errors) > FEW:
        return await ctx.run_in_thread(_answer, ctx, request, image, topics, errors)
    return _answer(ctx, request, image, topics, errors)


def _missing_code(name: str) -> ErrorCode:
    if invalid_topic_name(name) is not None:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _error(code: ErrorCode, name: str | None, topic_id: bytes = ZERO_ID) -> MetadataResponseTopic:
    return MetadataResponseTopic(
        error_code=int(code), name=name, topic_id=topic_id, is_internal=name is not None and is_internal(name)
    )


def _answer(
    ctx: Context,
    request: MetadataRequest,
    image: ClusterImage,
    topics: Iterable[TopicImage],
    errors: Iterable[MetadataResponseTopic],
) -> MetadataResponse:
    brokers, reachable = _brokers(ctx, image)
    variant = (reachable, ctx.version == 0, ctx.version >= 6)
    parts = ctx.broker.metadata.parts
    built = []
    for topic in topics:
        key = (topic.name, variant)
        part = parts.get(key)
        if part is None or part[0] is not topic or part[1] is not image.brokers:
            part = parts[key] = (topic, image.brokers, _topic(image, topic, *variant))
        built.append(part[2])
    built.extend(errors)
    response = MetadataResponse(
        brokers=brokers, cluster_id=image.cluster_id, controller_id=ctx.controller_id, topics=built
    )
    if request.topics is not None and not request.topics:
        ctx.broker.has_told_controller(ctx.connection, ctx.correlation_id, response.controller_id)
    if request.include_topic_authorized_operations:
        response.topics = [_with_operations(topic) for topic in built]
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = CLUSTER_OPERATIONS
    return response


def _brokers(ctx: Context, image: ClusterImage) -> tuple[list[MetadataResponseBroker], frozenset[int]]:
    """Rows of the brokers that have this client's listener, and their ids. The connection keeps them."""
    if ctx.reached is None or ctx.reached[0] is not image.brokers:
        rows = []
        for broker in image.brokers.values():
            endpoint = ctx.endpoint(broker.id)
            if endpoint is not None:
                host, port = endpoint
                rows.append(MetadataResponseBroker(node_id=broker.id, host=host, port=port, rack=broker.rack))
        ctx.reached = image.brokers, (rows, frozenset(row.node_id for row in rows))
    return ctx.reached[1]


def _with_operations(topic: MetadataResponseTopic) -> MetadataResponseTopic:
    """A copy: the built part is shared with answers that were not asked for the operations."""
    if topic.name is None:  # an unknown id
        return topic
    return MetadataResponseTopic(
        error_code=topic.error_code,
        name=topic.name,
        topic_id=topic.topic_id,
        is_internal=topic.is_internal,
        partitions=topic.partitions,
        topic_authorized_operations=TOPIC_OPERATIONS,
    )


def _topic(
    image: ClusterImage, topic: TopicImage, reachable: frozenset[int], version_0: bool, tells_listener: bool
) -> MetadataResponseTopic:
    """One topic as this client may see it. reachable: brokers that have the client's listener."""
    partitions = []
    for each in topic.partitions:
        replicas, isr, leader, code = each.replicas, each.isr, each.leader, ErrorCode.NONE
        if leader not in reachable:
            missing_listener = tells_listener and leader in image.brokers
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
                partition_index=each.index,
                leader_id=leader,
                leader_epoch=each.leader_epoch,
                replica_nodes=replicas,
                isr_nodes=isr,
                offline_replicas=[broker for broker in each.replicas if broker not in image.brokers],
            )
        )
    return MetadataResponseTopic(
        name=topic.name, topic_id=topic.topic_id, is_internal=is_internal(topic.name), partitions=partitions
    )
