"""Model test of a leader's view of its followers, in which time matters.

The model keeps every fetch, and derives each decision from the definitions in the docstring of in_sync_replicas.py.
Times and offsets move in steps of the limits, so that every comparison meets equal values.
"""

from __future__ import annotations

import math
from random import Random
from typing import NamedTuple

import pytest

from pykbroker.core.replication.in_sync_replicas import LeaderState
from pykbroker.core.replication.nearest_replica import preferred_read_replica
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random

LAG_MS, LEADER, FOLLOWERS = 4, 0, (1, 2, 3)


class Fetch(NamedTuple):
    at_ms: int
    offset: int
    log_start: int
    leader_end: int
    broker_epoch: int


class History:
    def __init__(self, rng: Random) -> None:
        self.rng, self.now_ms = rng, rng.choice((0, 1_000))
        self.epoch_start = self.end = rng.choice((0, 3))
        self.high_watermark, self.partition_epoch, self.min_isr = 0, 5, rng.randint(1, 3)
        self.isr = (LEADER, *rng.sample(FOLLOWERS, rng.randint(0, 3)))
        self.proposal: tuple[int, ...] | None = None
        self.fetches: dict[int, list[Fetch]] = {each: [] for each in FOLLOWERS}
        self.caught_up = {each: self.now_ms if each in self.isr else -math.inf for each in FOLLOWERS}
        self.state = LeaderState(
            LEADER, (LEADER, *FOLLOWERS), self.isr, 5, self.end, self.now_ms, self.min_isr, LAG_MS
        )

    def last(self, broker_id: int) -> Fetch:
        return (self.fetches[broker_id] or [Fetch(-(10**9), -1, -1, -1, -1)])[-1]

    def keeps_up(self, broker_id: int) -> bool:
        return self.last(broker_id).offset == self.end or self.now_ms - self.caught_up[broker_id] <= LAG_MS

    def in_sync(self) -> list[int]:
        return [each for each in self.isr if each == LEADER or self.keeps_up(each)]

    def last_heard(self, broker_id: int) -> float:
        return max(self.last(broker_id).at_ms, self.caught_up[broker_id])

    def append(self) -> None:
        self.end += 1

    def wait(self) -> None:
        self.now_ms += self.rng.randint(1, 2)

    def fetch(self) -> None:
        broker_id = self.rng.choice((1, 1, 1, 2, 2, 3))
        last = self.last(broker_id)
        offset = max(self.rng.choice((self.end, last.leader_end, last.offset, self.end - 1)), last.offset, 0)
        fetch = Fetch(self.now_ms, offset, self.rng.randint(0, offset), self.end, self.rng.randint(1, 9))
        assert self.state.record_fetch(
            broker_id, offset, fetch.log_start, fetch.broker_epoch, self.end, self.now_ms
        )
        if offset == self.end:
            self.caught_up[broker_id] = self.now_ms
        elif self.fetches[broker_id] and offset >= last.leader_end:
            self.caught_up[broker_id] = max(self.caught_up[broker_id], last.at_ms)
        self.fetches[broker_id].append(fetch)

    def propose(self) -> None:
        eligible = self.rng.sample(FOLLOWERS, self.rng.randint(2, 3))
        needed = max(self.high_watermark, self.epoch_start)
        candidates = (each for each in FOLLOWERS if each in eligible and each not in self.isr)
        joining = [each for each in candidates if self.last(each).offset >= needed and self.keeps_up(each)]
        proposal = self.state.shrink_or_expand_isr(self.high_watermark, self.end, self.now_ms, eligible)
        isr = (*self.in_sync(), *joining)
        if self.proposal is not None or isr == self.isr:
            assert proposal is None
        else:
            assert proposal == (
                isr,
                self.partition_epoch,
                {each: self.last(each).broker_epoch for each in joining},
            )
            self.proposal = isr

    def respond(self) -> None:
        """Deliver the controller's state, which may be stale or unchanged, or reject the proposal."""
        step = self.rng.choice((-1, 0, 1, 1, 1, None))
        if step is None:
            self.state.drop_proposal()
            self.proposal = None
            return
        isr = self.isr if step == 0 else self.proposal or self.isr[: max(len(self.isr) - 1, 1)]
        self.state.update((LEADER, *FOLLOWERS), isr, self.partition_epoch + step)
        if step > 0:
            self.caught_up |= dict.fromkeys({*self.isr} - {*isr}, -math.inf)
            self.isr, self.partition_epoch, self.proposal = isr, self.partition_epoch + 1, None

    def report_death(self) -> None:
        broker_id = self.rng.choice((*FOLLOWERS, 9))
        self.state.forget_dead_follower(broker_id)
        if broker_id in FOLLOWERS and broker_id not in self.isr:
            self.caught_up[broker_id] = -math.inf

    def check(self) -> None:
        rng, state, in_sync, arguments = self.rng, self.state, self.in_sync(), (self.end, self.now_ms)
        maximal = {*self.isr, *(self.proposal or ())}
        found = state.high_watermark(self.high_watermark, *arguments)
        if len(self.isr) >= self.min_isr:
            awaited = [self.last(each).offset for each in FOLLOWERS if each in maximal or self.keeps_up(each)]
            self.high_watermark = max(self.high_watermark, min([self.end, *awaited]))
        assert (found, state.maximal_isr) == (self.high_watermark, maximal)
        may_shrink = self.min_isr <= len(in_sync) < len(self.isr)
        assert state.shrink_isr(*arguments) == (tuple(in_sync) if may_shrink else None)
        fetching = [
            each for each in in_sync if each == LEADER or self.now_ms - self.last_heard(each) <= LAG_MS
        ]
        assert state.is_isolated(*arguments) == (len(self.isr) > 1 and len(fetching) < self.min_isr)
        since_ms = self.now_ms - rng.randint(0, LAG_MS)
        assert state.has_silent_follower(since_ms) == any(
            self.last_heard(each) < since_ms for each in maximal - {LEADER}
        )
        live = rng.sample((LEADER, *FOLLOWERS), 2)
        starts = {each: self.last(each).log_start for each in FOLLOWERS}
        assert state.low_watermark(2, live) == min(
            [2, *(starts[each] for each in maximal.union(live) - {LEADER})]
        )
        assert {each: state.log_start_of(each) for each in (*FOLLOWERS, 9)} == starts | {9: -1}

        racks, offset = {each: rng.choice("ab") for each in (*live, 1)}, rng.randint(0, self.end)
        near = [each for each in self.isr if each != LEADER and racks.get(each) == "a"]
        near = [each for each in near if starts[each] <= offset <= self.last(each).offset]
        best = max(near, key=lambda each: (self.last(each).offset, self.caught_up[each], each), default=None)
        assert preferred_read_replica(state, "a", offset, racks) == (
            None if racks.get(LEADER) == "a" else best
        )


@pytest.mark.parametrize("seed", range(4))
async def test_leader_state_matches_its_definitions(seed: int) -> None:
    rng = seeded_random(seed)
    for _ in range(12):
        history = History(rng)
        steps = {
            history.append: 4,
            history.wait: 4,
            history.fetch: 6,
            history.propose: 3,
            history.respond: 2,
            history.report_death: 1,
        }
        await run_history(rng, steps, 60, history.check)
