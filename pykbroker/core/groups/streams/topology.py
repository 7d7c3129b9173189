"""The topology of a Kafka Streams application (KIP-1071), and the partition counts of its internal topics.

A subtopology has one task for each partition of its input topics. *Repartition topics* connect subtopologies, and
*changelog topics* back their state stores. The broker creates both kinds with the partition counts that `configure`
derives. Kafka counterpart: InternalTopicManager.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import IntEnum
from heapq import nsmallest
from typing import NamedTuple

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

MAX_LISTED_TOPICS = 3


class StatusCode(IntEnum):
    """The status codes of a heartbeat response, numbered as in Kafka."""

    STALE_TOPOLOGY = 0
    MISSING_SOURCE_TOPICS = 1
    INCORRECTLY_PARTITIONED_TOPICS = 2
    MISSING_INTERNAL_TOPICS = 3
    SHUTDOWN_APPLICATION = 4
    ASSIGNMENT_DELAYED = 5
    MISSING_CLIENT_TAGS = 6


class Status(NamedTuple):
    code: StatusCode
    detail: str


class InternalTopic(NamedTuple):
    """A repartition or changelog topic. With 0, the partition count is derived and the replication factor is the default."""

    name: str
    partitions: int = 0
    replication_factor: int = 0
    config: tuple[tuple[str, str], ...] = ()


class CopartitionGroup(NamedTuple):
    """Topics that must have the same partition count, as indexes into the subtopology's lists."""

    sources: tuple[int, ...] = ()
    patterns: tuple[int, ...] = ()
    repartition_sources: tuple[int, ...] = ()


class Subtopology(NamedTuple):
    """A subtopology. `patterns` has regular expressions for source topics, which Kafka 4.4 does not support."""

    id: str
    sources: tuple[str, ...] = ()
    patterns: tuple[str, ...] = ()
    changelogs: tuple[InternalTopic, ...] = ()
    repartition_sinks: tuple[str, ...] = ()
    repartition_sources: tuple[InternalTopic, ...] = ()
    copartition_groups: tuple[CopartitionGroup, ...] = ()

    def input_topics(self) -> Iterator[str]:
        yield from self.sources
        yield from (topic.name for topic in self.repartition_sources)

    def internal_topics(self) -> Iterator[InternalTopic]:
        yield from self.repartition_sources
        yield from self.changelogs


class Topology(NamedTuple):
    epoch: int
    subtopologies: tuple[Subtopology, ...] = ()

    @property
    def size(self) -> int:
        """The number of elements, as an estimate of the work to configure the topology."""
        return sum(
            1
            + len(each.sources)
            + len(each.changelogs)
            + len(each.repartition_sinks)
            + len(each.repartition_sources)
            + sum(len(group.sources) + len(group.repartition_sources) for group in each.copartition_groups)
            for each in self.subtopologies
        )

    def subtopology_by_topic(self) -> dict[str, str]:
        return {topic: each.id for each in self.subtopologies for topic in each.input_topics()}

    def required_topics(self) -> set[str]:
        """Return the topics that must exist before tasks are assigned."""
        return {
            topic
            for each in self.subtopologies
            for topic in (*each.input_topics(), *(changelog.name for changelog in each.changelogs))
        }


class ConfiguredTopology(NamedTuple):
    """A topology resolved against the existing topics.

    Attributes:
        tasks: The task count of each subtopology. It is empty if a source topic is missing or a partition count is wrong.
        stateful: The subtopologies that have changelog topics.
        partitions: The partition count of each internal topic.
        missing: The internal topics to create.
        problem: The reason why no tasks can be assigned.
    """

    tasks: Mapping[str, int]
    stateful: frozenset[str]
    partitions: Mapping[str, int]
    missing: tuple[InternalTopic, ...] = ()
    problem: Status | None = None


class TopicsNotReady(Exception):
    """Topics are missing or incorrectly partitioned. The heartbeat succeeds and reports this as a status."""

    def __init__(self, code: StatusCode, detail: str) -> None:
        super().__init__(detail)
        self.status = Status(code, detail)


def configure(topology: Topology, image: ClusterImage) -> ConfiguredTopology:
    """Resolve a topology. Raise STREAMS_INVALID_TOPOLOGY or UNKNOWN_SERVER_ERROR if it is inconsistent."""
    try:
        return configure_or_raise(topology, image)
    except TopicsNotReady as problem:
        return ConfiguredTopology({}, frozenset(), {}, problem=problem.status)


def configure_or_raise(topology: Topology, image: ClusterImage) -> ConfiguredTopology:
    subtopologies = topology.subtopologies
    missing_sources = {topic for each in subtopologies for topic in each.sources if topic not in image.topics}
    if missing_sources:
        raise TopicsNotReady(
            StatusCode.MISSING_SOURCE_TOPICS,
            f"Source topics {summarize_topics(missing_sources)} are missing.",
        )
    sizes = PartitionCounts(image)
    sizes.derived.update(repartition_sizes(subtopologies, sizes))
    copartition(subtopologies, sizes)
    tasks: dict[str, int] = {}
    for subtopology in subtopologies:
        tasks[subtopology.id] = max(map(sizes.of, subtopology.input_topics()), default=0)
        if not tasks[subtopology.id]:
            raise invalid_topology(f"subtopology {subtopology.id} has no source topics")
        sizes.derived.update((topic.name, tasks[subtopology.id]) for topic in subtopology.changelogs)
    topics = internal_topics(subtopologies, sizes.derived)
    missing = []
    for topic in topics.values():
        found = image.topics.get(topic.name)
        if found is None:
            missing.append(topic)
        elif len(found.partitions) != topic.partitions:
            raise TopicsNotReady(
                StatusCode.INCORRECTLY_PARTITIONED_TOPICS,
                f"Existing topic {topic.name} has different number of partitions: expected {topic.partitions}, found"
                f" {len(found.partitions)}",
            )
    return ConfiguredTopology(
        tasks,
        frozenset(each.id for each in subtopologies if each.changelogs),
        {topic.name: topic.partitions for topic in topics.values()},
        tuple(missing),
        Status(
            StatusCode.MISSING_INTERNAL_TOPICS,
            f"Internal topics are missing: {summarize_topics(topic.name for topic in missing)}",
        )
        if missing
        else None,
    )


def internal_topics(
    subtopologies: Iterable[Subtopology], decided: Mapping[str, int]
) -> dict[str, InternalTopic]:
    """Return the internal topics by name, with their partition counts filled in."""
    topics = {}
    for subtopology in subtopologies:
        for topic in subtopology.internal_topics():
            partitions = topic.partitions or decided[topic.name]
            if partitions < 1:
                raise ApiError(
                    ErrorCode.UNKNOWN_SERVER_ERROR,
                    f"internal topic {topic.name} has the invalid partition count {partitions}",
                )
            topics[topic.name] = topic._replace(partitions=partitions)
    return topics


class PartitionCounts:
    """The actual partition count of each existing topic, and the derived count of the others."""

    def __init__(self, image: ClusterImage) -> None:
        self._topics = image.topics
        self.derived: dict[str, int] = {}

    def of(self, topic: str) -> int:
        found = self._topics.get(topic)
        size = self.derived.get(topic) if found is None else len(found.partitions)
        if size is None:
            raise ApiError(
                ErrorCode.UNKNOWN_SERVER_ERROR, f"cannot determine the partition count of topic {topic}"
            )
        return size


def repartition_sizes(subtopologies: Collection[Subtopology], sizes: PartitionCounts) -> dict[str, int]:
    """Derive each repartition topic's partition count from its writer's largest input, which may be another such topic."""
    counts = {
        topic.name: topic.partitions
        for each in subtopologies
        for topic in each.repartition_sources
        if topic.partitions
    }
    waiting: dict[str, list[Subtopology]] = {}  # Blocked subtopologies, by each of their input topics.
    undecided = deque(each for each in subtopologies if each.repartition_sinks)
    done: set[str] = set()
    while undecided:
        each = undecided.popleft()
        if each.id in done:
            continue
        input_sizes = [counts[topic.name] for topic in each.repartition_sources if topic.name in counts]
        input_sizes += map(sizes.of, each.sources)
        if not input_sizes:
            for topic in each.repartition_sources:
                waiting.setdefault(topic.name, []).append(each)
            continue
        done.add(each.id)
        for sink in each.repartition_sinks:
            if sink not in counts:
                counts[sink] = max(input_sizes)
                undecided.extend(waiting.pop(sink, ()))
    if any(sink not in counts for each in subtopologies for sink in each.repartition_sinks):
        raise invalid_topology(
            "cannot derive the partition counts of the repartition topics, which may form a cycle"
        )
    if any(topic.name not in counts for each in subtopologies for topic in each.repartition_sources):
        raise invalid_topology("a repartition source topic is not the sink of any subtopology")
    return counts


def copartition(subtopologies: Collection[Subtopology], sizes: PartitionCounts) -> None:
    """Give the repartition topics of each copartition group the same partition count as its other topics."""
    flexible: set[str] = set()
    fixed: set[str] = set()
    for subtopology in subtopologies:
        for topic in subtopology.repartition_sources:
            (fixed if topic.partitions else flexible).add(topic.name)
    fixed_sizes = {sizes.of(name) for name in fixed}
    for subtopology in subtopologies:
        repartition_sources = tuple(topic.name for topic in subtopology.repartition_sources)
        for group in subtopology.copartition_groups:
            names = copartitioned(subtopology.sources, repartition_sources, group)
            internal = {name: sizes.of(name) for name in names if name in fixed or name in flexible}
            external = {name: sizes.of(name) for name in names if name not in internal}
            if not names:
                continue
            if external:
                size = common_partition_count(external.values(), external)
            elif fixed_sizes:
                size = common_partition_count(fixed_sizes, internal)
            else:
                size = max(internal.values(), default=0)
            for name, topic_size in internal.items():
                if name in fixed and topic_size != size:
                    raise TopicsNotReady(
                        StatusCode.INCORRECTLY_PARTITIONED_TOPICS,
                        f"Number of partitions [{topic_size}] of repartition topic [{name}] doesn't match number of"
                        f" partitions [{size}] of the source topic.",
                    )
                sizes.derived[name] = size


def copartitioned(
    sources: tuple[str, ...], repartition_sources: tuple[str, ...], group: CopartitionGroup
) -> set[str]:
    """Return the names of the topics in a copartition group."""
    names = set()
    for topics, indexes in (
        (sources, group.sources),
        (repartition_sources, group.repartition_sources),
    ):
        for index in indexes:
            if not 0 <= index < len(topics):
                raise ApiError(
                    ErrorCode.UNKNOWN_SERVER_ERROR, f"invalid topic index {index} in a copartition group"
                )
            names.add(topics[index])
    return names


def common_partition_count(sizes: Collection[int], topics: Mapping[str, int]) -> int:
    """Return the partition count that all topics share, or raise `TopicsNotReady`."""
    if len(set(sizes)) > 1:
        listed = ", ".join(f"{topic}={topics[topic]}" for topic in sorted(topics)[: 2 * MAX_LISTED_TOPICS])
        raise TopicsNotReady(
            StatusCode.INCORRECTLY_PARTITIONED_TOPICS,
            f"Following topics do not have the same number of partitions: [{{{listed}}}]",
        )
    return next(iter(sizes))


def summarize_topics(topics: Iterable[str]) -> str:
    """List the first few topics for a status message."""
    names = list(topics)
    more = (
        f" and {len(names) - MAX_LISTED_TOPICS} additional topics" if len(names) > MAX_LISTED_TOPICS else ""
    )
    return ", ".join(nsmallest(MAX_LISTED_TOPICS, names)) + more  # A full sort would block other threads.


def invalid_topology(reason: str) -> ApiError:
    return ApiError(ErrorCode.STREAMS_INVALID_TOPOLOGY, f"Invalid topology: {reason}.")
