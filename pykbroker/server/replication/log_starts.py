"""How followers adopt their leaders' log start offsets.

A follower normally learns the offset from a fetch response. It reports its own only once that is durable, so that
DeleteRecords waits for it. A follower whose disk is full does not fetch, and requests the offset instead, because it
deletes only what its leader has deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

import trio

from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers.log_requests import log_start_offsets
from pykbroker.server.peers.peer import Peer

REQUEST_TIMEOUT_S = 5.0
RETRY_S = 1.0


class FollowerLogStarts:
    """`peer_of` returns the connection to a broker, or raises OSError."""

    def __init__(self, broker_id: int, replicas: ReplicaManager, peer_of: Callable[[int], Peer]) -> None:
        self._broker_id = broker_id
        self._replicas = replicas
        self._peer_of = peer_of
        self._unsynced: dict[Partition, None] = {}
        self._has_unsynced = trio.Event()

    def sync_soon(self, partition: Partition) -> None:
        """Have `run` make a partition's log start offset durable."""
        self._unsynced[partition] = None
        self._has_unsynced.set()

    async def run(self) -> None:
        """Run until cancelled. After a failure, the fetcher calls `sync_soon` again."""
        while True:
            await self._has_unsynced.wait()
            partitions = self._unsynced
            self._unsynced = {}
            self._has_unsynced = trio.Event()
            try:
                for partition in partitions:
                    if partition.log.failure is None:
                        await self._replicas.checkpointer.sync_log_start(
                            partition, partition.log_start_offset
                        )
            except OSError:
                await trio.sleep(RETRY_S)

    async def request_from_leaders(self, partitions: Iterable[Partition]) -> None:
        """Raise the log start offsets of these followers to those of their leaders, as far as they respond."""
        by_leader: dict[int, list[Partition]] = {}
        for partition in partitions:
            if partition.leader not in (-1, self._broker_id):
                by_leader.setdefault(partition.leader, []).append(partition)
        with trio.move_on_after(REQUEST_TIMEOUT_S):
            async with trio.open_nursery() as nursery:
                for leader, followers in by_leader.items():
                    nursery.start_soon(self._request_from, leader, followers)

    async def _request_from(self, leader: int, partitions: Sequence[Partition]) -> None:
        epochs = {(each.topic, each.index): each.leader_epoch for each in partitions}
        try:
            starts = await log_start_offsets(
                self._peer_of(leader), self._broker_id, epochs, REQUEST_TIMEOUT_S
            )
        except OSError:
            return
        for partition in partitions:
            key = partition.topic, partition.index
            if key not in starts or partition.closed:
                continue
            has_same_leader = partition.leader == leader and partition.leader_epoch == epochs[key]
            if has_same_leader:
                with suppress(OSError):  # Retention deletes the remaining segments, and reports the error.
                    partition.adopt_log_start(starts[key])
