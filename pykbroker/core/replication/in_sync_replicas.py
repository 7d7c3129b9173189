"""A leader's view of its followers, and the high watermark and ISR that follow from it.

Terms:

- A follower's fetch offset is its log end offset. The follower is *caught up* as of this fetch if that is the leader's
  log end offset, or as of its previous fetch if it has reached what was the leader's log end offset then.
- The *committed ISR* is the one that the controller wrote last.
- A *proposal* is an ISR that the leader has requested with AlterPartition, and whose outcome it does not know yet.
- The *maximal ISR* is the union of the committed ISR, the proposal and the
  eligible leader replicas (core/controller/eligible_leaders.py).

A follower leaves the ISR when it has not been caught up for `replica.lag.time.max.ms`. It joins when it has reached
both the high watermark and the start of the leader's epoch, unless it would have to leave again at once. It must also
have deleted the records whose deletion may have been acknowledged, because they would be back if it were elected.
The lag time of a follower that the leader cannot reach may end early (`expire_unreachable`).

Invariants:

1. The high watermark waits for the entire maximal ISR. So every replica that can be elected has all records below it,
   whether or not the controller accepts the proposal.
2. It also waits for followers outside the ISR that keep up. Under a steady load they could otherwise never reach it.
3. It does not advance while the committed ISR is smaller than `min.insync.replicas` (KIP-966), and it never decreases.
4. There is at most one proposal, and it names one partition epoch. A response for an older partition epoch changes nothing.

Kafka counterparts: Partition (maybeIncrementLeaderHW, maybeExpandIsr, maybeShrinkIsr), Replica.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple, Protocol

UNKNOWN = -1
NEVER = -(1 << 62)  # A monotonic time long ago, in ms.
STALL_MS = 2_000
UNREACHABLE_LAG_MS = 3_000


class IdleFetches(Protocol):
    """A follower's fetches from the log end offset, which are not recorded one by one."""

    @property
    def fetched_ms(self) -> int: ...
    def activate(self) -> None:
        """Call `FollowerState.end_idle`, and have the following fetches recorded."""


class Stall(NamedTuple):
    """A follower had made no progress after `progress_ms` when `limit_ms` had passed."""

    progress_ms: int
    limit_ms: int


class FollowerState:
    """The state of one follower, from its fetches. The offsets are -1 until it fetches in this leader epoch.

    Attributes:
        broker_epoch: The epoch of the fetching broker. After a restart it may have lost its last records (KIP-903).
        high_watermark: The high watermark that the follower had received before its last fetch.
        leader_end: The leader's log end offset at the follower's last fetch.
        progress_ms: When the follower last advanced, or had nothing to fetch.
        has_just_stalled: Its last fetch was the first after `STALL_MS` without progress.
        last_stall: Its last stall as the successor in a planned leader change (server/partitions/yielding.py).
        idle: Set while the partition is idle in the follower's fetch session. Any change of the partition ends that.
    """

    __slots__ = (
        "broker_epoch",
        "caught_up_ms",
        "fetched_ms",
        "has_just_stalled",
        "high_watermark",
        "idle",
        "last_stall",
        "leader_end",
        "log_end_offset",
        "log_start_offset",
        "progress_ms",
    )

    def __init__(self, caught_up_ms: int) -> None:
        self.log_end_offset = UNKNOWN
        self.log_start_offset = UNKNOWN
        self.broker_epoch = UNKNOWN
        self.caught_up_ms = caught_up_ms
        self.fetched_ms = NEVER
        self.high_watermark = UNKNOWN
        self.leader_end = UNKNOWN
        self.progress_ms = NEVER
        self.has_just_stalled = False
        self.last_stall: Stall | None = None
        self.idle: IdleFetches | None = None

    def end_idle(self, fetched_ms: int) -> None:
        """Record the last of the idle fetches."""
        self.idle = None
        self.fetched_ms = max(self.fetched_ms, fetched_ms)
        self.caught_up_ms = self.fetched_ms
        self.progress_ms = self.fetched_ms

    def forget_catching_up(self) -> None:
        if self.idle is not None:
            self.idle.activate()
        self.caught_up_ms = NEVER

    @property
    def last_seen_ms(self) -> int:
        """The time of the last fetch, or the start of the leader epoch for an ISR member that has not fetched yet."""
        if self.idle is not None:
            return self.idle.fetched_ms
        return max(self.fetched_ms, self.caught_up_ms)

    def record_fetch(
        self, offset: int, log_start_offset: int, broker_epoch: int, leader_end: int, now_ms: int
    ) -> None:
        if self.idle is not None:  # This fetch belongs to another session.
            self.idle.activate()
        if offset >= leader_end:
            self.caught_up_ms = max(self.caught_up_ms, now_ms)
        elif self.leader_end != UNKNOWN and offset >= self.leader_end:
            self.caught_up_ms = max(self.caught_up_ms, self.fetched_ms)
        if offset != self.log_end_offset or offset >= self.leader_end:
            self.progress_ms = now_ms
        self.has_just_stalled = self.fetched_ms < self.progress_ms + STALL_MS <= now_ms
        self.log_end_offset = offset
        self.log_start_offset = log_start_offset
        self.broker_epoch = broker_epoch
        self.leader_end = leader_end
        self.fetched_ms = now_ms

    def keeps_up(self, leader_end: int, now_ms: int, lag_ms: int) -> bool:
        return self.log_end_offset == leader_end or now_ms - self.caught_up_ms <= lag_ms

    def has_fetched_recently(self, now_ms: int, lag_ms: int) -> bool:
        return now_ms - self.last_seen_ms <= lag_ms


class IsrProposal(NamedTuple):
    """An ISR that the leader requests from the controller. It applies only to this partition epoch.

    Attributes:
        broker_epochs: The epochs in which the joining followers fetched. One that has restarted since may have lost records.
    """

    isr: tuple[int, ...]
    partition_epoch: int
    broker_epochs: dict[int, int]


class LeaderState:
    """The followers and the ISR of a partition during one leader epoch. Times are monotonic.

    Attributes:
        broker_id: The leader.
        epoch_start: The leader's log end offset at the start of the epoch.
        lag_ms: `replica.lag.time.max.ms`.
        first_log_start: The leader's log start offset at the start of the epoch.
        deleted_upto: The highest offset of a DeleteRecords request in this epoch, or 0.
        has_proposed_release: The leader has proposed to release the eligible replicas in this partition epoch.
    """

    __slots__ = (
        "_proposal",
        "broker_id",
        "deleted_upto",
        "eligible",
        "epoch_start",
        "first_log_start",
        "followers",
        "has_proposed_release",
        "isr",
        "lag_ms",
        "min_isr",
        "partition_epoch",
    )

    def __init__(
        self,
        broker_id: int,
        replicas: Iterable[int],
        isr: tuple[int, ...],
        partition_epoch: int,
        epoch_start: int,
        now_ms: int,
        min_isr: int = 1,
        lag_ms: int = 30_000,
        eligible: tuple[int, ...] = (),
        first_log_start: int = 0,
    ) -> None:
        self.first_log_start = first_log_start
        self.deleted_upto = 0
        self.eligible = eligible
        self.has_proposed_release = False
        self.broker_id = broker_id
        self.isr = isr
        self.partition_epoch = partition_epoch
        self.epoch_start = epoch_start
        self.lag_ms = lag_ms
        self.min_isr = min_isr
        # ISR members were in sync a moment ago, so they get the full lag time to start fetching from this leader.
        self.followers = {
            each: FollowerState(now_ms if each in isr else NEVER) for each in replicas if each != broker_id
        }
        self._proposal: IsrProposal | None = None

    def update(
        self,
        replicas: Iterable[int],
        isr: tuple[int, ...],
        partition_epoch: int,
        eligible: tuple[int, ...] = (),
    ) -> None:
        """Apply a state that the controller has written in the same leader epoch."""
        if partition_epoch < self.partition_epoch:
            return
        self.has_proposed_release &= partition_epoch == self.partition_epoch
        self.eligible = eligible
        self._set_isr(isr, partition_epoch)
        self.followers = {
            each: self.followers.get(each) or FollowerState(NEVER)
            for each in replicas
            if each != self.broker_id
        }
        if self._proposal is not None and self._proposal.partition_epoch < partition_epoch:
            self._proposal = None

    def _set_isr(self, isr: tuple[int, ...], partition_epoch: int) -> None:
        """Set the ISR. A removed member may be dead, so the high watermark waits for it only after it catches up again."""
        for broker_id in self.isr:
            if broker_id not in isr and broker_id in self.followers:
                self.followers[broker_id].forget_catching_up()
        self.isr = isr
        self.partition_epoch = partition_epoch

    def forget_dead_follower(self, broker_id: int) -> None:
        """Stop waiting for a dead follower outside the ISR, which cannot join anyway."""
        if broker_id in self.followers and broker_id not in self.isr:
            self.followers[broker_id].forget_catching_up()

    def record_fetch(
        self,
        broker_id: int,
        offset: int,
        log_start_offset: int,
        broker_epoch: int,
        leader_end: int,
        now_ms: int,
    ) -> bool:
        """Record a fetch from `offset`. Return False if that broker has no replica of this partition."""
        follower = self.followers.get(broker_id)
        if follower is None:
            return False
        follower.record_fetch(offset, log_start_offset, broker_epoch, leader_end, now_ms)
        return True

    def has_silent_follower(self, since_ms: int, counts_eligible: bool = True) -> bool:
        """Return whether an electable follower has not fetched since `since_ms`. It may lead or follow another leader."""
        # Each pipelined write calls this, so the cheap condition comes first.
        for broker_id, follower in self.followers.items():
            is_silent = follower.last_seen_ms < since_ms and broker_id in self.maximal_isr
            if is_silent and (counts_eligible or broker_id not in self.eligible):
                return True
        return False

    # The high watermark.

    @property
    def maximal_isr(self) -> frozenset[int]:
        proposed = () if self._proposal is None else self._proposal.isr
        return frozenset((*self.isr, *proposed, *self.eligible))

    def high_watermark(self, current: int, leader_end: int, now_ms: int) -> int:
        """Return the new high watermark (invariants 1 to 3)."""
        if len(self.isr) < self.min_isr:
            return current
        maximal = self.maximal_isr
        lowest = leader_end
        for broker_id, follower in self.followers.items():
            end = follower.log_end_offset
            if end < lowest and (broker_id in maximal or follower.keeps_up(leader_end, now_ms, self.lag_ms)):
                lowest = end
        return max(current, lowest)

    def waits_outside_isr(self, leader_end: int, now_ms: int) -> bool:
        """Return whether the high watermark waits for a follower outside the ISR that keeps up (invariant 2)."""
        return any(
            follower.log_end_offset < leader_end and follower.keeps_up(leader_end, now_ms, self.lag_ms)
            for broker_id, follower in self.followers.items()
            if broker_id not in self.isr
        )

    def log_start_of(self, broker_id: int) -> int:
        """Return a follower's log start offset, or -1 if it is unknown."""
        follower = self.followers.get(broker_id)
        return UNKNOWN if follower is None else follower.log_start_offset

    def low_watermark(self, own_start: int, live: Iterable[int]) -> int:
        """Return the lowest log start offset of the live and the electable replicas. DeleteRecords waits for it."""
        starts = [
            self.followers[each].log_start_offset
            for each in self.maximal_isr.union(live)
            if each in self.followers
        ]
        return min([own_start, *starts])

    # The ISR.

    def needs_release(self, high_watermark: int, leader_end: int) -> bool:
        """Return whether records or a deletion wait for eligible replicas, although the ISR is large enough."""
        if not self.eligible or len(self.isr) < self.min_isr:
            return False
        return high_watermark < leader_end or any(
            max(self.log_start_of(each), 0) < self.deleted_upto for each in self.eligible
        )

    def shrink_or_expand_isr(
        self, high_watermark: int, leader_end: int, now_ms: int, live: Iterable[int], may_release: bool = True
    ) -> IsrProposal | None:
        """Create a proposal to shrink or expand the ISR, or return None if none is needed or one is pending.

        Only the brokers in `live` may join. A proposal of the unchanged ISR releases the eligible replicas, which
        `may_release` allows.
        """
        if self._proposal is not None:
            return None
        allowed = frozenset(live)
        kept = self._in_sync_members(leader_end, now_ms)
        joining = [
            each
            for each, follower in self.followers.items()
            if each not in self.isr
            and each in allowed
            and follower.log_end_offset >= max(high_watermark, self.epoch_start)
            and max(follower.log_start_offset, 0) >= max(self.first_log_start, self.deleted_upto)
            and follower.keeps_up(leader_end, now_ms, self.lag_ms)
        ]
        if not joining and len(kept) == len(self.isr):
            if not (may_release and self.needs_release(high_watermark, leader_end)):
                return None
            self.has_proposed_release = True
        epochs = {each: self.followers[each].broker_epoch for each in joining}
        self._proposal = IsrProposal((*kept, *joining), self.partition_epoch, epochs)
        return self._proposal

    def shrink_isr(self, leader_end: int, now_ms: int) -> tuple[int, ...] | None:
        """Return the ISR without lagging followers, or None if it would be below `min.insync.replicas`, or if there is
        neither such a follower nor an eligible replica to release.
        """
        kept = self._in_sync_members(leader_end, now_ms)
        return tuple(kept) if self.min_isr <= len(kept) < len(self.isr) + len(self.eligible) else None

    def expire_unreachable(self, unreachable: Collection[int], leader_end: int, now_ms: int) -> bool:
        """End the lag time of the `unreachable` ISR members that lack records and have stopped fetching.

        Return whether there were any. Nothing changes unless `min.insync.replicas`, and at least two, members remain that
        are working. Otherwise the leader itself may be the one that is cut off.
        """
        in_sync = [each for each in self._in_sync_members(leader_end, now_ms) if each != self.broker_id]
        silent = [
            each
            for each in in_sync
            if self.followers[each].log_end_offset != leader_end
            and not self.followers[each].has_fetched_recently(now_ms, UNREACHABLE_LAG_MS)
        ]
        working_count = 1 + len(in_sync) - len(silent)
        if working_count < max(2, self.min_isr):
            return False
        expired = [each for each in silent if each in unreachable]
        for broker_id in expired:
            self.followers[broker_id].forget_catching_up()
        return bool(expired)

    def ms_until_shrink(self, leader_end: int, now_ms: int) -> int:
        """Return the time until the next ISR member is out of sync unless it catches up, but at most `lag_ms`."""
        earliest_ms = self.lag_ms
        for broker_id, follower in self.followers.items():
            if follower.log_end_offset != leader_end and broker_id in self.isr:
                remaining_ms = follower.caught_up_ms + self.lag_ms + 1 - now_ms
                if remaining_ms > 0:
                    earliest_ms = min(earliest_ms, remaining_ms)
        return earliest_ms

    def is_isolated(self, leader_end: int, now_ms: int) -> bool:
        """Return whether this leader has too few followers left to commit, while another might have enough.

        A follower that has all records but has stopped fetching does not count, because the next record would wait for it.
        """
        has_alternative = len(self.isr) > 1 and len(self.followers) >= self.min_isr
        fetching = [
            each
            for each in self._in_sync_members(leader_end, now_ms)
            if each == self.broker_id or self.followers[each].has_fetched_recently(now_ms, self.lag_ms)
        ]
        return has_alternative and len(fetching) < self.min_isr

    def _in_sync_members(self, leader_end: int, now_ms: int) -> list[int]:
        return [
            each for each in self.isr if each == self.broker_id or self._is_in_sync(each, leader_end, now_ms)
        ]

    def _is_in_sync(self, broker_id: int, leader_end: int, now_ms: int) -> bool:
        follower = self.followers.get(broker_id)
        return follower is not None and follower.keeps_up(leader_end, now_ms, self.lag_ms)

    def drop_proposal(self) -> None:
        """Drop the proposal, which the controller has not written and never will.

        Do not call this after a stale-epoch error, because an earlier attempt may have been written. In that case the
        proposal stays in force until `update` delivers the current state.
        """
        self._proposal = None
