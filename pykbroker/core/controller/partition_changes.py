"""Partition changes for a controlled shutdown and for elections that an administrator requests.

leader_election.py has the rules and terms. Kafka counterparts: PartitionStateMachine,
KafkaController.doControlledShutdown.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from operator import is_not

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import NO_BROKERS, NO_LEADER, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.leader_election import (
    Incarnations,
    elect_leader,
    healthy_members,
    trusted_replicas,
    with_new_epoch,
    without_eligible,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ChangedPartitions = dict[str, list[PartitionImage]]
"""The partitions whose state has changed, by topic."""


def without_departing_broker(
    partition: PartitionImage,
    departing: int,
    incarnations: Incarnations,
    responsive: frozenset[int],
    damaged: Collection[int] = NO_BROKERS,
) -> PartitionImage:
    """Return the partition with a broker that is shutting down removed from its ISR and its leadership.

    Nothing changes if no other candidate is trusted and responsive. A partition without a leader does not change
    either, because the departing broker may have the most complete log.
    """
    if departing not in partition.isr or partition.leader == NO_LEADER:
        return partition
    trusted = (trusted_replicas(partition, incarnations) & responsive) - {departing}
    if not trusted:
        return partition
    leader = partition.leader
    isr = tuple(each for each in partition.isr if each != departing)
    if leader == departing:
        leader = max(
            (each for each in partition.replicas if each in trusted),
            key=lambda each: (each in isr, each not in damaged),
        )
    return with_new_epoch(partition, leader, isr if leader in isr else (leader,), incarnations)


def without_departed_follower(
    partition: PartitionImage,
    departing: int,
    incarnations: Incarnations,
    responsive: frozenset[int],
    damaged: Collection[int] = NO_BROKERS,
) -> PartitionImage:
    """Like `without_departing_broker`, but also start a new leader epoch if the replica is outside the ISR.

    It may have kept up until now, and the leader would then wait for it while it hands its other partitions over.
    """
    if departing in partition.isr:
        return without_departing_broker(partition, departing, incarnations, responsive, damaged)
    has_live_leader = partition.leader in trusted_replicas(partition, incarnations) & responsive
    if departing in partition.replicas and has_live_leader:
        return with_new_epoch(partition, partition.leader, partition.isr, incarnations)
    return partition


def without_offline_replica(
    partition: PartitionImage,
    offline: int,
    incarnations: Incarnations,
    responsive: frozenset[int],
    damaged: Collection[int] = NO_BROKERS,
) -> PartitionImage:
    """Like `without_departing_broker`, but the replica does not stay eligible, because it could not serve as the leader."""
    changed = without_departing_broker(partition, offline, incarnations, responsive, damaged)
    return changed if changed is partition else without_eligible(changed, (offline,))


def elect_requested_leader(
    partition: PartitionImage,
    incarnations: Incarnations,
    unclean: bool,
    damaged: Collection[int] = NO_BROKERS,
) -> PartitionImage:
    """Return the partition after a preferred election, or after the clean part of an unclean one (ElectLeaders, KIP-460).

    If it still has no leader, the unclean election continues with a log comparison.

    Raises:
        ApiError: ELECTION_NOT_NEEDED or PREFERRED_LEADER_NOT_AVAILABLE.
    """
    preferred = partition.replicas[0]
    if partition.leader in incarnations if unclean else partition.leader == preferred:
        raise ApiError(ErrorCode.ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.")
    if unclean:
        return elect_leader(partition, incarnations, damaged=damaged)
    if preferred not in trusted_replicas(partition, incarnations).intersection(partition.isr):
        reason = f"is not in the ISR {list(partition.isr)}"
        if preferred in partition.isr:
            reason = (
                "is offline"
                if preferred not in incarnations
                else "may have lost records; the replica with the most complete log will be elected"
            )
        raise ApiError(
            ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, f"The preferred replica {preferred} {reason}."
        )
    if preferred in damaged and healthy_members(partition, incarnations, damaged):
        raise ApiError(
            ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, f"The preferred replica {preferred} is damaged."
        )
    return with_new_epoch(partition, preferred, partition.isr, incarnations)


def can_move_to_preferred(partition: PartitionImage) -> bool:
    """Return whether the preferred replica is in the ISR, but another replica leads."""
    if partition.leader == NO_LEADER:
        return False
    preferred = partition.replicas[0]
    return partition.leader != preferred and preferred in partition.isr


def imbalanced_partitions(image: ClusterImage, percentage: int) -> list[tuple[str, int]]:
    """Return the partitions that need a preferred leader election.

    A broker's partitions are included if other brokers lead more than `percentage` of those that it is preferred for
    (`leader.imbalance.per.broker.percentage`). Partitions that are being reassigned are skipped.
    """
    preferred_counts: dict[int, int] = {}
    misplaced: dict[int, list[tuple[str, int]]] = {}
    for topic in image.topics.values():
        for partition in topic.partitions:
            preferred = partition.replicas[0]
            preferred_counts[preferred] = preferred_counts.get(preferred, 0) + 1
            if (
                can_move_to_preferred(partition)
                and not partition.adding
                and not partition.removing
                and preferred not in image.damaged_replicas(topic.name, partition.index)
            ):
                misplaced.setdefault(preferred, []).append((topic.name, partition.index))
    return [
        key
        for broker, keys in misplaced.items()
        if broker in image.brokers and 100 * len(keys) > percentage * preferred_counts[broker]
        for key in keys
    ]


def map_partitions(
    image: ClusterImage,
    change: Callable[[TopicImage, PartitionImage], PartitionImage],
    topics: Iterable[str] | None = None,
) -> ClusterImage:
    """Apply `change` to every partition, or to those of `topics`. Return the same image if nothing changes."""
    changed: list[TopicImage] = []
    names = image.topics if topics is None else topics
    for name in names:
        topic = image.topics[name]
        partitions = tuple(change(topic, each) for each in topic.partitions)
        if any(map(is_not, partitions, topic.partitions)):
            changed.append(topic._replace(partitions=partitions))
    return image.with_topics(changed) if changed else image


def with_newer_states(image: ClusterImage, states: Mapping[TopicPartition, PartitionImage]) -> ClusterImage:
    """Return the image with those `states` that have a later partition epoch, or the same image if none has."""

    def change(topic: TopicImage, current: PartitionImage) -> PartitionImage:
        state = states.get((topic.name, current.index), current)
        return state if state.partition_epoch > current.partition_epoch else current

    return map_partitions(image, change, {topic for topic, _ in states} & image.topics.keys())


def diff_partitions(before: ClusterImage, after: ClusterImage) -> ChangedPartitions:
    """Return the partitions that `map_partitions` has replaced in `before`."""
    return {
        topic.name: [
            new for old, new in zip(current.partitions, topic.partitions, strict=True) if new is not old
        ]
        for current, topic in after.topics_changed_since(before)
        if current is not None and topic is not None
    }
