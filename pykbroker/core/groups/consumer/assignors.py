"""The server-side assignors of consumer groups (KIP-848). Kafka counterparts: UniformAssignor, RangeAssignor.

- `uniform` balances the partition counts as far as the subscriptions allow, and moves as few partitions as possible.
- `range` gives each member a contiguous range of each topic. Topics of equal size are split alike, which joins require.

Like Kafka's, neither is rack-aware.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from heapq import heapify, heappop, heappush, heapreplace
from typing import NamedTuple

from pykbroker.core.groups.part_formats import Assignment


class MemberSpec(NamedTuple):
    """A member's input to an assignor: the IDs of its existing subscribed topics, and its previous target."""

    topics: frozenset[bytes]
    target: Assignment
    instance_id: str | None = None


Members = Mapping[str, MemberSpec]
"""Keyed by member ID."""
PartitionCounts = Mapping[bytes, int]
"""The partition count of each topic."""
SubscribersByTopic = Mapping[bytes, Sequence[str]]
"""The members that subscribe to each topic."""


def assign_range(members: Members, sizes: PartitionCounts) -> dict[str, Assignment]:
    """Assign ranges. Static members are ordered by instance ID, so they keep their range when their member ID changes."""
    order = sorted(
        members, key=lambda each: (members[each].instance_id is None, members[each].instance_id or each)
    )
    readers: dict[bytes, list[str]] = {}
    for member_id in order:
        for topic_id in members[member_id].topics:
            readers.setdefault(topic_id, []).append(member_id)
    assigned: dict[str, dict[bytes, frozenset[int]]] = {member_id: {} for member_id in members}
    for topic_id, member_ids in readers.items():
        base, extra = divmod(sizes[topic_id], len(member_ids))
        start = 0
        for position, member_id in enumerate(member_ids):
            end = start + base + (position < extra)
            if end > start:
                assigned[member_id][topic_id] = frozenset(range(start, end))
            start = end
    return dict(assigned)


def assign_uniform(members: Members, sizes: PartitionCounts) -> dict[str, Assignment]:
    subscriptions = {member.topics for member in members.values()}
    builder = UniformAssignmentBuilder(members, sizes)
    if len(subscriptions) == 1:
        builder.assign_homogeneous()
    else:
        readers = builder.subscribers_by_topic()
        builder.keep_all()
        builder.assign_free(readers)
        builder.balance(readers)
    return builder.assignment()


class UniformAssignmentBuilder:
    """A uniform assignment in progress. `loads` counts each member's partitions, and `free` lists the unassigned ones."""

    def __init__(self, members: Members, sizes: PartitionCounts) -> None:
        self.members = members
        self.sizes = sizes
        self.owned: dict[str, dict[bytes, set[int]]] = {member_id: {} for member_id in members}
        self.loads = dict.fromkeys(members, 0)
        self.free: list[tuple[bytes, int]] = []

    def keep(self, quotas: Mapping[str, int]) -> None:
        """Let each member keep, up to its quota, the partitions of its previous target that are still valid."""
        taken: dict[bytes, set[int]] = {topic_id: set() for topic_id in self.topics()}
        for member_id, member in self.members.items():
            remaining = quotas[member_id]
            for topic_id, partitions in member.target.items():
                if topic_id not in member.topics or not remaining:
                    continue
                others = taken[topic_id]
                size = self.sizes[topic_id]
                kept = [each for each in partitions if each < size and each not in others]
                if len(kept) > remaining:
                    kept = sorted(kept)[:remaining]
                if kept:
                    remaining -= len(kept)
                    others.update(kept)
                    self.owned[member_id][topic_id] = set(kept)
            self.loads[member_id] = quotas[member_id] - remaining
        for topic_id, others in taken.items():
            if len(others) < self.sizes[topic_id]:
                self.free += [(topic_id, each) for each in range(self.sizes[topic_id]) if each not in others]

    def topics(self) -> list[bytes]:
        """Return all subscribed topics in a deterministic order."""
        return sorted(frozenset().union(*(member.topics for member in self.members.values())))

    # --- homogeneous subscriptions

    def assign_homogeneous(self) -> None:
        """Give every member the same number of partitions. The remainder goes to the members that had the most."""
        topics = self.topics()
        base, extra = divmod(sum(self.sizes[topic_id] for topic_id in topics), len(self.members))
        previous_counts = {
            member_id: sum(len(member.target.get(topic_id, ())) for topic_id in topics)
            for member_id, member in self.members.items()
        }
        quotas = dict.fromkeys(self.members, base)
        for member_id in sorted(previous_counts, key=lambda each: -previous_counts[each])[:extra]:
            quotas[member_id] += 1
        self.keep(quotas)
        free = iter(self.free)
        for member_id, quota in quotas.items():
            for _ in range(quota - self.loads[member_id]):
                self.assign(member_id, *next(free))

    # --- heterogeneous subscriptions

    def keep_all(self) -> None:
        self.keep(dict.fromkeys(self.members, sum(self.sizes.values())))

    def subscribers_by_topic(self) -> SubscribersByTopic:
        by_topic: dict[bytes, list[str]] = {topic_id: [] for topic_id in self.topics()}
        for member_id, member in self.members.items():
            for topic_id in member.topics:
                by_topic[topic_id].append(member_id)
        return by_topic

    def assign_free(self, readers: SubscribersByTopic) -> None:
        """Give each free partition to its least loaded subscriber, starting with the topics that have the fewest."""
        free: dict[bytes, list[int]] = {}
        for topic_id, partition in self.free:
            free.setdefault(topic_id, []).append(partition)
        for topic_id in sorted(free, key=lambda each: (len(readers[each]), each)):
            min_heap = [
                (self.loads[member_id], position, member_id)
                for position, member_id in enumerate(readers[topic_id])
            ]
            heapify(min_heap)
            for partition in free[topic_id]:
                load, position, member_id = min_heap[0]
                self.assign(member_id, topic_id, partition)
                heapreplace(min_heap, (load + 1, position, member_id))

    def balance(self, readers: SubscribersByTopic) -> None:
        """Balance each topic in turn, and repeat while partitions move, because one move may enable others.

        Every move brings two loads closer together, so the loop terminates. The limit on rounds only bounds its time.
        """
        moved = True
        rounds = 0
        while moved and rounds < len(self.members) + len(readers):
            moved = False
            rounds += 1
            for topic_id, member_ids in readers.items():
                if max(self.loads.values()) - min(self.loads.values()) <= 1:
                    return
                if len(member_ids) > 1 and self.balance_topic(topic_id, member_ids):
                    moved = True

    def balance_topic(self, topic_id: bytes, member_ids: Iterable[str]) -> bool:
        """Move partitions from the most to the least loaded subscriber until their loads differ by at most one.

        Return whether any moved. A changed load is pushed onto both heaps again, and stale entries are skipped.
        """
        loads = self.loads
        owned = self.owned
        positions = {member_id: position for position, member_id in enumerate(member_ids)}
        min_heap = [(loads[member_id], position, member_id) for member_id, position in positions.items()]
        max_heap = [
            (-load, position, member_id)
            for load, position, member_id in min_heap
            if topic_id in owned[member_id]
        ]
        heapify(min_heap)
        heapify(max_heap)
        moved = False
        while max_heap:
            negated_load, _, donor = max_heap[0]
            donor_partitions = owned[donor].get(topic_id)
            if -negated_load != loads[donor] or not donor_partitions:
                heappop(max_heap)
                continue
            load, _, receiver = min_heap[0]
            if load != loads[receiver]:
                heappop(min_heap)
                continue
            gap = loads[donor] - load
            if gap <= 1:
                break
            for partition in sorted(donor_partitions)[-(gap // 2) :]:
                donor_partitions.remove(partition)
                loads[donor] -= 1
                self.assign(receiver, topic_id, partition)
            if not donor_partitions:
                del owned[donor][topic_id]
            moved = True
            for member_id in (donor, receiver):
                heappush(min_heap, (loads[member_id], positions[member_id], member_id))
                heappush(max_heap, (-loads[member_id], positions[member_id], member_id))
        return moved

    # --- helpers

    def assign(self, member_id: str, topic_id: bytes, partition: int) -> None:
        self.owned[member_id].setdefault(topic_id, set()).add(partition)
        self.loads[member_id] += 1

    def assignment(self) -> dict[str, Assignment]:
        return {
            member_id: {topic_id: frozenset(partitions) for topic_id, partitions in owned.items()}
            for member_id, owned in self.owned.items()
        }


ASSIGNORS: Mapping[str, Callable[[Members, PartitionCounts], dict[str, Assignment]]] = {
    "uniform": assign_uniform,
    "range": assign_range,
}
