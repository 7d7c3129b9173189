"""Validation of the ISR changes that leaders request (AlterPartition, KIP-497).

Kafka counterpart: KafkaController.processAlterPartition.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from pykbroker.core.cluster.image import BrokerImage, PartitionImage, TopicImage
from pykbroker.core.controller.eligible_leaders import may_release
from pykbroker.core.controller.leader_election import incarnations_of, with_isr, without_eligible
from wire.errors import ErrorCode

UNKNOWN = -1  # An unknown broker epoch.


class IsrChange(NamedTuple):
    """A leader's requested ISR, based on the given partition epoch.

    Attributes:
        broker_epochs: The broker epochs in which the followers caught up, as far as the leader knows them.
    """

    leader_epoch: int
    partition_epoch: int
    isr: tuple[int, ...]
    broker_epochs: Mapping[int, int]
    leader_recovery_state: int = 0


def apply_isr_change(
    active: Mapping[int, BrokerImage],
    topic: TopicImage | None,
    index: int,
    broker_id: int,
    change: IsrChange,
    voters: Collection[int | None] = (),
) -> PartitionImage | ErrorCode:
    """Return the partition with the requested ISR, or the error code that rejects it.

    Only `active` brokers may join the ISR. A follower that has restarted since it caught up may not, because it may
    have lost its last records (KIP-903). A request for the unchanged ISR releases the eligible replicas, if
    `may_release` allows that.
    """
    if topic is None:
        return ErrorCode.UNKNOWN_TOPIC_ID
    if not 0 <= index < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    current = topic.partitions[index]
    if change.leader_epoch < current.leader_epoch:
        return ErrorCode.FENCED_LEADER_EPOCH
    if change.leader_epoch > current.leader_epoch or change.partition_epoch > current.partition_epoch:
        # The leader knows a later controller, or has written the state itself (server/controller/direct_isr_updates.py).
        return ErrorCode.NOT_CONTROLLER
    if (
        current.leader != broker_id
        or broker_id not in change.isr
        or not set(change.isr) <= set(current.replicas)
    ):
        return ErrorCode.INVALID_REQUEST
    if change.isr == current.isr and change.partition_epoch == current.partition_epoch - 1:
        return current  # This is a retry after a lost response.
    if change.partition_epoch != current.partition_epoch:
        return ErrorCode.INVALID_UPDATE_VERSION
    joining = [replica for replica in change.isr if replica not in current.isr]
    for replica in joining:
        if replica not in active:
            return ErrorCode.INELIGIBLE_REPLICA
        has_restarted = change.broker_epochs.get(replica, UNKNOWN) not in (UNKNOWN, active[replica].epoch)
        if has_restarted:
            return ErrorCode.INELIGIBLE_REPLICA
    changed = with_isr(current, change.isr, incarnations_of(active))
    if current.eligible and {*change.isr} == {*current.isr}:
        if not may_release(current, active, voters):
            return ErrorCode.OPERATION_NOT_ATTEMPTED
        changed = without_eligible(changed, changed.eligible)
    return changed._replace(leader_recovery_state=change.leader_recovery_state)
