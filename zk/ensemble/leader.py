"""The leader of ZooKeeper Atomic Broadcast (ZAB), without I/O: packets go in, effects come out (Leader, LearnerHandler).

follower.py shows the exchange of packets. A term has three phases:

1. Discovery. The leader collects the accepted epochs of a quorum and picks a later one. A server that accepts it
   follows no earlier leader, so only one of two rival leaders can proceed. No counted follower may have a later
   history than the leader.
2. Synchronization. Each follower receives what it lacks and truncates what only it has. Once a quorum has acknowledged the
   leader's history, that history cannot be lost, and the epoch is established.
3. Broadcast. The leader logs each write, proposes it to all followers, and commits it when a quorum has it on disk.

quorum.py defines a quorum, and explains how provisional servers become full members.

Invariants:

1. A committed transaction is in the logs of a quorum. So every later quorum has a server with it, and
   elections prefer that one.
2. All logs that contain a committed zxid are identical up to it. Followers verify this with the leader's tree digest.
3. The leader counts itself only for what its own disk has.
4. A `sync` completes only after a quorum has replied to a ping that was sent after it. So a deposed leader completes none.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from operator import itemgetter
from typing import NamedTuple, Protocol

from zk.ensemble import packets
from zk.ensemble.config import EnsembleConfig
from zk.ensemble.effects import (
    AcceptEpoch,
    AdoptEpoch,
    BecomeMember,
    Commit,
    Disconnect,
    Effect,
    ProcessRequest,
    ProposeNoop,
    RecordVoters,
    Resign,
    Revalidate,
    Send,
    Serve,
    SyncDone,
    TouchSessions,
)
from zk.ensemble.learner import LearnerHandler
from zk.ensemble.packets import PROTOCOL_VERSION, SIGNATURE, Packet, PacketType, ProtocolError, pack
from zk.ensemble.quorum import has_member_majority, is_quorum
from zk.jute import INT
from zk.proto import Op

COUNTER_MASK = 0xFFFFFFFF  # The lower half of a zxid counts the transactions of an epoch.
LAST_COUNTER = 0xFFFFFF00  # The leader starts a new epoch before the counter overflows.
UP_TO_DATE = pack(Packet(PacketType.UP_TO_DATE, -1))


class History(Protocol):
    """The leader's own durable state (replica.py).

    Attributes:
        zxids: The zxids of the most recent transactions, preceded by the zxid before the first of them.
    """

    zxids: list[int]
    accepted_epoch: int
    current_epoch: int
    is_provisional: bool

    @property
    def last_zxid(self) -> int:
        """The zxid of the last transaction, or the start of the current epoch if that has none."""

    @property
    def checksum(self) -> int:
        """The digest of the tree at `last_zxid` (digest.py)."""

    def proposals(self, first: int) -> Iterable[bytes]:
        """Return the encoded transactions from `zxids[first]` on."""

    def capture_snapshot(self) -> Callable[[], bytes]:
        """Capture the tree as it is now, and return a function that encodes it."""


class PendingSync(NamedTuple):
    """A `sync` that waits for a quorum's replies to a ping, and for a commit. `learner` is None for a local client."""

    ping_id: int
    zxid: int
    learner: LearnerHandler | None


class Leader:
    """One attempt to lead.

    Args:
        identity: Returns this server's encoded identity (identity.py), if it has one. It changes with the voter set.
    """

    def __init__(
        self,
        config: EnsembleConfig,
        history: History,
        now: float,
        identity: Callable[[], str | None] = lambda: None,
    ) -> None:
        self.epoch = history.accepted_epoch + 1
        self.is_serving = False
        self.learners: dict[LearnerHandler, None] = {}
        self.latest_learners: dict[int, LearnerHandler] = {}  # By server ID, also after a disconnection.
        self.last_zxid = self.committed_zxid = history.last_zxid
        self._config = config
        self._history = history
        self._identity = identity
        self._server_id = config.server_id
        self._voters = frozenset(config.servers)
        self._own_history = history.current_epoch, self.last_zxid
        self._started_at = now
        self._discovered = {self._server_id}  # The servers whose accepted epochs are known.
        self._is_epoch_chosen = False
        self._accepted_by = {self._server_id}
        self._has_adopted_epoch = False
        self._flushed_zxid = 0
        self._provisional = {self._server_id} if history.is_provisional else set()
        self._last_join_zxid = 0  # The last zxid before the latest follower was synchronized.
        self._committed_digest = history.checksum
        self._uncommitted_digests: deque[int] = deque()
        self._ping_id = 0
        self._pending_syncs: deque[PendingSync] = deque()

    def _is_quorum(self, servers: Collection[int]) -> bool:
        return is_quorum(servers, self._voters, self._provisional)

    def is_member(self, server_id: int) -> bool:
        """Return whether a server counts towards a majority (quorum.py)."""
        return server_id not in self._provisional

    # -- connections

    @property
    def is_quorum_connected(self) -> bool:
        return self._is_quorum(
            {self._server_id, *(each.server_id for each in self.learners if each.server_id)}
        )

    def add_learner(self, link: object, now: float) -> LearnerHandler:
        learner = LearnerHandler(link, now)
        self.learners[learner] = None
        return learner

    def remove_learner(self, learner: LearnerHandler) -> None:
        self.learners.pop(learner, None)

    def _disconnect(self, learner: LearnerHandler, reason: str) -> Effect:
        del self.learners[learner]
        return Disconnect(learner, reason)

    def receive(self, learner: LearnerHandler, packet: Packet, now: float) -> list[Effect]:
        """Process a follower's packet. After a ProtocolError the caller must close that follower's connection."""
        learner.heard_at = now
        if learner.is_serving and learner.logged_zxid >= self.committed_zxid:
            learner.caught_up_at = now
        if not learner.server_id:
            return self._receive_follower_info(learner, packet)
        if not learner.has_accepted_epoch:
            return self._receive_ack_epoch(learner, packet)
        if packet.type == PacketType.ACK:
            return self._receive_ack(learner, packet.zxid)
        if not learner.has_adopted_epoch:
            raise ProtocolError(f"it sent a packet of type {packet.type} before it was synchronized")
        if packet.type == PacketType.PING:
            learner.acked_ping = min(packet.zxid, self._ping_id)
            return [TouchSessions(packets.parse_sessions(packet.data)), *self._complete_syncs()]
        if self.is_serving and packet.type == PacketType.REVALIDATE:
            return [Revalidate(learner, session_id) for session_id, _ in packets.parse_sessions(packet.data)]
        if self.is_serving and packet.type == PacketType.REQUEST:
            request = packets.parse_request(packet)
            if request.op == Op.SYNC:
                return self.sync(learner)
            return [ProcessRequest(learner, request, packet.auth_info)]
        raise ProtocolError(f"it sent an unexpected packet of type {packet.type}")

    # -- discovery

    def _receive_follower_info(self, learner: LearnerHandler, packet: Packet) -> list[Effect]:
        if packet.type != PacketType.FOLLOWER_INFO:
            raise ProtocolError("it is not a follower (observers are not supported)")
        server_id, is_provisional = packets.parse_follower_info(packet)
        if server_id not in self._voters or server_id == self._server_id:
            raise ProtocolError(f"it claims to be server {server_id}, which is not a peer of this server")
        stale = [each for each in self.learners if each.server_id == server_id]
        effects = [self._disconnect(each, "it opened a new connection") for each in stale]
        learner.server_id = server_id
        (self._provisional.add if is_provisional else self._provisional.discard)(server_id)
        accepted_epoch = packet.zxid >> 32
        if self._is_epoch_chosen:
            if accepted_epoch > self.epoch:  # Its candidate never led. It cannot follow an earlier epoch.
                name = self._config.name_of(server_id)
                reason = f"{name} has accepted epoch {accepted_epoch}, which is later than {self.epoch}"
                return [AcceptEpoch(accepted_epoch), Resign(reason)]  # The next epoch is then late enough.
            return [*effects, self._announce_epoch(learner)]
        self.epoch = max(self.epoch, accepted_epoch + 1)
        self._discovered.add(server_id)
        if self._server_id in self._provisional and has_member_majority(
            self._discovered, self._voters, self._provisional
        ):
            return [Resign("this server is provisional, and a majority of full members is available")]
        if not self._is_quorum(self._discovered):
            return effects
        self._is_epoch_chosen = True
        announcements = [self._announce_epoch(each) for each in self.learners if each.server_id]
        return [*effects, AcceptEpoch(self.epoch), *announcements]

    def _announce_epoch(self, learner: LearnerHandler) -> Effect:
        packet = Packet(PacketType.LEADER_INFO, self.epoch << 32, INT.pack(PROTOCOL_VERSION))
        return Send(pack(packet.with_attribute(packets.IDENTITY, self._identity())), learner)

    def _receive_ack_epoch(self, learner: LearnerHandler, packet: Packet) -> list[Effect]:
        if packet.type != PacketType.ACK_EPOCH or packet.data is None or len(packet.data) != INT.size:
            raise ProtocolError(f"it sent a packet of type {packet.type} instead of ACK_EPOCH")
        (current_epoch,) = INT.unpack(packet.data)
        learner.has_accepted_epoch = True
        learner.last_zxid = packet.zxid
        self.latest_learners[learner.server_id] = learner
        if self._has_adopted_epoch:
            return self._synchronize(learner)
        if current_epoch != packets.ALREADY_ACCEPTED:
            if (current_epoch, packet.zxid) <= self._own_history:
                self._accepted_by.add(learner.server_id)
            elif learner.server_id not in self._provisional:
                raise ProtocolError("its history is later than the leader's")
        if not self._is_quorum(self._accepted_by):
            return []
        self._has_adopted_epoch = True
        effects: list[Effect] = [AdoptEpoch(self.epoch)]
        for connected in tuple(self.learners):
            if connected.has_accepted_epoch:
                effects += self._synchronize(connected)
        return effects

    # -- synchronization

    def _synchronize(self, learner: LearnerHandler) -> list[Effect]:
        """Bring a follower's log to the end of the leader's (LearnerHandler.syncFollower)."""
        zxids = self._history.zxids
        committed = bisect_right(zxids, self.committed_zxid) - 1
        # A provisional server may have run standalone and used the same zxids for other transactions.
        may_have_diverged = not self._provisional.isdisjoint((learner.server_id, self._server_id))
        # A follower asks for a snapshot by reporting an empty log (`Replica.needs_snapshot`).
        wants_snapshot = zxids[-1] > learner.last_zxid == 0
        if learner.last_zxid < zxids[0] or committed < 0 or may_have_diverged or wants_snapshot:
            learner.pending_snapshot = self.last_zxid, self._history.capture_snapshot()
            return self._send_snapshots()
        shared = min(bisect_right(zxids, learner.last_zxid) - 1, committed)
        # A zxid with a counter of zero marks the start of an epoch, and is no transaction to truncate.
        must_truncate = zxids[shared] != learner.last_zxid and learner.last_zxid & COUNTER_MASK != 0
        if must_truncate:
            packet = Packet(PacketType.TRUNC, zxids[shared])
        else:
            packet = Packet(PacketType.DIFF, zxids[committed])
        return [Send(pack(packet), learner), self._start_forwarding(learner, zxids[shared])]

    def _send_snapshots(self) -> list[Effect]:
        """Send the pending snapshots whose contents are committed. A follower cannot truncate a snapshot."""
        effects: list[Effect] = []
        for learner in tuple(self.learners):
            if learner.pending_snapshot is None or learner.pending_snapshot[0] > self.committed_zxid:
                continue
            (zxid, encode), learner.pending_snapshot = learner.pending_snapshot, None
            if zxid < self._history.zxids[0]:
                effects.append(self._disconnect(learner, "its snapshot was outdated before it could be sent"))
                continue
            effects += [
                Send(pack(Packet(PacketType.SNAP, zxid)), learner),
                Send(encode, learner),
                Send(SIGNATURE, learner),
                self._start_forwarding(learner, zxid),
            ]
        return effects

    def _start_forwarding(self, learner: LearnerHandler, after_zxid: int) -> Effect:
        """Send the transactions after `after_zxid` and NEW_LEADER. The follower then also receives all new ones."""
        zxids = self._history.zxids
        first = bisect_right(zxids, after_zxid)
        pieces: list[bytes] = []
        for zxid, raw in zip(zxids[first:], self._history.proposals(first), strict=True):
            pieces.append(pack(Packet(PacketType.PROPOSAL, zxid, raw)))
            if zxid <= self.committed_zxid:
                pieces.append(pack(Packet(PacketType.COMMIT, zxid)))
        learner.is_forwarding = True
        learner.synced_zxid = self.committed_zxid
        new_leader = Packet(PacketType.NEW_LEADER, self.epoch << 32)
        pieces.append(pack(new_leader.with_attribute(packets.DIGEST, f"{self._committed_digest:x}")))
        return Send(b"".join(pieces), learner)

    def _receive_new_leader_ack(self, learner: LearnerHandler, zxid: int) -> list[Effect]:
        if zxid != self.epoch << 32 or not learner.is_forwarding:
            raise ProtocolError(f"it acknowledged zxid 0x{zxid:x} instead of epoch {self.epoch}")
        learner.has_adopted_epoch = True
        if self.is_serving:
            return [Send(UP_TO_DATE, learner), *self._start_admission()]
        adopted = [each for each in self.learners if each.has_adopted_epoch]
        if not self._is_quorum([self._server_id, *(each.server_id for each in adopted)]):
            return []
        self.is_serving = True
        self.last_zxid = self.committed_zxid = self._flushed_zxid = self.epoch << 32
        return [Serve(self.epoch), *(Send(UP_TO_DATE, each) for each in adopted), *self._start_admission()]

    # -- admission of provisional servers

    def _start_admission(self) -> list[Effect]:
        """Record the voters if all are present. If any is provisional, require all to acknowledge a new transaction."""
        followers = tuple(each for each in self.learners if each.has_adopted_epoch)
        is_complete = self._identity() is not None and len(followers) + 1 == len(self._voters)
        effects: list[Effect] = [RecordVoters(followers)] if is_complete else []
        if not self._provisional:
            return effects
        self._last_join_zxid = self.last_zxid
        return [*effects, ProposeNoop()]

    def _complete_admission(self, acked_zxids: Collection[int]) -> list[Effect]:
        if len(acked_zxids) < len(self._voters) or min(acked_zxids) <= self._last_join_zxid:
            return []
        admitted, self._provisional = self._provisional, set()
        effects: list[Effect] = [
            Send(UP_TO_DATE, each) for each in self.learners if each.server_id in admitted
        ]
        return [*effects, BecomeMember(self.epoch)] if self._server_id in admitted else effects

    # -- broadcast

    def propose(self, zxid: int, raw: bytes) -> list[Effect]:
        """Propose a transaction that the leader has just applied and appended to its log."""
        self.last_zxid = zxid
        self._uncommitted_digests.append(self._history.checksum)
        effects = self._forward(pack(Packet(PacketType.PROPOSAL, zxid, raw)))
        if zxid & COUNTER_MASK >= LAST_COUNTER:
            effects.append(Resign(f"epoch {self.epoch} has run out of zxids"))
        return effects

    def _forward(self, data: bytes) -> list[Effect]:
        return [Send(data, learner) for learner in self.learners if learner.is_forwarding]

    def flushed(self, zxid: int) -> list[Effect]:
        """Record that the leader's disk has everything up to `zxid`."""
        self._flushed_zxid = max(zxid, self._flushed_zxid)
        return self._try_to_commit()

    def _receive_ack(self, learner: LearnerHandler, zxid: int) -> list[Effect]:
        if not learner.has_adopted_epoch:
            return self._receive_new_leader_ack(learner, zxid)
        learner.is_serving = True
        if zxid > self.last_zxid:
            raise ProtocolError(f"it acknowledged zxid 0x{zxid:x}, which was never proposed")
        learner.acked_zxid = max(zxid, learner.acked_zxid)
        return self._try_to_commit()

    def _try_to_commit(self) -> list[Effect]:
        """Commit what a quorum has. Followers acknowledge in order, so only the last zxid of each matters."""
        if not self.is_serving:
            return []
        acked = {each.server_id: each.acked_zxid for each in self.learners if each.has_adopted_epoch}
        acked[self._server_id] = self._flushed_zxid
        admissions = self._complete_admission(acked.values()) if self._provisional else []
        zxid = self._highest_in_quorum(acked)
        if zxid <= self.committed_zxid:
            return admissions
        zxids = self._history.zxids
        commits = []
        for committed in zxids[bisect_right(zxids, self.committed_zxid) : bisect_right(zxids, zxid)]:
            commits.append(pack(Packet(PacketType.COMMIT, committed)))
            self._committed_digest = self._uncommitted_digests.popleft()
        self.committed_zxid = zxid
        effects = [*self._forward(b"".join(commits)), Commit(zxid)]
        return effects + self._complete_syncs() + self._send_snapshots() + admissions

    def _highest_in_quorum(self, reached: Mapping[int, int]) -> int:
        """Return the highest number that a quorum has reached, given one number per server, or 0."""
        servers: list[int] = []
        for server_id, number in sorted(reached.items(), key=itemgetter(1), reverse=True):
            servers.append(server_id)
            if self._is_quorum(servers):
                return number
        return 0

    # -- sync requests

    def sync(self, learner: LearnerHandler | None = None) -> list[Effect]:
        """Start a `sync` for a follower's client, or for a local client if `learner` is None."""
        self._pending_syncs.append(PendingSync(self._ping_id + 1, self.last_zxid, learner))
        # Requests that arrive while a ping is in flight share the next one.
        return self._ping() if len(self._pending_syncs) == 1 else []

    def _complete_syncs(self) -> list[Effect]:
        pending = self._pending_syncs
        if not pending:
            return []
        acked = {each.server_id: each.acked_ping for each in self.learners if each.has_adopted_epoch}
        confirmed = self._highest_in_quorum(acked | {self._server_id: self._ping_id})
        effects: list[Effect] = []
        while pending and pending[0].ping_id <= confirmed and pending[0].zxid <= self.committed_zxid:
            learner = pending.popleft().learner
            effects.append(SyncDone() if learner is None else Send(pack(Packet(PacketType.SYNC, 0)), learner))
        if pending and pending[-1].ping_id > self._ping_id == confirmed:
            effects += self._ping()
        return effects

    def _ping(self) -> list[Effect]:
        """Ping all synchronized followers. They only echo the zxid field, so it can number the pings."""
        self._ping_id += 1
        ping = Packet(PacketType.PING, self._ping_id)
        data = pack(ping.with_attribute(packets.DIGEST, f"{self._history.checksum:x}"))
        return [Send(data, learner) for learner in self.learners if learner.has_adopted_epoch]

    # -- timeouts

    def tick(self, now: float) -> list[Effect]:
        """Ping the followers and check the timeouts. Call this several times per `Timeouts.silence_s`."""
        timeouts = self._config.timeouts
        if not self.is_serving and now - self._started_at > timeouts.init_s:
            missing = self._name_others(each for each in self.learners if each.has_adopted_epoch)
            return [Resign(f"{missing} did not synchronize within {timeouts.init_s:g} s")]
        effects: list[Effect] = []
        for learner in tuple(self.learners):
            timeout_s = timeouts.silence_s if learner.is_serving else timeouts.init_s
            if now - learner.heard_at > timeout_s:
                effects.append(self._disconnect(learner, f"it sent nothing for {timeout_s:g} s"))
            elif self._is_ack_overdue(learner, now):
                reason = f"it did not acknowledge a proposal within {timeouts.sync_s:g} s; check its disk"
                effects.append(self._disconnect(learner, reason))
        if self.is_serving and not self.is_quorum_connected:
            return [*effects, Resign(f"there is no quorum without {self._name_others(self.learners)}")]
        return effects + self._ping()

    def _name_others(self, learners: Iterable[LearnerHandler]) -> str:
        """Return the names of the voters that are neither this server nor among `learners`."""
        others = self._voters - {self._server_id, *(each.server_id for each in learners)}
        return ", ".join(map(self._config.name_of, sorted(others)))

    def _is_ack_overdue(self, learner: LearnerHandler, now: float) -> bool:
        """Return whether a follower replies to pings but acknowledges nothing, as it does when its disk hangs."""
        awaited = learner.awaited_ack
        if not learner.has_adopted_epoch or awaited is None or learner.acked_zxid >= awaited[0]:
            learner.awaited_ack = (self.last_zxid, now) if self.last_zxid > self.committed_zxid else None
            return False
        return now - awaited[1] > self._config.timeouts.sync_s
