"""Replica placement for reassignments: balanced over brokers, spread over racks, and with few moves."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Mapping, Sequence
from typing import TypeVar

from pykbroker.client.errors import CommandError

Key = TypeVar("Key", bound=Hashable)
Racks = Mapping[int, str]
"""Maps brokers to racks. If it is empty, all brokers are in one rack."""


def place_topics(
    current: Mapping[tuple[str, int], Sequence[int]],
    brokers: Sequence[int],
    racks: Racks,
    count: int | None = None,
) -> dict[tuple[str, int], list[int]]:
    """Place each topic separately with `place_replicas`. By default, a topic keeps its replication factor."""
    by_topic: dict[str, dict[tuple[str, int], Sequence[int]]] = defaultdict(dict)
    for (topic, number), replicas in current.items():
        by_topic[topic][topic, number] = replicas
    total: Counter[int] = Counter()
    assignment: dict[tuple[str, int], list[int]] = {}
    for partitions in by_topic.values():
        replication_factor = count or max(map(len, partitions.values()))
        if replication_factor > len(brokers):
            raise CommandError(
                f"replication factor {replication_factor} exceeds the number of brokers, {len(brokers)}: {list(brokers)}"
            )
        assignment |= place_replicas(partitions, brokers, replication_factor, racks, total)
    return assignment


def place_replicas(
    current: Mapping[Key, Sequence[int]],
    brokers: Sequence[int],
    count: int,
    racks: Racks | None = None,
    total: Counter[int] | None = None,
) -> dict[Key, list[int]]:
    """Return new replica lists that balance replicas and preferred leaders over the brokers as far as possible.

    Args:
        current: The replicas of each partition, with the preferred leader first.
        count: The replication factor, at most the number of brokers.
        total: The replica counts of other topics, which break ties. This topic's replicas are added to it.
    """
    total = Counter() if total is None else total
    fair_share = -(-len(current) * count // len(brokers))
    load: Counter[int] = Counter()
    rack_of = {each: (racks or {}).get(each) for each in brokers}
    rack_count = len({*rack_of.values()})

    def may_join(broker: int, chosen: Sequence[int]) -> bool:
        """Return whether a broker may hold another replica. Every rack must get one before any rack gets two."""
        slots_left = count - len(chosen) - 1
        covered = {rack_of[each] for each in chosen}
        return slots_left >= 0 and (rack_of[broker] not in covered or rack_count - len(covered) <= slots_left)

    kept: dict[Key, list[int]] = {}
    for tp, replicas in current.items():
        chosen = kept[tp] = []
        for each in replicas:
            if each in brokers and load[each] < fair_share and may_join(each, chosen):
                chosen.append(each)
        load.update(chosen)
    for chosen in kept.values():
        while len(chosen) < count:
            candidates = [each for each in brokers if each not in chosen and may_join(each, chosen)]
            least_loaded = min(candidates, key=lambda each: (load[each], total[each], each))
            chosen.append(least_loaded)
            load[least_loaded] += 1
    total.update(load)
    return balance_leaders(kept, -(-len(current) // len(brokers)))


def balance_leaders(placed: Mapping[Key, Sequence[int]], fair_share: int) -> dict[Key, list[int]]:
    """Put each partition's preferred leader first. It stays the same unless it already leads its fair share."""
    leads: Counter[int] = Counter()
    assignment = {}
    for tp, replicas in placed.items():
        first = (
            replicas[0] if leads[replicas[0]] < fair_share else min(replicas, key=lambda each: leads[each])
        )
        leads[first] += 1
        assignment[tp] = [first, *(each for each in replicas if each != first)]
    return assignment
