"""The sizes of replicas and the free space of log directories: DescribeLogDirs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.connection import REQUEST_TIMEOUT_S
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.retries import BRIEF
from pykbroker.tools.client.topic_lookup import group_by_topic, partitions_by_key
from wire.messages.describe_log_dirs import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
    DescribeLogDirsResult,
)

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponseTopic

SIZES_TIMEOUT_S = 5.0  # A listing is useful without sizes, above all while a broker's disk hangs.

LogDirs = Sequence[DescribeLogDirsResult]
"""The log directories of one broker."""


def describe_log_dirs(
    cluster: Cluster,
    node: int,
    partitions: Iterable[TopicPartition] | None = None,
    timeout_s: float = REQUEST_TIMEOUT_S,
) -> LogDirs:
    """Describe a broker's log directories, with the replicas of these partitions, or of all."""
    topics = None
    if partitions is not None:
        topics = [
            DescribableLogDirTopic(topic=topic, partitions=numbers)
            for topic, numbers in group_by_topic(partitions).items()
        ]
    response = cluster.send(DescribeLogDirsRequest(topics=topics), node, timeout_s=timeout_s)
    require_success(response, f"log directories of broker {node}")
    return response.results


def replica_sizes(log_dirs: LogDirs) -> dict[TopicPartition, int]:
    """Return the bytes of each replica, without the second copy of one that is moving between directories."""
    return {
        (topic.name, each.partition_index): each.partition_size
        for log_dir in log_dirs
        for topic in log_dir.topics
        for each in topic.partitions
        if not each.is_future_key
    }


def partition_sizes(
    cluster: Cluster, topics: Iterable[MetadataResponseTopic], timeout_s: float = SIZES_TIMEOUT_S
) -> dict[TopicPartition, int]:
    """Return the bytes of each partition on its leader, if the leader reports them."""
    by_leader: dict[int, list[TopicPartition]] = defaultdict(list)
    for tp, partition in partitions_by_key(topics).items():
        if partition.leader_id >= 0:
            by_leader[partition.leader_id].append(tp)
    sizes: dict[TopicPartition, int] = {}
    for leader, partitions in by_leader.items():
        # The leader may be down or lack the API, and the user may lack the DESCRIBE permission on the cluster.
        with suppress(CommandError), cluster.retrier.using(BRIEF):
            sizes |= replica_sizes(describe_log_dirs(cluster, leader, partitions, timeout_s))
    return sizes


def usable_log_dirs(log_dirs: LogDirs) -> LogDirs:
    """Return the directories that accept new replicas."""
    return [log_dir for log_dir in log_dirs if not log_dir.error_code and not log_dir.is_cordoned]


def is_cordoned(log_dirs: LogDirs) -> bool:
    """Return whether the broker is cordoned, so that none of its working directories accepts new replicas."""
    return any(log_dir.is_cordoned for log_dir in log_dirs) and not usable_log_dirs(log_dirs)
