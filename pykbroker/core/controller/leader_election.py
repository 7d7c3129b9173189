"""Leader election: which replica may lead a partition, and why it has every committed record.

Terms:

- The *incarnation* of a log is a number that a broker stores with its logs and states when it registers
  (log/directories/log_incarnation.py). It changes whenever a log may have lost records: the machine stopped before
  everything was flushed, the directory is a copy, or a log has become shorter. A crash of the process alone does not change
  it, because the operating system still has the written data.
- The *candidates* are the ISR and the eligible leader replicas (eligible_leaders.py). The partition state lists them,
  each with its incarnation. A candidate is *trusted* if its broker is registered with that same incarnation.
- A broker is *responsive* if it has just responded to the controller under its current registration.

A partition is led only by a replica that is known to have every committed record, and otherwise it waits:

1. A trusted candidate may be elected at once. ISR members are preferred.
2. If candidates are registered but none is trusted, the partition has no leader until a trusted one registers, or the
   logs of all replicas have been compared (log_choice.py).

Invariants:

1. A record is committed when all candidates have it. A replica joins the ISR only with all committed records, and from
   then on nothing is committed without it. So each candidate had every committed record in its listed incarnation, and
   still has them while it is trusted. This justifies rule 1.
2. Under rule 2, any log may have lost records. But if a committed record survives on any replica, then the most complete
   log has it.
3. Safety does not depend on which brokers are alive. A dead broker stays registered until its session expires and may
   be elected in the meantime. The partition is then unavailable for a while, but it loses nothing.
4. The ISR shrinks only if a responsive, trusted member remains. Otherwise brokers that fail together would leave the ISR
   one by one, and the partition would have to wait for the broker whose session happened to expire last.

The only exception is an unclean election, which compares the logs of the available replicas without waiting for the rest.

A replica that is marked as *damaged* remains a candidate, so a marker affects none of the invariants. It only comes last
among the replicas that may be elected, and hands its leadership over as soon as an unmarked ISR member can lead.

Kafka counterparts: PartitionLeaderElectionAlgorithms, KafkaController.onBrokerFailure.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pykbroker.core.cluster.image import EMPTY_MAP, NO_BROKERS, NO_LEADER, BrokerImage, PartitionImage

Incarnations = Mapping[int, int]
"""The log incarnation of each registered broker."""

NO_INCARNATION = 0  # No broker has this incarnation.


def incarnations_of(brokers: Mapping[int, BrokerImage]) -> Incarnations:
    return {each.id: each.log_incarnation for each in brokers.values()}


def trusted_replicas(partition: PartitionImage, incarnations: Incarnations) -> frozenset[int]:
    """Return the registered candidates that are known to have all committed records."""
    registered = (each for each in partition.candidates if each in incarnations)
    if not needs_incarnation_check(partition):
        return frozenset(registered)
    return frozenset(
        each
        for each in registered
        if partition.isr_incarnations.get(each, NO_INCARNATION) == incarnations[each]
        and each not in partition.lost
    )


def needs_incarnation_check(partition: PartitionImage) -> bool:
    """Return whether the ISR alone is not enough to choose a leader.

    This is the case if there are several replicas, because even one outside the ISR may have records that the last
    member has lost. It is also the case if the only log is known to be lost.
    """
    return len(partition.replicas) > 1 or partition.lost.keys() >= {*partition.isr}


def awaits_comparison(partition: PartitionImage, incarnations: Incarnations, unclean: bool = False) -> bool:
    """Return whether the partition waits for a log comparison: by rule 2, or because `unclean` elections are enabled."""
    if partition.leader != NO_LEADER or trusted_replicas(partition, incarnations):
        return False
    if not incarnations.keys().isdisjoint(partition.candidates):
        return True
    # A replica whose log is lost is a reason for an unclean election only if all logs are lost.
    electable = [each for each in partition.replicas if each not in partition.lost] or partition.replicas
    return unclean and not incarnations.keys().isdisjoint(electable)


def has_deferred_shrink(partition: PartitionImage, incarnations: Incarnations) -> bool:
    """Return whether the ISR keeps members that are not trusted until another member responds (invariant 4)."""
    return partition.leader in incarnations and not trusted_replicas(partition, incarnations).issuperset(
        partition.isr
    )


def elect_leader(
    partition: PartitionImage,
    incarnations: Incarnations,
    restarted: Collection[int] = NO_BROKERS,
    responsive: Collection[int] = NO_BROKERS,
    damaged: Collection[int] = NO_BROKERS,
) -> PartitionImage:
    """Return the partition with the leader and ISR that follow from the rules, or the same object if nothing changes.

    Args:
        restarted: The brokers whose processes have restarted since the state was written. Other replicas are
            preferred. If one of them stays the leader, it gets a new epoch, which tells consumers that uncommitted
            records may be gone (KIP-320).
    """
    trusted = trusted_replicas(partition, incarnations)
    if not trusted:
        return partition if partition.leader == NO_LEADER else without_leader(partition, partition.isr)
    trusted = trusted.intersection(partition.isr) or trusted
    isr = partition.isr
    if not trusted.isdisjoint(responsive):
        isr = tuple(each for each in isr if each in trusted)
    leader = partition.leader
    if leader not in trusted or leader in restarted:
        leader = max(
            (each for each in partition.replicas if each in trusted),
            # Ties go to the first replica.
            key=lambda each: (each in responsive, each not in damaged, each not in restarted),
        )
    elif isr == partition.isr:
        return partition
    return with_new_epoch(partition, leader, isr if leader in isr else (leader,), incarnations)


def healthy_members(
    partition: PartitionImage, incarnations: Incarnations, damaged: Collection[int]
) -> list[int]:
    """Return the ISR members that are trusted and not marked as damaged, in the order of the replicas."""
    members = trusted_replicas(partition, incarnations).intersection(partition.isr)
    return [each for each in partition.replicas if each in members and each not in damaged]


def with_new_epoch(
    partition: PartitionImage, leader: int, isr: tuple[int, ...], incarnations: Incarnations
) -> PartitionImage:
    """Like `with_isr`, but also start a new leader epoch."""
    return with_isr(partition, isr, incarnations)._replace(
        leader=leader, leader_epoch=partition.leader_epoch + 1, lost=EMPTY_MAP, reported_ends=None
    )


def with_isr(partition: PartitionImage, isr: tuple[int, ...], incarnations: Incarnations) -> PartitionImage:
    """Return the partition with this ISR, in a new partition epoch.

    Replicas that join must be registered, and are listed with their current incarnations. Those that leave become
    eligible, unless `trim_eligible` removes them before the state is written.
    """
    listed = {each: partition.isr_incarnations.get(each, NO_INCARNATION) for each in partition.candidates}
    joined = {each: incarnations.get(each, NO_INCARNATION) for each in isr if each not in partition.isr}
    return partition._replace(
        isr=isr,
        eligible=tuple(each for each in listed if each not in isr),
        partition_epoch=partition.partition_epoch + 1,
        isr_incarnations=listed | joined,
    )


def without_eligible(partition: PartitionImage, removed: Collection[int]) -> PartitionImage:
    """Return a state that is about to be written, without these eligible replicas."""
    eligible = tuple(each for each in partition.eligible if each not in removed)
    kept = {*partition.isr, *eligible}
    return partition._replace(
        eligible=eligible,
        isr_incarnations={
            each: number for each, number in partition.isr_incarnations.items() if each in kept
        },
    )


def without_leader(partition: PartitionImage, isr: tuple[int, ...]) -> PartitionImage:
    """Return the partition in a new leader epoch without a leader."""
    return partition._replace(
        leader=NO_LEADER,
        leader_epoch=partition.leader_epoch + 1,
        isr=isr,
        partition_epoch=partition.partition_epoch + 1,
    )


def with_sole_leader(
    partition: PartitionImage, leader: int, incarnations: Incarnations, last_epoch: int = -1
) -> PartitionImage:
    """Return the partition with the winner of a log comparison as its leader and only candidate.

    `last_epoch` is the latest epoch in the compared logs, which may be later than the one in the metadata. The new
    epoch is greater than both, because no replica would follow a leader with an older epoch.
    """
    emptied = partition._replace(isr=(), eligible=(), leader_epoch=max(partition.leader_epoch, last_epoch))
    return with_new_epoch(emptied, leader, (leader,), incarnations)
