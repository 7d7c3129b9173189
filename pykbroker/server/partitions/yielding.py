"""How a leader gives way in a planned change, without losing, duplicating or failing a write.

A change of the leader threatens three kinds of writes:

- One that was *acknowledged* with `acks=1` is on the leader alone until a follower fetches it. It is lost if the controller
  elects that follower first.
- One that is *awaited*, because it is appended and waits for its commit, fails with the change. The successor may have it
  anyway, so the retry of a producer without idempotence is a duplicate.
- A new one cannot simply be rejected. The metadata still names this leader, so its producer would use up its retries.

So the leader first *yields*. For an election or a reassignment, the controller announces the change
(controller/planned_changes.py). A broker that stops yields by itself (replication/handover.py).

1. For HOLD_MS, the leader *holds* new writes without appending them (api/producing/holding.py). It reports the change as
   safe when the successor has the acknowledged writes, and the awaited ones are committed.
2. If it still leads after the hold, the change is slow or has failed, and the leader cannot know which. A held write also
   delays its connection's heartbeats, so the leader appends again. It acknowledges only committed records, even with
   `acks=1`, which loses nothing in either case. After RELEASE_MS, the next announcement begins another hold.
3. It stops yielding in a later leader epoch, or MAX_YIELD_MS after the last announcement. The controller sends no request
   for that, so no leader yields forever after its controller has died.

Where a commit takes longer than a hold, steady writes would prevent the change. So from MAX_AWAIT_MS after a leader epoch's
first announcement, the leader gives way at the end of a hold despite awaited writes. Consumers, coordinators and `acks=0`
are never held.

A follower that the change waits for, and that has fetched nothing for MAX_STALL_MS, is *stalled*. It may stay in the ISR for
`replica.lag.time.max.ms`, and writes must not wait that long. So the leader stops yielding, and reports the change as not
safe, which makes the controller leave it out. A follower that fetches again after a stall is only slow, and would stall in
every attempt. So each such stall doubles its limit, for the rest of the leader epoch.

Example: broker 1 leads in epoch 4. It has acknowledged offset 100 with `acks=1`, and offset 101 awaits its commit. Broker 2
has fetched up to 99.

    controller -> broker 1    UpdateMetadata: epoch 4 is about to end, and broker 2 is the successor.
    producer A -> broker 1    Produce: the write is held.
    broker 2   -> broker 1    Fetch from 102. Broker 1 has flushed too, so the high watermark becomes 102.
    broker 1   -> producer B  The response for offset 101.
    broker 1   -> controller  The response: the change is safe.
    controller -> both        LeaderAndIsr and UpdateMetadata: broker 2 leads in epoch 5.
    broker 1   -> producer A  NOT_LEADER_OR_FOLLOWER, with broker 2 as the current leader.
    producer A -> broker 2    Produce: the write gets offset 102.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, TypeVar

import trio

from pykbroker.core.replication.in_sync_replicas import NEVER, Stall
from pykbroker.errors import ApiError
from pykbroker.log.state.epochs import NO_EPOCH

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.peers.planned_change_tag import PlannedChange

T = TypeVar("T")

HOLD_MS = 3_000  # Half of the lowest session timeout that a consumer can have by default.
CHANGE_MS = 500  # This much of a hold must be left for the controller to make the change.
RELEASE_MS = 1_000  # The held connections catch up meanwhile.
MAX_YIELD_MS = 20_000  # A controller whose write takes this long has usually lost its session.
MAX_AWAIT_MS = 60_000  # A hung follower has left the ISR long before.
MAX_STALL_MS = 3_000  # A slow link must get the time for one large fetch.
FETCH_TIMEOUT_S = 0.5  # Writes wait for the followers meanwhile, and one may be down or stopping.
POLL_INTERVAL_S = 0.005


class Yielding:
    """What a leader owes its producers, and the change that it prepares. Times are monotonic.

    Attributes:
        acknowledged_end: The records before this offset may have been acknowledged with `acks=1` before their commit, here
            or by an earlier leader.
        awaited_end: A producer without idempotence may be waiting for the commit of the records before this offset.
        leader_epoch: The leader epoch that is about to end, or -1.
    """

    __slots__ = ("_first", "_hold_end_ms", "_latest_ms", "acknowledged_end", "awaited_end", "leader_epoch")

    def __init__(self) -> None:
        self.acknowledged_end = 0
        self.awaited_end = 0
        self.leader_epoch = NO_EPOCH
        self._first = (
            NO_EPOCH,
            NEVER,
        )  # the last epoch that was announced, and the time of its first announcement
        self._latest_ms = NEVER  # of the latest announcement
        self._hold_end_ms = NEVER

    def begin_leading(self, log_end_offset: int) -> None:
        self.acknowledged_end = log_end_offset
        self.awaited_end = 0

    def record_acknowledged(self, end_offset: int) -> None:
        if end_offset > self.acknowledged_end:
            self.acknowledged_end = end_offset

    def record_awaited(self, end_offset: int) -> None:
        self.awaited_end = end_offset

    def announce(self, leader_epoch: int, now_ms: int) -> None:
        """Begin or continue to yield, because `leader_epoch` is about to end."""
        first_epoch, _ = self._first
        if leader_epoch > first_epoch:
            self._first = (leader_epoch, now_ms)
        self.leader_epoch = max(self.leader_epoch, leader_epoch)
        self._latest_ms = now_ms
        if now_ms >= self._hold_end_ms + RELEASE_MS:
            self._hold_end_ms = now_ms + HOLD_MS

    def stop(self) -> None:
        """Stop yielding. The caller wakes the partition's waiters."""
        self.leader_epoch = NO_EPOCH
        self._latest_ms = NEVER
        self._hold_end_ms = NEVER

    def is_active(self, now_ms: int) -> bool:
        return now_ms - self._latest_ms < MAX_YIELD_MS

    def is_overdue(self, now_ms: int) -> bool:
        """Return whether the change waits for awaited writes only until the end of a hold."""
        _, first_ms = self._first
        return now_ms - first_ms >= MAX_AWAIT_MS

    def hold_left_ms(self, now_ms: int) -> int:
        """Return how much longer writes are held, or 0."""
        return max(self._hold_end_ms - now_ms, 0)


def stop_yielding(partition: Partition) -> None:
    if partition.yielding.leader_epoch != NO_EPOCH:
        partition.yielding.stop()
        partition.waiters.unpark()


def count_missing_on(partition: Partition, broker_id: int) -> int:
    """Return how many of the acknowledged records an ISR member may lack."""
    if partition.followers is None:
        # The controller may already have elected this replica.
        return 0 if partition.is_leader else partition.log_end_offset - partition.high_watermark
    follower = partition.followers.followers.get(broker_id)
    fetched = 0 if follower is None else follower.log_end_offset
    acknowledged_end = min(partition.yielding.acknowledged_end, partition.log_end_offset)
    return max(acknowledged_end - max(fetched, partition.high_watermark), 0)


def count_awaited(partition: Partition) -> int:
    """Return how many records have to be committed before the awaited writes can be acknowledged."""
    if not partition.is_leader or partition.is_under_min_isr:  # Those writes have failed.
        return 0
    return max(partition.yielding.awaited_end - partition.high_watermark, 0)


async def yield_leaderships(
    changes: Iterable[PlannedChange], find_partition: Callable[[bytes, int], Partition]
) -> list[PlannedChange]:
    """Make these leaders yield, and return the changes that are still not safe after a short wait."""
    partitions = {}
    for change in changes:
        # A replica that is missing or cannot be opened has nothing to hand over.
        with suppress(ApiError):
            partition = find_partition(change.topic_id, change.partition)
            if partition.leader_epoch <= change.leader_epoch:
                partitions[change] = partition

    for change, partition in partitions.items():
        if _waits_for_stalled_follower(partition, change.successor):
            stop_yielding(partition)
        else:
            partition.yielding.announce(change.leader_epoch, partition.clock.monotonic_ms())

    # This waits for stalled followers too, because the controller repeats its request at once.
    await wait_until_replicated(
        partitions, lambda change: _count_owed(partitions[change], change.successor), FETCH_TIMEOUT_S
    )
    return [change for change, partition in partitions.items() if not _is_safe(partition, change.successor)]


def _count_owed(partition: Partition, successor: int) -> int:
    return count_missing_on(partition, successor) + count_awaited(partition)


def _is_safe(partition: Partition, successor: int) -> bool:
    yielding = partition.yielding
    now_ms = partition.clock.monotonic_ms()
    if not yielding.is_active(now_ms) or count_missing_on(partition, successor):
        return False
    if yielding.hold_left_ms(now_ms) < CHANGE_MS:
        return yielding.is_overdue(now_ms)
    return not count_awaited(partition)


def _waits_for_stalled_follower(partition: Partition, successor: int) -> bool:
    if count_awaited(partition):
        return any(detect_stall(partition, member) for member in partition.isr)
    return count_missing_on(partition, successor) > 0 and detect_stall(partition, successor)


def detect_stall(partition: Partition, broker_id: int) -> bool:
    """Return whether that broker is a stalled follower, and record a new stall in its state."""
    follower = None if partition.followers is None else partition.followers.followers.get(broker_id)
    if follower is None or follower.log_end_offset >= partition.log_end_offset:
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
    """Wait until `count_missing` is 0 for all these items, and return the items for which it is not.

    The wait ends after `max_s`, or earlier if the counts have not fallen for FETCH_TIMEOUT_S.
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
