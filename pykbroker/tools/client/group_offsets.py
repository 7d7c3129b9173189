"""Committed offsets and consumer lag."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import require_success
from pykbroker.tools.client.group_descriptions import find_group
from pykbroker.tools.client.group_requests import (
    SHARE_TYPE,
    CommittedOffset,
    Group,
    GroupMember,
    send_to_coordinators,
)
from pykbroker.tools.client.request_effects import error_rows
from pykbroker.tools.client.share_group_requests import set_start_offsets, start_offsets
from pykbroker.tools.client.topic_lookup import EARLIEST, LATEST, group_by_topic, list_offsets, topic_metadata
from wire.messages.metadata import MetadataResponseTopic
from wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from wire.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from wire.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup

MAX_OFFSETS_PER_COMMIT = 1000
"""The coordinator writes all offsets of a request as one batch, so their number is limited."""


NO_PARTITION: TopicPartition = "", -1
"""A placeholder for a member without partitions."""


class PartitionLag(NamedTuple):
    """A group's position in one partition.

    Attributes:
        committed: None if the group has committed nothing.
        end: None if the partition has no leader.
        lag: The number of unconsumed records, or None if it is unknown. Without a commit, all records count. It is
            negative if the log ends before the committed offset, which means that records were lost.
        age_ms: The age of the oldest unread record, or None if it is unknown. `with_ages` sets it, or else `age_problem`.
        deleted: The number of offsets that were deleted before the group had read them. `with_ages` sets it.
    """

    topic_partition: TopicPartition
    committed: int | None
    end: int | None
    lag: int | None
    members: Sequence[GroupMember]
    leader_epoch: int | None = None
    age_ms: int | None = None
    age_problem: str | None = None
    deleted: int = 0

    @property
    def position(self) -> int | None:
        """The offset from which the lag counts: the committed one, or else the log start offset."""
        if self.committed is not None:
            return self.committed
        if self.end is None or self.lag is None:
            return None
        return self.end - self.lag

    @property
    def is_after_end(self) -> bool:
        """Whether the log ends before the committed offset."""
        return self.lag is not None and self.lag < 0

    @property
    def kafka_lag(self) -> int | None:
        """The lag as Kafka's tools report it: None without a committed offset."""
        return None if self.committed is None else self.lag


def committed_offsets(cluster: Cluster, name: str) -> dict[TopicPartition, int]:
    commits = fetch_offsets(cluster, {name: cluster.coordinator(name)})[name]
    return {tp: commit.offset for tp, commit in commits.items()}


def fetch_offsets(
    cluster: Cluster, groups: Mapping[str, int]
) -> dict[str, dict[TopicPartition, CommittedOffset]]:
    """Fetch the committed offsets of several groups. `groups` maps each group to its coordinator."""
    if cluster.supports(OffsetFetchRequest):
        rows = send_to_coordinators(cluster, groups, offset_fetch_request)
    else:  # Before Kafka 3.0, OffsetFetch takes one group.
        rows = {
            name: (
                node,
                cluster.send_to_coordinator(name, OffsetFetchRequest(group_id=name, topics=None), (2, 7)),
            )
            for name, node in groups.items()
        }
    return {name: parse_offsets(name, row) for name, (_, row) in rows.items()}


def stable_offsets(cluster: Cluster, name: str) -> dict[TopicPartition, CommittedOffset]:
    """Fetch a group's offsets once its transactions are complete (KIP-447). Raise CommandError rather than omit one."""
    request = OffsetFetchRequest(group_id=name, topics=None, require_stable=True)
    response = cluster.send_to_coordinator(name, request, (7, 7))
    for row in error_rows(response):
        require_success(row, f"cannot fetch the offsets of group {name}")
    return parse_offsets(name, response)


def parse_offsets(name: str, row: Any) -> dict[TopicPartition, CommittedOffset]:
    require_success(row, f"cannot fetch the offsets of group {name}")
    return {
        (topic.name, each.partition_index): CommittedOffset(
            offset=each.committed_offset,
            leader_epoch=each.committed_leader_epoch if each.committed_leader_epoch >= 0 else None,
            metadata=each.metadata or "",
        )
        for topic in row.topics
        for each in topic.partitions
        if each.committed_offset >= 0
    }


def offset_fetch_request(names: Sequence[str]) -> OffsetFetchRequest:
    return OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=name, topics=None) for name in names])


def current_offsets(cluster: Cluster, group: Group) -> dict[TopicPartition, int]:
    """Return a group's committed offsets, or the start offsets of a share group."""
    if group.protocol_type != SHARE_TYPE:
        return committed_offsets(cluster, group.name)
    return {tp: start.offset for tp, start in start_offsets(cluster, group.name).items()}


def set_offsets(
    cluster: Cluster, name: str, offsets: Mapping[TopicPartition, int], kind: str | None = None
) -> None:
    """Set the offsets of an empty group of any type. `kind` is the protocol type to use if the group does not exist."""
    group = find_group(cluster, name)
    if (kind if group is None else group.protocol_type) == SHARE_TYPE:
        set_start_offsets(cluster, name, offsets)
    else:
        commit(cluster, name, offsets)


def describe_lag(cluster: Cluster, group: Group) -> list[PartitionLag]:
    """Return `describe_lags` for one group."""
    return describe_lags(cluster, [group])[group.name]


def describe_lags(
    cluster: Cluster, groups: Sequence[Group], skip_errors: bool = False
) -> dict[str, list[PartitionLag]]:
    """Return each group's position in all partitions of the topics that it has committed offsets for or is assigned.

    For a share group, only its assigned and initialized partitions are included. With `skip_errors`, the lag is unknown
    where a leader returns an error, and no election is awaited.
    """
    commits: dict[str, dict[TopicPartition, CommittedOffset]] = {}
    for group in groups:
        if group.protocol_type == SHARE_TYPE:
            commits[group.name] = start_offsets(cluster, group.name)
    consumers = {group.name: group.coordinator for group in groups if group.name not in commits}
    if consumers:
        commits |= fetch_offsets(cluster, consumers)
    owners: dict[str, dict[TopicPartition, list[GroupMember]]] = {}
    for group in groups:
        owners[group.name] = defaultdict(list)
        for member in group.members:
            for tp in member.partitions:
                owners[group.name][tp].append(member)
    group_partitions = {name: {*commits[name], *owners[name]} for name in commits}
    topics = existing_topics(
        cluster, {topic for partitions in group_partitions.values() for topic, _ in partitions}
    )
    for name in consumers:
        for topic in {topic for topic, _ in group_partitions[name]} & topics.keys():
            group_partitions[name] |= {(topic, each.partition_index) for each in topics[topic].partitions}
    ends = list_offsets(cluster, [*topics.values()], LATEST, skip_errors=skip_errors)
    uncommitted_topics = {
        topic for name in commits for topic, _ in group_partitions[name] - commits[name].keys()
    }
    starts = list_offsets(
        cluster,
        [each for name, each in topics.items() if name in uncommitted_topics],
        EARLIEST,
        skip_errors=skip_errors,
    )
    return {
        name: [
            partition_lag(
                tp,
                commits[name].get(tp),
                ends.get(tp),
                starts.get(tp),
                owners[name].get(tp, ()),
            )
            for tp in sorted(partitions)
        ]
        for name, partitions in group_partitions.items()
    }


def partition_lag(
    tp: TopicPartition,
    commit: CommittedOffset | None,
    end: int | None,
    log_start: int | None,
    members: Sequence[GroupMember],
) -> PartitionLag:
    position = log_start if commit is None else commit.offset
    lag = None if commit is None else commit.lag
    if lag is None and position is not None and end is not None:
        lag = end - position
    if commit is None:
        return PartitionLag(tp, None, end, lag, members)
    return PartitionLag(tp, commit.offset, end, lag, members, commit.leader_epoch)


def total_lag(lags: Iterable[int | None]) -> int | None:
    """Sum the known lags, counting negative ones as 0. Return None if none is known."""
    known = [max(each, 0) for each in lags if each is not None]
    return sum(known) if known else None


def existing_topics(cluster: Cluster, names: Iterable[str]) -> dict[str, MetadataResponseTopic]:
    """Return the metadata of those of the topics that exist."""
    sorted_names = sorted(names)
    return (
        {name: topic for name, topic in topic_metadata(cluster, sorted_names).items() if not topic.error_code}
        if sorted_names
        else {}
    )


def commit(
    cluster: Cluster,
    name: str,
    offsets: Mapping[TopicPartition, int],
    generation: int = -1,
    member: str = "",
    metadata: Mapping[TopicPartition, str] | None = None,
) -> None:
    """Commit offsets as the given member, or without a member if the group is empty."""
    remaining = iter(offsets.items())
    while chunk := [*islice(remaining, MAX_OFFSETS_PER_COMMIT)]:
        by_topic = defaultdict(list)
        for (topic, number), offset in chunk:
            row = OffsetCommitRequestPartition(partition_index=number, committed_offset=offset)
            if metadata is not None:
                row.committed_metadata = metadata[topic, number]
            by_topic[topic].append(row)
        rows = [OffsetCommitRequestTopic(name=topic, partitions=each) for topic, each in by_topic.items()]
        request = OffsetCommitRequest(
            group_id=name, generation_id_or_member_epoch=generation, member_id=member, topics=rows
        )
        for topic_row in cluster.send_to_coordinator(name, request).topics:
            for each in topic_row.partitions:
                require_success(each, f"{topic_row.name}-{each.partition_index}", "READ")


def delete_offsets(
    cluster: Cluster, name: str, partitions: Iterable[TopicPartition]
) -> tuple[int, dict[TopicPartition, int]]:
    """Delete committed offsets. Return the error code of the group and those of the partitions."""
    rows = [
        OffsetDeleteRequestTopic(
            name=topic,
            partitions=[OffsetDeleteRequestPartition(partition_index=number) for number in numbers],
        )
        for topic, numbers in group_by_topic(partitions).items()
    ]
    request = OffsetDeleteRequest(group_id=name, topics=rows)
    response = cluster.send_to_coordinator(name, request)
    return response.error_code, {
        (topic.name, each.partition_index): each.error_code
        for topic in response.topics
        for each in topic.partitions
    }
