"""The "sticky" task assignor (KIP-1071). Kafka counterpart: StickyTaskAssignor.

A task stays on its member, or moves to a member that has its state, as long as that member is within its quota. Each
remaining task goes to the least loaded member of the process with the fewest tasks per member. A task and its standbys
are all in different processes.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from pykbroker.core.groups.streams.records import NO_TASKS, Task, Tasks

STICKY = "sticky"


class MemberSpec(NamedTuple):
    """A member's input to the assignor: its current tasks, and the changelog offsets of the state on its disk."""

    process_id: str
    active: Collection[Task] = ()
    standby: Collection[Task] = ()
    offsets: Mapping[Task, int] = {}


def assign(
    specs: Mapping[str, MemberSpec], sizes: Mapping[str, int], stateful: Collection[str], standbys: int
) -> dict[str, Tasks]:
    """Return each member's tasks. `sizes` has the task count of each subtopology, and `stateful` those with changelogs."""
    if not specs:
        return {}
    tasks = [(name, partition) for name in sorted(sizes) for partition in range(sizes[name])]
    stateful_tasks = [task for task in tasks if task[0] in stateful] if standbys else []
    builder = StickyAssignmentBuilder(specs, len(tasks), len(tasks) + standbys * len(stateful_tasks))
    assign_active(builder, tasks)
    if stateful_tasks:
        assign_standbys(builder, stateful_tasks, standbys)
    return {
        member_id: Tasks(
            frozenset(builder.active.get(member_id, NO_TASKS)),
            frozenset(builder.standby.get(member_id, NO_TASKS)),
        )
        for member_id in specs
    }


class Quota:
    """The maximum number of tasks per member: the average, rounded up.

    When a member reaches it, the quota is recomputed for the rest, so that the counts differ by at most one.
    """

    def __init__(self, tasks: int, members: int) -> None:
        self._tasks = tasks
        self._members = members
        self.each = -(-tasks // members)

    def record(self, count: int) -> None:
        """Record a member's new task count."""
        if count == self.each and self._members:
            self._members -= 1
            self._tasks -= count
            self.each = -(-self._tasks // self._members) if self._members else 0


class StickyAssignmentBuilder:
    """A task assignment in progress. `counts` is keyed by member, and `process_tasks` has the tasks in any role."""

    def __init__(self, specs: Mapping[str, MemberSpec], active: int, total: int) -> None:
        self.specs = specs
        self.active: dict[str, set[Task]] = {}
        self.standby: dict[str, set[Task]] = {}
        self.counts = dict.fromkeys(specs, 0)
        self.active_quota = Quota(active, len(specs))
        self.total_quota = Quota(total, len(specs))
        self.process_tasks: dict[str, set[Task]] = {}
        self.members: dict[str, list[str]] = {}  # Keyed by process ID.
        for member_id, spec in specs.items():
            self.members.setdefault(spec.process_id, []).append(member_id)
            self.process_tasks[spec.process_id] = set()
        self.by_load = {
            process_id: [(0, number, member_id) for number, member_id in enumerate(members)]
            for process_id, members in self.members.items()
        }

    def load(self, process_id: str) -> float:
        members = self.members[process_id]
        return sum(map(self.counts.__getitem__, members)) / len(members)

    def assign(self, member_id: str, task: Task, is_active: bool) -> None:
        (self.active if is_active else self.standby).setdefault(member_id, set()).add(task)
        self.process_tasks[self.specs[member_id].process_id].add(task)
        count = self.counts[member_id] = self.counts[member_id] + 1
        if is_active:
            self.active_quota.record(count)
        self.total_quota.record(count)

    def least_loaded(self, process_id: str) -> str:
        """Return the least loaded member of the process. Stale heap entries are refreshed on the way."""
        heap = self.by_load[process_id]
        while True:
            count, number, member_id = heap[0]
            if count == self.counts[member_id]:
                return member_id
            heapq.heapreplace(heap, (self.counts[member_id], number, member_id))


def assign_active(builder: StickyAssignmentBuilder, tasks: Iterable[Task]) -> None:
    previous_active = {task: member_id for member_id, spec in builder.specs.items() for task in spec.active}
    previous_standby = members_with_state(builder.specs)
    remaining = sorted(tasks, key=lambda task: (task[1], task[0]))
    for previous_owner in (
        previous_active.get,
        lambda task: least_loaded_candidate(builder, previous_standby.get(task, ())),
    ):
        others = []
        for task in remaining:
            member_id = previous_owner(task)
            if member_id is not None and builder.counts[member_id] < builder.active_quota.each:
                builder.assign(member_id, task, True)
            else:
                others.append(task)
        remaining = others
    processes = [(builder.load(process_id), process_id) for process_id in builder.members]
    heapq.heapify(processes)
    for task in sorted(remaining):
        _, process_id = processes[0]
        builder.assign(builder.least_loaded(process_id), task, True)
        heapq.heapreplace(processes, (builder.load(process_id), process_id))


def members_with_state(specs: Mapping[str, MemberSpec]) -> dict[Task, list[str]]:
    """Return the members that have each task's state: standbys first, and then by descending offset."""
    candidates: dict[Task, list[tuple[bool, int, str]]] = {}
    for member_id, spec in specs.items():
        for task in spec.standby:
            candidates.setdefault(task, []).append((False, -spec.offsets.get(task, 0), member_id))
        for task, offset in spec.offsets.items():
            if task not in spec.standby:
                candidates.setdefault(task, []).append((True, -offset, member_id))
    return {task: [member_id for *_, member_id in sorted(each)] for task, each in candidates.items()}


def least_loaded_candidate(
    builder: StickyAssignmentBuilder, members: Iterable[str], without: Task | None = None
) -> str | None:
    """Return the first member, unless a later one has both fewer tasks and a less loaded process.

    Processes that already have the task `without` are skipped.
    """
    best = None
    best_load: tuple[float, int] = (0, 0)
    for member_id in members:
        process_id = builder.specs[member_id].process_id
        if without is not None and without in builder.process_tasks[process_id]:
            continue
        load_now = builder.load(process_id), builder.counts[member_id]
        if best is None or (load_now[0] < best_load[0] and load_now[1] < best_load[1]):
            best = member_id
            best_load = load_now
    return best


def assign_standbys(builder: StickyAssignmentBuilder, tasks: Iterable[Task], standbys: int) -> None:
    previous_active = {task: member_id for member_id, spec in builder.specs.items() for task in spec.active}
    previous_standby = members_with_state(builder.specs)
    remaining: list[tuple[Task, int]] = []
    for task in sorted(tasks, key=lambda task: (task[1], task[0]), reverse=True):
        for number in range(standbys):
            member_id = previous_active.get(task)  # The previous owner, if the active task has moved.
            if member_id is None or not can_take_standby(builder, member_id, task):
                member_id = least_loaded_candidate(builder, previous_standby.get(task, ()), task)
            if member_id is None or not can_take_standby(builder, member_id, task):
                remaining.append((task, standbys - number))
                break
            builder.assign(member_id, task, False)
    processes = [(builder.load(process_id), process_id) for process_id in builder.members]
    heapq.heapify(processes)
    for task, count in sorted(remaining, reverse=True):
        for _ in range(count):
            if not assign_standby_anywhere(builder, processes, task):
                break  # There are too few processes.


def can_take_standby(builder: StickyAssignmentBuilder, member_id: str, task: Task) -> bool:
    process_id = builder.specs[member_id].process_id
    return (
        task not in builder.process_tasks[process_id] and builder.counts[member_id] < builder.total_quota.each
    )


def assign_standby_anywhere(
    builder: StickyAssignmentBuilder, processes: list[tuple[float, str]], task: Task
) -> bool:
    """Assign a standby to the least loaded process that lacks the task. Return False if there is none."""
    skipped: list[tuple[float, str]] = []
    while processes and task in builder.process_tasks[processes[0][1]]:
        skipped.append(heapq.heappop(processes))
    is_found = bool(processes)
    if is_found:
        process_id = processes[0][1]
        builder.assign(builder.least_loaded(process_id), task, False)
        heapq.heapreplace(processes, (builder.load(process_id), process_id))
    for each in skipped:
        heapq.heappush(processes, each)
    return is_found
