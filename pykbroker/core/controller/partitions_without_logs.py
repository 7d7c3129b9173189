"""Partition changes when a replica's log is missing or outdated. leader_election.py defines the terms.

A broker may return without a log because its disk was replaced or restored from a copy. If all replicas were down, it
is still in the ISR, and if it were elected, the others would truncate their logs to match it. So before it registers,
it removes itself from the ISR in the partition state (server/znode_recovery/lost_logs.py). Every controller, including
Kafka's, reads that state before an election. The broker rejoins the ISR like any follower. It also removes itself from
the eligible leader replicas (eligible_leaders.py), because its other logs may keep their incarnation.

If it was the last candidate, or the only replica, no replica is known to have all committed records. The partition then
waits, and the broker creates no log for it (server/partitions/missing_logs.py). Until there is a leader again, a field that
pykbroker adds to the state lists the brokers whose logs are lost. The wait ends in one of two ways:

1. The original disk returns. If it is from the last run before the loss and there was no leader since, its log is in sync.
2. An unclean election chooses the most complete log (log_choice.py).

This holds even if all replicas have lost their logs, because a disk that is mounted late looks like one that was replaced.

A missing log may also never have been created, because its broker, or every broker, was killed at that moment. Such a
broker stays in the ISR and only clears its incarnation for that partition. Another member then leads if it is trusted,
and otherwise the logs are compared.
"""

from __future__ import annotations

from pykbroker.core.cluster.image import EMPTY_MAP, NO_LEADER, PartitionImage
from pykbroker.core.controller.leader_election import (
    NO_INCARNATION,
    Incarnations,
    trusted_replicas,
    without_eligible,
    without_leader,
)


def has_had_leader(partition: PartitionImage) -> bool:
    """Return whether the partition has ever had a leader, and so may have records."""
    return partition.leader != NO_LEADER or partition.leader_epoch > 0


def awaits_lost_log(partition: PartitionImage, broker_id: int) -> bool:
    """Return whether the partition has no candidate, and this broker's log is among the lost ones."""
    return broker_id in partition.lost and not partition.candidates


def without_log(
    partition: PartitionImage, broker_id: int, run: int, incarnations: Incarnations
) -> PartitionImage:
    """Return the partition after a registering broker has lost its log, or the same object if nothing changes.

    `run` is the number of the broker's last run.
    """
    if not has_had_leader(partition):
        return partition  # There was nothing to lose.
    isr = tuple(each for each in partition.isr if each != broker_id)
    eligible = tuple(each for each in partition.eligible if each != broker_id)
    if partition.leader != broker_id and partition.leader in trusted_replicas(partition, incarnations):
        # That leader knows which followers are in sync.
        if broker_id not in partition.candidates:
            return partition
        return without_eligible(
            partition._replace(isr=isr, partition_epoch=partition.partition_epoch + 1), (broker_id,)
        )
    lost = {broker_id: run, **partition.lost}
    if (isr, lost, eligible) == (partition.isr, partition.lost, partition.eligible):
        return partition
    return without_leader(partition, isr)._replace(lost=lost, eligible=eligible)


def without_incarnation(partition: PartitionImage, broker_id: int) -> PartitionImage:
    """Return the partition after a broker found no log and may never have had one, or the same object if nothing changes."""
    isr_incarnations = {
        each: NO_INCARNATION if each == broker_id else incarnation
        for each, incarnation in partition.isr_incarnations.items()
    }
    if partition.replicas == (broker_id,) or isr_incarnations == partition.isr_incarnations:
        return partition
    return partition._replace(
        isr_incarnations=isr_incarnations, partition_epoch=partition.partition_epoch + 1
    )


def with_recovered_log(partition: PartitionImage, broker_id: int, run: int) -> PartitionImage:
    """Put a former candidate into the empty ISR if it returns with its lost log. Otherwise return the same object."""
    if partition.isr or partition.leader != NO_LEADER or partition.lost.get(broker_id) != run:
        return partition
    is_only_replica = partition.replicas == (broker_id,)  # Its incarnation is not stored.
    if broker_id not in partition.isr_incarnations and not is_only_replica:
        return partition  # The log was out of sync when it was lost.
    return without_leader(partition, (broker_id,))._replace(lost=EMPTY_MAP)
