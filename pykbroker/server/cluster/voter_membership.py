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
from zk.ensemble.change_rules import MAY_CHOOSE, TAKE_BACK, find_unsafe_change, required_voters
from zk.ensemble.node_ids import NO_DATA, NO_RECORD, NOT_RUNNING, NodeIds, format_ids, is_addresses_only
from zk.ensemble.voter_set import read_voter_set

if TYPE_CHECKING:
    from zk.ensemble.replica import Replica


class Membership(NamedTuple):
    """What the file `membership` says: a node's ID, and the voters among which it was admitted."""

    node_id: int
    voters: NodeIds


def format_membership(node_id: int, voters: Sequence[Voter]) -> str:
    """Return the text of the file `membership`. A list without node IDs is identified by its addresses."""
    text = format_earlier_membership(node_id, voters)
    if is_addresses_only(ids_of(voters)):
        addresses = ",".join(each.address for each in voters)
        text += f"addresses={addresses}\n"
    return text


def format_earlier_membership(node_id: int, voters: Sequence[Voter]) -> str:
    """Return the text of the file `membership` as earlier releases wrote it, without any addresses."""
    return f"node.id={node_id}\nvoters={format_ids(ids_of(voters))}\n"


def parse_membership(text: str | None) -> Membership | None:
    """Parse the node IDs in the file `membership`. Return None if there is no text, or a damaged one."""
    try:
        fields = dict(line.split("=", 1) for line in (text or "").split())
        voters = tuple(None if each == "?" else int(each) for each in fields["voters"].split(","))
        return Membership(int(fields["node.id"]), voters)
    except (KeyError, ValueError):
        return None


def ids_of(voters: Sequence[Voter]) -> NodeIds:
    return tuple(each.id for each in voters)


def member_of(replica: Replica) -> NodeIds:
    """Return the voters among which a replica was last admitted, or NO_DATA if it is new or has lost data since.

    If it was admitted among addresses, the record has their node IDs. It is still provisional in a list of those IDs.
    """
    membership = parse_membership(replica.admitted_membership)
    if membership is None:
        return NO_DATA
    if is_addresses_only(membership.voters):
        record = read_voter_set(replica.database.tree)
        if record is not None and membership.node_id in record.node_ids:
            return record.node_ids
    return membership.voters


def recorded_voters(replica: Replica, configured: Sequence[Voter]) -> tuple[Voter, ...]:
    """Return the voters in a replica's log, with the addresses of the settings where those have them.

    The result is NO_RECORD if the log has no record, if the settings have no node IDs to compare, or if a release before
    1.0.0 left the record incomplete.
    """
    record = read_voter_set(replica.database.tree)
    if record is None or is_addresses_only(ids_of(configured)):
        return NO_RECORD

    by_id = {each.id: each for each in configured}
    voters = []
    for key in record.voters:
        if key.node_id in by_id:
            voters.append(by_id[key.node_id])
        elif address := split_address(key.address or ""):
            voters.append(Voter(key.node_id, *address))
        else:
            return NO_RECORD
    return tuple(voters)


def check_start(node_id: int, configured: Sequence[Voter], replica: Replica) -> None:
    """Raise StartError if a voter must not start on its directory with these settings."""
    directory = replica.database.storage.directory
    stored = parse_membership(replica.stored_membership)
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
    required = required_voters(node_id, admitted, recorded, running=NOT_RUNNING)
    if required == NOT_RUNNING:
        raise StartError(
            f"{directory} belongs to a former voter that was interrupted while it joined the quorum again; delete it,"
            " and this node copies the metadata from the other voters",
            ExitCode.CONFIG,
        )
    if required is not MAY_CHOOSE:
        return

    # A copy counts as empty in a change, but its settings can still be checked against the list that it had.
    previous = stored.voters if admitted == NO_DATA else admitted
    if reason := find_unsafe_change(ids_of(configured), {node_id: previous}):
        raise StartError(f"{directory}: {reason}. {TAKE_BACK}", ExitCode.CONFIG)
