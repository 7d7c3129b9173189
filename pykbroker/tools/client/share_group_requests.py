"""Requests for the start offsets of share groups (KIP-932)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import error_of, require_success
from pykbroker.tools.client.group_requests import CommittedOffset
from pykbroker.tools.client.topic_lookup import group_by_topic
from wire.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from wire.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsRequestTopic,
)
from wire.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)


def start_offsets(
    cluster: Cluster, name: str, skip_errors: bool = True
) -> dict[TopicPartition, CommittedOffset]:
    """Return the start offsets of the group's initialized partitions. The group has finished all earlier records.

    `lag` is None if the coordinator has not counted it, as after a reset. With `skip_errors`, omit the partitions for which
    it returns an error.
    """
    group = DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None)
    request = DescribeShareGroupOffsetsRequest(groups=[group])
    response = cluster.send_to_coordinator(name, request)
    (row,) = response.groups
    require_success(row, f"cannot fetch the offsets of group {name}")
    if not skip_errors:
        for topic in row.topics:
            for each in topic.partitions:
                require_success(each, f"group {name}, {topic.topic_name}-{each.partition_index}")
    return {
        (topic.topic_name, each.partition_index): CommittedOffset(
            each.start_offset, each.leader_epoch, each.lag if each.lag >= 0 else None
        )
        for topic in row.topics
        for each in topic.partitions
        if not each.error_code and each.start_offset >= 0
    }


def set_start_offsets(cluster: Cluster, name: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Set the start offsets of an empty share group."""
    topics = [
        AlterShareGroupOffsetsRequestTopic(
            topic_name=topic,
            partitions=[
                AlterShareGroupOffsetsRequestPartition(
                    partition_index=number, start_offset=offsets[topic, number]
                )
                for number in sorted(numbers)
            ],
        )
        for topic, numbers in group_by_topic(offsets).items()
    ]
    request = AlterShareGroupOffsetsRequest(group_id=name, topics=topics)
    response = cluster.send_to_coordinator(name, request)
    require_success(response, f"group {name}", "READ")
    for row in response.responses:
        for each in row.partitions:
            subject = f"{row.topic_name}-{each.partition_index}"
            require_success(each, subject, "READ")


def delete_start_offsets(cluster: Cluster, name: str, topics: Iterable[str]) -> dict[str, str | None]:
    """Delete the start offsets of topics. Return each topic's error message, or None on success."""
    rows = [DeleteShareGroupOffsetsRequestTopic(topic_name=topic) for topic in topics]
    request = DeleteShareGroupOffsetsRequest(group_id=name, topics=rows)
    response = cluster.send_to_coordinator(name, request)
    require_success(response, f"group {name}", "DELETE")
    return {
        row.topic_name: (row.error_message or error_of(row.error_code).meaning) if row.error_code else None
        for row in response.responses
    }
