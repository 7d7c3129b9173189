"""Throttles that limit the network and disk bandwidth of a reassignment.

The rate is a broker setting. Topic settings list the replicas that it applies to: the sources and the new replicas.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.cli.common.client_options import Cluster
from pykbroker.cli.common.tables import print_lines
from pykbroker.tools.client.config_requests import BROKER, TOPIC, alter_configs
from pykbroker.tools.client.reassignment_requests import PartitionReassignment
from pykbroker.tools.client.topic_lookup import group_by_topic
from pykbroker.tools.reassignment.throttle import REPLICATION_RATE_CONFIGS, THROTTLED_REPLICAS_CONFIGS, Move

LOG_DIR_RATE_CONFIG = "replica.alter.log.dirs.io.max.bytes.per.second"


def plan_moves(
    plan: Mapping[TopicPartition, Sequence[int]],
    assignment: Mapping[TopicPartition, Sequence[int]],
    active: Mapping[TopicPartition, PartitionReassignment],
) -> dict[TopicPartition, Move]:
    """Combine the moves of the plan with those that are already active."""
    moves = {
        partition: Move(frozenset(each.replicas) - {*each.adding}, frozenset(each.adding))
        for partition, each in active.items()
    }
    for partition, replicas in plan.items():
        sources = moves[partition].sources if partition in moves else frozenset(assignment.get(partition, ()))
        moves[partition] = Move(sources, frozenset(replicas) - sources)
    return moves


def throttle_replication(cluster: Cluster, moves: Mapping[TopicPartition, Move], bytes_per_s: int) -> None:
    for topic, numbers in group_by_topic(moves).items():
        sides = (
            sorted(f"{number}:{node}" for number in numbers for node in moves[topic, number][side])
            for side in (0, 1)
        )
        alter_configs(
            cluster, TOPIC, topic, dict(zip(THROTTLED_REPLICAS_CONFIGS, map(",".join, sides), strict=True))
        )
    for node in sorted({node for move in moves.values() for side in move for node in side}):
        alter_configs(cluster, BROKER, str(node), dict.fromkeys(REPLICATION_RATE_CONFIGS, str(bytes_per_s)))
    print_lines(f"The inter-broker throttle limit was set to {bytes_per_s} B/s")


def throttle_log_dir_moves(cluster: Cluster, nodes: Iterable[int], bytes_per_s: int) -> None:
    for node in sorted(nodes):
        alter_configs(cluster, BROKER, str(node), {LOG_DIR_RATE_CONFIG: str(bytes_per_s)})
    print_lines(f"The replica-alter-dir throttle limit was set to {bytes_per_s} B/s")


def clear_throttles(cluster: Cluster, topics: Sequence[str]) -> None:
    nodes = cluster.nodes()
    print_lines(
        f"Clearing broker-level throttles on broker{'s'[: len(nodes) - 1]} {','.join(map(str, nodes))}"
    )
    for node in nodes:
        alter_configs(
            cluster, BROKER, str(node), dict.fromkeys([*REPLICATION_RATE_CONFIGS, LOG_DIR_RATE_CONFIG])
        )
    print_lines(f"Clearing topic-level throttles on topic{'s'[: len(topics) - 1]} {','.join(topics)}")
    for topic in topics:
        alter_configs(cluster, TOPIC, topic, dict.fromkeys(THROTTLED_REPLICAS_CONFIGS))
