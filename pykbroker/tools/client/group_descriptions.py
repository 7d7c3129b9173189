"""Listing, describing and deleting groups of every type.

The types are classic, consumer (KIP-848), streams (KIP-1071) and share (KIP-932). Each has its own describe request.
They are tried in that order, each for the groups that the earlier ones did not find.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import closest_name
from pykbroker.errors import ApiError
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, NotFound, error_of, require_success
from pykbroker.tools.client.group_requests import (
    CONSUMER_TYPE,
    SHARE_TYPE,
    STREAMS_TYPE,
    Group,
    flatten_partitions,
    is_described,
    parse_member,
    send_to_coordinators,
)
from wire.errors import WireError
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.stored.consumer_protocol import ConsumerProtocolAssignment


class ListedGroup(NamedTuple):
    """An entry of ListGroups. Old brokers leave `state` and `type` empty."""

    name: str
    state: str
    type: str
    protocol_type: str
    coordinator: int


def list_all_groups(cluster: Cluster) -> list[ListedGroup]:
    """List the groups of all brokers, sorted by name."""
    groups = []
    for node, response in cluster.send_to_all(ListGroupsRequest()).items():
        require_success(response, f"cannot list the groups of broker {node}")
        groups += [
            ListedGroup(row.group_id, row.group_state, row.group_type.lower(), row.protocol_type, node)
            for row in response.groups
        ]
    return sorted(groups)


class GroupType(NamedTuple):
    """How to describe the groups of one type.

    Attributes:
        request: The request class.
        field: The request field that holds the group IDs.
        members_of: Extracts the members from a group in the response.
    """

    name: str
    request: Any
    field: str
    members_of: Callable[[Any], list[Any]]

    def build_request(self, names: Sequence[str]) -> Any:
        return self.request(**{self.field: names})


def classic_members(row: Any) -> list[Any]:
    is_consumer = row.protocol_type == CONSUMER_TYPE
    return [
        parse_member(each, parse_assignment(bytes(each.member_assignment)) if is_consumer else ())
        for each in row.members
    ]


def members_with_partitions(row: Any) -> list[Any]:
    return [parse_member(each, flatten_partitions(each.assignment.topic_partitions)) for each in row.members]


def members_with_tasks(row: Any) -> list[Any]:
    """Return the members of a streams group, each with the input partitions of its active tasks."""
    parts = () if row.topology is None else row.topology.subtopologies or ()
    topics = {
        each.subtopology_id: [*each.source_topics, *(topic.name for topic in each.repartition_source_topics)]
        for each in parts
    }
    return [
        parse_member(
            each,
            [
                (topic, number)
                for tasks in each.assignment.active_tasks
                for topic in topics.get(tasks.subtopology_id, ())
                for number in tasks.partitions
            ],
        )
        for each in row.members
    ]


GROUP_TYPES = (
    GroupType("", DescribeGroupsRequest, "groups", classic_members),
    GroupType(CONSUMER_TYPE, ConsumerGroupDescribeRequest, "group_ids", members_with_partitions),
    GroupType(STREAMS_TYPE, StreamsGroupDescribeRequest, "group_ids", members_with_tasks),
    GroupType(SHARE_TYPE, ShareGroupDescribeRequest, "group_ids", members_with_partitions),
)


def describe_group(cluster: Cluster, name: str) -> Group:
    """Describe a group. If it does not exist, raise NotFound with the closest name."""
    group = find_group(cluster, name)
    if group is None:
        raise unknown_group_error(cluster, name)
    return group


def find_group(cluster: Cluster, name: str) -> Group | None:
    """Describe a group, or return None if it does not exist."""
    return find_groups(cluster, {name: cluster.coordinator(name)}).get(name)


def find_groups(cluster: Cluster, names: Mapping[str, int]) -> dict[str, Group]:
    """Describe those of the groups that exist. `names` maps each group to its coordinator."""
    groups: dict[str, Group] = {}
    for protocol in GROUP_TYPES:
        remaining = {name: node for name, node in names.items() if name not in groups}
        # A broker that has disabled a group type still advertises its request, and responds with an error.
        if remaining and cluster.supports(protocol.request):
            for name, (node, row) in send_to_coordinators(cluster, remaining, protocol.build_request).items():
                if is_described(row, name):
                    groups[name] = parse_group(row, node, protocol)
    return groups


def parse_group(row: Any, node: int, protocol: GroupType) -> Group:
    members = protocol.members_of(row)
    if not protocol.name:
        kind = row.protocol_type or CONSUMER_TYPE
        return Group(row.group_id, row.group_state, row.protocol_data, node, members, kind, row)
    return Group(row.group_id, row.group_state, row.assignor_name or "", node, members, protocol.name, row)


def unknown_group_error(cluster: Cluster, name: str) -> NotFound:
    closest = closest_name(name, [group.name for group in list_all_groups(cluster)])
    hint = f"did you mean {closest}?" if closest else "`pykbroker group list` lists the groups"
    return NotFound(f"group {name} does not exist; {hint}")


def parse_assignment(data: bytes) -> list[TopicPartition]:
    """Parse the assignment of a member of a classic group. An unreadable one counts as empty."""
    if len(data) < 2:
        return []
    version = min(int.from_bytes(data[:2], "big", signed=True), ConsumerProtocolAssignment.versions.last)
    try:
        assignment, _ = ConsumerProtocolAssignment.parse(version, data, 2)
    except WireError:
        return []
    return [(row.topic, number) for row in assignment.assigned_partitions for number in row.partitions]


def delete_group(cluster: Cluster, name: str) -> ApiError | None:
    """Delete a group. Return the broker's error, or None on success."""
    request = DeleteGroupsRequest(groups_names=[name])
    (row,) = cluster.send_to_coordinator(name, request).results
    return ApiError(error_of(row.error_code), row.error_message) if row.error_code else None


def format_members(group: Group) -> str:
    return ", ".join(sorted({f"{each.client_id}@{each.host}" for each in group.members}))


def require_inactive(group: Group, reason: str) -> None:
    """Raise CommandError, naming the members, if the group has any."""
    if group.members:
        members = format_members(group)
        raise CommandError(f"group {group.name} is active: {reason}; stop its consumers first: {members}")
