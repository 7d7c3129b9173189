"""StreamsGroupDescribe (key 89): describe streams groups, their topology, and each member's current and target tasks.

Versions: v1 adds the assignor, and the topology description that members have sent (KIP-1331).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.groups.group_descriptions import (
    MAX_INLINE_MEMBERS,
    TopicFilter,
    authorize_topics,
    describe_groups,
    error_row,
)
from pykbroker.api.groups.group_protocols import check_streams_protocol
from pykbroker.api.security.operations import AclOperation
from pykbroker.core.groups.streams.commands import (
    DescribedStreamsMember,
    DescribeStreamsGroup,
    StreamsGroupDescription,
    TaskOffsets,
)
from pykbroker.core.groups.streams.records import Task, by_subtopology
from pykbroker.core.groups.streams.topology import InternalTopic, Topology
from pykbroker.errors import ApiError
from wire.messages import streams_group_describe as wire

# values of topology_description_status
NOT_REQUESTED = 0
NOT_STORED = 1
AVAILABLE = 3


async def handle(
    ctx: Context, request: wire.StreamsGroupDescribeRequest
) -> wire.StreamsGroupDescribeResponse:
    check_streams_protocol(ctx)

    def is_large(group: StreamsGroupDescription) -> bool:
        return ctx.is_large or len(group.members) + len(group.partitions) > MAX_INLINE_MEMBERS

    row = partial(
        group_row, ctx.topic_authorizer(AclOperation.DESCRIBE), request.include_topology_description
    )
    rows = await describe_groups(
        ctx, request, "streams", DescribeStreamsGroup, wire.DescribedGroup, row, is_large
    )
    return wire.StreamsGroupDescribeResponse(groups=rows)


def group_row(
    can_describe: TopicFilter,
    include_description: bool,
    group_id: str,
    group: StreamsGroupDescription,
    operations: int,
) -> wire.DescribedGroup:
    """Build a group's entry, or raise TOPIC_AUTHORIZATION_FAILED if the client may not describe all its topics."""
    authorize_topics(can_describe, group.topics())
    status = NOT_REQUESTED
    if include_description:
        status = NOT_STORED if group.description is None else AVAILABLE
    return wire.DescribedGroup(
        error_code=0,
        group_id=group_id,
        group_state=group.state,
        group_epoch=group.epoch,
        assignment_epoch=group.target_epoch,
        topology=None if group.topology is None else to_topology(group.topology, group.partitions),
        members=[member_row(each) for each in group.members],
        authorized_operations=operations,
        topology_description=group.description if include_description else None,
        topology_description_status=status,
        assignor_name=group.assignor,
    )


def to_topology(topology: Topology, partitions: Mapping[str, int]) -> wire.Topology:
    """Convert a topology. `partitions` has the known partition counts of internal topics."""
    rows = [
        wire.Subtopology(
            subtopology_id=each.id,
            source_topics=sorted(each.sources),
            repartition_sink_topics=sorted(each.repartition_sinks),
            state_changelog_topics=topic_infos(each.changelogs, partitions),
            repartition_source_topics=topic_infos(each.repartition_sources, partitions),
        )
        for each in sorted(topology.subtopologies)
    ]
    return wire.Topology(epoch=topology.epoch, subtopologies=rows)


def topic_infos(topics: Iterable[InternalTopic], partitions: Mapping[str, int]) -> list[wire.TopicInfo]:
    return [
        wire.TopicInfo(
            name=each.name,
            partitions=partitions.get(each.name, each.partitions),
            replication_factor=each.replication_factor,
            topic_configs=[wire.KeyValue(key=key, value=value) for key, value in each.config],
        )
        for each in sorted(topics)
    ]


def member_row(each: DescribedStreamsMember) -> wire.Member:
    instance = each.instance
    endpoint = instance.endpoint
    return wire.Member(
        member_id=each.member_id,
        member_epoch=each.epoch,
        instance_id=instance.instance_id,
        rack_id=instance.rack_id,
        client_id=instance.client_id,
        client_host=instance.client_host,
        topology_epoch=instance.topology_epoch,
        process_id=instance.process_id,
        user_endpoint=None if endpoint is None else wire.Endpoint(host=endpoint.host, port=endpoint.port),
        client_tags=[wire.KeyValue(key=key, value=value) for key, value in instance.tags],
        task_offsets=task_offsets(each.offsets),
        task_end_offsets=task_offsets(each.end_offsets),
        assignment=to_assignment(each.assigned),
        target_assignment=to_assignment(each.target),
    )


def task_offsets(offsets: TaskOffsets) -> list[wire.TaskOffset]:
    return [
        wire.TaskOffset(subtopology_id=name, partition=partition, offset=offset)
        for (name, partition), offset in sorted(offsets.items())
    ]


def to_assignment(tasks: Iterable[Iterable[Task]]) -> wire.Assignment:
    """Convert the active, standby and warm-up tasks, given in that order."""
    active, standby, warmup = (
        [
            wire.TaskIds(subtopology_id=name, partitions=each)
            for name, each in by_subtopology(task_set).items()
        ]
        for task_set in tasks
    )
    return wire.Assignment(active_tasks=active, standby_tasks=standby, warmup_tasks=warmup)


def error_response(
    _ctx: Context, request: wire.StreamsGroupDescribeRequest, error: ApiError
) -> wire.StreamsGroupDescribeResponse:
    return wire.StreamsGroupDescribeResponse(
        groups=[error_row(wire.DescribedGroup, group_id, error) for group_id in request.group_ids]
    )
