"""A follower of ZooKeeper Atomic Broadcast (ZAB), without I/O: packets go in, effects come out (Learner, Follower).

    follower                                   leader
    FOLLOWER_INFO, accepted epoch         ->
                                          <-   LEADER_INFO, a later epoch than a quorum has accepted
    AcceptEpoch; ACK_EPOCH, last zxid     ->
                                          <-   DIFF, TRUNC or SNAP; missing PROPOSALs and COMMITs; NEW_LEADER
    VerifyDigest; AdoptEpoch; ACK         ->
                                          <-   UP_TO_DATE: a quorum has the leader's history
    Serve; ACK                            ->
                                          <-   PROPOSAL
    Append; ACK after the flush           ->
                                          <-   COMMIT
                                          <-   a second UP_TO_DATE: the follower is no longer provisional (quorum.py)

The follower logs committed transactions before it acknowledges NEW_LEADER, so that a quorum has them all when the epoch is
established. Uncommitted transactions belong to the new epoch, so it logs and acknowledges them only afterwards.
"""

from __future__ import annotations

from collections import deque
from typing import Protocol

from zk.ensemble import packets
from zk.ensemble.effects import (
    AcceptEpoch,
    AdoptEpoch,
    Append,
    BecomeMember,
    Commit,
    Effect,
    InstallSnapshot,
    Pong,
    Revalidated,
    Send,
    Serve,
    SyncDone,
    Truncate,
    VerifyDigest,
)
from zk.ensemble.packets import Packet, PacketType, ProtocolError, pack
from zk.jute import INT, JuteError
from zk.transactions import Txn, decode

MAX_UNCOMMITTED = 100_000  # The number of uncommitted proposals that a leader may send before NEW_LEADER.


class FollowerState(Protocol):
    """The follower's durable state when it connects (replica.py)."""

    accepted_epoch: int
    current_epoch: int
    is_provisional: bool
    needs_snapshot: bool

    @property
    def last_zxid(self) -> int: ...


class Follower:
    """One connection to a leader."""

    def __init__(self, server_id: int, state: FollowerState) -> None:
        self.epoch = 0  # The leader's epoch, from LEADER_INFO on.
        self.has_adopted_epoch = False
        self.is_serving = False
        self._server_id = server_id
        self._accepted_epoch = state.accepted_epoch
        self._current_epoch = state.current_epoch
        self._last_zxid = state.last_zxid
        self._is_provisional = state.is_provisional
        self._needs_snapshot = state.needs_snapshot
        self._has_requested_snapshot = False
        self._snapshot_zxid: int | None = None  # Set between SNAP and the snapshot.
        self._has_started_sync = False  # DIFF, TRUNC or SNAP has arrived.
        self._uncommitted: deque[Txn] = deque()  # Used until NEW_LEADER.
        self._committed_zxid = 0  # Known from NEW_LEADER on.
        self._unacknowledged: deque[int] = deque()

    def start(self, identity: str | None = None) -> list[Effect]:
        """Introduce this server to the leader, with its encoded identity (identity.py) if it has one."""
        info = packets.follower_info(self._server_id, self._accepted_epoch, self._is_provisional)
        return [Send(pack(info.with_attribute(packets.IDENTITY, identity)))]

    def receive(self, packet: Packet | bytes) -> list[Effect]:
        """Process a packet or a snapshot from the leader. After a ProtocolError the caller must close the connection."""
        if isinstance(packet, bytes):
            assert self._snapshot_zxid is not None, "the reader returns a snapshot only after SNAP"
            self._last_zxid, self._snapshot_zxid = self._snapshot_zxid, None
            return [InstallSnapshot(self._last_zxid, packet)]
        if not self.epoch:
            return self._receive_leader_info(packet)
        if not self._has_started_sync:
            return self._start_sync(packet)
        if packet.type == PacketType.PROPOSAL:
            return self._receive_proposal(packet)
        if packet.type == PacketType.COMMIT:
            return self._receive_commit(packet.zxid)
        if packet.type == PacketType.PING:
            # The leader expects the ACK of NEW_LEADER before any other packet.
            return [*_verify_digest(packet), Pong(packet.zxid)] if self.is_serving else []
        if not self.has_adopted_epoch and packet.type == PacketType.NEW_LEADER:
            return self._receive_new_leader(packet)
        if self.has_adopted_epoch and not self.is_serving and packet.type == PacketType.UP_TO_DATE:
            self.is_serving = True
            return [Commit(self._committed_zxid), Serve(self.epoch), _ack(self.epoch << 32)]
        if self.is_serving and self._is_provisional and packet.type == PacketType.UP_TO_DATE:
            self._is_provisional = False
            return [BecomeMember(self.epoch)]
        if self.is_serving and packet.type == PacketType.REVALIDATE:
            return [Revalidated(*packets.parse_validity(packet.data))]
        if self.is_serving and packet.type == PacketType.SYNC:
            return [SyncDone()]
        raise ProtocolError(f"it sent an unexpected packet of type {packet.type}")

    def flushed(self, zxid: int) -> list[Effect]:
        """Acknowledge the proposals up to `zxid`, which are now on disk."""
        acks: list[Effect] = []
        while self._unacknowledged and self._unacknowledged[0] <= zxid:
            acks.append(_ack(self._unacknowledged.popleft()))
        return acks

    def _receive_leader_info(self, packet: Packet) -> list[Effect]:
        epoch = packet.zxid >> 32
        if packet.type != PacketType.LEADER_INFO:
            raise ProtocolError(f"it sent a packet of type {packet.type} instead of LEADER_INFO")
        if epoch < self._accepted_epoch:
            raise ProtocolError(
                f"it leads epoch {epoch}, but this server has accepted epoch {self._accepted_epoch}"
            )
        self.epoch = epoch
        if epoch > self._accepted_epoch:
            ack = Packet(PacketType.ACK_EPOCH, self._last_zxid, INT.pack(self._current_epoch))
            return [AcceptEpoch(epoch), Send(pack(ack))]
        # This server may have accepted the same epoch from a rival, so this leader must not count it. Then the leader
        # does not compare histories either, and it is safe to ask for a snapshot by reporting an empty log.
        self._has_requested_snapshot = self._needs_snapshot
        last_zxid = 0 if self._needs_snapshot else self._last_zxid
        return [Send(pack(Packet(PacketType.ACK_EPOCH, last_zxid, INT.pack(packets.ALREADY_ACCEPTED))))]

    def _start_sync(self, packet: Packet) -> list[Effect]:
        self._has_started_sync = True
        if packet.type == PacketType.SNAP:
            self._snapshot_zxid = packet.zxid
            return []
        if self._has_requested_snapshot:
            raise ProtocolError(f"it sent a packet of type {packet.type} instead of a snapshot")
        if packet.type == PacketType.DIFF:
            return []
        if packet.type != PacketType.TRUNC:
            raise ProtocolError(f"it sent a packet of type {packet.type} instead of DIFF, TRUNC or SNAP")
        self._last_zxid = packet.zxid
        return [Truncate(packet.zxid)]

    def _receive_proposal(self, packet: Packet) -> list[Effect]:
        try:
            txn = decode(packet.data or b"")
        except JuteError as error:
            raise ProtocolError(f"it sent a malformed proposal: {error}") from None
        if self.has_adopted_epoch:
            return self._append(txn)
        if len(self._uncommitted) == MAX_UNCOMMITTED:
            raise ProtocolError(
                f"it sent more than {MAX_UNCOMMITTED} uncommitted proposals before NEW_LEADER"
            )
        self._uncommitted.append(txn)
        return []

    def _append(self, txn: Txn) -> list[Effect]:
        if self.has_adopted_epoch:
            self._unacknowledged.append(txn.zxid)
        if txn.zxid <= self._last_zxid:  # A snapshot can already contain the first proposals that follow it.
            return []
        if txn.zxid != self._last_zxid + 1 and txn.zxid >> 32 <= self._last_zxid >> 32:
            raise ProtocolError(
                f"it skipped the transactions between 0x{self._last_zxid:x} and 0x{txn.zxid:x}"
            )
        self._last_zxid = txn.zxid
        return [Append(txn)]

    def _receive_commit(self, zxid: int) -> list[Effect]:
        if self.has_adopted_epoch:
            if zxid > self._last_zxid:
                raise ProtocolError(f"it committed zxid 0x{zxid:x} without proposing it")
            self._committed_zxid = zxid
            return [Commit(zxid)] if self.is_serving else []
        if not self._uncommitted or self._uncommitted[0].zxid != zxid:
            raise ProtocolError(f"it committed zxid 0x{zxid:x} out of order")
        return self._append(self._uncommitted.popleft())

    def _receive_new_leader(self, packet: Packet) -> list[Effect]:
        if packet.zxid >> 32 != self.epoch:
            raise ProtocolError(f"it announced epoch {self.epoch}, but established epoch {packet.zxid >> 32}")
        effects = [*_verify_digest(packet), AdoptEpoch(self.epoch), _ack(packet.zxid)]
        self.has_adopted_epoch = True
        self._committed_zxid = self._last_zxid
        for txn in self._uncommitted:
            effects += self._append(txn)
        self._uncommitted.clear()
        return effects


def _ack(zxid: int) -> Effect:
    return Send(pack(Packet(PacketType.ACK, zxid)))


def _verify_digest(packet: Packet) -> list[Effect]:
    digest = packets.parse_digest(packet)
    return [] if digest is None else [VerifyDigest(digest)]
