"""Properties of the election state machine for random ensembles on a network without faults.

A wrong election only costs time, so the safety checks of the histories do not notice it.
"""

from __future__ import annotations

from collections import Counter, deque
from itertools import pairwise

import pytest

from tests.support.seeds import seeded_random
from zk.ensemble.election import FINALIZE_S, MAX_RESEND_S, MIN_RESEND_S, Election, Outbox
from zk.ensemble.packets import Notification, PeerState

AVOID_S = 20.0


class Network:
    """Delivers notifications at once and in order, and runs the ticks. Only the servers in `up` receive anything."""

    def __init__(self, size: int) -> None:
        voters = frozenset(range(1, size + 1))
        self.servers = {each: Election(each, voters) for each in sorted(voters)}
        self.up: set[int] = set()
        self.now = 100.0
        self.sent: list[tuple[float, int, int]] = []
        self.decided_at: dict[int, float] = {}
        self._queue: deque[tuple[int, int, Notification]] = deque()

    def start(self, server_id: int, history: tuple[int, int], is_provisional: bool = False) -> None:
        self.up.add(server_id)
        self.decided_at.pop(server_id, None)
        self._send(server_id, self.servers[server_id].start(*history, self.now, is_provisional))

    def _send(self, sender: int, outbox: Outbox) -> None:
        for recipient, notification in outbox:
            assert recipient != sender
            self.sent.append((self.now, sender, recipient))
            self._queue.append((sender, recipient, notification))
        if self.servers[sender].state != PeerState.LOOKING:
            assert self.servers[sender].next_tick_at is None
            self.decided_at.setdefault(sender, self.now)

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while True:
            assert len(self.sent) < 5_000, "the servers never fall silent"
            if self._queue:
                sender, recipient, notification = self._queue.popleft()
                if recipient in self.up:
                    self._send(recipient, self.servers[recipient].receive(sender, notification, self.now))
                continue
            ticks = [(at, each) for each in self.up if (at := self.servers[each].next_tick_at) is not None]
            if not ticks or min(ticks)[0] > end:
                self.now = end
                return
            at, due = min(ticks)
            assert self.servers[due].tick(at - 0.001) == [], "a tick acts before its time"
            assert self.servers[due].state == PeerState.LOOKING
            self.now = max(self.now, at)
            self._send(due, self.servers[due].tick(self.now))
            assert self.servers[due].next_tick_at != at, "a tick does nothing at its time"

    def leaders(self) -> set[int | None]:
        """Return the leader of each server that is up, or None for one that is still looking."""
        for server_id in self.decided_at:
            server = self.servers[server_id]
            assert (server.state == PeerState.LEADING) == (server.vote.leader == server_id)
        return {self.servers[each].vote.leader if each in self.decided_at else None for each in self.up}


def test_latest_history_among_a_quorum_wins_after_one_wait() -> None:
    rng, events = seeded_random(1), Counter[str]()
    for _ in range(400):
        size = rng.randint(1, 5)
        network = Network(size)
        histories = {each: (rng.randint(1, 2), rng.randint(0, 2)) for each in network.servers}
        provisional = {each for each in histories if rng.random() < 0.25}
        up = rng.sample([*histories], rng.choice((size, rng.randint(1, size))))
        for each in up:
            network.servers[each].round = rng.randint(0, 2)
            network.start(each, histories[each], each in provisional)
        start = network.now
        network.run(60)
        members = {*up} - provisional
        if 2 * len(members) <= size and len(up) < size:
            assert network.leaders() == {None}
            events["no quorum"] += 1
            continue
        winner = max(members if 2 * len(members) > size else up, key=lambda each: (histories[each], each))
        assert network.leaders() == {winner}
        assert max(network.decided_at.values()) <= start + MIN_RESEND_S + FINALIZE_S + 1e-6
        assert min(network.decided_at.values()) >= start + FINALIZE_S
        assert all(at <= max(network.decided_at.values()) for at, *_ in network.sent)
        events["provisional leader"] += winner in provisional

        for each in up:
            network.servers[each].epoch_established(3)
        for late in histories.keys() - {*up}:  # A later server joins at once, however recent its history is.
            network.start(late, (2, 9))
            network.run(0)
            assert network.leaders() == {winner}
            assert network.servers[late].vote.epoch == 3
            events["joined"] += 1
    assert min(events.values()) >= 10, events


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("avoiders", ["itself", "others"])
@pytest.mark.parametrize("has_alternative", [False, True])
def test_avoided_candidate_wins_only_after_the_time_is_up(
    size: int, avoiders: str, has_alternative: bool
) -> None:
    network, best = Network(size), 1
    up = range(1, size + 1 if has_alternative else size // 2 + 2)
    for each in up:
        if (each == best) == (avoiders == "itself"):
            network.servers[each].avoid(best, network.now + AVOID_S)
        network.start(each, (1, 9 if each == best else 0))
    network.run(AVOID_S - 1)
    if has_alternative or avoiders == "itself":
        assert network.leaders() == {max(up)}
    else:
        assert network.leaders() == {None}
        network.run(1 + FINALIZE_S + 1e-6)
        assert network.leaders() == {best}


def test_unanswered_vote_is_repeated_with_exponential_backoff() -> None:
    network = Network(3)
    for _ in range(2):  # A new election begins with the shortest interval again.
        network.sent.clear()
        network.start(1, (1, 1))
        network.run(30)
        times = [at for at, _, recipient in network.sent if recipient == 2]
        expected = [min(MIN_RESEND_S * 2**retry, MAX_RESEND_S) for retry in range(31)]
        assert [later - earlier for earlier, later in pairwise(times)] == pytest.approx(expected)


@pytest.mark.parametrize("sender", [1, 2, 9])
@pytest.mark.parametrize("leader", [2, 9])
@pytest.mark.parametrize("state", [PeerState.LOOKING, PeerState.OBSERVING])
@pytest.mark.parametrize("has_withdrawn", [False, True])
def test_only_votes_of_other_voters_for_a_voter_count(
    sender: int, leader: int, state: int, has_withdrawn: bool
) -> None:
    election = Election(1, frozenset({1, 2, 3}))
    election.start(1, 1, 0)
    if has_withdrawn:
        election.withdraw()
    outbox = election.receive(sender, Notification(state, leader, 5, election.round, 5), 0)
    counts = (sender, leader, state, has_withdrawn) == (2, 2, PeerState.LOOKING, False)
    assert (bool(outbox), election.vote.leader) == (counts, 2 if counts else 1)


@pytest.mark.parametrize("rounds_ahead", [-1, 0, 1])
@pytest.mark.parametrize("state", [PeerState.LEADING, PeerState.FOLLOWING])
def test_decision_of_a_minority_counts_only_in_its_round_and_if_its_leader_leads(
    rounds_ahead: int, state: int
) -> None:
    election = Election(1, frozenset({1, 2, 3}))
    election.start(1, 1, 0)
    sender = 2 if state == PeerState.LEADING else 3
    outbox = election.receive(sender, Notification(state, 2, 5, election.round + rounds_ahead, 5), 0)
    counts = (rounds_ahead, state) == (0, PeerState.LEADING)
    assert (bool(outbox), election.vote.leader) == (counts, 2 if counts else 1)


def test_new_server_follows_a_leader_from_the_first_round_of_apache_zookeeper():
    """The leader's other voter is down, so its decision counts only as a vote, which must be of the same round."""
    election = Election(1, frozenset({1, 2, 3}))
    election.start(0, 0, now=0)
    election.receive(2, Notification(PeerState.LEADING, leader=2, zxid=0, round=1, epoch=0), now=0)
    election.tick(FINALIZE_S)
    assert (election.state, election.vote.leader) == (PeerState.FOLLOWING, 2)
