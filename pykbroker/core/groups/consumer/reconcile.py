"""Reconciles a member's current assignment with its target (KIP-848). Kafka counterpart: CurrentAssignmentBuilder.

    STABLE       When the target changes, the member must revoke the partitions that are no longer in it.
    UNREVOKED    The member stays in its epoch until it reports that it no longer owns them.
    UNRELEASED   The member is in the new epoch, and receives the rest once the other members have revoked it.

So a partition never has two owners, however late a member learns of a new epoch.
"""

from __future__ import annotations

from collections.abc import Container, Mapping

from pykbroker.core.groups.consumer.group import ConsumerGroup
from pykbroker.core.groups.consumer.records import CurrentAssignment, PartitionEpochs
from pykbroker.core.groups.part_formats import EMPTY_MAP, Assignment, MemberState

Owned = Assignment | None
"""The partitions that a member reports as owned, or None if the heartbeat omits them."""


def next_assignment(
    group: ConsumerGroup, member_id: str, topics: Container[bytes], owned: Owned, has_new_subscription: bool
) -> CurrentAssignment:
    """Return the member's assignment after this heartbeat.

    `topics` has the IDs of the currently subscribed topics, because the target may predate a subscription change.
    """
    current = group.members[member_id].current
    target_epoch = group.target_epoch.epoch
    if (
        current.state is MemberState.UNREVOKED
        and may_own_any(owned, current.revoking)
        and not has_new_subscription
    ):
        return current
    if current.state is MemberState.STABLE and current.epoch == target_epoch and not has_new_subscription:
        return current
    target = group.target(member_id)
    kept: dict[bytes, Mapping[int, int]] = {}
    revoking: dict[bytes, Mapping[int, int]] = {}
    for topic_id, held in owned_partitions(current, owned).items():
        desired = target.get(topic_id, frozenset()) if topic_id in topics else frozenset()
        if desired.issuperset(held):
            kept[topic_id] = held
            continue
        if retained := {partition: since for partition, since in held.items() if partition in desired}:
            kept[topic_id] = retained
        revoking[topic_id] = {
            partition: since for partition, since in held.items() if partition not in desired
        }
    if revoking and may_own_any(owned, revoking):
        return updated_assignment(current, current.epoch, MemberState.UNREVOKED, kept, revoking)
    state = MemberState.STABLE
    for topic_id, desired in target.items():
        assigned = kept.get(topic_id, EMPTY_MAP)
        if topic_id not in topics or len(desired) == len(assigned):
            continue
        free = {
            partition: target_epoch
            for partition in sorted(desired)
            if partition not in assigned and group.owner(topic_id, partition) in (None, member_id)
        }
        if len(assigned) + len(free) < len(desired):
            state = MemberState.UNRELEASED
        if free:
            kept[topic_id] = {**assigned, **free}
    return updated_assignment(current, target_epoch, state, kept, EMPTY_MAP)


def revocation_of_all(current: CurrentAssignment, owned: Owned) -> CurrentAssignment | None:
    """Return the assignment in which a member must revoke all of its partitions, or None if it owns none."""
    held = owned_partitions(current, owned)
    if not (held and may_own_any(owned, held)):
        return None
    return updated_assignment(current, current.epoch, MemberState.UNREVOKED, EMPTY_MAP, held)


def owned_partitions(current: CurrentAssignment, owned: Owned = None) -> PartitionEpochs:
    """Return the assigned partitions and those that are still pending revocation, which a new target may restore."""
    if not current.revoking:
        return current.assigned
    held = dict(current.assigned)
    for topic_id, partitions in current.revoking.items():
        unrevoked = (
            partitions.keys() if owned is None else partitions.keys() & owned.get(topic_id, frozenset())
        )
        if unrevoked:
            held[topic_id] = {
                **held.get(topic_id, EMPTY_MAP),
                **{each: partitions[each] for each in unrevoked},
            }
    return held


def may_own_any(owned: Owned, held: PartitionEpochs) -> bool:
    """Return whether the member may still own any of the partitions."""
    if owned is None:
        return True
    return any(
        partition in partitions
        for topic_id, partitions in owned.items()
        for partition in held.get(topic_id, ())
    )


def updated_assignment(
    current: CurrentAssignment,
    epoch: int,
    state: MemberState,
    assigned: PartitionEpochs,
    revoking: PartitionEpochs,
) -> CurrentAssignment:
    """Return the new assignment, or `current` itself if they are equal."""
    previous = current.previous_epoch if epoch == current.epoch else current.epoch
    new = CurrentAssignment(epoch, previous, state, assigned, revoking)
    return current if new == current else new
