"""Maps interactive query endpoints to partitions. Kafka counterpart: EndpointToPartitionsManager."""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.streams.commands import EndpointPartitions
from pykbroker.core.groups.streams.group import StreamsGroup
from pykbroker.core.groups.streams.records import Task, by_subtopology


def endpoint_partitions(group: StreamsGroup, image: ClusterImage) -> tuple[EndpointPartitions, ...]:
    """Return the active and standby partitions of each member that has an endpoint."""
    topology = group.topology
    topics = (
        {} if topology is None else {each.id: set(each.input_topics()) for each in topology.subtopologies}
    )
    result = []
    for instance, current in group.members.values():
        if instance.endpoint is not None:
            active, standby, warmup = current.assigned
            result.append(
                EndpointPartitions(
                    instance.endpoint,
                    partitions_of(active, topics, image),
                    partitions_of(standby | warmup, topics, image),
                )
            )
    return tuple(result)


def partitions_of(
    tasks: Iterable[Task], topics: dict[str, set[str]], image: ClusterImage
) -> dict[str, list[int]]:
    """Return the input partitions of the tasks, by topic. `topics` has the input topics of each subtopology."""
    result = {}
    for subtopology, partitions in by_subtopology(tasks).items():
        for name in sorted(topics.get(subtopology, ())):
            topic = image.topics.get(name)
            size = 0 if topic is None else len(topic.partitions)
            if existing := [partition for partition in partitions if partition < size]:
                result[name] = existing
    return result
