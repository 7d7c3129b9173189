"""A list of voters as the rules see it (change_rules.py), and the names of its special cases.

Every decision about a list is made on `NodeIds`, which holds the node ID of each voter by position. Two other types add
what the rules do not need, and both convert to it:

- The settings give a tuple of pykbroker's `Voter`, with the hosts and ports to connect to.
- The log has a `VoterSet` (voter_set.py), with the directory IDs and the zxid of the record.

An ID is None if it is unknown. The settings give either the IDs of all voters, or only addresses (`is_addresses_only`).

A real list is never empty. The empty tuple stands for a missing list, in memory and in the JSON that voters exchange. The
constants below are therefore all equal. Use the one that says which list is missing.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

NodeIds = tuple[int | None, ...]

NO_DATA: Final = ()
"""The `member_of` of a voter that was never admitted, or that has lost its data since."""

NO_RECORD: Final = ()
"""The recorded list of a voter whose log has none that can be compared with its settings."""

NOT_RUNNING: Final = ()
"""The running list of a voter that has just started, and has not chosen one yet."""

NO_CHANGE: Final = ()
"""The list that a pending change replaces, while no change is pending."""


def is_addresses_only(voters: NodeIds) -> bool:
    """Return whether a list comes from settings without node IDs, so that only its length can be compared."""
    return None in voters


def parse_ids(decoded: Iterable[int | None]) -> NodeIds:
    """Convert a JSON array of node IDs, or raise ValueError, TypeError or OverflowError."""
    return tuple(None if each is None else int(each) for each in decoded)


def format_ids(node_ids: Iterable[int | None]) -> str:
    return ",".join("?" if each is None else str(each) for each in node_ids)
