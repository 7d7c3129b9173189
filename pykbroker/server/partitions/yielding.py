"""How a leader makes sure that a planned change of the leader loses no record that it has acknowledged with `acks=1`.

Such a record is on the leader alone until a follower fetches it. If the controller elects that follower first, the record
is truncated, or deleted with the replica. So before a planned change, the leader stops acknowledging such records, and waits
until its successor has them (`wait_until_replicated`). A broker that stops does that by itself (replication/handover.py).
For an election or a reassignment, the controller requests it (controller/planned_changes.py), and the leader *yields*:

1. For REJECTION_MS, it rejects writes with `acks=1`. They are not appended, so their retry on the successor is no duplicate.
   While the successor catches up, the controller repeats its request, and each one starts this time again.
2. If it still leads then, the change is slow or has failed, and the leader cannot know which. So it accepts these writes
   again, but acknowledges them only when they are committed, which is safe in both cases.
3. It stops yielding in a later leader epoch, or after MAX_YIELD_MS. The controller sends no request for that, so a
   leader does not keep rejecting writes after its controller has died.

A successor that lacks acknowledged records, and has fetched none for MAX_STALL_MS, is *stalled*. It may stay in the ISR for
`replica.lag.time.max.ms`, and writes must not wait that long. So the leader does not yield to it, and reports the change as
not safe, which makes the controller leave it out. A successor that fetches again after a stall is only slow, and would
stall in every attempt. So each such stall doubles its limit, for the rest of the leader epoch.

Unlike a suspended leader, it keeps serving consumers, coordinators and writes with `acks=all`. They lose nothing by the
change, and each rejection would cost them a backoff.

Example: broker 1 leads in epoch 4, and has acknowledged the offsets up to 109, while broker 2 has fetched up to 99. The
controller announces broker 2 as the successor. Broker 1 rejects the next write with `acks=1`, and responds after broker 2
has fetched from 110. The controller then writes epoch 5, and the producer retries on broker 2.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import trio

from pykbroker.core.replication.in_sync_replicas import Stall
from pykbroker.errors import ApiError

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.peers.planned_change_tag import PlannedChange

T = TypeVar("T")

REJECTION_MS = 1_000
MAX_YIELD_MS = 20_000  # A controller whose write takes this long has usually lost its session.
MAX_STALL_MS = 3_000  # A slow link must get the time for one large fetch.
FETCH_TIMEOUT_S = 0.5  # Writes wait for the followers meanwhile, and one may be down or stopping.
POLL_INTERVAL_S = 0.005


class Yielding(NamedTuple):
    """A controller's announcement that it is about to end `leader_epoch`. The time is monotonic."""

    leader_epoch: int
    since_ms: int

    def rejects_writes(self, now_ms: int) -> bool:
        return now_ms - self.since_ms < REJECTION_MS

    def has_expired(self, now_ms: int) -> bool:
        return now_ms - self.since_ms >= MAX_YIELD_MS


async def yield_leaderships(
    changes: Iterable[PlannedChange], find_partition: Callable[[bytes, int], Partition]
) -> list[PlannedChange]:
    """Make these leaders yield, and return the changes that are still not safe after a short wait."""
    partitions = {}
    stalled = set()
    for change in changes:
        # A replica that is missing or cannot be opened has nothing to hand over.
        with suppress(ApiError):
            partition = find_partition(change.topic_id, change.partition)
            if partition.leader_epoch <= change.leader_epoch:
                partitions[change] = partition

    for change, partition in partitions.items():
        if detect_stall(partition, change.successor):
            stalled.add(change)
            partition.stop_yielding()
        else:
            partition.yield_leadership(change.leader_epoch)

    # This waits for stalled successors too, because the controller repeats its request at once.
    lagging = await wait_until_replicated(
        partitions, lambda change: partitions[change].count_missing_on(change.successor), FETCH_TIMEOUT_S
    )
    return sorted(stalled.union(lagging))


def detect_stall(partition: Partition, successor: int) -> bool:
    """Return whether the successor is stalled, and record a new stall in its follower state."""
    if partition.followers is None or not partition.count_missing_on(successor):
        return False
    follower = partition.followers.followers.get(successor)
    if follower is None:
        return False
    # An ISR member counts as caught up at the start of the leader epoch.
    last_progress_ms = max(follower.progress_ms, follower.caught_up_ms)

    limit_ms = MAX_STALL_MS
    earlier = follower.last_stall
    if earlier is not None:
        if earlier.progress_ms == last_progress_ms:
            return True
        limit_ms = 2 * earlier.limit_ms
    if partition.clock.monotonic_ms() - last_progress_ms < limit_ms:
        return False
    follower.last_stall = Stall(last_progress_ms, limit_ms)
    return True


async def wait_until_replicated(
    items: Iterable[T], count_missing: Callable[[T], int], max_s: float
) -> list[T]:
    """Wait until the followers lack no acknowledged record of these items, and return the items of which they still do.

    The wait ends after `max_s`, or earlier if no record has been fetched for FETCH_TIMEOUT_S.
    """
    missing = {item: count for item in items if (count := count_missing(item))}
    with trio.move_on_after(max_s), trio.move_on_after(FETCH_TIMEOUT_S) as stall:
        while missing:
            await trio.sleep(POLL_INTERVAL_S)
            total_before = sum(missing.values())
            missing = {item: count for item in missing if (count := count_missing(item))}
            if sum(missing.values()) < total_before:
                stall.deadline = trio.current_time() + FETCH_TIMEOUT_S
    return list(missing)
