"""The states of a classic group and their valid transitions. Kafka counterpart: ClassicGroupState.

The comment on each state says how it handles requests. In every state, the member ID, instance ID and generation are
checked first (UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION, in that order). OffsetFetch, DescribeGroups
and ListGroups work in every state.
"""

from __future__ import annotations

from enum import Enum


class ClassicGroupState(Enum):
    """The state of a classic group. The value is the name that DescribeGroups and ListGroups report."""

    # The group has no members, and exists until its offsets expire. A new member starts a rebalance, which waits for
    # group.initial.rebalance.delay.ms. SyncGroup, Heartbeat and LeaveGroup get UNKNOWN_MEMBER_ID, and so does an
    # OffsetCommit with a generation. DeleteGroups succeeds.
    EMPTY = "Empty"

    # The members must rejoin. JoinGroup is parked until all have joined or the rebalance timeout elapses. Heartbeat and
    # SyncGroup get REBALANCE_IN_PROGRESS. LeaveGroup may end the wait. OffsetCommit succeeds with the last generation.
    PREPARING_REBALANCE = "PreparingRebalance"

    # The leader computes the assignment, and SyncGroup is parked until it arrives. Heartbeat succeeds, and OffsetCommit
    # gets REBALANCE_IN_PROGRESS. A JoinGroup with unchanged metadata gets the same response again. Any other JoinGroup,
    # and LeaveGroup, start a rebalance. A member that does not sync in time is removed.
    COMPLETING_REBALANCE = "CompletingRebalance"

    # SyncGroup returns the assignment. Heartbeat and OffsetCommit succeed. LeaveGroup and JoinGroup start a rebalance,
    # with two exceptions that get the current generation: a follower with unchanged metadata, and a restarted static
    # member that leaves the selected protocol unchanged (KIP-345, KIP-814).
    STABLE = "Stable"

    # The group was deleted, or its partition has moved. DescribeGroups reports this state for an unknown group.
    DEAD = "Dead"


TRANSITIONS: dict[ClassicGroupState, frozenset[ClassicGroupState]] = {
    # The first member joins, or the group is deleted or expires.
    ClassicGroupState.EMPTY: frozenset({ClassicGroupState.PREPARING_REBALANCE, ClassicGroupState.DEAD}),
    # The join phase ends, with or without members.
    ClassicGroupState.PREPARING_REBALANCE: frozenset(
        {ClassicGroupState.COMPLETING_REBALANCE, ClassicGroupState.EMPTY, ClassicGroupState.DEAD}
    ),
    # The leader's assignment is stored, or a member joins, leaves or times out.
    ClassicGroupState.COMPLETING_REBALANCE: frozenset(
        {ClassicGroupState.STABLE, ClassicGroupState.PREPARING_REBALANCE, ClassicGroupState.DEAD}
    ),
    # A member joins, leaves or times out.
    ClassicGroupState.STABLE: frozenset({ClassicGroupState.PREPARING_REBALANCE, ClassicGroupState.DEAD}),
    ClassicGroupState.DEAD: frozenset(),
}


def diagram() -> str:
    """Return the transitions as the Mermaid state diagram in docs/development/coordinator-states.md."""
    lines = ["stateDiagram-v2", f"    [*] --> {ClassicGroupState.EMPTY.value}"]
    for state in ClassicGroupState:
        lines.extend(
            f"    {state.value} --> {other.value}"
            for other in ClassicGroupState
            if other in TRANSITIONS[state]
        )
    lines.append(f"    {ClassicGroupState.DEAD.value} --> [*]")
    return "\n".join(lines)
