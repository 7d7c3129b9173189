"""Tests of how a leader derives the high watermark and the ISR from follower fetches."""

from __future__ import annotations

import pytest

from pykbroker.core.replication.in_sync_replicas import UNREACHABLE_LAG_MS, IsrProposal, LeaderState
from tests.support.seeds import seeded_random

LAG_MS = 1_000
ALL = (1, 2, 3)


def leader_state(isr: tuple[int, ...] = ALL, **options: int) -> LeaderState:
    return LeaderState(1, ALL, isr, 0, options.pop("epoch_start", 0), 0, lag_ms=LAG_MS, **options)


def fetch(leader: LeaderState, broker: int, offset: int, leader_end: int, now_ms: int = 0) -> bool:
    return leader.record_fetch(broker, offset, 0, 9, leader_end, now_ms)


def test_high_watermark_is_the_lowest_end_offset_in_the_isr() -> None:
    leader = leader_state()
    assert leader.high_watermark(0, 10, 0) == 0, "no follower has fetched yet"
    fetch(leader, 2, 10, 10)
    assert leader.high_watermark(0, 10, 0) == 0
    fetch(leader, 3, 7, 10)
    assert leader.high_watermark(0, 10, 0) == 7


def test_high_watermark_never_decreases() -> None:
    leader = leader_state()
    fetch(leader, 2, 3, 10)
    fetch(leader, 3, 3, 10)
    assert leader.high_watermark(5, 10, 0) == 5


def test_high_watermark_does_not_advance_below_min_isr() -> None:
    """KIP-966: records on fewer than min.insync.replicas replicas are not committed."""
    leader = leader_state((1,), min_isr=2)
    assert leader.high_watermark(4, 10, LAG_MS * 2) == 4
    leader.update(ALL, (1, 2), 1)
    fetch(leader, 2, 9, 10)
    assert leader.high_watermark(4, 10, LAG_MS * 2) == 9


def test_lagging_follower_leaves_the_isr() -> None:
    leader = leader_state()
    fetch(leader, 2, 10, 10, 500)
    fetch(leader, 3, 5, 10, 500)
    assert leader.shrink_or_expand_isr(5, 20, 900, ALL) is None, "both were caught up within the last second"
    fetch(leader, 2, 20, 20, 1_100)
    proposal = leader.shrink_or_expand_isr(5, 20, 1_101, ALL)
    assert proposal == IsrProposal((1, 2), 0, {})
    assert leader.high_watermark(5, 20, 1_101) == 5, (
        "follower 3 counts until the controller commits the change"
    )
    leader.update(ALL, (1, 2), 1)
    assert leader.high_watermark(5, 20, 1_101) == 20


def test_follower_under_steady_load_stays_in_the_isr() -> None:
    leader = leader_state((1, 2))
    end = 0
    for now_ms in range(0, 5_000, 100):
        # The follower fetches what was appended since its last fetch.
        fetch(leader, 2, end, end + 10, now_ms)
        end += 10
        assert leader.shrink_or_expand_isr(0, end, now_ms, ALL[:2]) is None


def test_follower_that_reaches_the_high_watermark_joins_the_isr() -> None:
    leader = leader_state((1, 2), epoch_start=4)
    fetch(leader, 2, 10, 10)
    fetch(leader, 3, 9, 10)
    assert leader.shrink_or_expand_isr(10, 10, 0, ALL) is None
    fetch(leader, 3, 10, 10)
    assert leader.shrink_or_expand_isr(10, 10, 0, (1, 2)) is None, "broker 3 is offline"
    proposal = leader.shrink_or_expand_isr(10, 10, 0, ALL)
    assert proposal is not None
    assert proposal.isr == ALL
    assert leader.high_watermark(10, 15, 0) == 10, "a proposed ISR member already counts"
    assert leader.shrink_or_expand_isr(10, 10, 0, ALL) is None, "only one proposal is in flight"
    leader.drop_proposal()
    assert leader.shrink_or_expand_isr(10, 10, 0, ALL) == proposal


def test_follower_below_the_epoch_start_offset_does_not_join_the_isr() -> None:
    """The follower may have records there that this leader lacks (KAFKA-7128)."""
    leader = leader_state((1, 2), epoch_start=8)
    fetch(leader, 2, 10, 10)
    fetch(leader, 3, 7, 10)
    assert leader.shrink_or_expand_isr(5, 10, 0, ALL) is None


def test_stalled_follower_rejoins_the_isr_only_after_a_new_fetch() -> None:
    """The follower is still at the high watermark, which cannot advance while the ISR is below the minimum."""
    leader = leader_state((1, 2), min_isr=2)
    fetch(leader, 2, 10, 10)
    assert leader.shrink_or_expand_isr(10, 20, 1_001, (1, 2)) == IsrProposal((1,), 0, {})
    leader.update(ALL, (1,), 1)
    assert leader.high_watermark(10, 20, 1_001) == 10
    assert leader.shrink_or_expand_isr(10, 20, 1_001, (1, 2)) is None
    fetch(leader, 2, 20, 20, 5_000)
    assert leader.shrink_or_expand_isr(10, 20, 5_000, (1, 2)) == IsrProposal((1, 2), 1, {2: 9})


def test_stale_isr_update_is_ignored() -> None:
    leader = leader_state()
    leader.update(ALL, (1, 3), 5)
    leader.update(ALL, (1, 2), 4)
    assert (leader.isr, leader.partition_epoch) == ((1, 3), 5)


def test_fetch_from_a_broker_without_a_replica_is_ignored() -> None:
    assert not fetch(leader_state(), 4, 10, 10)


def test_low_watermark_is_the_lowest_log_start_offset_of_live_or_electable_replicas() -> None:
    leader = leader_state((1, 2))
    leader.record_fetch(2, 10, 3, 9, 10, 0)
    leader.record_fetch(3, 10, 1, 9, 10, 0)
    assert leader.low_watermark(5, (1, 2, 3)) == 1
    assert leader.low_watermark(5, (1, 2)) == leader.low_watermark(5, (1,)) == 3


def test_follower_joins_only_after_it_has_deleted_what_the_leader_had() -> None:
    leader = leader_state((1, 2), first_log_start=5)
    leader.record_fetch(2, 10, 5, 9, 10, 0)
    for log_start, joins in ((4, False), (5, True)):
        leader.record_fetch(3, 10, log_start, 9, 10, 0)
        assert (leader.shrink_or_expand_isr(10, 10, 0, ALL) is not None) == joins


def test_deletion_releases_an_eligible_replica_that_has_not_followed_it() -> None:
    leader = leader_state((1,), eligible=(2,), first_log_start=3)
    assert not leader.needs_release(10, 10)
    leader.deleted_upto = 5
    assert leader.needs_release(10, 10)


class History:
    """A seeded history of appends, fetches and ISR proposals whose responses are late or lost."""

    def __init__(self, seed: int) -> None:
        self.rng = seeded_random(seed)
        self.leader = leader_state(ALL)
        self.ends = {1: 0, 2: 0, 3: 0}  # the actual log end offsets
        self.now_ms = 0
        self.high_watermark = 0
        self.controller_isr, self.epoch = ALL, 0  # the controller's ISR
        self.proposal: IsrProposal | None = None

    def step(self) -> None:
        self.rng.choice((self.append, self.fetch, self.fetch, self.fetch, self.propose, self.respond))()
        self.high_watermark = self.leader.high_watermark(self.high_watermark, self.ends[1], self.now_ms)

    def append(self) -> None:
        self.ends[1] += self.rng.randint(1, 5)
        self.now_ms += self.rng.randint(0, LAG_MS)

    def fetch(self) -> None:
        """Let a follower fetch from its log end offset and receive part of the records."""
        broker = self.rng.choice((2, 3))
        fetch(self.leader, broker, self.ends[broker], self.ends[1], self.now_ms)
        self.ends[broker] = min(self.ends[1], self.ends[broker] + self.rng.randint(0, 10))

    def propose(self) -> None:
        self.proposal = (
            self.leader.shrink_or_expand_isr(self.high_watermark, self.ends[1], self.now_ms, ALL)
            or self.proposal
        )

    def respond(self) -> None:
        """Let the controller accept or reject the proposal. If the response is lost, the leader retries."""
        if self.proposal is None:
            return
        outdated = self.proposal.partition_epoch != self.epoch
        writes = not outdated and self.rng.random() < 0.7
        if writes:
            self.controller_isr, self.epoch = self.proposal.isr, self.epoch + 1
        if self.rng.random() < 0.7:
            self.proposal = None
            if writes or outdated:
                self.leader.update(ALL, self.controller_isr, self.epoch)
            else:
                self.leader.drop_proposal()


def test_every_isr_member_has_all_committed_records_in_random_histories() -> None:
    moved = grown = shrunk = 0
    for seed in range(300):
        history = History(seed)
        for _ in range(60):
            before = history.controller_isr
            history.step()
            assert all(history.ends[broker] >= history.high_watermark for broker in history.controller_isr), (
                f"seed {seed}"
            )
            shrunk += len(history.controller_isr) < len(before)
            grown += len(history.controller_isr) > len(before)
        moved += history.high_watermark > 0
    assert min(moved, grown, shrunk) > 30, "the histories exercise too few ISR changes"


def test_high_watermark_waits_for_a_caught_up_replica_outside_the_isr_until_it_is_dead() -> None:
    leader = leader_state((1, 2))
    fetch(leader, 3, 10, 10)
    fetch(leader, 2, 20, 20)
    for broker_id in (2, 9):
        leader.forget_dead_follower(broker_id)
    assert leader.high_watermark(0, 20, 0) == 10
    assert leader.shrink_isr(30, 0) is None, "an ISR member keeps its full lag time"
    leader.forget_dead_follower(3)
    assert leader.high_watermark(0, 20, 0) == 20


@pytest.mark.parametrize(
    ("fetching", "min_isr", "shrunk", "is_isolated"),
    [
        ((2, 3), 3, None, False),
        ((2,), 2, (1, 2), False),
        ((2,), 3, None, False),  # No other leader could have three replicas either.
        ((), 1, (1,), False),
        ((), 2, None, True),
    ],
)
def test_leader_shrinks_the_isr_down_to_min_isr_and_is_isolated_below_it(
    fetching: tuple[int, ...], min_isr: int, shrunk: tuple[int, ...] | None, is_isolated: bool
) -> None:
    leader, now_ms = leader_state(min_isr=min_isr), LAG_MS + 1
    for broker_id in fetching:
        fetch(leader, broker_id, 10, 10, now_ms)
    assert (leader.shrink_isr(10, LAG_MS), leader.is_isolated(10, LAG_MS)) == (None, False)
    assert (leader.shrink_isr(10, now_ms), leader.is_isolated(10, now_ms)) == (shrunk, is_isolated)
    assert leader.has_silent_follower(now_ms) == (len(fetching) < 2)


@pytest.mark.parametrize(
    ("fetching", "unreachable", "min_isr", "shrunk"),
    [
        ((2,), (3,), 2, (1, 2)),
        ((2,), (3,), 1, (1, 2)),
        ((2,), (3,), 3, None),
        ((2,), (), 2, None),
        ((2, 3), (3,), 2, None),
        ((), (3,), 1, None),
        ((), (2, 3), 1, None),
    ],
)
def test_unreachable_follower_expires_only_if_it_is_silent_and_enough_others_fetch(
    fetching: tuple[int, ...], unreachable: tuple[int, ...], min_isr: int, shrunk: tuple[int, ...] | None
) -> None:
    leader = LeaderState(1, ALL, ALL, 0, 0, 0, min_isr)
    now_ms = UNREACHABLE_LAG_MS + 1
    assert not leader.expire_unreachable(unreachable, 10, UNREACHABLE_LAG_MS)
    for broker_id in fetching:
        fetch(leader, broker_id, 5, 10, now_ms)
    assert leader.expire_unreachable(unreachable, 10, now_ms) == (shrunk is not None)
    assert leader.shrink_isr(10, now_ms) == shrunk
    assert not leader.expire_unreachable(unreachable, 10, now_ms), "it is reported once"


def test_idle_leader_is_isolated_when_its_caught_up_followers_stop_fetching() -> None:
    leader = leader_state(min_isr=2)
    for broker_id in (2, 3):
        leader.record_fetch(broker_id, 10, broker_id, 9, 10, 0)
    assert [leader.is_isolated(10, now_ms) for now_ms in (LAG_MS, LAG_MS + 1)] == [False, True]
    assert [leader.log_start_of(each) for each in (2, 3, 9)] == [2, 3, -1]
