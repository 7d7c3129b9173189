"""Reconciles a member's tasks with its target (KIP-1071). Kafka counterpart: streams.CurrentAssignmentBuilder.

    STABLE       When the target changes, the member must revoke the tasks that are no longer in it.
    UNREVOKED    The member stays in its epoch until it reports that it no longer owns them.
    UNRELEASED   The member is in the new epoch, and receives the rest once the other members have revoked it.

An active task has one owner at a time. A process has a task in at most one role, because two of its threads must not open
the same state store. A standby or warm-up task that is to become active keeps its role until the active task is free.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import NamedTuple

from pykbroker.core.groups.part_formats import MemberState
from pykbroker.core.groups.streams.group import StreamsGroup
from pykbroker.core.groups.streams.records import AssignedTasks, CurrentTasks, Task, Tasks
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

Owned = Tasks | None
"""The tasks that a member reports as owned, or None if the heartbeat omits them."""


def next_tasks(group: StreamsGroup, member_id: str, owned: Owned) -> CurrentTasks:
    """Return the member's tasks after this heartbeat. Raise FENCED_MEMBER_EPOCH if it has tasks in an unknown state."""
    current = group.members[member_id].current
    target_epoch = group.target_epoch.epoch
    epoch = current.epoch
    if current.state is MemberState.STABLE and epoch == target_epoch:
        return current
    if current.state is MemberState.UNREVOKED:
        if may_own_any(owned, current.revoking):
            return current
        epoch += 1
    elif current.state is MemberState.UNKNOWN:
        if owned is None or any(owned):
            raise ApiError(
                ErrorCode.FENCED_MEMBER_EPOCH,
                "the member is in an unknown state; it must abandon its tasks and rejoin",
            )
        epoch = target_epoch
    target = group.target(member_id)
    step = diff_tasks(TaskOwners(group, member_id), current.assigned, target)
    if not step.revoking.is_empty and may_own_any(owned, step.revoking):
        return CurrentTasks(epoch, current.epoch, MemberState.UNREVOKED, step.kept, step.revoking)
    kept = step.kept
    free = step.free
    assigned = AssignedTasks(
        {**kept.active, **dict.fromkeys(sorted(free.active), target_epoch)},
        (kept.standby | free.standby) - free.active,
        (kept.warmup | free.warmup) - free.active,
    )
    state = MemberState.UNRELEASED if step.has_unreleased else MemberState.STABLE
    return CurrentTasks(target_epoch, current.epoch, state, assigned)


def revocation_of_all(current: CurrentTasks, owned: Owned) -> CurrentTasks | None:
    """Return the state in which a member must revoke all of its tasks, or None if it owns none."""
    if current.assigned.is_empty or not may_own_any(owned, current.assigned):
        return None
    return current._replace(state=MemberState.UNREVOKED, assigned=AssignedTasks(), revoking=current.assigned)


class TaskDiff(NamedTuple):
    """The difference between a member's tasks and its target.

    Attributes:
        kept: The tasks that the member keeps, possibly in another role.
        free: The tasks that it receives once it has revoked `revoking`.
        has_unreleased: Other members still block some of its target.
    """

    kept: AssignedTasks
    revoking: AssignedTasks
    free: Tasks
    has_unreleased: bool


def diff_tasks(holders: TaskOwners, assigned_now: AssignedTasks, target: Tasks) -> TaskDiff:
    active = target.active - assigned_now.active.keys()
    standby = target.standby - assigned_now.standby
    warmup = target.warmup - assigned_now.warmup
    free = Tasks(
        frozenset(task for task in active if not holders.block_active(task, assigned_now)),
        frozenset(task for task in standby if not holders.block_standby(task, assigned_now)),
        frozenset(task for task in warmup if not holders.block_warmup(task, assigned_now)),
    )
    # A task whose role changes keeps its local state, so it is not revoked.
    to_standby = free.standby & (assigned_now.warmup | assigned_now.active.keys())
    to_warmup = free.warmup & assigned_now.standby
    kept = AssignedTasks(
        {task: since for task, since in assigned_now.active.items() if task in target.active},
        assigned_now.standby & (target.standby | target.active) | to_standby,
        assigned_now.warmup & (target.warmup | target.active) | to_warmup,
    )
    revoking = AssignedTasks(
        {task: since for task, since in assigned_now.active.items() if task not in target.active},
        assigned_now.standby - kept.standby - to_warmup,
        assigned_now.warmup - kept.warmup - to_standby,
    )
    return TaskDiff(kept, revoking, free, sum(map(len, free)) < len(active) + len(standby) + len(warmup))


class TaskOwners:
    """Checks whether the current owners of a task block its assignment to one member."""

    def __init__(self, group: StreamsGroup, member_id: str) -> None:
        self._group = group
        self._process_id = group.members[member_id].metadata.process_id

    def block_active(self, task: Task, assigned_now: AssignedTasks) -> bool:
        return (
            self._is_owned(task, 0, same_process=False)
            or (task not in assigned_now.standby and self._is_owned(task, 1))
            or (task not in assigned_now.warmup and self._is_owned(task, 2))
        )

    def block_standby(self, task: Task, assigned_now: AssignedTasks) -> bool:
        return (
            (task not in assigned_now.active and self._is_owned(task, 0))
            or self._is_owned(task, 1)
            or (task not in assigned_now.warmup and self._is_owned(task, 2))
        )

    def block_warmup(self, task: Task, assigned_now: AssignedTasks) -> bool:
        return (
            self._is_owned(task, 0)
            or (task not in assigned_now.standby and self._is_owned(task, 1))
            or self._is_owned(task, 2)
        )

    def _is_owned(self, task: Task, role: int, same_process: bool = True) -> bool:
        """Return whether a member has the task in `role`, an index into `AssignedTasks`, by default in the same process."""
        for member_id in self._group.task_owners.get(task, ()):
            member = self._group.members[member_id]
            if same_process and member.metadata.process_id != self._process_id:
                continue
            if task in member.current.assigned[role] or task in member.current.revoking[role]:
                return True
        return False


def may_own_any(owned: Owned, revoking: AssignedTasks) -> bool:
    """Return whether the member may still own any of the tasks."""
    if owned is None:
        return True
    roles: Iterable[tuple[Set[Task], Iterable[Task]]] = zip(owned, revoking, strict=True)
    return any(not reported.isdisjoint(revoked) for reported, revoked in roles)
