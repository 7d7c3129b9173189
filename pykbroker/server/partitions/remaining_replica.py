"""How a reassignment makes sure that a remaining replica has flushed all committed records, before others are deleted.

A committed record may be flushed only on the replica that led at the time (flush_rule.py), even if that one has left the
ISR since. The end, a change or the cancellation of a reassignment may delete that replica. So the controller first announces
the change to an ISR member that remains (controller/planned_changes.py), whether it leads or follows:

1. The replica records its log end offset, and flushes all its records for the rest of that leader epoch. From now on its
   copy of a record counts only when it is flushed, so as a follower it flushes before each fetch.
2. It reports the change as not safe until it has flushed the records before the recorded offset. Later records need no
   wait, because they are not committed before their flush. So steady writes cannot delay the change forever.

The controller holds its lock until it has the response, and repeats its announcement for as long as the flush takes. So
only the first response waits for the flush. Otherwise one hanging disk would keep delaying the whole cluster's elections.

Where a leader would not flush either, as with an explicit `flush.messages`, the change is safe at once. A replica whose disk
has failed never reports it as safe, because what it has flushed may be gone. A full disk is no such failure.

Example: a partition moves from the brokers 1 and 2 to 3 and 4. All have the committed offsets up to 109, but only the leader
1 has flushed them. The flush of broker 3 takes 2 s, so it reports the first announcements as not safe. When it has flushed
offset 109, the controller completes the reassignment, and the brokers 1 and 2 delete their logs.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.errors import ApiError
from pykbroker.server.partitions.yielding import wait_until_replicated

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.peers.planned_change_tag import PlannedChange

FLUSH_TIMEOUT_S = 0.5


class Remaining(NamedTuple):
    """A controller's announcement that this replica remains when others are deleted at the end of `leader_epoch`.

    Attributes:
        end_offset: The log end offset at the first announcement.
    """

    leader_epoch: int
    end_offset: int


def has_failed_disk(partition: Partition) -> bool:
    faults = partition.faults
    has_io_error = faults.write_error is not None and faults.write_error.errno in (errno.EIO, errno.EROFS)
    return has_io_error or faults.unreadable_from is not None or partition.log.failure is not None


async def flush_remaining_replicas(
    changes: Iterable[PlannedChange], find_partition: Callable[[bytes, int], Partition]
) -> list[PlannedChange]:
    """Make these replicas flush, and return the changes that are still not safe after a short wait."""
    partitions = {}
    unavailable = []
    new_changes = []
    for change in changes:
        try:
            partition = find_partition(change.topic_id, change.partition)
        except ApiError:
            unavailable.append(change)
            continue
        if has_failed_disk(partition):
            unavailable.append(change)
        elif partition.leader_epoch <= change.leader_epoch:
            partitions[change] = partition
            is_new = partition.prepare_to_remain(change.leader_epoch)
            if is_new:
                new_changes.append(change)

    await wait_until_replicated(
        new_changes, lambda change: partitions[change].count_unflushed_backlog(), FLUSH_TIMEOUT_S
    )
    unflushed = [change for change, partition in partitions.items() if partition.count_unflushed_backlog()]
    return unavailable + unflushed
