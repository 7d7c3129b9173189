"""The steps of a partition reassignment (KIP-455).

During a reassignment, `replicas` lists the target replicas first and then those that will be removed. `adding` and
`removing` list the difference. When the target replicas are in sync, the others are removed in one step. Until then the
reassignment can be changed or cancelled.

A cancellation deletes the added replicas, and a change those that the new target lacks. They may be the last ones with
some committed records: the original replicas can have lost power, and look trusted until their sessions expire. Even an
added replica outside the ISR can have flushed what the others have lost. So such a request needs a *witness*: a trusted
ISR member that remains, and has responded to the controller since the request arrived. One is enough, so a single
hanging replica prevents nothing. A partition with only one candidate needs none, because that one flushes at once. While
it is registered, it has to confirm that flush (`replica_to_flush`). Once its session has ended, the partition has no
leader, and the added replicas become stray logs instead of being deleted, because the candidate's disk may be lost.

Example: t-0 moves from the brokers 1 and 2 to 3 and 4, and 3 is in sync. Then 1 and 2 lose power. Neither responds, so a
cancellation fails, and broker 3 takes over with all records.

Kafka counterparts: ReplicaAssignment, KafkaController.onPartitionReassignment.
"""

from __future__ import annotations

from collections.abc import Collection

from pykbroker.core.cluster.cordoned import is_cordoned
from pykbroker.core.cluster.image import NO_LEADER, ClusterImage, PartitionImage
from pykbroker.core.controller.assignment import Replicas
from pykbroker.core.controller.leader_election import (
    NO_INCARNATION,
    Incarnations,
    incarnations_of,
    needs_incarnation_check,
    trusted_replicas,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


class NoWitness(ApiError):
    """A request would delete replicas, and none that remains is known to have all committed records."""

    def __init__(self, dropped: Collection[int]) -> None:
        super().__init__(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"The replicas {sorted(dropped)} may be the only ones with all records. Try again when one of the others"
            " is in sync, is not marked as damaged, and responds to the controller. If brokers are lost, keep these"
            " replicas in the target, and run an unclean leader election first, which can lose records.",
        )


def is_reassigning(partition: PartitionImage) -> bool:
    return bool(partition.adding or partition.removing)


def replica_assignment(partition: PartitionImage) -> tuple[Replicas, Replicas, Replicas]:
    """Return the part of the partition's state that is stored in the topic's znode."""
    return partition.replicas, partition.adding, partition.removing


def target_replicas(partition: PartitionImage) -> Replicas:
    return tuple(each for each in partition.replicas if each not in partition.removing)


def plan_reassignment(
    image: ClusterImage,
    topic: str,
    index: int,
    requested: Replicas | None,
    allow_resize: bool,
    responsive: Collection[int],
) -> PartitionImage:
    """Start, change or cancel a reassignment. Return the new partition, or the same object if nothing changes.

    Args:
        requested: The target replicas, or None to cancel.
        allow_resize: The replication factor may change.
        responsive: The brokers that have responded since the request arrived.

    Raises:
        ApiError: UNKNOWN_TOPIC_OR_PARTITION,
            NO_REASSIGNMENT_IN_PROGRESS, INVALID_REPLICA_ASSIGNMENT or
            INVALID_REPLICATION_FACTOR.
    """
    partition = image.partition(topic, index)
    if partition is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The partition does not exist.")
    original = tuple(each for each in partition.replicas if each not in partition.adding)
    if requested is None:
        if not is_reassigning(partition):
            raise ApiError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
        requested = original
    else:
        check_target(image, requested, original, partition.replicas)
        damaged = image.damaged_replicas(topic, index)
        if damaged.issuperset(requested) and not damaged.issuperset(original):
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Only the damaged replicas {list(requested)} would remain. Repair them first.",
            )
        if not allow_resize and len(requested) != len(original):
            raise ApiError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"The replication factor would change from {len(original)} to {len(requested)}, which is not allowed.",
            )
    replicas = tuple(dict.fromkeys([*requested, *original]))
    adding = tuple(each for each in replicas if each not in original)
    removing = tuple(each for each in original if each not in requested)
    if (replicas, adding, removing) == replica_assignment(partition):
        return partition
    incarnations = incarnations_of(image.brokers)
    if not needs_incarnation_check(partition):  # No incarnation is stored for an only replica.
        partition = partition._replace(
            isr_incarnations={each: incarnations.get(each, NO_INCARNATION) for each in partition.isr}
        )
    reassigning = restrict_to_replicas(
        partition._replace(replicas=replicas, adding=adding, removing=removing), incarnations
    )
    if reassigning is None:
        raise ApiError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "None of the remaining replicas is in sync. Wait until one is, and try again.",
        )
    witnesses = possible_witnesses(image, topic, index, requested)
    if witnesses is not None and witnesses.isdisjoint(responsive):
        raise NoWitness(set(partition.replicas).difference(replicas))
    return reassigning._replace(
        leader_epoch=partition.leader_epoch + 1, partition_epoch=partition.partition_epoch + 1
    )


def possible_witnesses(
    image: ClusterImage, topic: str, index: int, requested: Replicas | None
) -> frozenset[int] | None:
    """Return the replicas of which one must respond before this request is applied, or None if it needs no witness."""
    partition = image.partition(topic, index)
    if partition is None or len(partition.candidates) < 2:
        return None
    dropped = {each for each in partition.adding if requested is None or each not in requested}
    if not dropped:
        return None

    trusted = trusted_replicas(partition, incarnations_of(image.brokers))
    witnesses = trusted.intersection(partition.isr) - dropped
    damaged = image.damaged_replicas(topic, index)
    drops_intact_candidate = not damaged.issuperset(dropped.intersection(partition.candidates))
    return witnesses - damaged if drops_intact_candidate else witnesses


def check_target(image: ClusterImage, requested: Replicas, original: Replicas, current: Replicas) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless `requested` is a valid list of target replicas.

    A broker among the `current` replicas may be down, so that a target can change without deleting that replica.
    """
    # A list of this length already contains a duplicate or an unknown broker.
    requested = requested[: len(image.brokers) + len(current) + 1]
    reason = None
    if not requested:
        reason = "Empty replica list specified in partition reassignment."
    elif len(set(requested)) != len(requested):
        reason = f"Duplicate replica ids in partition reassignment replica list: {list(requested)}"
    elif min(requested) < 0:
        reason = f"Invalid broker id in replica list: {min(requested)}"
    elif dead := [each for each in requested if each not in image.brokers and each not in current]:
        reason = f"Replica assignment has brokers that are not alive: {dead}; the live brokers are {sorted(image.brokers)}"
    elif cordoned := [
        each
        for each in requested
        if each not in original and each in image.brokers and is_cordoned(image, image.brokers[each])
    ]:
        reason = f"Replica assignment has brokers whose log directories are all cordoned: {cordoned}"
    if reason is not None:
        raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, reason)


def maybe_complete_reassignment(
    partition: PartitionImage, incarnations: Incarnations, responsive: Collection[int]
) -> PartitionImage:
    """Complete the reassignment if all target replicas are trusted and responsive. Otherwise return the same object.

    Unless the replication factor decreases, this does not wait for a replica that stays and is out of the ISR, because the
    added replicas make up for the removed ones. A partition without a leader is not completed, because a replica that
    would be removed may be the only one with all records.
    """
    if not is_reassigning(partition) or partition.leader == NO_LEADER:
        return partition
    replicas = target_replicas(partition)
    required = set(replicas)
    if len(partition.adding) >= len(partition.removing):
        required &= {*partition.adding, *partition.isr}
    if (
        not trusted_replicas(partition, incarnations)
        .intersection(partition.isr, responsive)
        .issuperset(required)
    ):
        return partition
    completed = restrict_to_replicas(
        partition._replace(replicas=replicas, adding=(), removing=()), incarnations
    )
    if completed is None or completed.leader == NO_LEADER:
        return partition
    return completed._replace(
        leader_epoch=partition.leader_epoch + 1, partition_epoch=partition.partition_epoch + 1
    )


def replica_to_flush(
    old: PartitionImage, new: PartitionImage, incarnations: Incarnations, responsive: Collection[int]
) -> int | None:
    """Return the ISR member that must flush before `new` is written, preferably a responsive one, and then the leader.

    Return None if no replica is removed, or no trusted member remains. Only a change without a witness allows the latter.
    """
    if set(old.replicas).issubset(new.replicas):
        return None
    trusted = trusted_replicas(old, incarnations)
    return max(
        (each for each in new.isr if each in trusted),
        key=lambda each: (each in responsive, each == new.leader),
        default=None,
    )


def restrict_to_replicas(partition: PartitionImage, incarnations: Incarnations) -> PartitionImage | None:
    """Restrict the candidates and the leader to `replicas`, or return None if no ISR member remains.

    A partition without a leader does not get one here.
    """
    isr = tuple(each for each in partition.isr if each in partition.replicas)
    if not isr:
        return None
    leader = partition.leader
    if leader not in (NO_LEADER, *isr):
        trusted = trusted_replicas(partition, incarnations).intersection(isr)
        leader = next((each for each in partition.replicas if each in trusted), NO_LEADER)
    eligible = tuple(each for each in partition.eligible if each in partition.replicas)
    return partition._replace(isr=isr, eligible=eligible, leader=leader)
