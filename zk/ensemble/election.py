"""ZooKeeper's fast leader election for one server, without I/O (FastLeaderElection).

Each server votes for the latest history that it knows of: the highest current epoch, then the highest zxid, then the highest
server ID. It broadcasts every change of its vote and adopts a better vote at once, so the votes converge. When a quorum has
the same vote, a server waits `FINALIZE_S` for a better one and then decides.

Votes count within one round. A server starts a new round when it loses its leader, and joins any later round that it sees.
A server that has a leader replies to those that are looking. They join that leader if a majority follows it and the leader
itself confirms that it leads.

A vote shows only that its sender can send. The candidate may be unable to accept connections, or to receive anything, and
would then win every election. So a server that has failed to follow a candidate *avoids* it for a while: it ignores all
votes for that candidate. If the others are a majority, they elect one of themselves in the meantime. A leader that
has found no quorum, or has lost it, avoids itself, and votes for another server.

Safety does not depend on the election: two servers may both believe that they lead. A leader does nothing until a
quorum has accepted its epoch (leader.py), and only one of the two can achieve that. A lost, late or duplicated
notification only costs time.
"""

from __future__ import annotations

from typing import NamedTuple

from zk.ensemble.packets import Notification, PeerState
from zk.ensemble.quorum import has_member_majority, is_majority, is_quorum

FINALIZE_S = 0.2
MIN_RESEND_S = 0.2  # The interval between broadcasts of an unchanged vote doubles from here
MAX_RESEND_S = 1.0  # up to here. Only a broadcast notices that an outage has ended.


class Vote(NamedTuple):
    """A candidate and its history. The greater vote wins."""

    epoch: int
    zxid: int
    leader: int


Outbox = list[tuple[int, Notification]]
"""Notifications to send, each with the server ID of its recipient."""


class Election:
    """The election state of one server.

    Attributes:
        state: A `PeerState`, or None while the server takes no part in elections.
        vote: The current vote. It names the leader once the state is FOLLOWING or LEADING.
        provisional: The voters whose latest notification said that they are provisional (quorum.py).
        next_tick_at: When `tick` has work to do, or None.
    """

    def __init__(self, server_id: int, voters: frozenset[int]) -> None:
        self.server_id = server_id
        self.voters = voters
        self.state: int | None = None
        self.round = 0
        self.vote = Vote(0, 0, server_id)
        self.provisional: set[int] = set()
        self.next_tick_at: float | None = None
        self._own_history = self.vote
        self._heard_from = {server_id}
        self._votes: dict[int, Vote] = {}  # of the current round
        self._decided: dict[int, Notification] = {}  # of servers that have a leader
        self._decide_at: float | None = None
        self._resend_at = 0.0
        self._resend_s = MIN_RESEND_S
        self._avoided_until: dict[int, float] = {}  # by candidate
        self._latest: dict[int, Notification] = {}  # by sender, since `start`

    def start(self, epoch: int, zxid: int, now: float, is_provisional: bool = False) -> Outbox:
        """Start looking for a leader, given this server's current epoch and the last zxid in its log."""
        self._set_provisional(self.server_id, is_provisional)
        self.state = PeerState.LOOKING
        self.round += 1
        self._own_history = Vote(epoch, zxid, self.server_id)
        self.vote = self._own_vote()
        self._decided = {}
        self._latest = {}
        self._resend_s = MIN_RESEND_S
        return self._start_round(now)

    def avoid(self, candidate: int, until: float) -> None:
        """Ignore the votes for a server until the given time. Call this before `start`."""
        self._avoided_until[candidate] = until

    def has_alternative(self) -> bool:
        """Return whether the servers that are looking for another leader would be a quorum together with this one."""
        looking = [
            sender
            for sender, each in self._latest.items()
            if each.state == PeerState.LOOKING and each.leader != self.vote.leader
        ]
        return is_quorum([self.server_id, *looking], self.voters, self.provisional)

    def known_provisional(self) -> list[int]:
        """Return the voters that are provisional in this election. A silent one may have been admitted since the last."""
        return sorted(self.provisional & {self.server_id, *self._latest})

    def withdraw(self) -> None:
        """Neither vote nor reply until the next `start`."""
        self.state = self.next_tick_at = self._decide_at = None

    def _set_provisional(self, server_id: int, is_provisional: bool) -> None:
        (self.provisional.add if is_provisional else self.provisional.discard)(server_id)

    def _own_vote(self) -> Vote:
        """Return this server's candidacy. A provisional server claims an empty history unless it may lead (quorum.py)."""
        may_lead = self.server_id not in self.provisional or (
            self._heard_from == self.voters
            and not has_member_majority(self.voters, self.voters, self.provisional)
        )
        is_candidate = may_lead and self.server_id not in self._avoided_until
        return self._own_history if is_candidate else Vote(0, 0, self.server_id)

    def _start_round(self, now: float) -> Outbox:
        self._votes = {}
        return self._broadcast(now)

    def _broadcast(self, now: float) -> Outbox:
        self._votes[self.server_id] = self.vote
        self._resend_at = now + self._resend_s
        self._count_votes(now)
        return [(voter, self.notification()) for voter in sorted(self.voters) if voter != self.server_id]

    def notification(self) -> Notification:
        assert self.state is not None
        vote = self.vote
        is_provisional = self.server_id in self.provisional
        return Notification(self.state, vote.leader, vote.zxid, self.round, vote.epoch, is_provisional)

    def _count_votes(self, now: float) -> None:
        agreeing = [voter for voter, vote in self._votes.items() if vote == self.vote]
        if not is_quorum(agreeing, self.voters, self.provisional):
            self._decide_at = None
        elif self._decide_at is None:
            self._decide_at = now + FINALIZE_S
        if self._decide_at is None:
            self.next_tick_at = min([self._resend_at, *self._avoided_until.values()])
        else:
            self.next_tick_at = min(self._decide_at, self._resend_at)

    def tick(self, now: float) -> Outbox:
        """Decide the election, or broadcast the vote again, if it is time."""
        if self.state != PeerState.LOOKING:
            return []
        if self._decide_at is not None and now >= self._decide_at:
            self._decide()
            return []
        if self._decide_at is None and any(until <= now for until in self._avoided_until.values()):
            self._avoided_until = {each: until for each, until in self._avoided_until.items() if until > now}
            self.vote = max(self.vote, self._own_vote())
            self.round += 1  # The others then repeat the votes that were ignored.
            return self._start_round(now)
        if now < self._resend_at:
            return []
        self._resend_s = min(self._resend_s * 2, MAX_RESEND_S)
        return self._broadcast(now)

    def _decide(self) -> None:
        self.state = PeerState.LEADING if self.vote.leader == self.server_id else PeerState.FOLLOWING
        self.next_tick_at = self._decide_at = None

    def epoch_established(self, epoch: int) -> None:
        """Report the leader's new epoch to servers that look from now on (QuorumPeer.updateElectionVote)."""
        self.vote = self.vote._replace(epoch=epoch)

    def receive(self, sender: int, notification: Notification, now: float) -> Outbox:
        if sender not in self.voters or sender == self.server_id:
            return []
        self._heard_from.add(sender)
        self._set_provisional(sender, notification.is_provisional)
        if self.state is None:
            return []
        self._latest[sender] = notification
        if self.state != PeerState.LOOKING:
            return [(sender, self.notification())] if notification.state == PeerState.LOOKING else []
        if notification.leader not in self.voters:
            return []
        if notification.leader in self._avoided_until:
            return self._ignore_vote(sender, notification, now)
        if notification.state == PeerState.LOOKING:
            return self._receive_vote(sender, notification, now)
        if notification.state in (PeerState.FOLLOWING, PeerState.LEADING):
            return self._receive_decision(sender, notification, now)
        return []

    def _ignore_vote(self, sender: int, notification: Notification, now: float) -> Outbox:
        """Withdraw the sender's earlier vote, which its vote for an avoided candidate replaces."""
        self._votes.pop(sender, None)
        self._count_votes(now)
        is_behind = notification.state == PeerState.LOOKING and notification.round < self.round
        return [(sender, self.notification())] if is_behind else []

    def _receive_vote(self, sender: int, notification: Notification, now: float) -> Outbox:
        if notification.round < self.round:
            return [(sender, self.notification())]
        vote = Vote(notification.epoch, notification.zxid, notification.leader)
        outbox = []
        best = max(vote, self._own_vote())
        if notification.round > self.round:
            self.round = notification.round
            self.vote = best
            self._decide_at = None
            outbox = self._start_round(now)
        elif best > self.vote:
            self.vote = best
            self._decide_at = None
            outbox = self._broadcast(now)
        self._votes[sender] = vote
        self._count_votes(now)
        return outbox

    def _receive_decision(self, sender: int, notification: Notification, now: float) -> Outbox:
        """Join a leader that a majority follows. Their rounds and zxids may differ, but each epoch has one leader.

        A server that decided in the current round also voted in it. Counting that vote gives a waiting candidate its quorum.
        """
        self._decided[sender] = notification
        leader = self._decided.get(notification.leader)
        is_confirmed = leader is not None and leader.state == PeerState.LEADING
        is_own = notification.leader == self.server_id
        followers = sum(
            (each.leader, each.epoch) == (notification.leader, notification.epoch)
            for each in self._decided.values()
        )
        if is_confirmed and not is_own and is_majority(followers, len(self.voters)):
            self.round = notification.round
            self.vote = Vote(notification.epoch, notification.zxid, notification.leader)
            self._decide()
        elif notification.round == self.round and (is_confirmed or is_own):
            return self._receive_vote(sender, notification, now)
        return []
