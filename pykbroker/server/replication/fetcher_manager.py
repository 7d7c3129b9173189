"""The fetcher tasks of a broker, one for each leader that it follows. Kafka counterpart: ReplicaFetcherManager."""

from __future__ import annotations

from collections.abc import Callable, Iterable

import trio

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.replication.fetcher import ReplicaFetcher


class FetcherManager:
    """Runs a fetcher for as long as it has partitions.

    `create_fetcher` takes a leader's broker ID. It returns None while that broker's address is unknown, and `reconnect`
    starts the fetcher later.
    """

    def __init__(self, create_fetcher: Callable[[int], ReplicaFetcher | None]) -> None:
        self._create_fetcher = create_fetcher
        self._nursery: trio.Nursery | None = None
        self._by_leader: dict[int, tuple[ReplicaFetcher, trio.CancelScope]] = {}
        self._leader_of: dict[Partition, int] = {}
        # The partitions that a controlled shutdown has reached (handover.py).
        self._draining: set[Partition] = set()
        self._released: set[TopicIdPartition] = set()

    def start(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery

    def drain(self, partitions: Iterable[Partition]) -> None:
        """Call `ReplicaFetcher.drain` for these partitions, whichever leaders they follow from now on."""
        for partition in partitions:
            self._draining.add(partition)
            running = self._by_leader.get(self._leader_of.get(partition, -1))
            if running is not None:
                running[0].drain(partition)

    def release(self, partitions: Iterable[Partition]) -> None:
        """Never fetch these partitions again."""
        for partition in partitions:
            self._released.add((partition.topic_id, partition.index))
            self.update(partition)

    @property
    def is_drained(self) -> bool:
        return all(fetcher.is_drained for fetcher, _ in self._by_leader.values())

    def stop(self) -> None:
        """Stop all fetchers before a shutdown, so that no leader takes this broker for a follower that keeps up."""
        self._nursery = None
        for _, scope in self._by_leader.values():
            scope.cancel()
        self._by_leader.clear()

    def update(self, partition: Partition) -> None:
        """Assign a partition to the right fetcher, or to none, after its leader, epoch or state has changed."""
        is_released = (partition.topic_id, partition.index) in self._released
        needs_no_fetcher = partition.closed or partition.is_leader or partition.is_offline or is_released
        leader = -1 if needs_no_fetcher else partition.leader
        previous = self._leader_of.pop(partition, None)
        if previous is not None and previous != leader:
            self._remove_partition(previous, partition)
        if leader < 0:
            return
        self._leader_of[partition] = leader
        running = self._by_leader.get(leader) or self._start_fetcher(leader)
        if running is not None:
            running[0].add_partition(partition)
            if partition in self._draining:
                running[0].drain(partition)

    def _start_fetcher(self, leader: int) -> tuple[ReplicaFetcher, trio.CancelScope] | None:
        if self._nursery is None:
            return None
        fetcher = self._create_fetcher(leader)
        if fetcher is None:
            return None
        scope = trio.CancelScope()

        async def run() -> None:
            with scope:
                await fetcher.run()

        self._nursery.start_soon(run)
        self._by_leader[leader] = fetcher, scope
        return self._by_leader[leader]

    def _remove_partition(self, leader: int, partition: Partition) -> None:
        if leader not in self._by_leader:
            return
        fetcher, scope = self._by_leader[leader]
        fetcher.remove_partition(partition)
        if not fetcher.has_partitions:
            del self._by_leader[leader]
            scope.cancel()

    def is_unreachable(self, leader: int) -> bool:
        """Return whether this broker follows `leader` and cannot reach it."""
        running = self._by_leader.get(leader)
        return running is not None and not running[0].is_reachable

    def unreachable_leaders(self) -> list[int]:
        return sorted(filter(self.is_unreachable, self._by_leader))

    def do_all_leaders_refuse(self) -> bool:
        """Return whether this broker follows other brokers, and all of them refuse connections."""
        return bool(self._by_leader) and all(fetcher.is_refused for fetcher, _ in self._by_leader.values())

    def failing_partitions(self) -> list[Partition]:
        return [each for fetcher, _ in self._by_leader.values() for each in fetcher.failing_partitions()]

    def reconnect(self, leader: int) -> None:
        """Replace the fetcher for a broker that has registered, restarted or changed its address."""
        running = self._by_leader.pop(leader, None)
        if running is not None:
            running[1].cancel()
        for partition in [each for each, followed in self._leader_of.items() if followed == leader]:
            self.update(partition)
