"""The sizes of replicas and the free space of log directories: DescribeLogDirs."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pykbroker.client import TopicPartition
from pykbroker.client.cluster import Cluster
from pykbroker.client.errors import require_success
from pykbroker.client.topic_lookup import group_by_topic
from wire.messages.describe_log_dirs import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
    DescribeLogDirsResult,
)

LogDirs = Sequence[DescribeLogDirsResult]
"""The log directories of one broker."""


def describe_log_dirs(
    cluster: Cluster, node: int, partitions: Iterable[TopicPartition] | None = None
) -> LogDirs:
    """Describe a broker's log directories, with the replicas of these partitions, or of all."""
    topics = None
    if partitions is not None:
        topics = [
            DescribableLogDirTopic(topic=topic, partitions=numbers)
            for topic, numbers in group_by_topic(partitions).items()
        ]
    response = cluster.send(DescribeLogDirsRequest(topics=topics), node)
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


def usable_log_dirs(log_dirs: LogDirs) -> LogDirs:
    """Return the directories that accept new replicas."""
    return [log_dir for log_dir in log_dirs if not log_dir.error_code and not log_dir.is_cordoned]


def is_cordoned(log_dirs: LogDirs) -> bool:
    """Return whether the broker is cordoned, so that none of its working directories accepts new replicas."""
    return any(log_dir.is_cordoned for log_dir in log_dirs) and not usable_log_dirs(log_dirs)
