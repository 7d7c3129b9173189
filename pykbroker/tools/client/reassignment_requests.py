"""Reassignment requests: ListPartitionReassignments, AlterPartitionReassignments and ElectLeaders."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import require_success
from pykbroker.tools.client.topic_lookup import group_by_topic
from wire.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from wire.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from wire.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
)

PREFERRED = 0
ELECTION_TIMEOUT_MS = 20_000  # This is shorter than the client's request timeout.


class PartitionReassignment(NamedTuple):
    """An ongoing reassignment: all replicas of the partition, and those that are being added or removed."""

    replicas: Sequence[int] = ()
    adding: Sequence[int] = ()
    removing: Sequence[int] = ()


def list_reassignments(cluster: Cluster) -> dict[TopicPartition, PartitionReassignment]:
    response = cluster.send_to_controller(ListPartitionReassignmentsRequest(topics=None))
    require_success(response, "reassignments")
    return {
        (topic.name, each.partition_index): PartitionReassignment(
            list(each.replicas), list(each.adding_replicas), list(each.removing_replicas)
        )
        for topic in response.topics
        for each in topic.partitions
    }


def alter_reassignments(
    cluster: Cluster, moves: Mapping[TopicPartition, Sequence[int] | None], keep_count: bool = False
) -> None:
    """Start reassignments. None cancels one. With `keep_count`, the broker rejects a change of the replication factor."""
    by_topic = defaultdict(list)
    for (topic, number), replicas in moves.items():
        by_topic[topic].append(ReassignablePartition(partition_index=number, replicas=replicas))
    rows = [ReassignableTopic(name=topic, partitions=each) for topic, each in by_topic.items()]
    request = AlterPartitionReassignmentsRequest(topics=rows, allow_replication_factor_change=not keep_count)
    response = cluster.send_to_controller(request, versions=(int(keep_count), 1))
    require_success(response, "reassignments", "ALTER")
    for row in response.responses:
        for each in row.partitions:
            require_success(each, f"{row.name}-{each.partition_index}", "ALTER")


def elect_preferred_leaders(cluster: Cluster, partitions: Iterable[TopicPartition]) -> None:
    """Request a preferred election. The metadata then shows for which partitions it has succeeded."""
    rows = [
        TopicPartitions(topic=topic, partitions=numbers)
        for topic, numbers in group_by_topic(partitions).items()
    ]
    request = ElectLeadersRequest(
        election_type=PREFERRED, topic_partitions=rows, timeout_ms=ELECTION_TIMEOUT_MS
    )
    require_success(cluster.send_to_controller(request), "leader election", "ALTER")
