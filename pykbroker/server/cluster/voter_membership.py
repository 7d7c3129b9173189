"""The node ID and the voters that a voter's metadata directory has recorded, and the list with which it may start.

zk/ensemble/change_rules.py has the rules. If the settings give only addresses, a changed address counts as a change of the
voters, and the node IDs are checked when the voters connect (zk/ensemble/identity.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.text.addresses import split_address
from pykbroker.config.kraft_quorum import Voter
from pykbroker.errors import ExitCode, StartError
from zk.ensemble.change_rules import TAKE_BACK, NodeIds, find_unsafe_change, format_ids, required_voters
from zk.ensemble.voter_set import read_voter_set

if TYPE_CHECKING:
    from zk.ensemble.replica import Replica


class Membership(NamedTuple):
    """A node's ID, and the node IDs of all voters. If the settings give only `addresses`, these IDs are None."""

    node_id: int
    voters: NodeIds
    addresses: tuple[str, ...] = ()

    @classmethod
    def among(cls, node_id: int, voters: Sequence[Voter]) -> Membership:
        node_ids = ids_of(voters)
        return cls(node_id, node_ids, tuple(each.address for each in voters) if None in node_ids else ())

    def encode(self) -> str:
        addresses = f"addresses={','.join(self.addresses)}\n" if self.addresses else ""
        return f"node.id={self.node_id}\nvoters={format_ids(self.voters)}\n{addresses}"

    @classmethod
    def decode(cls, text: str | None) -> Membership | None:
        """Parse the node IDs in the result of `encode`. Return None if there is no text, or a damaged one."""
        try:
            fields = dict(line.split("=", 1) for line in (text or "").split())
            voters = tuple(None if each == "?" else int(each) for each in fields["voters"].split(","))
            return cls(int(fields["node.id"]), voters)
        except (KeyError, ValueError):
            return None


def ids_of(voters: Sequence[Voter]) -> NodeIds:
    return tuple(each.id for each in voters)


def member_of(replica: Replica) -> NodeIds:
    """Return the voters among which a replica was last admitted, or () if it is new or has lost data since.

    If it was admitted among addresses, the record has their node IDs. It is still provisional in a list of those IDs.
    """
    membership = Membership.decode(replica.admitted_membership)
    if membership is None:
        return ()
    record = read_voter_set(replica.database.tree) if None in membership.voters else None
    if record is not None and membership.node_id in record.node_ids:
        return record.node_ids
    return membership.voters


def recorded_voters(replica: Replica, configured: Sequence[Voter]) -> tuple[Voter, ...]:
    """Return the voters in a replica's log, with the addresses of the settings where those have them.

    The result is empty if the settings have no node IDs to compare, or if a release before 1.0.0 left the record incomplete.
    """
    record = read_voter_set(replica.database.tree)
    by_id = {each.id: each for each in configured}
    if record is None or None in by_id:
        return ()
    voters = []
    for key in record.voters:
        if key.node_id in by_id:
            voters.append(by_id[key.node_id])
        elif address := split_address(key.address or ""):
            voters.append(Voter(key.node_id, *address))
        else:
            return ()
    return tuple(voters)


def check_start(node_id: int, configured: Sequence[Voter], replica: Replica) -> None:
    """Raise StartError if a voter must not start on its directory with these settings."""
    directory = replica.database.storage.directory
    stored = Membership.decode(replica.stored_membership)
    if stored is None:
        return
    if stored.node_id != node_id:
        raise StartError(
            f"node.id={node_id}: {directory} belongs to node {stored.node_id}; set node.id={stored.node_id},"
            " or use this node's own directory or an empty one",
            ExitCode.CONFIG,
        )

    recorded = ids_of(recorded_voters(replica, configured))
    admitted = member_of(replica)
    required = required_voters(node_id, admitted, recorded, running=())
    if required == ():
        raise StartError(
            f"{directory} belongs to a former voter that was interrupted while it joined the quorum again; delete it,"
            " and this node copies the metadata from the other voters",
            ExitCode.CONFIG,
        )
    # A copy counts as empty in a change, but its settings can still be checked against the list that it had.
    previous = admitted or stored.voters
    if required is None and (reason := find_unsafe_change(ids_of(configured), {node_id: previous})):
        raise StartError(f"{directory}: {reason}. {TAKE_BACK}", ExitCode.CONFIG)
