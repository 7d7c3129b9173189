"""Plans where the replicas and the preferred leaders of a whole cluster go, as a pure function.

As far as racks allow, the brokers' numbers of replicas differ by at most one, both within each topic and in total, and
so do their numbers of preferred leaders. The plan has the fewest copies that achieve this for the replicas
(balancer.py). It then chooses each leader among the partition's replicas, which copies nothing.

With one replication factor, even replicas always permit even leaders. With several they may not: a broker whose
partitions all have a single replica must lead them all. The plan then chooses the leaders first, among all brokers, and
places the other replicas around them. That can take a few more copies. If racks permit only either even replicas or even
leaders, the replicas win.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.reassignment.balancer import Balancer, Demand

Assignment = Mapping[TopicPartition, Sequence[int]]
"""The replicas of each partition, with the preferred leader first."""
Racks = Mapping[int, str]
"""Maps brokers to racks. If it is empty, all brokers are in one rack."""


def place_replicas(
    current: Assignment,
    selected: Collection[TopicPartition],
    brokers: Sequence[int],
    racks: Racks,
    replication_factor: int | None = None,
) -> Assignment:
    """Spread the selected partitions evenly over the brokers, and return their new replicas.

    Args:
        current: All partitions of the cluster. Those that are not selected stay, and count as load.
        replication_factor: By default, each partition keeps its own.
    """
    candidates = dict.fromkeys(brokers)
    demands = {
        partition: Demand(
            size=replication_factor or len(current[partition]),
            start=current[partition],
            holders=current[partition],
            candidates=candidates,
        )
        for partition in selected
    }
    planner = Planner(current, brokers, racks)
    plan = planner.place(demands)
    if len({demand.size for demand in demands.values()}) == 1 or planner.has_even_leaders(plan):
        return plan

    # The second attempt depends only on `plan`. If it fails, it fails again in a second run, which then moves nothing.
    for origin in current, plan:
        alternative = planner.place_leaders_first(demands, origin)
        if planner.has_even_leaders(alternative) and planner.loads(alternative) == planner.loads(plan):
            return alternative
    return plan


def replace_brokers(
    current: Assignment,
    selected: Collection[TopicPartition],
    leaving: Collection[int],
    brokers: Sequence[int],
    racks: Racks,
) -> Assignment:
    """Like `place_replicas`, but move only the replicas of the leaving brokers, to where they even out the most."""
    candidates = dict.fromkeys(brokers)
    demands = {
        partition: Demand(
            size=len(current[partition]),
            start=(),
            holders=current[partition],
            candidates=candidates,
            pinned=[broker for broker in current[partition] if broker not in leaving],
        )
        for partition in selected
    }
    return Planner(current, brokers, racks).place(demands)


class Planner:
    """Places some partitions of a cluster, and counts the others as load."""

    def __init__(self, current: Assignment, brokers: Sequence[int], racks: Racks) -> None:
        self._current = current
        self._brokers = sorted(brokers)
        self._racks = racks

    def place(self, demands: Mapping[TopicPartition, Demand]) -> Assignment:
        """Place the replicas, and then choose the leaders among them."""
        for partition, demand in sorted(demands.items()):
            require_enough_brokers(partition, demand)
        staying = {partition: unmovable(replicas) for partition, replicas in self._current.items()}
        balancer = Balancer({**staying, **demands}, self._brokers, self._racks)
        balancer.even_out()
        balancer.save_copies()

        placed = {
            partition: in_former_order(balancer.placed[partition], self._current[partition])
            for partition in sorted(demands)
        }
        leader_demands = {}
        for partition, replicas in placed.items():
            eligible = [broker for broker in replicas if broker in demands[partition].candidates]
            leader_demands[partition] = Demand(size=1, start=eligible, holders=eligible, candidates=eligible)
        leaders = self._balance_leaders(leader_demands).placed
        return {
            partition: list(dict.fromkeys([*leaders[partition], *replicas]))
            for partition, replicas in placed.items()
        }

    def place_leaders_first(self, demands: Mapping[TopicPartition, Demand], origin: Assignment) -> Assignment:
        """Choose even leaders among all brokers, and place the other replicas, with few copies relative to `origin`."""
        demands = {
            partition: demand._replace(start=origin[partition], holders=origin[partition])
            for partition, demand in demands.items()
        }
        balancer = self._balance_leaders(
            {partition: demand._replace(size=1) for partition, demand in demands.items()}
        )
        balancer.save_copies()
        return self.place(
            {
                partition: demand._replace(pinned=balancer.placed[partition])
                for partition, demand in demands.items()
            }
        )

    def has_even_leaders(self, plan: Assignment) -> bool:
        leaders = Counter(replicas[0] for replicas in {**self._current, **plan}.values())
        counts = [leaders[broker] for broker in self._brokers]
        return max(counts, default=0) - min(counts, default=0) <= 1

    def loads(self, plan: Assignment) -> dict[str | None, list[int]]:
        """Return the sorted replica counts of each topic, and the totals as None. They are equal for equally even plans."""
        counts: dict[str | None, Counter[int]] = defaultdict(Counter)
        for (topic, _), replicas in {**self._current, **plan}.items():
            counts[topic].update(replicas)
            counts[None].update(replicas)
        return {topic: sorted(each[broker] for broker in self._brokers) for topic, each in counts.items()}

    def _balance_leaders(self, demands: Mapping[TopicPartition, Demand]) -> Balancer:
        staying = {partition: unmovable(replicas[:1]) for partition, replicas in self._current.items()}
        balancer = Balancer({**staying, **demands}, self._brokers, racks={})
        balancer.even_out()
        return balancer


def unmovable(replicas: Sequence[int]) -> Demand:
    return Demand(size=len(replicas), start=(), holders=replicas, candidates=(), pinned=replicas)


def require_enough_brokers(partition: TopicPartition, demand: Demand) -> None:
    available = {*demand.candidates, *demand.pinned}
    if demand.size > len(available):
        raise CommandError(
            f"{partition[0]}: replication factor {demand.size} exceeds the number of brokers, {len(available)}:"
            f" {sorted(available)}; add a broker, or lower it with `pykbroker reassign move --replicas`"
        )


def in_former_order(replicas: Collection[int], former: Sequence[int]) -> list[int]:
    """Order the replicas so that each new one has the position of a former one that has left."""
    added = iter(sorted(broker for broker in replicas if broker not in former))
    ordered = [broker if broker in replicas else next(added, None) for broker in former]
    return [broker for broker in [*ordered, *added] if broker is not None]
