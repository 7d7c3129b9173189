"""Spreads replicas evenly over brokers, with the fewest copies. It has no I/O, and its result is deterministic.

A placement must obey the rack rule: a partition's racks differ by at most one replica, as far as they have brokers for it.
Four replicas in two racks are therefore two and two, and the loss of either rack leaves two. Among such placements, the
balancer finds the best one by these goals, of which an earlier one always wins:

1. Each topic is as even as possible: the brokers' counts differ by at most one, unless racks or pinned replicas prevent it.
2. The brokers' totals are as even as possible.
3. As few replicas as possible are copies, which are replicas on a broker that does not have the data yet.

This is a minimum-cost flow. Simple moves from the fullest broker to the emptiest do nearly all the work. They can get
stuck, or spend a copy too many, so two searches finish it. Both walk the residual graph, in which a path is a *chain*:
a sequence of moves in which each broker but the first and the last gains one replica and loses another.

- `_pass_along_chains` looks for a chain from a broker to one that has at least two replicas less. If there is none,
  the counts are as even as they can be, so a second run moves nothing.
- `save_copies` looks for a closed chain that leaves the counts as even as they are, and undoes more copies than it
  adds. If there is none, the number of copies is the minimum. With thousands of partitions, it may give up before its
  last few savings (`MAX_SAVING_STEPS`).

The graph has three kinds of nodes. A replica leaves its `Share` through its `Seat`, and arrives in another share:

    broker -> Share -> Seat in its rack [-> Seat in a rack with fewer replicas] -> Share -> broker

A chain keeps a topic even if it enters the topic at a share of n replicas, and leaves it at a share of n - 1, because
the two only exchange their counts. The nodes inside a topic therefore carry that n, as their `level`.

Example: brokers 1, 2 and 3 lead three, two and one partitions. Broker 3 has no replica of the partitions that broker 1
leads, so no simple move helps. A chain does: broker 1 passes one leadership to broker 2, which passes another to broker 3.
Leaders are placed like partitions with one replica, whose `candidates` are the real replicas.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from itertools import pairwise
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition

MAX_SAVING_STEPS = 1_000_000
"""How many nodes the searches for needless copies visit in all. This takes a few seconds."""


class Demand(NamedTuple):
    """What the balancer must place for one partition.

    Attributes:
        size: The number of replicas.
        start: The brokers that it tries first, in this order.
        holders: The brokers that have the data. A replica anywhere else is a copy.
        candidates: The brokers that may get a replica.
        pinned: The replicas that must stay. They need not be candidates.
    """

    size: int
    start: Sequence[int]
    holders: Sequence[int]
    candidates: Collection[int]
    pinned: Sequence[int] = ()


class Share(NamedTuple):
    """A node of the graph: the replicas of one topic on one broker."""

    topic: str
    broker: int
    level: int


class Seat(NamedTuple):
    """A node of the graph: a replica that has left its broker, and needs another one in this rack."""

    partition: TopicPartition
    rack: str | None
    level: int


Node = int | Share | Seat


class Balancer:
    """A placement that is being improved. It is valid from the start, and after each method.

    Args:
        brokers: The brokers whose counts should be even.
        racks: The rack of each broker. Those that are missing count as one rack.

    Attributes:
        placed: The brokers of each partition, in no particular order.
    """

    def __init__(
        self, demands: Mapping[TopicPartition, Demand], brokers: Sequence[int], racks: Mapping[int, str]
    ) -> None:
        self._demands = demands
        self._brokers = brokers
        self._rack_of = racks.get
        self._racks = dict.fromkeys(map(racks.get, brokers))
        self._brokers_in = {
            rack: [each for each in brokers if racks.get(each) == rack] for rack in self._racks
        }
        self._totals: Counter[int] = Counter()
        self._counts: dict[str, Counter[int]] = defaultdict(Counter)
        # The partitions whose replica is not pinned, by broker and topic. The dictionaries are ordered sets.
        self._movable: dict[int, dict[str, dict[TopicPartition, None]]] = {
            broker: defaultdict(dict) for broker in brokers
        }
        self._direct_moves: Counter[tuple[int, int]] = Counter()
        self._steps_left = MAX_SAVING_STEPS
        self.placed: dict[TopicPartition, list[int]] = {partition: [] for partition in demands}

        # In a shuffled order, a new broker gets a sample of all topics, instead of the first ones of the alphabet.
        self._order = sorted(demands, key=lambda partition: sha256(repr(partition).encode()).digest())
        for partition in self._order:
            self._keep_valid_replicas(partition)
        for partition in self._order:
            self._add_missing_replicas(partition)

    def even_out(self) -> None:
        """Make each topic even, and then the totals."""
        uneven: dict[str, list[TopicPartition]] = {
            topic: [] for topic, counts in sorted(self._counts.items()) if not self._is_even(counts)
        }
        for partition in self._order:
            if partition[0] in uneven:
                uneven[partition[0]].append(partition)

        # Ties are broken by the totals of the finished topics, because the counts of the others will still change.
        finished = self._totals.copy()
        for topic in uneven:
            finished.subtract(self._counts[topic])
        for topic, partitions in uneven.items():
            self._even_out_topic(topic, partitions, finished)
            finished.update(self._counts[topic])

        self._move_directly(self._order, self._totals, self._totals)
        self._pass_along_chains(self._totals, lambda broker: broker)

    def save_copies(self) -> None:
        """Undo all copies that an equally even placement does not need. Call this after `even_out`."""
        with_copies = defaultdict(list)
        for partition in self._order:
            if any(self._is_copy(partition, broker) for broker in self.placed[partition]):
                with_copies[partition[0]].append(partition)
        # Most savings are within one topic, where a search is much cheaper.
        for partitions in with_copies.values():
            while len(partitions) > 1 and (
                cycle := self._find_saving_cycle(partitions, is_within_topic=True)
            ):
                self._apply(cycle)
        while cycle := self._find_saving_cycle(self._order, is_within_topic=False):
            self._apply(cycle)

    def _keep_valid_replicas(self, partition: TopicPartition) -> None:
        """Add the pinned replicas, and as many from `start` as the rack rule allows."""
        demand = self._demands[partition]
        for broker in demand.pinned:
            self._add(partition, broker)
        if len(demand.pinned) == demand.size:
            return

        keepable = [broker for broker in demand.start if self._may_receive(partition, broker)]
        planned = list(demand.pinned)
        while keepable and len(planned) < demand.size:
            racks = self._emptiest_racks(demand, planned)
            kept = next((each for each in keepable if self._rack_of(each) in racks), None)
            if kept is None:
                # This only reserves a place in the rack. `_add_missing_replicas` chooses the broker.
                planned.append(next(self._free_brokers(demand, planned, racks[0])))
            else:
                keepable.remove(kept)
                planned.append(kept)
                self._add(partition, kept)

    def _add_missing_replicas(self, partition: TopicPartition) -> None:
        demand = self._demands[partition]
        placed = self.placed[partition]
        counts = self._counts[partition[0]]
        while len(placed) < demand.size:
            candidates = [
                broker
                for rack in self._emptiest_racks(demand, placed)
                for broker in self._free_brokers(demand, placed, rack)
            ]
            self._add(partition, min(candidates, key=lambda each: (counts[each], self._totals[each])))

    def _is_even(self, loads: Counter[int]) -> bool:
        most = max(loads.values())
        return most <= 1 or all(most - loads[broker] <= 1 for broker in self._brokers)

    def _even_out_topic(self, topic: str, partitions: Sequence[TopicPartition], ties: Counter[int]) -> None:
        counts = self._counts[topic]
        self._move_directly(partitions, counts, ties)
        self._pass_along_chains(counts, lambda broker: Share(topic, broker, counts[broker]))

    def _move_directly(
        self, partitions: Iterable[TopicPartition], loads: Counter[int], ties: Counter[int]
    ) -> None:
        """Move replicas of these partitions from the brokers with the highest load to those with the lowest."""
        queues = self._queues(partitions)
        exhausted_pairs: set[tuple[int, int]] = set()

        while queues:
            source = max(queues, key=lambda each: (loads[each], ties[each]))
            # Among equal targets, a source takes turns, so that all brokers come to share partitions.
            targets = sorted(
                (loads[each], ties[each], self._direct_moves[source, each], each)
                for each in self._brokers
                if loads[source] - loads[each] > 1
            )
            for *_, target in targets:
                if (source, target) not in exhausted_pairs and self._move_one(queues[source], source, target):
                    self._direct_moves[source, target] += 1
                    break
                exhausted_pairs.add((source, target))
            else:
                del queues[source]

    def _queues(self, partitions: Iterable[TopicPartition]) -> dict[int, deque[TopicPartition]]:
        """Return the partitions that each broker can give up, in the order in which it should."""
        movable = defaultdict(list)
        for partition in partitions:
            for broker in self.placed[partition]:
                if broker not in self._demands[partition].pinned:
                    movable[broker].append(partition)

        queues = {}
        for number, broker in enumerate(sorted(movable)):
            queue = deque(each for each in movable[broker] if not self._is_copy(each, broker))
            # If all brokers gave up the same partitions, the old and the new brokers would share none. A broker's
            # failure would then burden only its own group.
            queue.rotate(len(queue) * number // len(movable))
            # A copy comes first, because sending it to another broker instead costs nothing.
            queue.extendleft(each for each in movable[broker] if self._is_copy(each, broker))
            queues[broker] = queue
        return queues

    def _move_one(self, queue: deque[TopicPartition], source: int, target: int) -> bool:
        """Move the next replica in the queue that can move without making its topic less even, if there is one."""
        for _ in range(len(queue)):
            partition = queue.popleft()
            counts = self._counts[partition[0]]
            if counts[source] > counts[target] and self._may_move(partition, source, target):
                self._remove(partition, source)
                self._add(partition, target)
                return True
            queue.append(partition)
        return False

    def _pass_along_chains(self, loads: Counter[int], node_of: Callable[[int], Node]) -> None:
        """Apply chains from higher to lower loads until there is none. `node_of` returns the node that has a load."""
        # No chain leads from these nodes to a lower load. Other chains never touch them, so that stays true.
        dead_ends: set[Node] = set()
        sources = list(self._brokers)
        while sources:
            source = max(sources, key=loads.__getitem__)
            lighter = [each for each in self._brokers if loads[source] - loads[each] > 1]
            if not lighter:
                return
            if chain := self._find_chain(node_of(source), lighter, dead_ends):
                self._apply(chain)
            else:
                sources.remove(source)

    def _find_chain(self, start: Node, targets: Collection[int], dead_ends: set[Node]) -> list[Node]:
        """Return the shortest chain to one of the targets. If there is none, add all visited nodes to `dead_ends`.

        A chain that starts at a share stays within its topic.
        """
        is_within_topic = isinstance(start, Share)
        parents: dict[Node, Node | None] = {start: None}
        queue = deque([start])
        while queue:
            node = queue.popleft()
            for successor, _ in self._arcs(node):
                leaves_topic = is_within_topic and isinstance(successor, int)
                if leaves_topic or successor in parents or successor in dead_ends:
                    continue
                parents[successor] = node
                reached = successor.broker if is_within_topic and isinstance(successor, Share) else successor
                if reached in targets:
                    return path_to(successor, parents)
                queue.append(successor)
        dead_ends.update(parents)
        return []

    def _find_saving_cycle(self, partitions: Iterable[TopicPartition], is_within_topic: bool) -> list[Node]:
        """Return a closed chain that undoes more copies of these partitions than it adds, if any (Bellman-Ford)."""
        # Every node starts at a cost of 0, so only a share that has a copy can lower the cost of another node.
        queue: deque[Node] = deque(dict.fromkeys(self._shares_with_copies(partitions, is_within_topic)))
        costs: dict[Node, int] = {}
        parents: dict[Node, Node | None] = {}
        while queue and self._steps_left > 0:
            self._steps_left -= 1
            node = queue.popleft()
            node_cost = costs.get(node, 0)
            for successor, arc_cost in self._arcs(node, may_copy=node_cost < -1):
                leaves_topic = is_within_topic and isinstance(successor, int)
                if leaves_topic or node_cost + arc_cost >= costs.get(successor, 0):
                    continue
                path = path_to(node, parents)
                if successor in path:
                    return [*path[path.index(successor) :], successor]
                costs[successor] = node_cost + arc_cost
                parents[successor] = node
                queue.append(successor)
        return []

    def _shares_with_copies(
        self, partitions: Iterable[TopicPartition], is_within_topic: bool
    ) -> Iterator[Share]:
        """Yield each share that has a copy, at the levels at which a chain can pass through it."""
        for partition in partitions:
            topic = partition[0]
            for broker in self.placed[partition]:
                if not self._is_copy(partition, broker):
                    continue
                if is_within_topic:
                    # The level matters only to a chain that leaves the topic.
                    yield Share(topic, broker, level=0)
                else:
                    count = self._counts[topic][broker]
                    yield Share(topic, broker, count)
                    yield Share(topic, broker, count + 1)

    def _arcs(self, node: Node, may_copy: bool = True) -> Iterator[tuple[Node, int]]:
        """Yield each successor of a node, with the change in the number of copies.

        Without `may_copy`, omit the moves that need a new copy, which are nearly all.
        """
        if isinstance(node, Share):
            return self._arcs_of_share(node, may_copy)
        if isinstance(node, Seat):
            return self._arcs_of_seat(node, may_copy)
        return self._arcs_of_broker(node)

    def _arcs_of_broker(self, broker: int) -> Iterator[tuple[Node, int]]:
        # The broker may keep the replica that it has gained, if another one that has one more gives up a replica.
        for other in self._brokers:
            if self._totals[other] == self._totals[broker] + 1:
                yield other, 0
        for topic, partitions in self._movable[broker].items():
            if partitions:
                yield Share(topic, broker, self._counts[topic][broker]), 0

    def _arcs_of_share(self, share: Share, may_copy: bool) -> Iterator[tuple[Node, int]]:
        topic, broker, level = share
        if self._counts[topic][broker] == level - 1:
            yield broker, 0
        for partition in self._movable[broker].get(topic, ()):
            is_unchanged = self.placed[partition] == self._demands[partition].holders
            if may_copy or not is_unchanged:
                yield Seat(partition, self._rack_of(broker), level), -self._is_copy(partition, broker)

    def _arcs_of_seat(self, seat: Seat, may_copy: bool) -> Iterator[tuple[Node, int]]:
        partition, rack, level = seat
        demand = self._demands[partition]
        placed = self.placed[partition]
        receivers = demand.candidates if may_copy else demand.holders
        for broker in receivers:
            if broker not in placed and self._rack_of(broker) == rack and broker in demand.candidates:
                yield Share(partition[0], broker, level), self._is_copy(partition, broker)
        for other in self._racks_with_fewer(partition, rack):
            yield Seat(partition, other, level), 0

    def _apply(self, chain: Sequence[Node]) -> None:
        for node, successor in pairwise(chain):
            if isinstance(node, Share) and isinstance(successor, Seat):
                self._remove(successor.partition, node.broker)
            elif isinstance(node, Seat) and isinstance(successor, Share):
                self._add(node.partition, successor.broker)

    def _add(self, partition: TopicPartition, broker: int) -> None:
        self.placed[partition].append(broker)
        self._counts[partition[0]][broker] += 1
        self._totals[broker] += 1
        if broker not in self._demands[partition].pinned:
            self._movable[broker][partition[0]][partition] = None

    def _remove(self, partition: TopicPartition, broker: int) -> None:
        self.placed[partition].remove(broker)
        self._counts[partition[0]][broker] -= 1
        self._totals[broker] -= 1
        del self._movable[broker][partition[0]][partition]

    def _may_receive(self, partition: TopicPartition, broker: int) -> bool:
        return broker in self._demands[partition].candidates and broker not in self.placed[partition]

    def _may_move(self, partition: TopicPartition, source: int, target: int) -> bool:
        """Return whether the target may take over the source's replica, without breaking the rack rule."""
        if not self._may_receive(partition, target):
            return False
        source_rack = self._rack_of(source)
        target_rack = self._rack_of(target)
        return source_rack == target_rack or target_rack in self._racks_with_fewer(partition, source_rack)

    def _racks_with_fewer(self, partition: TopicPartition, rack: str | None) -> list[str | None]:
        """Return the racks to which a replica may move from this one. Such a move only exchanges their counts."""
        used = list(map(self._rack_of, self.placed[partition]))
        count = used.count(rack)
        return [other for other in self._racks if used.count(other) < count]

    def _is_copy(self, partition: TopicPartition, broker: int) -> bool:
        return broker not in self._demands[partition].holders

    def _emptiest_racks(self, demand: Demand, placed: Sequence[int]) -> list[str | None]:
        """Return the racks that may get the next replica: those with the fewest, among those with a free broker."""
        if len(self._racks) == 1:
            return list(self._racks)
        used = list(map(self._rack_of, placed))
        if unused := [rack for rack in self._racks if rack not in used]:
            return unused
        counts = {
            rack: used.count(rack)
            for rack in self._racks
            if next(self._free_brokers(demand, placed, rack), None) is not None
        }
        fewest = min(counts.values(), default=0)
        return [rack for rack, count in counts.items() if count == fewest]

    def _free_brokers(self, demand: Demand, placed: Sequence[int], rack: str | None) -> Iterator[int]:
        return (each for each in self._brokers_in[rack] if each in demand.candidates and each not in placed)


def path_to(end: Node, parents: Mapping[Node, Node | None]) -> list[Node]:
    """Return the path from the root of a search tree to one of its nodes."""
    path = [end]
    while (parent := parents.get(path[-1])) is not None:
        path.append(parent)
    return path[::-1]
