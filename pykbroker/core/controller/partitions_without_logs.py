"""What becomes of a partition when a replica's log is gone, or is an older one.

Theory of operation. An ISR says who has all that is committed. A broker that comes back without a log, because its disk was
replaced or is a copy, is in the ISR all the same if everybody was away: elected, it would have the others cut their logs to
its own. So it takes itself out before it registers (server/znode_recovery/lost_logs.py), in the partition's state, which
every controller reads before it elects, Apache Kafka's too. It comes in again as every follower does. It also strikes itself
from the note of those that may lead besides the ISR (eligible_leaders.py): the life of its other logs may go on.

If it was the last one in sync, the ISR is empty then: nobody is known to have everything, and the partition waits. The state
notes whose logs are lost, in a field of ours, until somebody leads. There are three ways on:

    the disk comes back        its run was the last before the loss, and nobody has led since: its log is the one in sync
    an unclean election        takes a replica whose log is not lost, if there is one
    all replicas have lost it  then there is nothing to wait for: the one that has most leads (log_comparison.py)

A log that is missing may also never have been made: its broker was killed just then, and perhaps all of them were. Such a
broker stays in the ISR, and strikes only the life of that one log. So others lead if they can, or logs are compared.
"""

from __future__ import annotations

from pykbroker.core.cluster.image import NO_LEADER, NOTHING, Eligible, PartitionImage
from pykbroker.core.controller.leader_election import LOST_LIFE, Lives, whole_replicas, without_leader


def was_led(partition: PartitionImage) -> bool:
    """Whether anything can have been written to it."""
    return partition.leader != NO_LEADER or partition.leader_epoch > 0


def without_log(partition: PartitionImage, broker_id: int, run: int, lives: Lives) -> PartitionImage:
    """The partition when the broker, which is about to register, has not the log that it had; the same object if nothing
    changes. run: the number of its last run.
    """
    if partition.replicas == (broker_id,) or not was_led(partition):
        return partition  # nobody else could lead; or there was nothing to lose
    isr = tuple(each for each in partition.isr if each != broker_id)
    eligible = _not_eligible(partition.eligible, broker_id)
    if partition.leader in whole_replicas(partition, lives):  # it knows who keeps up
        if (isr, eligible) == (partition.isr, partition.eligible):
            return partition
        return partition._replace(isr=isr, eligible=eligible, partition_epoch=partition.partition_epoch + 1)
    lost = {broker_id: run, **partition.lost}
    if not isr and lost.keys() >= set(partition.replicas):
        isr = partition.replicas
    if (isr, lost, eligible) == (partition.isr, partition.lost, partition.eligible):
        return partition
    return without_leader(partition, isr)._replace(lost=lost, eligible=eligible)


def without_life(partition: PartitionImage, broker_id: int) -> PartitionImage:
    """The partition when the broker has no log of it, and may never have had one; the same object if nothing changes."""
    eligible = _not_eligible(partition.eligible, broker_id)
    whole = {each: LOST_LIFE if each == broker_id else life for each, life in partition.whole.items()}
    if partition.replicas == (broker_id,) or (whole, eligible) == (partition.whole, partition.eligible):
        return partition
    return partition._replace(whole=whole, eligible=eligible, partition_epoch=partition.partition_epoch + 1)


def _not_eligible(eligible: Eligible | None, broker_id: int) -> Eligible | None:
    """Without that broker, whose other logs may live on."""
    if eligible is None or broker_id not in eligible.lives:
        return eligible
    left = {each: life for each, life in eligible.lives.items() if each != broker_id}
    return eligible._replace(lives=left) if left else None


def with_former_log(partition: PartitionImage, broker_id: int, run: int) -> PartitionImage:
    """The partition when the broker comes back with a log of an earlier run; the same object if that is not the one that was
    in sync last.
    """
    if partition.isr or partition.leader != NO_LEADER or partition.lost.get(broker_id) != run:
        return partition
    return without_leader(partition, (broker_id,))._replace(lost=NOTHING)
