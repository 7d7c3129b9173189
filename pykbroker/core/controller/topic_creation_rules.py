"""Validation and planning of new topics and new partitions.

The functions are pure: the caller passes in the image, the random numbers and the configuration check. The checks run
in the same order as in Kafka, so a request with two errors gets the same error code.

Kafka counterpart: ReplicationControlManager.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from pykbroker.config.behavior import NATIVE, Behavior
from pykbroker.core.cluster.cordoned import racks_for_new_partitions
from pykbroker.core.cluster.image import EMPTY_MAP, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.topics import CLUSTER_METADATA_TOPIC, invalid_topic_name
from pykbroker.core.cluster.znodes import new_partition, topic_path
from pykbroker.core.controller.assignment import Replicas, assign_replicas
from pykbroker.core.controller.leader_election import incarnations_of
from pykbroker.core.controller.reassignment import is_reassigning, target_replicas
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

USE_DEFAULT = -1

# Each partition costs files and memory on every replica, and a tiny request can ask for two billion. Kafka 4 has the same
# limit and the same error code.
MAX_NEW_PARTITIONS_PER_REQUEST = 10_000


class NewTopic(NamedTuple):
    """A requested topic. A partition count or replication factor of -1 selects the broker's default (KIP-464).

    Attributes:
        assignments: Pairs of a partition index and its broker IDs. If this is empty, the controller assigns the replicas.
        config: The configuration as it was sent, with None for a null value.
    """

    name: str
    partitions: int = USE_DEFAULT
    replication_factor: int = USE_DEFAULT
    assignments: Sequence[tuple[int, Replicas]] = ()
    config: Mapping[str, str | None] = EMPTY_MAP


class NewPartitions(NamedTuple):
    """A request to increase a topic's partition count to `count`.

    Attributes:
        assignments: The broker IDs for each added partition, or None to let the controller assign them.
    """

    name: str
    count: int  # type: ignore[assignment]  # This hides tuple.count.
    assignments: Sequence[Replicas] | None = None


class TopicDefaults(NamedTuple):
    """The values of `num.partitions` and `default.replication.factor`, and the behavior of the emulated release."""

    partitions: int
    replication_factor: int
    behavior: Behavior = NATIVE

    def partition_count(self, topic: NewTopic) -> int:
        if topic.assignments:
            return len(topic.assignments)
        return self.partitions if topic.partitions == USE_DEFAULT else max(topic.partitions, 0)


CheckConfig = Callable[[Mapping[str, str | None]], dict[str, str]]
"""Returns the configuration to store, or raises INVALID_CONFIG."""
RandomBelow = Callable[[int], int]  # Returns a random number below its argument.


def plan_topic(
    image: ClusterImage,
    topic: NewTopic,
    defaults: TopicDefaults,
    topic_id: bytes,
    random_below: RandomBelow,
    check: CheckConfig,
) -> TopicImage:
    """Validate a requested topic, and return the topic to create.

    Raises:
        ApiError: INVALID_TOPIC_EXCEPTION, TOPIC_ALREADY_EXISTS, INVALID_CONFIG, INVALID_REQUEST, INVALID_PARTITIONS,
            INVALID_REPLICATION_FACTOR or INVALID_REPLICA_ASSIGNMENT.
    """
    if (
        defaults.behavior.checks_partition_count_first
        and not topic.assignments
        and topic.name not in image.topics
    ):
        _check_partition_count(topic.partitions)
    check_name(image, topic.name)
    config = check(topic.config)
    if topic.assignments:
        replicas = _manual_replicas(image, topic)
    else:
        replicas = _automatic_replicas(image, topic, defaults, random_below)
    incarnations = incarnations_of(image.brokers)
    partitions = tuple(new_partition(index, each, incarnations) for index, each in enumerate(replicas))
    return TopicImage(topic.name, topic_id, partitions, config)


def check_name(image: ClusterImage, name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION, INVALID_REQUEST or TOPIC_ALREADY_EXISTS if a new topic cannot have this name."""
    invalid = invalid_topic_name(name)
    if invalid is not None:
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, invalid)
    if name == CLUSTER_METADATA_TOPIC:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Creation of internal topic {name} is prohibited.")
    if name in image.topics:
        raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{name}' already exists.")
    if name in image.unreadable:
        raise ApiError(
            ErrorCode.TOPIC_ALREADY_EXISTS,
            f"Topic '{name}' already exists, but {topic_path(name)} cannot be read: fix that znode, or delete the topic.",
        )
    other = image.colliding_topic(name)
    if other is not None:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{name}' collides with existing topic: {other}. '.' and '_' are the same in metric names: choose a name"
            " that differs in more than these.",
        )


def check_case_collision(known: dict[str, str], name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION if another topic's name differs only in case, for case-insensitive file systems.

    `known` maps lower-case names to topic names, and this name is added to it.
    """
    other = known.setdefault(name.lower(), name)
    if other != name:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{name}' collides with topic '{other}': this broker's file system is case-insensitive, as is usual on"
            " Windows and macOS, so their logs would share a directory. Choose a name that differs in more than case.",
        )


def _automatic_replicas(
    image: ClusterImage, topic: NewTopic, defaults: TopicDefaults, random_below: RandomBelow
) -> list[Replicas]:
    factor = topic.replication_factor
    count = topic.partitions
    if factor != USE_DEFAULT and factor <= 0:
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        )
    _check_partition_count(count)
    return _spread(
        image,
        defaults.partitions if count == USE_DEFAULT else count,
        defaults.replication_factor if factor == USE_DEFAULT else factor,
        random_below,
        defaults.behavior,
    )


def _check_partition_count(count: int) -> None:
    if count != USE_DEFAULT and count <= 0:
        raise ApiError(
            ErrorCode.INVALID_PARTITIONS,
            "Number of partitions was set to an invalid non-positive value. Ask for 1 or more, or -1 for the default.",
        )


def _spread(
    image: ClusterImage,
    count: int,
    factor: int,
    start: Callable[[int], int],
    behavior: Behavior,
    first_partition: int = 0,
) -> list[Replicas]:
    """Assign replicas to live brokers, and to offline brokers only if there are too few live ones.

    `start` picks a starting position below its argument.
    """
    racks = racks_for_new_partitions(image)
    missing = max(factor - len(racks), 0) if racks else 0
    offline = sorted(offline_brokers(image)) if missing and behavior.assigns_offline_brokers else []
    if missing > len(offline):
        missing = 0  # `assign_replicas` rejects the replication factor.
    replicas = assign_replicas(
        racks,
        count,
        factor - missing,
        start=start(len(racks)) if racks else 0,
        shift=start(len(racks)) if racks else 0,
        first_partition=first_partition,
        cordoned=len(image.brokers) - len(racks),
    )
    return [
        (*each, *(offline[(index + extra) % len(offline)] for extra in range(missing)))
        for index, each in enumerate(replicas)
    ]


def offline_brokers(image: ClusterImage) -> frozenset[int]:
    """Return the unregistered brokers that have replicas, or logs of deleted topics."""
    hosts = chain(
        (each.replicas for topic in image.topics.values() for each in topic.partitions),
        (each.holders for each in image.deleted.values()),
    )
    return frozenset(chain.from_iterable(hosts)) - image.brokers.keys()


def _manual_replicas(image: ClusterImage, topic: NewTopic) -> list[Replicas]:
    for value, name in (
        (topic.replication_factor, "replication factor"),
        (topic.partitions, "numPartitions"),
    ):
        if value != USE_DEFAULT:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"A manual partition assignment was specified, but {name} was not set to -1.",
            )
    available = racks_for_new_partitions(image)
    offline = offline_brokers(image)
    by_index: dict[int, Replicas] = {}
    factor: int | None = None
    for index, replicas in topic.assignments:
        if index in by_index:
            raise _bad_assignment(f"Found multiple manual partition assignments for partition {index}")
        check_assignment(image, replicas, factor, available, offline)
        factor = len(replicas)
        by_index[index] = replicas
    if any(index not in by_index for index in range(len(by_index))):
        raise _bad_assignment("partitions should be a consecutive 0-based integer sequence")
    return [by_index[index] for index in range(len(by_index))]


def check_assignment(
    image: ClusterImage,
    replicas: Replicas,
    replication_factor: int | None,
    available: Container[int],
    offline: Container[int],
) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless `replicas` is valid.

    `available` are the live brokers that are not cordoned.
    """
    if not replicas:
        raise _bad_assignment("The manual partition assignment includes an empty replica list.")
    for position, broker in enumerate(replicas):
        if broker not in image.brokers and broker not in offline:
            raise _bad_assignment(
                f"The manual partition assignment includes broker {broker}, but no such broker is registered."
            )
        if broker not in available and broker not in offline:
            raise _bad_assignment(
                f"The manual partition assignment includes broker {broker}, but all its log directories are cordoned."
            )
        if broker in replicas[:position]:
            raise _bad_assignment(
                f"The manual partition assignment includes the broker {broker} more than once."
            )
    if image.brokers.keys().isdisjoint(replicas):
        raise _bad_assignment(
            f"The manual partition assignment includes only offline brokers: {list(replicas)}. Include a live broker."
        )
    if replication_factor is not None and len(replicas) != replication_factor:
        raise _bad_assignment(
            f"The manual partition assignment includes a partition with {len(replicas)} replica(s), but this is not"
            f" consistent with previous partitions, which have {replication_factor} replica(s)."
        )


def _bad_assignment(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)


def plan_partitions(
    image: ClusterImage,
    request: NewPartitions,
    max_added: int = MAX_NEW_PARTITIONS_PER_REQUEST,
    behavior: Behavior = NATIVE,
) -> tuple[TopicImage, tuple[PartitionImage, ...]]:
    """Validate a request for at most `max_added` more partitions. Return the enlarged topic and the added partitions.

    Raises:
        ApiError: UNKNOWN_TOPIC_OR_PARTITION, INVALID_PARTITIONS,
            INVALID_REPLICA_ASSIGNMENT, REASSIGNMENT_IN_PROGRESS or POLICY_VIOLATION.
    """
    name = request.name
    count = request.count
    topic = image.topics.get(name)
    if topic is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
    if not behavior.adds_partitions_during_reassignment and any(map(is_reassigning, topic.partitions)):
        raise ApiError(
            ErrorCode.REASSIGNMENT_IN_PROGRESS,
            f"A partition reassignment is in progress for the topic '{name}'. Try again when it is done.",
        )
    existing = len(topic.partitions)
    if count == existing:
        raise ApiError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {existing} partition(s).")
    if count < existing:
        raise ApiError(
            ErrorCode.INVALID_PARTITIONS,
            f"The topic {name} currently has {existing} partition(s); {count} would not be an increase.",
        )
    if count - existing > max_added:
        raise too_many_partitions()
    replicas = _added_replicas(image, topic, count - existing, request.assignments, behavior)
    incarnations = incarnations_of(image.brokers)
    added = tuple(new_partition(existing + index, each, incarnations) for index, each in enumerate(replicas))
    return topic._replace(partitions=topic.partitions + added), added


def too_many_partitions() -> ApiError:
    return ApiError(
        ErrorCode.POLICY_VIOLATION,
        f"Excessively large number of partitions per request: ask for at most {MAX_NEW_PARTITIONS_PER_REQUEST} new ones"
        " at a time.",
    )


def _added_replicas(
    image: ClusterImage,
    topic: TopicImage,
    count: int,
    assignments: Sequence[Replicas] | None,
    behavior: Behavior,
) -> Sequence[Replicas]:
    factor = len(target_replicas(topic.partitions[0]))
    racks = racks_for_new_partitions(image)
    if assignments is not None:
        if len(assignments) != count:
            raise _bad_assignment(
                f"Attempted to add {count} additional partition(s), but only {len(assignments)} assignment(s) were"
                " specified."
            )
        offline = offline_brokers(image)
        for replicas in assignments:
            check_assignment(image, replicas, factor, racks, offline)
        return assignments
    first = topic.partitions[0].replicas[0]
    start = next((position for position, broker in enumerate(sorted(racks)) if broker >= first), 0)
    return _spread(image, count, factor, lambda _: start, behavior, len(topic.partitions))
