"""The "simple" assignor of share groups. Kafka counterpart: SimpleAssignor.

Every partition gets a member and every member gets a partition, so members share partitions if they outnumber them.
Partition counts differ by at most one, and members keep their partitions where possible. If subscriptions differ, each
topic is assigned separately.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Sequence

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.groups.part_formats import EMPTY_MAP, Assignment

NAME = "simple"


def assign(
    subscriptions: Mapping[str, frozenset[bytes]],
    assignable: Mapping[bytes, frozenset[int]],
    previous: Mapping[str, Assignment],
) -> dict[str, Assignment]:
    """Return each member's target, given its topic IDs, the assignable partitions of each topic, and the old targets."""
    assignment: dict[str, dict[bytes, set[int]]] = {member_id: {} for member_id in subscriptions}
    for members, topics in assignment_units(subscriptions):
        partitions = [(topic, each) for topic in topics for each in sorted(assignable.get(topic, ()))]
        for member_id, own in distribute(members, partitions, previous).items():
            for topic, partition in own:
                assignment[member_id].setdefault(topic, set()).add(partition)
    return {
        member_id: {topic: frozenset(each) for topic, each in topics.items()}
        for member_id, topics in assignment.items()
    }


def interim_assignment(
    partitions: Sequence[TopicIdPartition], members: int, number: int
) -> dict[bytes, frozenset[int]]:
    """Return a new member's assignment until the next target is computed, with the size that it will have then.

    It takes partitions from the end, because existing members keep their first ones. `members` includes the new member,
    and `number` counts the members that joined before it since the last target.
    """
    quota = -(-members // len(partitions)) * len(partitions) // members if partitions else 0
    assignment: dict[bytes, frozenset[int]] = {}
    for index in range(number * quota, (number + 1) * quota):
        topic, partition = partitions[-1 - index % len(partitions)]
        assignment[topic] = assignment.get(topic, frozenset()) | {partition}
    return assignment


def assignment_units(
    subscriptions: Mapping[str, frozenset[bytes]],
) -> Iterable[tuple[list[str], list[bytes]]]:
    """Yield the members and topics to assign together: all if subscriptions are equal, otherwise one topic at a time."""
    if len(set(subscriptions.values())) <= 1:
        topics = next(iter(subscriptions.values()), frozenset())
        yield list(subscriptions), sorted(topics)
        return
    subscribers: dict[bytes, list[str]] = {}
    for member_id, own in subscriptions.items():
        for topic in own:
            subscribers.setdefault(topic, []).append(member_id)
    for topic in sorted(subscribers):
        yield subscribers[topic], [topic]


def distribute(
    members: Sequence[str], partitions: Sequence[TopicIdPartition], previous: Mapping[str, Assignment]
) -> dict[str, set[TopicIdPartition]]:
    """Assign each partition to enough members that every member gets one."""
    if not partitions:
        return {}
    members_per_partition = -(-len(members) // len(partitions))
    free_slots = dict.fromkeys(partitions, members_per_partition)
    topics = dict.fromkeys(topic for topic, _ in partitions)
    member_quotas = quotas(len(members), members_per_partition * len(partitions))
    assignment: dict[str, set[TopicIdPartition]] = {}
    for member_id, quota in zip(members, member_quotas, strict=True):
        own = assignment[member_id] = set()
        old_target = previous.get(member_id, EMPTY_MAP)
        # Iterate over the shorter collection. Otherwise assigning topic by topic would take quadratic time.
        candidates = old_target if len(old_target) <= len(topics) else topics
        for topic in candidates:
            for partition in sorted(old_target.get(topic, ())):
                if len(own) < quota and free_slots.get((topic, partition)):
                    own.add((topic, partition))
                    free_slots[topic, partition] -= 1
    # Unassigned partitions come first, so that none is left without a member.
    free = deque(sorted((key for key in partitions if free_slots[key]), key=lambda key: -free_slots[key]))
    for member_id, quota in zip(members, member_quotas, strict=True):
        own = assignment[member_id]
        for _ in range(len(free)):
            if len(own) >= quota:
                break
            key = free.popleft()
            if key not in own:
                own.add(key)
                free_slots[key] -= 1
            if free_slots[key]:
                free.append(key)
    return assignment


def quotas(members: int, slots: int) -> list[int]:
    """Divide the slots among the members as evenly as possible."""
    ends = [-(-slots * (index + 1) // members) for index in range(members)]
    return [end - start for start, end in zip([0, *ends], ends, strict=False)]
