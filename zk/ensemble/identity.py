"""Verification that two servers belong to the same quorum, before they exchange votes or data.

ZooKeeper's protocol identifies a server only by its number. Servers that are KRaft-style voters also exchange a
`PeerIdentity` on every connection, in places that earlier releases ignore (packets.py). A peer that sends none is such a
release. It is accepted unverified, which makes a rolling upgrade possible. This check catches mistakes; authentication is
the transport's job.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable
from typing import NamedTuple

from zk.ensemble.packets import ProtocolError
from zk.ensemble.peer_log import RateLimitedLog

logger = logging.getLogger(__name__)


class PeerIdentity(NamedTuple):
    """What a voter says about itself.

    Attributes:
        server_id: Its position among the voters, counted from 1.
        node_id: Its `node.id`.
        voters: The node IDs of all voters, by position. They are None if its settings give only addresses.
        cluster_id: None if it does not know its cluster ID yet.
    """

    server_id: int
    node_id: int
    voters: tuple[int | None, ...]
    cluster_id: str | None

    def encode(self) -> str:
        return json.dumps(self._asdict(), separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> PeerIdentity:
        """Parse the result of `encode`. Unknown fields are ignored, so that later releases can add some.

        Raises:
            ProtocolError: The text is malformed.
        """
        try:
            fields = json.loads(text)
            voters = tuple(None if each is None else int(each) for each in fields["voters"])
            cluster_id = None if fields["cluster_id"] is None else str(fields["cluster_id"])
            return cls(int(fields["server_id"]), int(fields["node_id"]), voters, cluster_id)
        except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
            raise ProtocolError("it sent a malformed identity") from None


class IdentityMismatch(ProtocolError):
    """A peer belongs to another cluster, or is configured with other voters."""


def find_mismatch(own: PeerIdentity, peer: PeerIdentity, server_id: int) -> str | None:
    """Return why `peer` cannot be the voter at position `server_id` of this quorum, or None if it can."""
    if own.cluster_id and peer.cluster_id and own.cluster_id != peer.cluster_id:
        return (
            f"its cluster ID is {peer.cluster_id}, but this node's is {own.cluster_id} (INCONSISTENT_CLUSTER_ID);"
            " one of the two has the wrong data directory or cluster ID"
        )
    ids_are_known = None not in own.voters and None not in peer.voters
    if len(own.voters) != len(peer.voters) or (ids_are_known and own.voters != peer.voters):
        return (
            f"it has {_describe(peer.voters)}, but this node has {_describe(own.voters)} (INCONSISTENT_VOTER_SET);"
            " configure the same voters on all nodes"
        )
    if peer.node_id == own.node_id:
        return f"this node also has node.id={own.node_id}; give each node its own ID and address"
    expected = own.voters[server_id - 1] if 1 <= server_id <= len(own.voters) else None
    if expected is not None and expected != peer.node_id:
        return f"this node expects node {expected} in its place (INVALID_VOTER_KEY); correct the addresses of the voters"
    if server_id != peer.server_id or server_id == own.server_id:
        return "the two nodes order the voters differently (INCONSISTENT_VOTER_SET); list the same addresses on all nodes"
    return None


def _describe(voters: tuple[int | None, ...]) -> str:
    return f"{len(voters)} voters" if None in voters else f"the voters {','.join(map(str, voters))}"


class PeerVerifier:
    """Check the identities of peers, and log each mismatch.

    Args:
        own: Returns this server's identity, whose cluster ID can become known later. None turns verification off.

    Attributes:
        rejected: The server IDs whose latest identity did not match.
    """

    def __init__(self, own: Callable[[], PeerIdentity] | None) -> None:
        self.rejected: set[int] = set()
        self._own = own
        self._log = RateLimitedLog(logger)

    def own_identity(self) -> str | None:
        """Return the encoded identity to send to peers."""
        return None if self._own is None else self._own().encode()

    def verify(self, server_id: int, identity: str | None) -> None:
        """Check the encoded identity of the peer that was dialed as, or claims to be, `server_id`.

        Raises:
            ProtocolError: The identity is malformed or does not match.
        """
        if self._own is not None and identity is not None:
            own, peer = self._own(), PeerIdentity.decode(identity)
            if mismatch := find_mismatch(own, peer, server_id):
                if 1 <= server_id <= len(own.voters):
                    self.rejected.add(server_id)
                self._log.error("Rejecting node %d as a quorum peer: %s", peer.node_id, mismatch)
                raise IdentityMismatch(mismatch)
        self.rejected.discard(server_id)
