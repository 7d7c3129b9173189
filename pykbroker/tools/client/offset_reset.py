"""Planning and applying an offset reset, for `pykbroker group reset` and Kafka's group scripts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import join_first, strip_list_spaces
from pykbroker.core.security.operations import AclOperation
from pykbroker.tools.client.acl_requests import is_denied
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, broker_error
from pykbroker.tools.client.group_descriptions import describe_group, find_group, require_inactive
from pykbroker.tools.client.group_offsets import (
    committed_offsets,
    current_offsets,
    existing_topics,
    set_offsets,
)
from pykbroker.tools.client.offset_target import Target, resolve_target
from pykbroker.tools.client.topic_lookup import await_leaders, require_leaders, require_topics
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

if TYPE_CHECKING:
    from collections.abc import Set as AbstractSet


class OffsetChange(NamedTuple):
    """The current and the new offset of one partition. `is_after_last_record` is as in `OffsetRange`."""

    topic_partition: TopicPartition
    current: int | None
    new: int
    is_after_last_record: bool = False


def parse_topic_partitions(texts: Iterable[str]) -> dict[str, AbstractSet[int]]:
    """Parse arguments of the form NAME or NAME:0,1. An empty set means all partitions."""
    partitions: dict[str, AbstractSet[int]] = {}
    for text in texts:
        name, colon, numbers = strip_list_spaces(text).partition(":")
        parts = numbers.split(",") if colon else []
        if not all(part.isascii() and part.isdigit() for part in parts):
            raise CommandError(f"--topic {text}: give NAME, or NAME:0,1 for specific partitions", exit_code=2)
        partitions[name] = partitions.get(name, set()) | set(map(int, parts))
    return partitions


def plan_reset_to_offsets(
    cluster: Cluster, name: str, offsets: Mapping[TopicPartition, int]
) -> list[OffsetChange]:
    """Plan a reset to explicit offsets, each clamped to its partition's range. The group must be empty."""
    group = find_group(cluster, name)
    if group is not None:
        require_inactive(group, "its consumers would overwrite the new offsets")
    current = current_offsets(cluster, group) if group else committed_offsets(cluster, name)
    ranges = resolve_target(
        cluster, require_topics(cluster, sorted({topic for topic, _ in offsets})), Target(shift=0), None
    )
    if missing := sorted(offsets.keys() - ranges.keys()):
        raise CommandError(f"topic {missing[0][0]} has no partition {missing[0][1]} with a leader")
    return [
        OffsetChange(tp, current.get(tp), min(max(offset, ranges[tp].first), ranges[tp].end))
        for tp, offset in sorted(offsets.items())
    ]


def plan_reset(
    cluster: Cluster, name: str, target: Target, topics: Sequence[str], whole_topics: bool = True
) -> list[OffsetChange]:
    """Plan a reset to a target. The group must be empty.

    Args:
        topics: Each NAME or NAME:0,1. The default is the topics that have committed offsets.
        whole_topics: With that default, include the partitions without a committed offset, unless the target is a
            shift. Kafka's scripts do not.
    """
    selected = parse_topic_partitions(topics)
    group = (find_group if selected or not whole_topics else describe_group)(cluster, name)
    if group is not None:
        require_inactive(group, "its consumers would overwrite the new offsets")
    current = current_offsets(cluster, group) if group else committed_offsets(cluster, name)
    if not selected:
        for topic, number in current:
            selected[topic] = selected.get(topic, set()) | {number}
        if whole_topics and target.shift is None:
            selected = {topic: set() for topic in existing_topics(cluster, selected)}
    if not selected:
        if not whole_topics:
            return []
        raise CommandError(f"group {name} has no committed offsets; name a topic with --topic NAME")
    metadata = require_topics(cluster, list(selected))
    if not any(selected.values()):
        metadata = await_leaders(cluster, metadata)
    ranges = resolve_target(cluster, metadata, target, current)
    require_leaders([each for each in metadata if not selected[each.name or ""]], ranges)
    steps = []
    for topic, numbers in selected.items():
        available = {number for name_of_topic, number in ranges if name_of_topic == topic}
        if missing := sorted(numbers - available):
            raise CommandError(
                f"topic {topic} has no partition {missing[0]} with a leader; it has {sorted(available)}"
            )
        for number in sorted(numbers or available):
            if target.shift and (topic, number) not in current:
                raise CommandError(
                    f"Cannot shift offset for partition {topic}-{number} since there is no current committed offset"
                )
            span = ranges[topic, number]
            steps.append(
                OffsetChange(
                    (topic, number), current.get((topic, number)), span.target, span.is_after_last_record
                )
            )
    return steps


def apply_reset(cluster: Cluster, name: str, changes: Sequence[OffsetChange]) -> None:
    """Set the new offsets. A coordinator accepts or rejects each by itself, so an error says which ones have changed."""
    require_read_permission(cluster, {each.topic_partition[0] for each in changes})
    try:
        set_offsets(cluster, name, {each.topic_partition: each.new for each in changes})
    except CommandError as error:
        raise CommandError(
            f"{error}; {describe_partial_reset(cluster, name, changes)}", error.exit_code
        ) from None


def require_read_permission(cluster: Cluster, topics: Iterable[str]) -> None:
    """Raise CommandError if the cluster reports that the user may not read one of the topics."""
    request = MetadataRequest(
        topics=[MetadataRequestTopic(name=topic) for topic in sorted(topics)],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    for topic in cluster.metadata(request).topics:
        if is_denied(AclOperation.READ, topic.topic_authorized_operations):
            subject = f"no offset was changed, because of topic {topic.name}"
            raise broker_error(ErrorCode.TOPIC_AUTHORIZATION_FAILED, None, subject, "READ")


def describe_partial_reset(cluster: Cluster, name: str, changes: Sequence[OffsetChange]) -> str:
    try:
        group = find_group(cluster, name)
        current = current_offsets(cluster, group) if group else {}
    except CommandError:
        return "some offsets may have changed, which `pykbroker group describe` shows"
    changed = [each.topic_partition for each in changes if current.get(each.topic_partition) != each.current]
    if not changed:
        return "no offset was changed"
    return f"the offsets of {join_first([f'{topic}-{number}' for topic, number in changed])} were changed"
