"""Eligible leader replicas (ELR, KIP-966): replicas outside the ISR that still have all committed records.

A replica that leaves the ISR has all committed records until the leader commits one without it. It stays *eligible* if
the remaining ISR is smaller than `min.insync.replicas` or has only one member, and it can be elected if that ISR fails.

It also stays eligible if another replica is outside the ISR. It may be a former leader, with the only flushed copy of a
committed record, while the other has an obsolete record of a later epoch at that offset. After a power cut, only its place
among the candidates shows which of the two logs is right (log_choice.py).

Invariants:

1. The high watermark waits for the eligible replicas as it does for the ISR (core/replication/in_sync_replicas.py).
2. A leader learns of the eligible replicas in the same message as of the smaller ISR (server/peers/eligible_tag.py).
3. A leader whose `min.insync.replicas` lets it commit without them first *releases* them, with an AlterPartition
   request for its unchanged ISR. By then it has flushed the committed records itself.

So safety does not depend on where `min.insync.replicas` is set, or on when a change of it reaches each broker. The
controller's view of the setting only decides which replicas are worth keeping.

Apache Kafka does not follow invariant 1, so a partition that one of its brokers leads has no eligible replicas. In
the stored state it reads the eligible replicas as ISR members, which is safe (core/cluster/znodes.py).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pykbroker.core.cluster.image import DEFAULT_ENTITY, BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.leader_election import without_eligible
from pykbroker.core.controller.partition_changes import diff_partitions, map_partitions

MIN_ISR = "min.insync.replicas"


def effective_min_isr(image: ClusterImage, topic: TopicImage, leader: BrokerImage) -> int:
    """Return the `min.insync.replicas` that `leader` uses for the topic, or 0 if the image does not show it."""
    for config in (
        topic.config,
        image.config(f"brokers/{leader.id}"),
        image.config(f"brokers/{DEFAULT_ENTITY}"),
    ):
        try:
            return int(config[MIN_ISR])
        except (KeyError, ValueError):  # The broker ignores an invalid stored value too.
            continue
    return leader.static_min_isr


def has_unaware_leader(partition: PartitionImage, brokers: Mapping[int, BrokerImage]) -> bool:
    """Return whether the partition has eligible replicas that its leader would not wait for, as during a migration."""
    leader = brokers.get(partition.leader)
    return bool(partition.eligible) and leader is not None and not leader.waits_for_eligible


def trim_eligible(image: ClusterImage, topic: TopicImage, partition: PartitionImage) -> PartitionImage:
    """Remove the eligible replicas from a new state if its ISR is large enough, or its leader would not wait for them."""
    leader = image.brokers.get(partition.leader)
    if not partition.eligible or leader is None:
        return partition

    is_isr_small = len(partition.isr) < max(2, effective_min_isr(image, topic, leader))
    are_several_out_of_sync = len(partition.replicas) - len(partition.isr) > 1
    if leader.waits_for_eligible and (is_isr_small or are_several_out_of_sync):
        return partition
    return without_eligible(partition, partition.eligible)


def with_trimmed_eligible(before: ClusterImage, after: ClusterImage) -> ClusterImage:
    """Apply `trim_eligible` to the partitions that have changed since `before`."""

    def change(topic: TopicImage, partition: PartitionImage) -> PartitionImage:
        is_new = partition is not before.topics[topic.name].partitions[partition.index]
        return trim_eligible(after, topic, partition) if is_new else partition

    return map_partitions(after, change, diff_partitions(before, after))


def may_release(partition: PartitionImage, active: Collection[int], voters: Collection[int | None]) -> bool:
    """Return False if the leader or a majority of the voters is stopping, as during a shutdown of the whole cluster.

    The few records that the leader could still commit would leave it as the only replica that can lead after the restart.

    Args:
        active: The registered brokers that are not in controlled shutdown.
        voters: The node IDs of the metadata quorum's voters, as far as they are known.
    """
    stopping = sum(each in voters and each not in active for each in partition.replicas)
    return partition.leader in active and (not voters or 2 * stopping < len(voters))
