"""StreamsGroupHeartbeat (key 88): a Kafka Streams thread joins or leaves its group, and receives tasks (KIP-1071).

The broker creates the topology's changelog and repartition topics at the first heartbeat of a member that is authorized
to create them.

Versions: v1 adds a 64-bit recovery lag, a status for missing client tags, and a request for
the topology description (KIP-1331).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.groups.group_protocols import check_streams_protocol
from pykbroker.api.security.named_resources import CLUSTER_NAME
from pykbroker.api.security.operations import AclOperation, ResourceType
from pykbroker.core.cluster.topics import invalid_topic_name, is_internal
from pykbroker.core.controller.topic_creation_rules import (
    MAX_NEW_PARTITIONS_PER_REQUEST,
    USE_DEFAULT,
    NewTopic,
)
from pykbroker.core.groups.streams.commands import (
    EndpointPartitions,
    StreamsHeartbeat,
    StreamsHeartbeatResult,
    TaskOffsets,
)
from pykbroker.core.groups.streams.heartbeat import check_request
from pykbroker.core.groups.streams.records import (
    Endpoint,
    Task,
    Tasks,
    by_subtopology,
    read_tasks,
    topology_from_wire,
)
from pykbroker.core.groups.streams.topology import InternalTopic, StatusCode, Topology, summarize_topics
from pykbroker.errors import ApiError, shorten
from wire.errors import ErrorCode
from wire.messages import streams_group_heartbeat as wire

MAX_INLINE_ENTRIES = 500  # A response with more tasks and endpoints is built in a worker thread.
MAX_V0_LAG = 2**31 - 1
CREATION_INTERVAL_MS = 500  # the heartbeat interval while internal topics are being created


@eager
async def handle(
    ctx: Context, request: wire.StreamsGroupHeartbeatRequest
) -> wire.StreamsGroupHeartbeatResponse:
    check_streams_protocol(ctx)
    command = await ctx.maybe_offload(to_command, ctx, request)
    result = await ctx.call_coordinator(ctx.broker.groups, command.group_id, command)
    result = create_missing_topics(ctx, result)
    return await ctx.maybe_offload(build_response, result, is_large=is_large(result))


def is_large(result: StreamsHeartbeatResult) -> bool:
    """Return whether the response should be built in a worker thread."""
    tasks = 0 if result.tasks is None else sum(map(len, result.tasks))
    return tasks + len(result.endpoints or ()) > MAX_INLINE_ENTRIES


def to_command(ctx: Context, request: wire.StreamsGroupHeartbeatRequest) -> StreamsHeartbeat:
    """Validate the request and convert it into a coordinator command, or raise ApiError."""
    topology = None if request.topology is None else topology_from_wire(request.topology)
    if topology is not None:
        check_topics(ctx, topology)
    owned = request.active_tasks, request.standby_tasks, request.warmup_tasks
    if any(rows is not None for rows in owned) and any(rows is None for rows in owned):
        raise ApiError(
            ErrorCode.INVALID_REQUEST, "Active, standby and warm-up tasks must all be set or all be null."
        )
    endpoint = request.user_endpoint
    tags = request.client_tags
    command = StreamsHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        epoch=request.member_epoch,
        client_id=ctx.client_id or "",
        client_host="/" + ctx.connection.peer_host,  # Java's InetAddress format
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topology=topology,
        owned=None if owned[0] is None else Tasks(*(read_tasks(rows or ()) for rows in owned)),
        process_id=request.process_id,
        endpoint=None if endpoint is None else Endpoint(endpoint.host, endpoint.port),
        tags=None if tags is None else tuple(sorted({tag.key: tag.value for tag in tags}.items())),
        offsets=to_task_offsets(request.task_offsets),
        end_offsets=to_task_offsets(request.task_end_offsets),
        endpoint_epoch=request.endpoint_information_epoch,
        shutdown_application=request.shutdown_application,
        is_v1=ctx.version >= 1,
    )
    check_request(command)
    if topology is not None and not is_well_formed(topology):
        text = "The topology has a negative epoch or duplicate subtopology IDs."
        raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, text)
    return command


def is_well_formed(topology: Topology) -> bool:
    ids = {each.id for each in topology.subtopologies}
    return topology.epoch >= 0 and len(ids) == len(topology.subtopologies)


def check_topics(ctx: Context, topology: Topology) -> None:
    """Raise STREAMS_INVALID_TOPOLOGY for internal or invalid topic names, and TOPIC_AUTHORIZATION_FAILED for denied ones."""
    names = topology.required_topics().union(*(each.repartition_sinks for each in topology.subtopologies))
    if internal := [name for name in names if is_internal(name)]:
        text = f"Use of Kafka internal topics {summarize_topics(internal)} in a Kafka Streams topology is prohibited."
        raise ApiError(ErrorCode.STREAMS_INVALID_TOPOLOGY, text)
    if invalid := [name for name in names if invalid_topic_name(name) is not None]:
        text = f"Topic names {summarize_topics(invalid):.200} are not valid topic names."
        raise ApiError(ErrorCode.STREAMS_INVALID_TOPOLOGY, text)
    can_describe = ctx.topic_authorizer(AclOperation.DESCRIBE)
    if can_describe is not None and not all(map(can_describe, names)):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def to_task_offsets(rows: Sequence[wire.TaskOffset] | None) -> TaskOffsets | None:
    """Convert task offsets. Raise INVALID_REQUEST if a task appears twice."""
    if rows is None:
        return None
    offsets = {(row.subtopology_id, row.partition): row.offset for row in rows}
    if len(offsets) < len(rows):
        raise ApiError(ErrorCode.INVALID_REQUEST, "A task appears more than once in a list of task offsets.")
    return offsets


# The response.


def create_missing_topics(ctx: Context, result: StreamsHeartbeatResult) -> StreamsHeartbeatResult:
    """Start creating the missing internal topics in the background. Later heartbeats report the result."""
    if not result.missing:
        return result
    reason = start_creation(ctx, result)
    if reason:
        return with_creation_error(result, reason)
    return result._replace(heartbeat_interval_ms=min(result.heartbeat_interval_ms, CREATION_INTERVAL_MS))


def start_creation(ctx: Context, result: StreamsHeartbeatResult) -> str:
    """Start creating the topics. Return why some cannot be created, or an empty string."""
    missing = result.missing
    if len(missing) > MAX_NEW_PARTITIONS_PER_REQUEST:
        return f"Creation failed: at most {MAX_NEW_PARTITIONS_PER_REQUEST} topics can be created at once."
    forbidden = []
    if not ctx.allows(AclOperation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME):
        forbidden = [
            each.name
            for each in missing
            if not ctx.allows(AclOperation.CREATE, ResourceType.TOPIC, each.name)
        ]
    if forbidden:
        return f"Unauthorized to CREATE on topics {summarize_topics(forbidden)}."
    creator = ctx.broker.groups.internal_topics
    new_topics = [new_topic(topic) for topic in missing if creator.can_create(topic.name)]
    creator.start(
        partial(
            ctx.broker.controller.topic_auto_creation.create_via_controller, client=ctx.describe_client()
        ),
        new_topics,
        2 * result.heartbeat_interval_ms,
    )
    errors = creator.recent_errors(topic.name for topic in missing)
    return f"Creation failed: {summarize_topics(errors)}." if errors else ""


def new_topic(topic: InternalTopic) -> NewTopic:
    config = dict(topic.config)
    return NewTopic(topic.name, topic.partitions, topic.replication_factor or USE_DEFAULT, config=config)


def with_creation_error(result: StreamsHeartbeatResult, reason: str) -> StreamsHeartbeatResult:
    statuses = [
        status._replace(detail=f"{status.detail}; {reason}")
        if status.code is StatusCode.MISSING_INTERNAL_TOPICS
        else status
        for status in result.statuses
    ]
    return result._replace(statuses=tuple(statuses))


def build_response(result: StreamsHeartbeatResult) -> wire.StreamsGroupHeartbeatResponse:
    tasks = (None,) * 3 if result.tasks is None else tuple(map(task_rows, result.tasks))
    endpoints = result.endpoints
    return wire.StreamsGroupHeartbeatResponse(
        error_code=result.error,
        error_message=None if result.message is None else shorten(result.message),
        member_id=result.member_id,
        member_epoch=result.epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        acceptable_recovery_lag_legacy=min(max(result.acceptable_recovery_lag, 0), MAX_V0_LAG),
        task_offset_interval_ms=result.task_offset_interval_ms,
        acceptable_recovery_lag=result.acceptable_recovery_lag,
        status=[wire.Status(status_code=code, status_detail=detail) for code, detail in result.statuses],
        active_tasks=tasks[0],
        standby_tasks=tasks[1],
        warmup_tasks=tasks[2],
        topology_description_required=result.needs_description,
        endpoint_information_epoch=result.endpoint_epoch,
        partitions_by_user_endpoint=None if endpoints is None else [endpoint_row(each) for each in endpoints],
    )


def task_rows(tasks: Iterable[Task]) -> list[wire.TaskIds]:
    return [
        wire.TaskIds(subtopology_id=name, partitions=partitions)
        for name, partitions in by_subtopology(tasks).items()
    ]


def endpoint_row(each: EndpointPartitions) -> wire.EndpointToPartitions:
    active, standby = (
        [wire.TopicPartition(topic=topic, partitions=partitions) for topic, partitions in by_topic.items()]
        for by_topic in (each.active, each.standby)
    )
    return wire.EndpointToPartitions(
        user_endpoint=wire.Endpoint(host=each.endpoint.host, port=each.endpoint.port),
        active_partitions=active,
        standby_partitions=standby,
    )


def error_response(
    _ctx: Context, _request: wire.StreamsGroupHeartbeatRequest, error: ApiError
) -> wire.StreamsGroupHeartbeatResponse:
    """The whole request failed."""
    return build_response(StreamsHeartbeatResult(error.code, error.message or error.code.meaning))
