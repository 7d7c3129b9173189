"""API handlers for topics, their partitions and their settings."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.acl_requests import has_authorizer
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import TOPIC, describe_configs
from pykbroker.tools.client.log_dir_requests import partition_sizes
from pykbroker.tools.client.topic_lookup import (
    all_topics,
    format_topic_id,
    offset_bounds,
    partitions_by_key,
    replica_summary,
    require_topics,
)
from pykbroker.tools.console.params import Params
from wire.messages.metadata import MetadataResponsePartition, MetadataResponseTopic

MARKUP = re.compile("<[^>]*>")  # Apache Kafka's descriptions of settings contain HTML.
MAX_TOPICS = 100  # per response
MAX_PARTITIONS = 200
# A page is useful without sizes, disks or the quorum, which can hang on a responsive broker.
DETAIL_TIMEOUT_S = 2.0


def list_topics(cluster: Cluster, params: Params) -> Any:
    """List the topics whose name contains `search`, starting at index `from`. `internal=1` includes internal topics."""
    search, with_internal = params.text("search", "").lower(), params.number("internal", 0, 0, 1)
    topics = all_topics(cluster)
    matching = [
        topic
        for topic in topics
        if (with_internal or not topic.is_internal) and search in (topic.name or "").lower()
    ]
    start = params.number("from", 0)
    listed = matching[start : start + MAX_TOPICS]
    first, end = offset_bounds(cluster, listed)
    size = partition_sizes(cluster, listed, DETAIL_TIMEOUT_S)
    total = sum(1 for topic in topics if with_internal or not topic.is_internal)
    return {
        "all": total,
        "may_be_hidden": not total and has_authorizer(cluster),
        "fitting": len(matching),
        "from": start,
        "rows": [
            {
                "name": topic.name,
                "internal": topic.is_internal,
                "partitions": len(topic.partitions),
                "replicas": max((len(each.replica_nodes) for each in topic.partitions), default=0),
            }
            | partition_health(cluster, topic.partitions)
            | topic_totals(topic, first, end, size)
            for topic in listed
        ],
    }


def partition_health(cluster: Cluster, partitions: Iterable[MetadataResponsePartition]) -> dict[str, int]:
    """Count the offline ("leaderless") and the under-replicated ("behind") partitions.

    An "unconfirmed" partition has an unresponsive broker in its ISR, which the metadata does not show for some time.
    """
    rows = list(partitions)
    return {
        "leaderless": sum(each.leader_id < 0 for each in rows),
        "behind": sum(each.leader_id >= 0 and len(each.isr_nodes) < len(each.replica_nodes) for each in rows),
        "unconfirmed": sum(any(map(cluster.skips, each.isr_nodes)) for each in rows),
    }


def topic_totals(
    topic: MetadataResponseTopic,
    first: dict[TopicPartition, int],
    end: dict[TopicPartition, int],
    size: dict[TopicPartition, int],
) -> dict[str, int | None]:
    """Sum the offsets and bytes of the partitions. A sum is None if a part of it is unknown.

    Counting the records would take reading the log, because transaction markers and compacted records have offsets too.
    """
    partitions = partitions_by_key([topic])
    counts = [
        end[partition] - first[partition]
        for partition in partitions
        if partition in first and partition in end
    ]
    bytes_each = [size[partition] for partition in partitions if partition in size]
    return {
        "offsets": sum(counts) if len(counts) == len(partitions) else None,
        "bytes": sum(bytes_each) if len(bytes_each) == len(partitions) else None,
    }


def show_topic(cluster: Cluster, params: Params) -> Any:
    """Describe topic `name`, with its partitions starting at index `from`."""
    name = params.text("name")
    (topic,) = require_topics(cluster, [name])
    first, end = offset_bounds(cluster, [topic])
    size = partition_sizes(cluster, [topic], DETAIL_TIMEOUT_S)
    partitions = [*partitions_by_key([topic]).items()]
    start = params.number("from", 0)
    return {
        "name": name,
        "id": format_topic_id(topic),
        "internal": topic.is_internal,
        "partition_count": len(partitions),
        "from": start,
        "partitions": [
            replica_summary(each)
            | {"first": first.get(partition), "end": end.get(partition), "bytes": size.get(partition)}
            for partition, each in partitions[start : start + MAX_PARTITIONS]
        ],
    } | (partition_health(cluster, topic.partitions) | topic_totals(topic, first, end, size))


def show_settings(cluster: Cluster, params: Params) -> Any:
    """List the settings of topic `name`."""
    name = params.text("name")
    require_topics(cluster, [name])
    return setting_rows(cluster, TOPIC, name)


def setting_rows(cluster: Cluster, kind: int, name: str) -> Any:
    """List the settings of a topic or a broker, with its overrides first."""
    rows = sorted(
        describe_configs(cluster, kind, name, with_doc=True), key=lambda row: (not row.is_override, row.name)
    )
    return [
        {
            "name": row.name,
            "value": row.value,
            "source": row.source,
            "sensitive": row.is_sensitive,
            "own": row.is_override,
            "doc": MARKUP.sub("", row.doc or ""),
        }
        for row in rows
    ]
