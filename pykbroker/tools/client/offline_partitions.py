"""The replicas of the partitions that have no leader, for an operator who considers an unclean election."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable
from pykbroker.tools.client.retries import BRIEF
from pykbroker.tools.client.topic_lookup import LATEST, eligible_leaders, group_by_topic, partitions_by_key
from wire.errors import ErrorCode
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic

if TYPE_CHECKING:
    from wire.messages.list_offsets import ListOffsetsPartitionResponse
    from wire.messages.metadata import MetadataResponseTopic

DEBUGGING_REPLICA_ID = -2  # Followers respond to this ID too.


def offline_replica_rows(cluster: Cluster, topics: Sequence[MetadataResponseTopic]) -> list[dict[str, Any]]:
    """Return one row for each replica of a partition without a leader.

    A partition waits for its in-sync and eligible replicas. If one of them is running and was not elected, it may have
    lost records, and the partition waits for every replica that has not reported its log.
    """
    offline = {key: each for key, each in partitions_by_key(topics).items() if each.leader_id < 0}
    eligible = eligible_leaders(cluster, list(group_by_topic(offline)))
    live = cluster.nodes()
    ends = {
        node: log_ends(cluster, node, [key for key, each in offline.items() if node in each.replica_nodes])
        for node in live
    }
    rows = []
    for key, partition in offline.items():
        roles = {each: "eligible" for replicas in eligible.get(key, ()) for each in replicas}
        roles |= dict.fromkeys(partition.isr_nodes, "in sync")
        awaited = roles if roles.keys().isdisjoint(live) else partition.replica_nodes
        for replica in partition.replica_nodes:
            status, end = "running", ends.get(replica, {}).get(key)
            if end is None:
                status = "unreachable" if replica in live else "down"
            elif end.error_code:
                status, end = ErrorCode(end.error_code).name, None
            rows.append(
                {
                    "topic": key[0],
                    "partition": key[1],
                    "replica": replica,
                    "last_role": roles.get(replica, "out of sync"),
                    "status": status,
                    "epoch": None if end is None or end.leader_epoch < 0 else end.leader_epoch,
                    "end_offset": None if end is None else end.offset,
                    "awaited": end is None and replica in awaited,
                }
            )
    return rows


def log_ends(
    cluster: Cluster, node: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, ListOffsetsPartitionResponse]:
    """Return the ends of a broker's own logs, or nothing if the broker is unreachable."""
    if not partitions:
        return {}
    topics = [
        ListOffsetsTopic(
            name=name,
            partitions=[ListOffsetsPartition(partition_index=each, timestamp=LATEST) for each in indexes],
        )
        for name, indexes in group_by_topic(partitions).items()
    ]
    try:
        with cluster.retrier.using(BRIEF):
            response = cluster.send(ListOffsetsRequest(replica_id=DEBUGGING_REPLICA_ID, topics=topics), node)
    except BrokerUnavailable:
        return {}
    return {
        (topic.name, each.partition_index): each for topic in response.topics for each in topic.partitions
    }
