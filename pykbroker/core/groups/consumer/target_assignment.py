"""The target assignment of a consumer group (Kafka: TargetAssignmentBuilder)."""

from __future__ import annotations

from pykbroker.core.groups.consumer.assignors import ASSIGNORS, Reader
from pykbroker.core.groups.consumer.group import Draft
from pykbroker.core.groups.subscribers import TopicIds


def renew_target(draft: Draft) -> None:
    """For the group's epoch, unless that was done for the epoch before only just now. Raises: Later."""
    if not draft.needs_target or draft.has_to_wait:
        return
    group, topics = draft.group, TopicIds(draft)
    members = {
        member_id: Reader(topics.of(member_id), group.target(member_id), member.metadata.instance_id)
        for member_id, member in group.members.items()
    }
    draft.looks_at(topics.readers() + sum(topics.sizes.values()))
    default = draft.rules.assignors[0]
    assignor = group.preferred_assignor(default)
    if assignor not in ASSIGNORS:  # the group was in the care of a Kafka that has one of its own
        assignor = default
    draft.write_targets(ASSIGNORS[assignor](members, topics.sizes), draft.now_ms)
