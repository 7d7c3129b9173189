"""Keeps the unflushed tails of followers short, so that a new leader's first commit is quick.

A follower does not flush before it fetches, and a leader must flush before it commits (partitions/flush_rule.py). So a
follower that takes over has to write all that the kernel has not, which is up to half a minute of records. Its producers
would wait for as long as the disk needs for those.

A follower therefore flushes a log that has grown by MIN_TAIL_BYTES, in the background and one log at a time. No fetch waits
for that, and the disk would have had to write the same bytes a little later. A smaller tail is left to the kernel, because
each flush also costs a few disk writes of its own.

Example: a follower fetches 50 MB/s on a disk that writes 100 MB/s. With 30 s of records in the page cache, its first commit
as the leader would take 15 s. With the records of INTERVAL_S and of the last flush, it takes at most 2 s.
"""

from __future__ import annotations

from contextlib import suppress
from weakref import WeakKeyDictionary

import trio

from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager

INTERVAL_S = 2.0
MIN_TAIL_BYTES = 2 * 1024 * 1024


class FollowerTails:
    """Flushes the long tails of a broker's followers, while `run` runs."""

    def __init__(self, replicas: ReplicaManager) -> None:
        self._replicas = replicas
        # The base offset and the size of each log's active segment when it was last flushed here.
        self._flushed_ends: WeakKeyDictionary[Partition, tuple[int, int]] = WeakKeyDictionary()

    async def run(self) -> None:
        """Run until cancelled."""
        if self._replicas.options.is_temporary:
            return
        await self._replicas.has_replicated_log.wait()
        while True:
            await trio.sleep(INTERVAL_S)
            for partition in [each for each in self._replicas if self._has_long_tail(each)]:
                active = partition.log.segments.active
                self._flushed_ends[partition] = (active.base_offset, active.size)
                if not partition.closed:
                    with suppress(OSError):  # The partition has logged the error.
                        await partition.flush()

    def _has_long_tail(self, partition: Partition) -> bool:
        log = partition.log
        if partition.is_leader or log.flushed_offset == log.log_end_offset:
            return False
        if partition.settings.flush_messages is not None or partition.is_offline:
            return False

        active = log.segments.active
        if log.flushed_offset < active.base_offset:
            return True
        base_offset, size = self._flushed_ends.get(partition, (active.base_offset, 0))
        flushed_size = size if base_offset == active.base_offset else 0
        return active.size - flushed_size >= MIN_TAIL_BYTES
