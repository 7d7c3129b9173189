"""API handlers for the brokers, their settings, the quorum, and the topics that are not in sync."""

from __future__ import annotations

from collections import Counter
from typing import Any

from pykbroker.base.text.addresses import format_address
from pykbroker.tools.client.acl_requests import has_authorizer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import BROKER, DEFAULT
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, NotFound
from pykbroker.tools.client.log_dir_requests import describe_log_dirs
from pykbroker.tools.client.quorum_requests import describe_quorum
from pykbroker.tools.console.params import Params
from pykbroker.tools.console.topics import DETAIL_TIMEOUT_S, partition_health, setting_rows
from wire.messages.metadata import MetadataRequest

MAX_TOPICS = 200


def show_cluster(cluster: Cluster, _: Params) -> Any:
    metadata = cluster.metadata(MetadataRequest(topics=[]))
    return {
        "id": metadata.cluster_id,
        "brokers": len(metadata.brokers),
        "controller": metadata.controller_id,
        "unresponsive": [
            {"id": node, "address": format_address(cluster.address(node))}
            for node in cluster.nodes()
            if cluster.skips(node)
        ],
    }


def list_brokers(cluster: Cluster, _: Params) -> Any:
    """List the brokers, including offline ones that have replicas, and the unhealthy topics."""
    # These requests can wait for a disk or for the quorum, so the state of the replicas is read after them.
    cluster.metadata(MetadataRequest(topics=[]))
    disks = {node: describe_disks(cluster, node) for node in cluster.nodes()}
    quorum = quorum_state(cluster)
    metadata = cluster.metadata(MetadataRequest(topics=None, allow_auto_topic_creation=False))

    leaders: Counter[int] = Counter()
    replicas: Counter[int] = Counter()
    out_of_sync: Counter[int] = Counter()
    for topic in metadata.topics:
        for each in topic.partitions:
            leaders[each.leader_id] += 1
            replicas.update(each.replica_nodes)
            out_of_sync.update(set(each.replica_nodes) - set(each.isr_nodes))
    online = {broker.node_id: broker for broker in metadata.brokers}
    rows = []
    for node in sorted(online.keys() | replicas.keys()):
        broker = online.get(node)
        rows.append(
            {
                "id": node,
                "address": None if broker is None else format_address((broker.host, broker.port)),
                "is_unresponsive": cluster.skips(node),
                "role": role_of(node, metadata.controller_id, quorum),
                "rack": None if broker is None else broker.rack,
                "leads": leaders[node],
                "replicas": replicas[node],
                "behind": out_of_sync[node],
                "disks": disks.get(node, []),
            }
        )
    health_of = {topic.name or "": partition_health(cluster, topic.partitions) for topic in metadata.topics}
    unhealthy = [(name, each) for name, each in health_of.items() if any(each.values())]
    unhealthy.sort(key=lambda row: (-row[1]["leaderless"], row[0]))
    return {
        "controller": metadata.controller_id,
        "brokers": rows,
        "quorum": quorum,
        "topic_count": len(metadata.topics),
        "has_authorizer": has_authorizer(cluster),
        "troubled_count": len(unhealthy),
        "troubled": [{"topic": name} | each for name, each in unhealthy[:MAX_TOPICS]],
    }


def role_of(node: int, controller: int, quorum: dict[str, Any] | None) -> str | None:
    """Return a broker's label. With a quorum, Apache Kafka's metadata names a random broker as the controller."""
    if quorum is None:
        return "controller" if node == controller else None
    return "quorum leader" if node == quorum.get("leader") else None


def quorum_state(cluster: Cluster) -> dict[str, Any] | None:
    """Return the leader and the voters, or why they are unknown. Return None if the cluster has no quorum."""
    try:
        response = describe_quorum(cluster, DETAIL_TIMEOUT_S)
    except BrokerUnavailable:  # The broker forwards the request, so it may not be the one that has failed.
        return {"error": "the quorum's leader does not respond"}
    except CommandError as error:
        return {"error": str(error)}
    if response is None:
        return None
    partition = response.topics[0].partitions[0]
    leader = next((each for each in partition.current_voters if each.replica_id == partition.leader_id), None)
    if leader is None:
        return {"error": "the quorum has no leader"}
    voters = [
        {
            "id": each.replica_id,
            "lag": None if each.log_end_offset < 0 else leader.log_end_offset - each.log_end_offset,
            "silent_ms": None
            if each.last_fetch_timestamp < 0
            else leader.last_fetch_timestamp - each.last_fetch_timestamp,
        }
        for each in sorted(partition.current_voters, key=lambda each: each.replica_id)
    ]
    return {"leader": partition.leader_id, "epoch": partition.leader_epoch, "voters": voters}


def show_settings(cluster: Cluster, params: Params) -> Any:
    """List the settings of broker `id`: those that differ from their defaults first."""
    node = params.number("id")
    if node not in {each.node_id for each in cluster.metadata(MetadataRequest(topics=[])).brokers}:
        raise NotFound(f"broker {node} is offline or does not exist")
    return sorted(
        setting_rows(cluster, BROKER, str(node)), key=lambda row: (row["source"] == DEFAULT, row["name"])
    )


def describe_disks(cluster: Cluster, node: int) -> list[Any]:
    """Return a broker's log directories with their total and free space, or nothing if it does not report them."""
    try:
        results = [
            row for row in describe_log_dirs(cluster, node, [], DETAIL_TIMEOUT_S) if not row.error_code
        ]
    except CommandError:
        # The broker has just gone offline or lacks the API, or the user lacks the permission.
        return []
    return [
        {
            "path": row.log_dir,
            "total": row.total_bytes if row.total_bytes >= 0 else None,
            "free": row.usable_bytes if row.usable_bytes >= 0 else None,
        }
        for row in results
    ]
