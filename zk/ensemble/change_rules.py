"""The three rules that keep a change of the voters from losing a commit, or from forming two quorums.

A voter *runs* one list of voters at a time, and talks only to voters that run the same (identity.py). It remembers the list
in which it was last *admitted* as a full member (quorum.py), its `member_of`. Its log has a *recorded* list, which a leader
writes when all voters follow it, and before it admits any of them (voter_set.py). A list is a tuple of node IDs by position,
and node_ids.py names its special cases.

A voter may switch to another list at any time between two terms, and may go back, as long as these rules hold:

1. A voter is provisional in any list but the one in which it was admitted. A new list therefore needs all of its voters.
2. Once its log has the record of another list, a voter runs that list until it is admitted, whatever its settings say. No
   voter is admitted before all have the record, so the previous list has ended by then. Otherwise voters that missed their
   admission could return to the previous list, and form a second quorum.
3. More than half of the previous voters remain, with their data. So all voters of the new list overlap every majority of the
   previous one, and have its last commit. Half would not do, because each half could form a quorum with a list of its own.
   An emptied voter does not count, because it may have been the only remaining one with a commit.
   Exception: once a majority of the new list has been admitted in it, the change is over, and this rule no longer applies.
   That majority has the last commit, so a voter that missed its admission blocks nothing, even if others lose their data.

Example: 1,2,3 becomes 1,2,4. The nodes 1 and 2 switch, which leaves node 3 without a majority. If node 4 does not come, they
go back and are full members again. If it comes, all three accept a new epoch and log the record. From then on, 1 and 2
cannot go back. Once all have acknowledged the record, each is admitted, and any two are a quorum.

A voter without data has promised nothing, so rule 2 does not bind it. A list of addresses cannot be compared with the
record, so its voters run what their settings say, and are safe only if an interrupted change is completed.

Do not change a rule without running the model with five nodes (docs/development/simulation.md). More lenient rules
can pass with four nodes, and lose commits with five.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from zk.ensemble.node_ids import NO_DATA, NO_RECORD, NodeIds, format_ids, is_addresses_only
from zk.ensemble.quorum import is_majority

MAY_CHOOSE: Final = None
"""The result of `required_voters` for a voter that no record binds."""

# The start of each description of a pending change, by which `kafka-metadata-quorum` recognizes it.
PENDING_CHANGE = "The change of the voters"
# What an operator can do if rule 3 rejects a change, before and after a voter has recorded it.
TAKE_BACK = (
    "Restore that list, with an empty node in place of a dead one, and then change fewer voters. If the list is outdated,"
    " delete the metadata directory of the node that has it instead"
)
RECOVER = (
    "The change is recorded, and cannot be taken back. Stop all voters, and on the one with the latest metadata run"
    " `pykbroker recover --config FILE` with only that node in controller.quorum.voters (`pykbroker manual quorum`)"
)


def is_full_member(member_of: object, running: object) -> bool:
    """Rule 1: return whether a voter counts towards a majority. The arguments describe two lists in the same way."""
    return running == member_of


def required_voters(node_id: int, member_of: NodeIds, recorded: NodeIds, running: NodeIds) -> NodeIds | None:
    """Rule 2: return the list that a voter must run, or MAY_CHOOSE.

    A former voter that joins again first receives a snapshot whose record lacks it. It stays in the list that it is joining.
    After a restart, `running` is NOT_RUNNING, and so is the result: the voter has forgotten that list, and must run none.
    """
    if member_of == NO_DATA or recorded in (NO_RECORD, member_of):
        return MAY_CHOOSE
    return recorded if node_id in recorded else running


def find_unsafe_change(voters: NodeIds, member_of: Mapping[int, NodeIds]) -> str | None:
    """Rule 3: return why `voters` could lack a commit of the voters before them, or None.

    Args:
        voters: The new list. A voter whose ID is still unknown is assumed to be one of the previous voters.
        member_of: By node ID, the list in which each voter was last admitted, or NO_DATA. A voter that has not reported its
            list has no entry, and is assumed to have its data.
    """
    # A single member would not show that the change is over, because it may be a former voter of a list that has returned.
    admitted_count = sum(each == voters for each in member_of.values())
    is_change_over = is_majority(admitted_count, len(voters))
    if is_change_over:
        return None

    without_data = [each for each in sorted(member_of) if member_of[each] == NO_DATA and each in voters]
    unknown_id_count = voters.count(None)
    for node_id, previous in sorted(member_of.items()):
        if previous in (NO_DATA, voters):
            continue
        if is_addresses_only(previous):
            remaining = len(voters)
            emptied = []
        else:
            remaining = len({*previous} & {*voters}) + unknown_id_count
            emptied = [each for each in without_data if each in previous]
        if is_majority(remaining - len(emptied), len(previous)):
            continue

        losses = [f"node {each} has lost its metadata" for each in emptied]
        if remaining < len(previous):
            losses.insert(0, f"the settings remove {len(previous) - remaining}")
        return (
            f"node {node_id} was admitted among the voters {format_ids(previous)}, of which more than half must remain with"
            f" their data, but {', and '.join(losses)} (INCONSISTENT_VOTER_SET)"
        )
    return None
