"""Leader election: which replica may lead a partition, and why it has every committed record.

Terms:

- The *incarnation* of a log is a number that a broker stores with its logs and states when it registers
  (log/log_incarnation.py). It changes whenever a log may have lost records: the machine stopped before everything was
  flushed, the directory is a copy, or a log has become shorter. A crash of the process alone does not change it,
  because the operating system still has the written data.
- The partition state lists the ISR, and the incarnation of each member. A member is *intact* if its broker is
  registered with that same incarnation.
- A broker is *responsive* if it has just responded to the controller under its current registration.

Rules:

1. An intact member of the ISR may be elected at once.
2. If ISR members are registered but none is intact, the partition has no leader until the logs have been compared
   (server/controller/log_comparison.py). The replica with the most complete log is then elected.

Invariants:

1. A record is committed when the entire ISR has it. A replica joins the ISR only with all committed records, and from
   then on nothing is committed without it. So each member had every committed record in its listed incarnation, and
   still has them while it is intact. This justifies rule 1.
2. Under rule 2, any log may have lost records. But if a committed record survives on any replica, inside or outside the
   ISR, then the log with the latest leader epoch has it, or the longest such log. The leader of that epoch had all
   records that were committed earlier, and the log is a prefix of that leader's log.
3. Safety does not depend on which brokers are alive. A dead broker stays registered until its session expires and may
   be elected in the meantime. The partition is then unavailable for a while, but it loses nothing.
4. The ISR shrinks only if a responsive, intact member remains. Otherwise brokers that fail together would leave the ISR
   one by one, and the partition would have to wait for the broker whose session happened to expire last.

The rules have two exceptions. A replica outside the ISR may be known to have all committed records
(eligible_leaders.py), and `unclean.leader.election.enable` allows any registered replica to lead with the records that
it has.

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


def intact_replicas(partition: PartitionImage, incarnations: Incarnations) -> frozenset[int]:
    """Return the registered ISR members that are known to have all committed records."""
    registered = (each for each in partition.isr if each in incarnations)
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


def awaits_comparison(partition: PartitionImage, incarnations: Incarnations) -> bool:
    """Return whether the partition waits for a log comparison (rule 2)."""
    return (
        partition.leader == NO_LEADER
        and not incarnations.keys().isdisjoint(partition.isr)
        and not intact_replicas(partition, incarnations)
    )


def has_deferred_shrink(partition: PartitionImage, incarnations: Incarnations) -> bool:
    """Return whether the ISR keeps members that are not intact until another member responds (invariant 4)."""
    return partition.leader in incarnations and len(intact_replicas(partition, incarnations)) < len(
        partition.isr
    )


def elect_leader(
    partition: PartitionImage,
    incarnations: Incarnations,
    restarted: Collection[int] = NO_BROKERS,
    responsive: Collection[int] = NO_BROKERS,
    eligible: Collection[int] = (),
    unclean: bool = False,
) -> PartitionImage:
    """Return the partition with the leader and ISR that follow from the rules, or the same object if nothing changes.

    Args:
        restarted: The brokers whose processes have restarted since the state was written. Other replicas are preferred.
            If one of them stays the leader, it gets a new epoch, which tells consumers that uncommitted records may be
            gone (KIP-320).
        eligible: The replicas outside the ISR that have all committed records.
    """
    intact = intact_replicas(partition, incarnations)
    if not intact:
        return _elect_eligible_or_unclean_leader(partition, incarnations, eligible, unclean)
    isr = partition.isr
    if not intact.isdisjoint(responsive):
        isr = tuple(each for each in isr if each in intact)
    leader = partition.leader
    if leader not in intact or leader in restarted:
        leader = max(
            (each for each in partition.replicas if each in intact),
            key=lambda each: (each in responsive, each not in restarted),  # Ties go to the first replica.
        )
    elif isr == partition.isr:
        return partition
    return with_new_epoch(partition, leader, isr, incarnations)


def _elect_eligible_or_unclean_leader(
    partition: PartitionImage, incarnations: Incarnations, eligible: Collection[int], unclean: bool
) -> PartitionImage:
    """Apply the two exceptions to the rules, or leave the partition without a leader."""
    leader = next(
        (each for each in partition.replicas if each in eligible and each in incarnations), NO_LEADER
    )
    if leader != NO_LEADER:
        return with_new_epoch(partition, leader, (leader,), incarnations)
    if unclean and incarnations.keys().isdisjoint(partition.isr):
        candidates = (
            each for each in partition.replicas if each in incarnations and each not in partition.lost
        )
        leader = next(candidates, NO_LEADER)
        if leader != NO_LEADER:
            return with_new_epoch(partition, leader, (leader,), incarnations)._replace(
                leader_recovery_state=1
            )
    return partition if partition.leader == NO_LEADER else without_leader(partition, partition.isr)


def with_new_epoch(
    partition: PartitionImage, leader: int, isr: tuple[int, ...], incarnations: Incarnations
) -> PartitionImage:
    """Return the partition in a new leader epoch. Replicas that join the ISR must be registered."""
    return partition._replace(
        leader=leader,
        leader_epoch=partition.leader_epoch + 1,
        isr=isr,
        partition_epoch=partition.partition_epoch + 1,
        lost=EMPTY_MAP,
        reported_ends=None,
        isr_incarnations=isr_incarnations_for(partition, isr, incarnations),
    )


def isr_incarnations_for(
    partition: PartitionImage, isr: Collection[int], incarnations: Incarnations
) -> Incarnations:
    """Return the incarnations to store with a new ISR. Existing members keep theirs, and new members get their current
    one.
    """
    return {
        each: partition.isr_incarnations.get(each, NO_INCARNATION)
        if each in partition.isr
        else incarnations.get(each, NO_INCARNATION)
        for each in isr
    }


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
    """Return the partition with the winner of a log comparison as its leader and only ISR member.

    `last_epoch` is the latest epoch in the compared logs, which may be later than the one in the metadata. The new
    epoch is greater than both, because no replica would follow a leader with an older epoch.
    """
    emptied = partition._replace(isr=(), leader_epoch=max(partition.leader_epoch, last_epoch))
    return with_new_epoch(emptied, leader, (leader,), incarnations)
