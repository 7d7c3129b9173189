"""Computes the target assignment of a consumer group. Kafka counterpart: TargetAssignmentBuilder."""

from __future__ import annotations

from pykbroker.core.groups.consumer.assignors import ASSIGNORS, MemberSpec
from pykbroker.core.groups.consumer.group import Draft
from pykbroker.core.groups.subscribers import SubscriptionResolver


def maybe_update_target(draft: Draft) -> None:
    """Compute the target assignment if it is outdated and the assignment interval has elapsed."""
    if not draft.needs_target or draft.is_in_assignment_interval:
        return
    group = draft.group
    topics = SubscriptionResolver(draft)
    members = {
        member_id: MemberSpec(
            topics.topic_ids_of(member_id), group.target(member_id), member.metadata.instance_id
        )
        for member_id, member in group.members.items()
    }
    draft.offload_if_large(topics.assignor_cost() + sum(topics.sizes.values()))
    default = draft.rules.assignors[0]
    assignor = group.preferred_assignor(default)
    if assignor not in ASSIGNORS:  # A Kafka broker with a custom assignor stored this name.
        assignor = default
    draft.write_targets(ASSIGNORS[assignor](members, topics.sizes), draft.now_ms)
