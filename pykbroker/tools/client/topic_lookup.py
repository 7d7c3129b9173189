"""Topic metadata and partition offsets: Metadata, DescribeTopicPartitions and ListOffsets."""

from __future__ import annotations

import uuid
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from copy import copy
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import closest_name, join_first
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, NotFound, broker_error
from pykbroker.tools.client.request_effects import Effect
from pykbroker.tools.client.retries import (
    BRIEF_TIMEOUT_MS,
    LEADER_ERRORS,
    Result,
    RetryRule,
)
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
NO_LEADER = -1


class Leaderless(NamedTuple):
    """The result for a partition that no request could be sent for."""

    error_code: int = ErrorCode.LEADER_NOT_AVAILABLE
    error_message: str | None = None


def format_partition(tp: TopicPartition) -> str:
    return f"{tp[0]}-{tp[1]}"


def leader_rule(effect: Effect = Effect.READ, error_timeout_ms: int | None = None) -> RetryRule:
    """Return the retry rule for requests to leaders, whose results are the entries of single partitions."""
    return RetryRule(effect, LEADER_ERRORS, error_timeout_ms, format_partition, rows=lambda row: [row])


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


def leaders_of(topics: Iterable[MetadataResponseTopic]) -> dict[TopicPartition, int]:
    """Return each partition's leader, or NO_LEADER."""
    return {tp: each.leader_id for tp, each in partitions_by_key(topics).items()}


def current_leaders(cluster: Cluster, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
    """Request the leaders of these partitions. Raise NotFound if a topic has been deleted."""
    leaders = leaders_of(require_topics(cluster, group_by_topic(partitions)))
    return {tp: leaders.get(tp, NO_LEADER) for tp in partitions}


def send_to_leaders(
    cluster: Cluster,
    leaders: Mapping[TopicPartition, int],
    send: Callable[[int, list[TopicPartition]], Mapping[TopicPartition, Result]],
    rule: RetryRule | None = None,
    find_leaders: Callable[[Cluster, list[TopicPartition]], Mapping[TopicPartition, int]] = current_leaders,
) -> dict[TopicPartition, Result | Leaderless]:
    """Send a request to the leaders of partitions, and wait for those that have none. An entry may have an error code.

    Args:
        leaders: The partitions, with the leaders to try first, as from `leaders_of`.
        send: Calls `Cluster.send_once` for a leader and its partitions, and returns the entry of each.
        rule: A variant of `leader_rule`.
        find_leaders: Returns the leaders for a retry, and omits the partitions to give up.
    """

    def locate(partitions: list[TopicPartition], is_retry: bool) -> Mapping[TopicPartition, int]:
        return find_leaders(cluster, partitions) if is_retry else leaders

    def send_if_led(
        leader: int, partitions: list[TopicPartition]
    ) -> Mapping[TopicPartition, Result | Leaderless]:
        return dict.fromkeys(partitions, Leaderless()) if leader < 0 else send(leader, partitions)

    return cluster.send_by_key(leaders, locate, send_if_led, rule or leader_rule()).results


def await_leaders(cluster: Cluster, topics: Sequence[MetadataResponseTopic]) -> list[MetadataResponseTopic]:
    """Wait until the partitions have leaders, and return their metadata. At the deadline, some may still have none."""
    leaders = leaders_of(topics)
    if NO_LEADER not in leaders.values():
        return list(topics)
    send_to_leaders(cluster, leaders, lambda _leader, _partitions: {})
    current = {each.name: each for each in current_metadata(cluster, leaders)}
    return [current.get(topic.name, topic) for topic in topics]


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

    Partitions without a leader are omitted. A caller that needs all of them calls `await_leaders` first.

    Args:
        time: May also be LATEST or EARLIEST.
        committed_only: LATEST means the last stable offset.
        skip_errors: Also omit the partitions for which the leader returns an error, after only a brief retry.
    """
    error_timeout_ms = BRIEF_TIMEOUT_MS if skip_errors else None
    entries = list_offsets_entries(cluster, topics, time, committed_only, error_timeout_ms)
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


def list_offsets_entries(
    cluster: Cluster,
    topics: Sequence[MetadataResponseTopic],
    time: int,
    committed_only: bool = False,
    error_timeout_ms: int | None = None,
) -> dict[TopicPartition, ListOffsetsPartitionResponse]:
    """Send ListOffsets for the partitions that have a leader, and return their entries, which may have an error code."""

    def usable(leaders: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        return {tp: leader for tp, leader in leaders.items() if leader >= 0 and not cluster.skips(leader)}

    def find_leaders(cluster: Cluster, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
        leaders = leaders_of(topic_metadata(cluster, group_by_topic(partitions)).values())
        return {tp: leaders[tp] for tp in partitions if tp in leaders and not cluster.skips(leaders[tp])}

    def send(
        leader: int, partitions: list[TopicPartition]
    ) -> dict[TopicPartition, ListOffsetsPartitionResponse]:
        rows = [
            ListOffsetsTopic(
                name=name,
                partitions=[ListOffsetsPartition(partition_index=each, timestamp=time) for each in numbers],
            )
            for name, numbers in group_by_topic(partitions).items()
        ]
        request = ListOffsetsRequest(replica_id=-1, isolation_level=int(committed_only), topics=rows)
        response = cluster.send_once(request, leader)
        return {
            (topic.name, each.partition_index): each for topic in response.topics for each in topic.partitions
        }

    rule = leader_rule(error_timeout_ms=error_timeout_ms)
    entries = send_to_leaders(cluster, usable(leaders_of(topics)), send, rule, find_leaders)
    return {tp: entry for tp, entry in entries.items() if not isinstance(entry, Leaderless)}
