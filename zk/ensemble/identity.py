"""Verification that two servers belong to the same quorum, before they exchange votes or data.

ZooKeeper's protocol identifies a server only by its number. Servers that are KRaft-style voters also exchange a
`PeerIdentity` on every connection (packets.py), and reject a peer that sends none or an incomplete one. This check catches
mistakes; authentication is the transport's job.

A voter is a node ID together with a directory ID, whichever form the settings have. The rules are:

1. Both servers have the same cluster ID and the same voters. Where the settings give only addresses, a voter is the node
   that responds at its address, or the one that the recorded voter set (voter_set.py) has in its place.
2. A change of the voters keeps more than half of them, with their data (change_rules.py).
3. A full member that has missed the replacement of a directory, its own or its peer's, has lost what it acknowledged. Its
   peer rejects it, and it connects again as a provisional voter (quorum.py).
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterable
from typing import NamedTuple

from zk.ensemble.change_rules import RECOVER, TAKE_BACK, find_unsafe_change
from zk.ensemble.node_ids import NO_DATA, NodeIds, format_ids, is_addresses_only, parse_ids
from zk.ensemble.packets import ProtocolError
from zk.ensemble.peer_log import RateLimitedLog
from zk.ensemble.voter_set import VoterKey, VoterSet, optional_text

logger = logging.getLogger(__name__)

UNSUPPORTED_PEER = "so it is not a voter of pykbroker 1.8.0 or later"


class PeerIdentity(NamedTuple):
    """What a voter says about itself.

    Attributes:
        server_id: Its position among the voters, counted from 1.
        node_id: Its `node.id`.
        voters: The node IDs of all voters, by position. They are None if its settings give only addresses.
        cluster_id: None if it does not know its cluster ID yet.
        directory_id: The ID of its metadata directory (directory_id.py).
        address: Its own address in its settings.
        is_member: It is a full member, and not provisional.
        recorded: The voter set in its metadata. Peers receive it without the addresses.
        addresses: The addresses of all voters in its settings, by position. Peers do not receive them.
        member_of: The voters among which it was last admitted, or NO_DATA.
    """

    server_id: int
    node_id: int
    voters: NodeIds
    cluster_id: str | None
    directory_id: str | None = None
    address: str = ""
    is_member: bool = False
    recorded: VoterSet | None = None
    addresses: tuple[str, ...] = ()
    member_of: NodeIds = NO_DATA

    @property
    def key(self) -> VoterKey:
        return VoterKey(self.node_id, self.directory_id, self.address)

    @property
    def is_between_lists(self) -> bool:
        """Whether it has the record of the voters that it runs, but was last admitted with others."""
        has_record = self.recorded is not None and self.recorded.node_ids == self.voters
        return has_record and self.member_of not in (NO_DATA, self.voters)

    def encode(self) -> str:
        fields = self._asdict()
        del fields["addresses"]
        if self.recorded is not None:
            fields["recorded"] = [[each[:2] for each in self.recorded.voters], self.recorded.zxid]
        return json.dumps(fields, separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> PeerIdentity:
        """Parse the result of `encode`. Unknown fields are ignored, so that later releases can add some.

        Raises:
            ProtocolError: The text is malformed, or lacks a field.
        """
        try:
            fields = json.loads(text)
            recorded = None
            if fields["recorded"] is not None:
                keys, zxid = fields["recorded"]
                recorded = VoterSet(
                    tuple(VoterKey(int(node), optional_text(directory)) for node, directory in keys),
                    int(zxid),
                )
            return cls(
                server_id=int(fields["server_id"]),
                node_id=int(fields["node_id"]),
                voters=parse_ids(fields["voters"]),
                cluster_id=optional_text(fields["cluster_id"]),
                directory_id=optional_text(fields["directory_id"]),
                address=str(fields["address"]),
                is_member=bool(fields["is_member"]),
                recorded=recorded,
                member_of=parse_ids(fields["member_of"]),
            )
        except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
            raise ProtocolError("it sent a malformed identity") from None


class IdentityMismatch(ProtocolError):
    """A peer belongs to another cluster, is configured with other voters, or has no valid identity."""


def find_mismatch(
    own: PeerIdentity, peer: PeerIdentity, server_id: int, was_dialed: bool = False
) -> str | None:
    """Return why `peer` cannot be the voter at position `server_id` of this quorum, or None if it can.

    With `was_dialed`, the peer has responded at the address that this server has for that position.
    """
    if _is_of_another_cluster(own, peer):
        return (
            f"its cluster ID is {peer.cluster_id}, but this node's is {own.cluster_id} (INCONSISTENT_CLUSTER_ID);"
            " one of the two has the wrong data directory or cluster ID"
        )
    if len(own.voters) != len(peer.voters) or _has_other_ids(own, peer):
        is_expected = _may_be_changing(own, peer)
        advice = (
            "that is expected while the voters change"
            if is_expected
            else "configure the same voters on all nodes"
        )
        lists = f"it has {_describe(peer.voters)}, but this node has {_describe(own.voters)}"
        return f"{lists} (INCONSISTENT_VOTER_SET); {advice}"
    if own.directory_id is not None and peer.key == own.key:
        return "another voter's address leads to this node itself; check the addresses of the voters and their DNS records"
    if peer.node_id == own.node_id:
        return f"this node also has node.id={own.node_id}; give each node its own ID and address"
    is_position = 1 <= server_id <= len(own.voters)
    expected = own.voters[server_id - 1] if is_position else None
    if expected is not None and expected != peer.node_id:
        return (
            f"this node expects node {expected} in its place (INVALID_VOTER_KEY);"
            " check the addresses of the voters and their DNS records"
        )
    if server_id != peer.server_id or server_id == own.server_id:
        return "the two nodes order the voters differently (INCONSISTENT_VOTER_SET); list the same addresses on all nodes"
    if is_position and expected is None and not was_dialed and not _has_position(own, peer, server_id):
        return (
            f"this node expects the voter at {own.addresses[server_id - 1]} in its place (INCONSISTENT_VOTER_SET);"
            " stop it if it was removed from the quorum, or else list the same addresses on all nodes"
        )
    return None


def _is_of_another_cluster(own: PeerIdentity, peer: PeerIdentity) -> bool:
    return bool(own.cluster_id and peer.cluster_id and own.cluster_id != peer.cluster_id)


def _has_other_ids(own: PeerIdentity, peer: PeerIdentity) -> bool:
    """Return whether the settings of both nodes give the voters' node IDs, and these differ."""
    if is_addresses_only(own.voters) or is_addresses_only(peer.voters):
        return False
    return own.voters != peer.voters


def _may_be_changing(own: PeerIdentity, peer: PeerIdentity) -> bool:
    """Return whether two nodes may have different lists because one of them is joining or has left an existing quorum.

    Such a node warns by itself if that lasts: about its pending change, or that it has no leader.
    """
    either_has_data = own.member_of != NO_DATA or peer.member_of != NO_DATA
    return _has_other_ids(own, peer) and either_has_data and not _is_of_another_cluster(own, peer)


def _has_position(own: PeerIdentity, peer: PeerIdentity, server_id: int) -> bool:
    """Return whether a peer is the voter at a position for which the settings give only an address."""
    if own.recorded is None or peer.address == own.addresses[server_id - 1]:
        return True
    # The record may predate the settings.
    if not own.is_member or len(own.recorded.voters) != len(own.voters):
        return False
    # The voter has moved, or the two nodes have different names for it.
    recorded = own.recorded.voters[server_id - 1]
    return peer.node_id == recorded.node_id or peer.address == recorded.address


def _describe(voters: NodeIds) -> str:
    return f"{len(voters)} voters" if is_addresses_only(voters) else f"the voters {format_ids(voters)}"


def _describe_position(own: PeerIdentity, server_id: int) -> str:
    if not 1 <= server_id <= len(own.voters):
        return f"server {server_id}"
    node_id = own.voters[server_id - 1]
    return f"the voter at {own.addresses[server_id - 1]}" if node_id is None else f"node {node_id}"


def is_outdated(voter: PeerIdentity, witness: PeerIdentity) -> bool:
    """Return whether `voter` claims to be a full member, although `witness` shows that it has lost acknowledged data."""
    known = voter.recorded
    later = witness.recorded
    if not (voter.is_member and witness.is_member) or later is None or (known and known.zxid >= later.zxid):
        return False
    was_replaced = later.excludes(voter.node_id, voter.directory_id)
    # The witness became a member only after every voter had acknowledged the record of its directory.
    return was_replaced or (known is not None and known.excludes(witness.node_id, witness.directory_id))


class PeerVerifier:
    """Check the identities of peers, and log each mismatch.

    Args:
        own: Returns this server's identity, whose cluster ID can become known later. None turns verification off.
        on_outdated: Called when a peer shows that this server must become provisional.

    Attributes:
        rejected: The server IDs whose latest identity did not match.
    """

    def __init__(
        self, own: Callable[[], PeerIdentity] | None, on_outdated: Callable[[], None] = lambda: None
    ) -> None:
        self.rejected: set[int] = set()
        self._own = own
        self._on_outdated = on_outdated
        self._node_ids: dict[int, int] = {}  # of the peers so far, by server ID
        self._dialed: dict[int, VoterKey] = {}  # who last responded at the address of each server ID
        self._log = RateLimitedLog(logger)

    def own_identity(self) -> str | None:
        """Return the encoded identity to send to peers."""
        return None if self._own is None else self._own().encode()

    def own_key(self) -> VoterKey | None:
        return None if self._own is None else self._own().key

    def verify_dialed(self, server_id: int, identity: str | None) -> None:
        """Like `verify`, for a peer that has responded at the address of `server_id`."""
        if self._own is not None:
            self._dialed[server_id] = self._decode(self._own(), server_id, identity).key
        self.verify(server_id, identity)

    def verify(self, server_id: int, identity: str | None) -> VoterKey | None:
        """Check the encoded identity of the peer that claims to be `server_id`, and return its key.

        Raises:
            IdentityMismatch: The identity is missing or malformed, or does not match.
        """
        if self._own is None:
            return None
        own = self._own()
        peer = self._decode(own, server_id, identity)
        was_dialed = self._dialed.get(server_id) == peer.key
        if mismatch := find_mismatch(own, peer, server_id, was_dialed) or self._find_conflict(own, peer):
            self._mark_rejected(own, server_id)
            log = self._log.info if _may_be_changing(own, peer) else self._log.error
            log("Rejecting node %d as a quorum peer: %s", peer.node_id, mismatch)
            raise IdentityMismatch(mismatch)
        self.rejected.discard(server_id)
        if is_outdated(own, peer):
            self._log.error(
                "This node's metadata is outdated: node %d has a later voter set, in which a voter or its directory was"
                " replaced. This node does not count towards a majority until it is a voter and all voters are up",
                peer.node_id,
            )
            self._on_outdated()
            raise IdentityMismatch("this node's metadata is outdated")
        return peer.key

    def _decode(self, own: PeerIdentity, server_id: int, identity: str | None) -> PeerIdentity:
        """Parse a peer's identity, or reject the peer with IdentityMismatch."""
        try:
            return PeerIdentity.decode(identity or "")
        except ProtocolError:
            reason = f"it sent no valid identity, {UNSUPPORTED_PEER}"
            self._mark_rejected(own, server_id)
            self._log.error(
                "Rejecting %s as a quorum peer: %s. To upgrade from an earlier release, stop all nodes first",
                _describe_position(own, server_id),
                reason,
            )
            raise IdentityMismatch(reason) from None

    def _mark_rejected(self, own: PeerIdentity, server_id: int) -> None:
        # An outdated address can lead this server to itself. No later connection would clear its own ID.
        if 1 <= server_id <= len(own.voters) and server_id != own.server_id:
            self.rejected.add(server_id)

    def _find_conflict(self, own: PeerIdentity, peer: PeerIdentity) -> str | None:
        """Return why a peer whose settings match cannot join, given the recorded voter sets."""
        if is_outdated(peer, own):
            return (
                f"its metadata directory ({peer.directory_id}) predates a change of the voters or of their directories"
                " (INVALID_VOTER_KEY); it can join as a provisional voter"
            )
        if 1 <= peer.server_id <= len(own.voters):
            self._node_ids[peer.server_id] = peer.node_id
        if not is_addresses_only(own.voters) or own.recorded is None or own.member_of == NO_DATA:
            return None

        # The settings give only addresses, so compare the nodes that have connected with the recorded ones.
        known = self._node_ids | {own.server_id: own.node_id}
        voters = tuple(known.get(position) for position in range(1, len(own.voters) + 1))
        reason = find_unsafe_change(voters, {own.node_id: own.recorded.node_ids})
        return reason and f"{reason}. {TAKE_BACK}"

    def verify_change(self, identities: Iterable[str | None]) -> None:
        """Check that a leader may establish an epoch with these followers, which are all other voters.

        The identities must be from the current term, because an admission outdates them.

        Raises:
            IdentityMismatch: The voters could lack a commit of the voters before them.
        """
        if self._own is None:
            return
        own = self._own()
        # `_find_conflict` has checked such a list as each peer connected.
        if is_addresses_only(own.voters):
            return

        voters = [own, *(PeerIdentity.decode(each) for each in identities if each is not None)]
        if reason := find_unsafe_change(own.voters, {each.node_id: each.member_of for each in voters}):
            advice = RECOVER if any(each.is_between_lists for each in voters) else TAKE_BACK
            self._log.error(
                "Not forming a quorum of the voters %s: %s. %s", format_ids(own.voters), reason, advice
            )
            raise IdentityMismatch(reason)
