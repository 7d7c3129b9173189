"""ShareGroupHeartbeat (KIP-932). Kafka counterparts: GroupMetadataManager.shareGroupHeartbeat and shareGroupLeave.

A partition can be assigned once its state is initialized (states.py). Unlike in Kafka, the response to a joining member
waits for that, because it takes milliseconds and the next heartbeat may be seconds away. A joining member also does not
wait for the assignment interval: it gets an interim assignment that is computed without the other members' targets.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.membership import JOIN_EPOCH, LEAVE_EPOCH
from pykbroker.core.groups.part_formats import CURRENT, MEMBER, TARGET, Subscriber
from pykbroker.core.groups.share.assignor import assign, interim_assignment
from pykbroker.core.groups.share.commands import ShareHeartbeat
from pykbroker.core.groups.share.group import AssignablePartitions, Draft
from pykbroker.core.groups.share.records import ShareAssignment
from pykbroker.core.groups.share.states import is_initializing, maybe_initialize_partitions
from pykbroker.core.groups.subscribers import (
    SubscribedTopicIds,
    SubscriptionResolver,
    heartbeat_result,
    maybe_bump_epoch,
    updated_subscriber,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def check_request(command: ShareHeartbeat) -> None:
    """Raise INVALID_REQUEST if the request is invalid regardless of the group's state."""
    problem = None
    for name, text in (
        ("member ID", command.member_id),
        ("group ID", command.group_id),
        ("rack ID", command.rack_id),
    ):
        if text is not None and not text.strip():
            problem = f"the {name} is empty"
    if problem is None and command.epoch < LEAVE_EPOCH:
        problem = f"invalid member epoch {command.epoch}"
    elif problem is None and command.epoch == JOIN_EPOCH and not command.topics:
        problem = "a joining member must subscribe to at least one topic"
    if problem is not None:
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)


def heartbeat(draft: Draft, command: ShareHeartbeat) -> GroupHeartbeatResult | None:
    """Handle the heartbeat of a joining or existing member.

    Return None if the response must wait for an initialization. The heartbeat is then processed again.
    """
    member_id = command.member_id
    draft.offload_if_large(len(command.topics or ()))
    member = draft.admit(member_id, command.epoch)
    old, before = member or (Subscriber(), ShareAssignment())
    new = updated_subscriber(old, command)
    if member is None or new != old:
        draft.offload_if_large(len(new.topics))
        draft.write(MEMBER, new, member_id)
    has_new_subscription = new.topics != old.topics
    maybe_bump_epoch(draft, has_new_subscription or has_unassigned_partitions(draft))
    draft.schedule_session_timeout(member_id)
    maybe_initialize_partitions(draft)
    is_new = not before.epoch
    if is_new and command.may_wait and is_initializing(draft):
        return None
    if draft.needs_target and not draft.is_in_assignment_interval:
        update_target(draft)
    elif draft.needs_target and is_new:
        group = draft.group
        number = group.epoch.epoch - group.target_epoch.epoch - 1
        target = interim_assignment(assignable_partitions(draft, member_id), len(group.members), number)
        draft.write(TARGET, target, member_id)
    # While the next target is pending, the member must still lose deleted topics.
    current = reconcile(draft, member_id, has_new_subscription or draft.needs_target)
    return heartbeat_result(
        draft, member_id, current, before, command.epoch == JOIN_EPOCH or command.topics is not None
    )


def assignable_partitions(draft: Draft, member_id: str) -> Sequence[TopicIdPartition]:
    """Return the member's initialized partitions in order. The list is cached, because most members subscribe alike."""
    states = draft.group.states
    metadata = draft.group.members[member_id].metadata
    cached: AssignablePartitions = draft.volatile.assignable
    if cached.states is not states or cached.topics != metadata.topics:
        subscribed_ids = SubscribedTopicIds(draft, metadata)
        assignable = [
            (topic_id, each)
            for topic_id in sorted(states.initialized)
            if topic_id in subscribed_ids
            for each in sorted(states.initialized[topic_id].partitions)
        ]
        draft.offload_if_large(len(assignable))
        cached = AssignablePartitions(states, metadata.topics, assignable)
        draft.update_volatile(assignable=cached)
    return cached.partitions


def has_unassigned_partitions(draft: Draft) -> bool:
    """Return whether a current target assignment lacks initialized partitions.

    Unknown topic IDs are ignored, because a topic may have been deleted while the group had no coordinator.
    """
    group = draft.group
    if draft.volatile.checked_states is group.states or draft.needs_target:
        return False
    subscribed = group.subscribed_topics()
    for topic_id, (topic, partitions) in group.states.initialized.items():
        if topic in subscribed and topic_id in draft.image.topic_names:
            assigned_ids = frozenset().union(*(target.get(topic_id, ()) for target in group.targets.values()))
            if assigned_ids != partitions:
                return True
    draft.update_volatile(checked_states=group.states)
    return False


def update_target(draft: Draft) -> None:
    group = draft.group
    topics = SubscriptionResolver(draft)
    initialized = group.states.initialized
    draft.offload_if_large(
        topics.assignor_cost() + sum(len(each.partitions) for each in initialized.values())
    )
    subscriptions = {
        member_id: topics.topic_ids_of(member_id).intersection(initialized) for member_id in group.members
    }
    partitions_by_topic = {topic_id: each.partitions for topic_id, each in initialized.items()}
    draft.write_targets(assign(subscriptions, partitions_by_topic, group.targets), draft.now_ms)


def reconcile(draft: Draft, member_id: str, topics_may_differ: bool) -> ShareAssignment:
    """Move the member straight to its target. Partitions are shared, so nothing has to be revoked first."""
    group = draft.group
    current = group.members[member_id].current
    target_epoch = group.target_epoch.epoch
    if current.epoch == target_epoch and not topics_may_differ:
        return current
    target = group.target(member_id)
    draft.offload_if_large(sum(map(len, target.values())))
    subscribed_ids = SubscribedTopicIds(draft, group.members[member_id].metadata)
    assigned = {topic_id: each for topic_id, each in target.items() if topic_id in subscribed_ids}
    previous = current.previous_epoch if current.epoch == target_epoch else current.epoch
    new = ShareAssignment(target_epoch, previous, assigned)
    if new == current:
        return current
    draft.write(CURRENT, new, member_id)
    return new
