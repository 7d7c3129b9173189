"""The replicated record of who the voters are. Kafka counterpart: VotersRecord (KIP-853).

The settings may give only the voters' addresses, and they never say which disk a voter has. So the leader writes the node
ID, directory ID and address of each voter to the znode /zookeeper/voters whenever all voters follow it and one of these has
changed. It does so before it admits a provisional voter (quorum.py), which needs the acknowledgement of all. So every voter
knows of a new member before that member counts, and can recognize the voter or the disk that it replaced (identity.py).

    {"version":1,"voters":[{"node_id":1,"directory_id":"dSJpEVmVRiq6kOcFzNU0Pw","address":"a:9093"},...]}
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import NamedTuple

from zk.data import READ_ACL_UNSAFE
from zk.operations import Create, SetData
from zk.tree import Tree

VOTERS_PATH = "/zookeeper/voters"


class VoterKey(NamedTuple):
    """One voter. A record from before 1.0.0 can lack its directory ID and its address."""

    node_id: int
    directory_id: str | None = None
    address: str | None = None


class VoterSet(NamedTuple):
    """The voters by position, and the transaction that recorded them."""

    voters: tuple[VoterKey, ...]
    zxid: int = 0

    @property
    def node_ids(self) -> tuple[int, ...]:
        return tuple(each.node_id for each in self.voters)

    def excludes(self, node_id: int, directory_id: str | None) -> bool:
        """Return whether a node is certainly not among the voters, or is there with another directory."""
        return not any(
            each.node_id == node_id
            and (each.directory_id == directory_id or None in (each.directory_id, directory_id))
            for each in self.voters
        )


def parse_voter_set(data: bytes | None, zxid: int = 0) -> VoterSet | None:
    """Parse the content of VOTERS_PATH, or return None if it is malformed."""
    try:
        voters = tuple(
            VoterKey(
                int(each["node_id"]), optional_text(each["directory_id"]), optional_text(each["address"])
            )
            for each in json.loads(data or b"")["voters"]
        )
    except (ValueError, TypeError, KeyError, OverflowError, RecursionError):
        return None
    return VoterSet(voters, zxid)


def optional_text(value: object) -> str | None:
    return None if value is None else str(value)


def read_voter_set(tree: Tree) -> VoterSet | None:
    """Return the recorded voters, or None if there is no record yet."""
    node = tree.nodes.get(VOTERS_PATH)
    return None if node is None else parse_voter_set(node.data, node.mzxid)


def recording_operation(tree: Tree, voters: Sequence[VoterKey]) -> Create | SetData | None:
    """Return the write that records these voters, or None if the tree already has them."""
    data = json.dumps(
        {"version": 1, "voters": [each._asdict() for each in voters]}, separators=(",", ":")
    ).encode()
    node = tree.nodes.get(VOTERS_PATH)
    if node is None:
        return Create(VOTERS_PATH, data, acl=READ_ACL_UNSAFE)
    return None if node.data == data else SetData(VOTERS_PATH, data)
