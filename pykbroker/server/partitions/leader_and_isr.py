"""Applying a new leader, leader epoch and ISR to a replica. roles.py defines the roles and the term "in doubt".

Kafka counterparts: Partition.makeLeader, Partition.makeFollower.
"""

from __future__ import annotations

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.replication.in_sync_replicas import LeaderState
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.roles import Role


def apply_leader_and_isr(partition: Partition, image: PartitionImage) -> None:
    """Apply the leader, epoch and ISR that the controller has sent, unless they are stale. This ends any doubt."""
    is_new_epoch = image.leader_epoch > partition.leader_epoch
    if not is_new_epoch:
        if image.leader_epoch < partition.leader_epoch or partition.role is Role.DEPOSED:
            return
        if partition.followers is not None and image.partition_epoch < partition.followers.partition_epoch:
            return
    if image.leader != partition.broker_id:
        partition.epoch_start_offset = 0
    elif not _keeps_leading(partition, image.leader_epoch):
        partition.epoch_start_offset = partition.log_end_offset
    partition.set_role(Role.LEADER if image.leader == partition.broker_id else Role.FOLLOWER)
    partition.leader = image.leader
    partition.leader_epoch = image.leader_epoch
    partition.isr = image.isr
    partition.replicas = image.replicas
    partition.update_min_isr()
    if partition.is_leader and is_new_epoch:
        partition.assign_epoch()
    _update_followers(partition, image, is_new_epoch)
    has_advanced = partition.advance_high_watermark()
    was_in_doubt = partition.in_doubt
    partition.in_doubt = False
    if is_new_epoch or has_advanced or was_in_doubt:
        partition.waiters.wake_all()
    else:
        partition.waiters.unpark()  # DeleteRecords may have waited for a replica that is no candidate any more.


def apply_metadata(partition: Partition, image: PartitionImage) -> None:
    """Apply a state from the cluster metadata.

    This ends no doubt, because the state does not come from a controller that knows this broker to be alive.
    """
    if image.leader_epoch == partition.leader_epoch and partition.is_leader:
        in_doubt = partition.in_doubt
        apply_leader_and_isr(partition, image)
        partition.in_doubt = in_doubt
    elif image.leader_epoch > partition.leader_epoch and partition.in_doubt:
        partition.resign(Role.DEPOSED)


def _keeps_leading(partition: Partition, leader_epoch: int) -> bool:
    """Return whether no other replica can have led before this epoch, so that the high watermark is still the latest."""
    if leader_epoch == partition.leader_epoch:
        return partition.role in (Role.LEADER, Role.SUSPENDED)
    return leader_epoch == partition.leader_epoch + 1 and partition.is_leader and not partition.in_doubt


def _update_followers(partition: Partition, image: PartitionImage, is_new_epoch: bool) -> None:
    if not partition.is_leader or image.replicas == (partition.broker_id,):
        partition.followers = None
    elif partition.followers is None or is_new_epoch:
        partition.followers = LeaderState(
            broker_id=partition.broker_id,
            replicas=image.replicas,
            isr=image.isr,
            partition_epoch=image.partition_epoch,
            epoch_start=partition.log.log_end_offset,
            now_ms=partition.clock.monotonic_ms(),
            min_isr=partition.min_isr,
            lag_ms=partition.options.lag_ms,
            eligible=image.eligible,
            first_log_start=partition.log.replicated_start_offset,
        )
    else:
        partition.followers.update(image.replicas, image.isr, image.partition_epoch, image.eligible)
