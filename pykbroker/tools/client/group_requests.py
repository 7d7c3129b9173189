"""Types for groups and their members, and sending requests to group coordinators."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.tools.client import TopicPartition
from pykbroker.tools.client.cluster import Cluster, Versions, attempts
from pykbroker.tools.client.errors import broker_error, require_success
from wire.client_protocol import Response
from wire.errors import ErrorCode
from wire.schema import has_error

if TYPE_CHECKING:
    from wire.typed import TypedRequest

FAILOVER_ERRORS = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
)

MAX_GROUPS_PER_REQUEST = 100
"""The members and offsets of that many groups have to fit into one response."""

DEAD = "Dead"
"""The state that a coordinator reports for an unknown group."""

CONSUMER_TYPE = "consumer"
"""The protocol type of consumer groups."""

STREAMS_TYPE = "streams"
"""The protocol type of Kafka Streams groups."""

SHARE_TYPE = "share"
"""The protocol type of share groups (KIP-932)."""

CONSUMING_TYPES = (CONSUMER_TYPE, STREAMS_TYPE, SHARE_TYPE, "")
"""The protocol types of groups that can have lag. The empty string stands for an unreported type."""


class CommittedOffset(NamedTuple):
    """A committed offset. `lag` is set only where the coordinator counts it. Kafka counterpart: OffsetAndMetadata."""

    offset: int
    leader_epoch: int | None = None
    lag: int | None = None
    metadata: str = ""


class GroupMember(NamedTuple):
    """A group member and its assignment. `row` is its entry in the response, whose class depends on the group type."""

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    partitions: Sequence[TopicPartition]
    row: Any = None

    @property
    def kafka_host(self) -> str:
        """The host as Kafka's scripts print it."""
        return f"/{self.host}"


class Group(NamedTuple):
    """A described group. `row` is its entry in the response, whose class depends on the group type."""

    name: str
    state: str
    assignor: str
    coordinator: int
    members: Sequence[GroupMember]
    protocol_type: str = CONSUMER_TYPE
    row: Any = None


def send_to_coordinators(
    cluster: Cluster, groups: Mapping[str, int], build_request: Callable[[Sequence[str]], Any]
) -> dict[str, tuple[int, Any]]:
    """Send batched requests about groups, and return each group's coordinator and response entry.

    `groups` maps each group to the coordinator that is tried first. Requests are retried during a coordinator failover.
    """
    results: dict[str, tuple[int, Any]] = {}
    remaining = groups
    for _ in attempts():
        by_node = defaultdict(list)
        for name, node in remaining.items():
            by_node[node].append(name)
        for node, names in by_node.items():
            for start in range(0, len(names), MAX_GROUPS_PER_REQUEST):
                response = cluster.send(build_request(names[start : start + MAX_GROUPS_PER_REQUEST]), node)
                results |= {row.group_id: (node, row) for row in response.groups}
        retriable = [name for name in remaining if results[name][1].error_code in FAILOVER_ERRORS]
        if not retriable:
            return results
        remaining = {name: cluster.coordinator(name) for name in retriable}
    raise broker_error(results[retriable[0]][1].error_code, None, f"group {retriable[0]}")


def send_to_coordinator(
    cluster: Cluster, name: str, request: TypedRequest[Response], versions: Versions | None = None
) -> Response:
    """Send a request to a group's coordinator, retrying during a coordinator failover."""
    for _ in attempts():
        response = cluster.send(request, cluster.coordinator(name), versions)
        code = next((code for code in FAILOVER_ERRORS if has_error(response, code)), None)
        if code is None:
            return response
    raise broker_error(code or 0, None, f"group {name}")


def is_described(row: Any, name: str) -> bool:
    """Return whether the group exists with the type that the request was for. Raise CommandError for other errors."""
    if (
        row.error_code in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)
        or row.group_state == DEAD
    ):
        return False
    require_success(row, f"group {name}")
    return True


def parse_member(row: Any, partitions: Sequence[TopicPartition]) -> GroupMember:
    """Convert a member entry of any group type. Members of share groups have no instance ID."""
    instance_id = getattr(row, "instance_id", None) or getattr(row, "group_instance_id", None)
    return GroupMember(
        row.member_id, instance_id, row.client_id, row.client_host.lstrip("/"), partitions, row
    )


def flatten_partitions(topics: Iterable[Any]) -> list[TopicPartition]:
    return [(topic.topic_name, number) for topic in topics for number in topic.partitions]
