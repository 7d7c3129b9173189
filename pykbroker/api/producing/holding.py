"""Hold a write while its partition is about to get another leader (server/partitions/yielding.py).

The request waits before its batch is appended. Its connection reads nothing meanwhile, so the writes stay in order, and its
buffer stays charged to the memory budget. Afterwards the batch takes the usual steps. Most often it is rejected, and the
metadata then names the new leader, so the producer needs one retry.
"""

from __future__ import annotations

import trio

from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.partitions.partition import Partition


def is_held(partition: Partition) -> bool:
    return partition.yielding.hold_left_ms(partition.clock.monotonic_ms()) > 0


async def wait_while_held(partition: Partition, metadata: MetadataCache) -> None:
    """Wait until the partition's hold is over, or the change is made and this broker's metadata shows it."""
    leader_epoch = partition.yielding.leader_epoch
    with trio.move_on_after(partition.yielding.hold_left_ms(partition.clock.monotonic_ms()) / 1000):
        while is_held(partition):
            await partition.waiters.park()

        # The controller's commands for a replica precede the metadata.
        has_changed = partition.closed or partition.leader_epoch > leader_epoch
        while has_changed and _shows_epoch(metadata, partition, leader_epoch):
            await metadata.wait_change()


def _shows_epoch(metadata: MetadataCache, partition: Partition, leader_epoch: int) -> bool:
    state = metadata.image.partition(partition.topic, partition.index)
    return state is not None and state.leader_epoch == leader_epoch
