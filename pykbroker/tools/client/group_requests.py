"""Types for groups and their members, and sending requests to group coordinators."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import require_success
from pykbroker.tools.client.retries import RetryRule
from wire.errors import ErrorCode

MAX_GROUPS_PER_REQUEST = 100
"""The members and offsets of that many groups have to fit into one response."""

COPY_GROUP_PREFIX = "pykbroker-copy-"
"""Such a group holds the position of `pykbroker copy`. It is idle between two runs, so its lag is no problem."""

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
    """Send batched read-only requests about groups, and return each group's coordinator and response entry.

    `groups` maps each group to the coordinator that is tried first.
    """
    coordinators = dict(groups)

    def locate(names: list[str], is_retry: bool) -> dict[str, int]:
        if is_retry:
            coordinators.update({name: cluster.coordinator(name) for name in names})
        return {name: coordinators[name] for name in names}

    def send(node: int, names: list[str]) -> dict[str, Any]:
        rows: dict[str, Any] = {}
        for start in range(0, len(names), MAX_GROUPS_PER_REQUEST):
            response = cluster.send_once(build_request(names[start : start + MAX_GROUPS_PER_REQUEST]), node)
            rows |= {row.group_id: row for row in response.groups}
        return rows

    rule = RetryRule(describe="group {}".format, rows=lambda row: [row])
    rows = cluster.send_by_key(groups, locate, send, rule).results
    return {name: (coordinators[name], row) for name, row in rows.items()}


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
