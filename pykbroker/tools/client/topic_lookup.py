"""Topic metadata and partition offsets: Metadata, DescribeTopicPartitions and ListOffsets."""

from __future__ import annotations

import uuid
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from copy import copy
from typing import TYPE_CHECKING, Any

from pykbroker.base.text.words import closest_name, join_first
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.tools.client import TopicPartition
from pykbroker.tools.client.cluster import Cluster, attempts
from pykbroker.tools.client.errors import CommandError, NotFound, broker_error
from wire.errors import ErrorCode
from wire.messages.describe_topic_partitions import (
    Cursor,
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from wire.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

if TYPE_CHECKING:
    from wire.messages.list_offsets import ListOffsetsPartitionResponse
    from wire.messages.metadata import MetadataResponsePartition, MetadataResponseTopic

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
"""The special timestamps of ListOffsets. MAX_TIMESTAMP selects the record with the largest timestamp (KIP-734)."""
ELECTION_ERRORS = (
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.OFFSET_NOT_AVAILABLE,
)


def group_by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Group partition indexes by topic, with both sorted."""
    by_topic = defaultdict(list)
    for topic, number in sorted(partitions):
        by_topic[topic].append(number)
    return by_topic


def all_topics(cluster: Cluster) -> list[MetadataResponseTopic]:
    """Return the metadata of all topics, sorted by name."""
    response = cluster.metadata(MetadataRequest(topics=None, allow_auto_topic_creation=False))
    return sorted(response.topics, key=lambda topic: topic.name or "")


def require_topics(cluster: Cluster, names: Collection[str]) -> list[MetadataResponseTopic]:
    """Return the metadata of each named topic once, in order. For an unknown topic, raise NotFound with the closest name."""
    topics = topic_metadata(cluster, names)
    for name in names:
        code = topics[name].error_code if name in topics else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
            raise unknown_topic_error(cluster, name)
        if code and code != ErrorCode.LEADER_NOT_AVAILABLE:
            raise broker_error(code, None, name)
    return [topics[name] for name in dict.fromkeys(names)]


def partitions_by_key(
    topics: Iterable[MetadataResponseTopic],
) -> dict[TopicPartition, MetadataResponsePartition]:
    """Return the partitions of the topics, sorted by index within each topic."""
    return {
        (topic.name or "", each.partition_index): each
        for topic in topics
        for each in sorted(topic.partitions, key=lambda each: each.partition_index)
    }


def with_partitions(topic: MetadataResponseTopic, numbers: Collection[int]) -> MetadataResponseTopic:
    """Return a topic's metadata with only some partitions, so that requests need no other partition's leader."""
    selected = copy(topic)
    selected.partitions = [each for each in topic.partitions if each.partition_index in numbers]
    return selected


def select_partitions(topic: MetadataResponseTopic, numbers: Collection[int]) -> MetadataResponseTopic:
    """Apply the option --partition, which selects all if it is absent. Raise CommandError for an unknown partition."""
    existing = sorted(each.partition_index for each in topic.partitions)
    if unknown := sorted(set(numbers).difference(existing)):
        raise CommandError(f"topic {topic.name} has no partition {unknown[0]}; it has {existing}")
    return with_partitions(topic, numbers) if numbers else topic


def current_metadata(cluster: Cluster, partitions: Iterable[TopicPartition]) -> list[MetadataResponseTopic]:
    """Request the metadata of these partitions, and of no others."""
    by_topic = group_by_topic(partitions)
    return [with_partitions(each, {*by_topic[each.name or ""]}) for each in require_topics(cluster, by_topic)]


def require_leaders(topics: Iterable[MetadataResponseTopic], found: Collection[TopicPartition]) -> None:
    """Raise CommandError unless a request to the leaders has `found` all partitions of the topics."""
    if missing := [
        f"{topic}-{number}" for topic, number in partitions_by_key(topics) if (topic, number) not in found
    ]:
        raise CommandError(f"there is no leader of {join_first(missing)}")


def topic_metadata(cluster: Cluster, names: Iterable[str]) -> dict[str, MetadataResponseTopic]:
    """Return the metadata of topics without creating any. An entry may have an error code."""
    topics = [MetadataRequestTopic(name=name) for name in names]
    response = cluster.metadata(MetadataRequest(topics=topics, allow_auto_topic_creation=False))
    return {topic.name or "": topic for topic in response.topics}


def unknown_topic_error(cluster: Cluster, name: str) -> NotFound:
    closest = closest_name(name, [topic.name or "" for topic in all_topics(cluster)])
    if not closest and (reason := invalid_topic_name(name)):
        return NotFound(reason)
    listing = "`pykbroker topic list` lists the topics, and `pykbroker topic create` creates one"
    hint = f"did you mean {closest}?" if closest else listing
    return NotFound(f"topic {name} does not exist; {hint}")


def eligible_leaders(
    cluster: Cluster, names: Sequence[str]
) -> dict[TopicPartition, tuple[Sequence[int], Sequence[int]]]:
    """Return each partition's eligible leader replicas and last known ELR (KIP-966), if the broker supports them."""
    result: dict[TopicPartition, tuple[Sequence[int], Sequence[int]]] = {}
    if not names or not cluster.supports(DescribeTopicPartitionsRequest):
        return result
    topics = [TopicRequest(name=name) for name in names]
    request = DescribeTopicPartitionsRequest(topics=topics)
    while True:
        response = cluster.send(request)
        for topic in response.topics:
            for each in topic.partitions:
                replicas = each.eligible_leader_replicas or (), each.last_known_elr or ()
                result[topic.name or "", each.partition_index] = replicas
        if response.next_cursor is None:
            return result
        cursor = Cursor(
            topic_name=response.next_cursor.topic_name, partition_index=response.next_cursor.partition_index
        )
        request = DescribeTopicPartitionsRequest(topics=topics, cursor=cursor)


def list_offsets(
    cluster: Cluster,
    topics: Sequence[MetadataResponseTopic],
    time: int,
    committed_only: bool = False,
    skip_errors: bool = False,
) -> dict[TopicPartition, int]:
    """Return each partition's first offset at or after a time in milliseconds, or -1 if there is none.

    Partitions without a leader are omitted. The request is retried for those whose leader has just changed.

    Args:
        time: May also be LATEST or EARLIEST.
        committed_only: LATEST means the last stable offset.
        skip_errors: Also omit the partitions for which the leader returns an error, without a retry.
    """
    request_entries = list_offsets_entries if skip_errors else settled_offset_entries
    entries = request_entries(cluster, topics, time, committed_only)
    offsets = {}
    for (name, number), row in entries.items():
        if not row.error_code:
            offsets[name, number] = row.offset
        elif not skip_errors:
            raise broker_error(row.error_code, None, f"{name}-{number}")
    return offsets


def format_topic_id(topic: MetadataResponseTopic) -> str | None:
    """Return the topic ID as a UUID string, or None if the broker assigns none."""
    return str(uuid.UUID(bytes=bytes(topic.topic_id))) if any(topic.topic_id) else None


def replica_summary(partition: MetadataResponsePartition) -> dict[str, Any]:
    """Return a partition's leader, replicas and ISR, for JSON output."""
    return {
        "partition": partition.partition_index,
        "leader": partition.leader_id if partition.leader_id >= 0 else None,
        "replicas": list(partition.replica_nodes),
        "in_sync": list(partition.isr_nodes),
    }


def offset_bounds(
    cluster: Cluster, topics: Sequence[MetadataResponseTopic]
) -> tuple[dict[TopicPartition, int], dict[TopicPartition, int]]:
    """Return the start offsets and the end offsets that the leaders report at once."""
    return (
        list_offsets(cluster, topics, EARLIEST, skip_errors=True),
        list_offsets(cluster, topics, LATEST, skip_errors=True),
    )


def settled_offset_entries(
    cluster: Cluster, topics: Sequence[MetadataResponseTopic], time: int, committed_only: bool = False
) -> dict[TopicPartition, ListOffsetsPartitionResponse]:
    """Like `list_offsets_entries`, but retry for the partitions whose leader has just changed or is still flushing."""
    entries: dict[TopicPartition, ListOffsetsPartitionResponse] = {}
    moved: list[TopicPartition] = []
    for _ in attempts():
        if moved:
            topics = current_metadata(cluster, moved)
        entries |= list_offsets_entries(cluster, topics, time, committed_only)
        moved = [tp for tp, row in entries.items() if row.error_code in ELECTION_ERRORS]
        if not moved:
            break
    return entries


def list_offsets_entries(
    cluster: Cluster, topics: Sequence[MetadataResponseTopic], time: int, committed_only: bool = False
) -> dict[TopicPartition, ListOffsetsPartitionResponse]:
    """Send ListOffsets to the leaders, and return each partition's entry, which may have an error code."""
    by_leader: dict[int, dict[str, list[ListOffsetsPartition]]] = defaultdict(lambda: defaultdict(list))
    for topic in topics:
        for partition in topic.partitions:
            row = ListOffsetsPartition(partition_index=partition.partition_index, timestamp=time)
            if partition.leader_id >= 0 and not cluster.skips(partition.leader_id):
                by_leader[partition.leader_id][topic.name or ""].append(row)
    entries: dict[TopicPartition, ListOffsetsPartitionResponse] = {}
    for leader, by_topic in by_leader.items():
        rows = [ListOffsetsTopic(name=name, partitions=partitions) for name, partitions in by_topic.items()]
        request = ListOffsetsRequest(replica_id=-1, isolation_level=int(committed_only), topics=rows)
        for entry in cluster.send(request, leader).topics:
            entries |= {(entry.name, each.partition_index): each for each in entry.partitions}
    return entries
