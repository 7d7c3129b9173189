"""Planning an offset reset, for `pykbroker group reset` and Kafka's group scripts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.client import Place
from pykbroker.client.cluster import Cluster
from pykbroker.client.failure import Failed
from pykbroker.client.group_descriptions import group_if_any, group_named, require_inactive
from pykbroker.client.group_offsets import committed, stands, topics_there
from pykbroker.client.offset_target import Target, spans
from pykbroker.client.topic_lookup import topics_named
from pykbroker.text.words import strip_list_spaces

if TYPE_CHECKING:
    from collections.abc import Set as AbstractSet


class Step(NamedTuple):
    """The current and the new offset of one partition. `is_after_last_record` is as in `OffsetRange`."""

    place: Place
    now: int | None
    new: int
    is_behind_all: bool = False


def places_named(texts: Iterable[str]) -> dict[str, AbstractSet[int]]:
    """Parse arguments of the form NAME or NAME:0,1. An empty set means all partitions."""
    partitions: dict[str, AbstractSet[int]] = {}
    for text in texts:
        name, colon, numbers = strip_list_spaces(text).partition(":")
        parts = numbers.split(",") if colon else []
        if not all(part.isascii() and part.isdigit() for part in parts):
            raise Failed(f"--topic {text}: give NAME, or NAME:0,1 for specific partitions", exit_code=2)
        partitions[name] = partitions.get(name, set()) | set(map(int, parts))
    return partitions


def planned_each(cluster: Cluster, name: str, offsets: Mapping[Place, int]) -> list[Step]:
    """Plan a reset to explicit offsets, each clamped to its partition's range. The group must be empty."""
    group = group_if_any(cluster, name)
    if group is not None:
        require_inactive(group, "its consumers would overwrite the new offsets")
    current = stands(cluster, group) if group else committed(cluster, name)
    ranges = spans(
        cluster, topics_named(cluster, sorted({topic for topic, _ in offsets})), Target(shift=0), None
    )
    if missing := sorted(offsets.keys() - ranges.keys()):
        raise Failed(f"topic {missing[0][0]} has no partition {missing[0][1]} with a leader")
    return [
        Step(tp, current.get(tp), min(max(offset, ranges[tp].first), ranges[tp].end))
        for tp, offset in sorted(offsets.items())
    ]


def planned(
    cluster: Cluster, name: str, target: Target, topics: Sequence[str], whole_topics: bool = True
) -> list[Step]:
    """Plan a reset to a target. The group must be empty.

    Args:
        topics: Each NAME or NAME:0,1. The default is the topics that have committed offsets.
        whole_topics: With that default, include the partitions without a committed offset, unless the target is a
            shift. Kafka's scripts do not.
    """
    selected = places_named(topics)
    group = (group_if_any if selected or not whole_topics else group_named)(cluster, name)
    if group is not None:
        require_inactive(group, "its consumers would overwrite the new offsets")
    current = stands(cluster, group) if group else committed(cluster, name)
    if not selected:
        for topic, number in current:
            selected[topic] = selected.get(topic, set()) | {number}
        if whole_topics and target.shift is None:
            selected = {topic: set() for topic in topics_there(cluster, selected)}
    if not selected:
        if not whole_topics:
            return []
        raise Failed(f"group {name} has no committed offsets; name a topic with --topic NAME")
    ranges = spans(cluster, topics_named(cluster, list(selected)), target, current)
    steps = []
    for topic, numbers in selected.items():
        available = {number for name_of_topic, number in ranges if name_of_topic == topic}
        if missing := sorted(numbers - available):
            raise Failed(
                f"topic {topic} has no partition {missing[0]} with a leader; it has {sorted(available)}"
            )
        for number in sorted(numbers or available):
            if target.shift and (topic, number) not in current:
                raise Failed(
                    f"Cannot shift offset for partition {topic}-{number} since there is no current committed offset"
                )
            span = ranges[topic, number]
            steps.append(Step((topic, number), current.get((topic, number)), span.target, span.is_behind_all))
    return steps
