"""StreamsGroupHeartbeat (KIP-1071): joining, reconciliation and leaving.

Kafka counterparts: GroupMetadataManager.streamsGroupHeartbeat and streamsGroupLeave.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.core.groups.membership import JOINS, LEFT_FOR_A_WHILE, REVOCATION, MemberState
from pykbroker.core.groups.records import CURRENT, MEMBER
from pykbroker.core.groups.streams.commands import StreamsHeartbeat, StreamsHeartbeatResult, TaskOffsets
from pykbroker.core.groups.streams.endpoints import endpoint_partitions
from pykbroker.core.groups.streams.group import Draft
from pykbroker.core.groups.streams.reconcile import next_tasks
from pykbroker.core.groups.streams.records import CurrentTasks, HeldTasks, Instance, Tasks
from pykbroker.core.groups.streams.target import renew_configured, renew_epoch, renew_target, renew_topology
from pykbroker.core.groups.streams.topology import Configured, Status, StatusCode
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

TIME_TO_DESCRIBE_MS = 30_000


def check_request(command: StreamsHeartbeat) -> None:
    """Raise INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY if the request is invalid regardless of the group's state."""
    topology, owned = command.topology, command.owned
    problem = None
    if topology is not None and any(each.patterns for each in topology.subtopologies):
        problem = "regular expressions for source topics are not supported, as in Kafka 4.4"
    for name, text in (
        ("member ID", command.member_id),
        ("group ID", command.group_id),
        ("instance ID", command.instance_id),
        ("rack ID", command.rack_id),
    ):
        if problem is None and text is not None and not text.strip():
            problem = f"the {name} is empty"
    if problem is not None:
        pass
    elif command.epoch < LEFT_FOR_A_WHILE:
        problem = f"invalid member epoch {command.epoch}"
    elif command.epoch == LEFT_FOR_A_WHILE and command.instance_id is None:
        problem = "member epoch -2 is for static members and requires an instance ID"
    elif command.epoch != JOINS:
        if topology is not None:
            problem = "only a joining member may provide a topology"
    elif command.rebalance_timeout_ms == -1:
        problem = "a joining member must provide its rebalance timeout"
    elif owned is None or any(owned):
        problem = "a joining member must provide empty lists of owned tasks"
    elif topology is None:
        problem = "a joining member must provide the topology"
    if problem is not None:
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)
    for each in () if topology is None else topology.subtopologies:
        for changelog in each.changelogs:
            if changelog.partitions:
                raise ApiError(
                    ErrorCode.STREAMS_INVALID_TOPOLOGY,
                    f"changelog topic {changelog.name} specifies {changelog.partitions} partitions;"
                    " it must specify 0, because the broker derives the count",
                )


def heartbeat(draft: Draft, command: StreamsHeartbeat) -> StreamsHeartbeatResult:
    """Handle the heartbeat of a joining or existing member."""
    request_size = (0 if command.topology is None else command.topology.size) + sum(
        map(len, command.owned or ())
    )
    draft.looks_at(request_size)
    member_id, is_joining = command.member_id, command.epoch == JOINS
    was_empty = not draft.group.members
    member = draft.admit(member_id, command.epoch, command.instance_id, command.owned)
    old, before = member or (Instance(), CurrentTasks())
    new = updated(old, command)
    if member is None or new != old:
        draft.write(MEMBER, new, member_id)
    has_changed = member is None or changes_tasks(old, new)
    statuses: list[Status] = []
    topology = renew_topology(draft, command.topology)
    if new.topology_epoch < topology.epoch:
        statuses.append(
            Status(
                StatusCode.STALE_TOPOLOGY,
                f"The member's topology epoch {new.topology_epoch} is behind the group's topology epoch {topology.epoch}.",
            )
        )
    configured = renew_configured(draft, topology)
    if configured.problem is None:
        check_tasks(configured, command.owned)
    renew_epoch(draft, has_changed, configured)
    renew_target(draft, configured, was_empty, statuses)
    current = reconcile(draft, member_id, command.owned)
    draft.begin_session(member_id)
    has_other_tasks = current.assigned != before.assigned
    settings = draft.settings
    remember(draft, command, configured)
    if new.endpoint != old.endpoint or (has_other_tasks and new.endpoint is not None):
        draft.note(endpoint_epoch=draft.volatile.endpoint_epoch + 1)
    needs_description = command.is_v1 and new.topology_epoch == topology.epoch and asks_for_description(draft)
    volatile = draft.volatile
    endpoints = None
    if volatile.endpoint_epoch != command.endpoint_epoch:
        draft.looks_at(len(draft.group.holders))
        endpoints = endpoint_partitions(draft.group, draft.image)
    if configured.problem is not None:
        statuses.append(configured.problem)
    if volatile.shut_down_by is not None:
        statuses.append(
            Status(
                StatusCode.SHUTDOWN_APPLICATION,
                f"Streams group member {volatile.shut_down_by:.200} encountered a fatal error and requested a shutdown for"
                " the entire application.",
            )
        )
    missing_tags = sorted(set(settings.rack_tags).difference(key for key, _ in new.tags))
    if missing_tags and command.is_v1:
        statuses.append(
            Status(
                StatusCode.MISSING_CLIENT_TAGS,
                f"Missing client tags for rack-aware standby assignment: {', '.join(missing_tags)}. Set client.tag.<name>.",
            )
        )
    return StreamsHeartbeatResult(
        member_id=member_id,
        epoch=current.epoch,
        heartbeat_interval_ms=settings.heartbeat_interval_ms,
        task_offset_interval_ms=settings.offset_interval_ms,
        acceptable_recovery_lag=settings.recovery_lag,
        statuses=tuple(statuses),
        tasks=current.assigned if is_joining or has_other_tasks else None,
        endpoint_epoch=volatile.endpoint_epoch,
        endpoints=endpoints,
        missing=configured.missing,
        is_to_describe=needs_description,
    )


def asks_for_description(draft: Draft) -> bool:
    """Return whether to request the topology description from this member. Only one member is asked at a time."""
    volatile, now_ms = draft.volatile, draft.now_ms
    if (
        not draft.rules.keeps_descriptions
        or volatile.description is not None
        or now_ms < volatile.ask_again_ms
    ):
        return False
    draft.note(ask_again_ms=now_ms + TIME_TO_DESCRIBE_MS)
    return True


def updated(old: Instance, command: StreamsHeartbeat) -> Instance:
    """Merge the fields of a heartbeat into the member's metadata."""
    topology = command.topology
    keeps_endpoint = command.endpoint is None and command.epoch != JOINS
    return Instance(
        old.instance_id if command.instance_id is None else command.instance_id,
        old.rack_id if command.rack_id is None else command.rack_id,
        command.client_id,
        command.client_host,
        old.rebalance_timeout_ms if command.rebalance_timeout_ms == -1 else command.rebalance_timeout_ms,
        old.topology_epoch if topology is None else topology.epoch,
        old.process_id if command.process_id is None else command.process_id,
        old.endpoint if keeps_endpoint else command.endpoint,
        old.tags if command.tags is None else command.tags,
    )


def changes_tasks(old: Instance, new: Instance) -> bool:
    """Return whether a metadata change requires a new assignment.

    A static member may restart on another host, so only some of its fields count.
    """
    if new.instance_id is None:
        return new != old
    return (old.topology_epoch, old.rack_id, old.tags, old.process_id) != (
        new.topology_epoch,
        new.rack_id,
        new.tags,
        new.process_id,
    )


def remember(draft: Draft, command: StreamsHeartbeat, configured: Configured) -> None:
    """Record the shutdown request and the task offsets, which are not stored. Unknown tasks are ignored."""
    member_id = command.member_id
    if command.shuts_down:
        shut_down(draft, member_id)
    for field in ("offsets", "end_offsets"):
        reported: TaskOffsets | None = getattr(command, field)
        if reported is not None:
            known = {
                task: offset
                for task, offset in reported.items()
                if 0 <= task[1] < configured.tasks.get(task[0], 0)
            }
            draft.note(**{field: {**getattr(draft.volatile, field), member_id: known}})


def shut_down(draft: Draft, member_id: str) -> None:
    """Tell all members to shut down. The status names the first member that requested it."""
    draft.note(shut_down_by=draft.volatile.shut_down_by or member_id)


# --- tasks ------------------------------------------------------------------------------------------------------------


def check_tasks(configured: Configured, owned: Tasks | None) -> None:
    """Raise INVALID_REQUEST if the member reports a task that is not in the topology."""
    for tasks in owned or ():
        for subtopology, partition in tasks:
            if not 0 <= partition < configured.tasks.get(subtopology, 0):
                raise ApiError(
                    ErrorCode.INVALID_REQUEST, f"task {subtopology}-{partition} is not in the topology"
                )


def reconcile(draft: Draft, member_id: str, owned: Tasks | None) -> CurrentTasks:
    """Move the member one step towards its target, and return its tasks."""
    group = draft.group
    before = group.members[member_id].current
    if before.epoch != group.target_epoch.epoch:
        draft.looks_at(len(before.assigned.active) + sum(map(len, group.target(member_id))))
    current = next_tasks(group, member_id, owned)
    if current != before:
        draft.write(CURRENT, current, member_id)
        if current.state is MemberState.UNREVOKED:
            timeout_ms = group.members[member_id].metadata.rebalance_timeout_ms
            draft.expect(REVOCATION, member_id, timeout_ms, current.epoch)
        else:
            draft.has_done(REVOCATION, member_id)
    return current


# --- leaving ----------------------------------------------------------------------------------------------------------


def leave(draft: Draft, command: StreamsHeartbeat) -> StreamsHeartbeatResult:
    member_id = command.member_id
    member = draft.identified(member_id, command.instance_id)
    if command.shuts_down:
        shut_down(draft, member_id)
    if command.epoch == LEFT_FOR_A_WHILE:
        active, standby, warmup = member.current.assigned
        draft.leave_for_a_while(member_id, HeldTasks(dict.fromkeys(active, 0), standby, warmup))
    else:
        fence(draft, member_id)
    return StreamsHeartbeatResult(member_id=member_id, epoch=command.epoch)


def fence(draft: Draft, member_id: str) -> None:
    """Remove the member. The next target assignment redistributes its tasks."""
    draft.remove(member_id)
    for field in ("offsets", "end_offsets"):
        known: Mapping[str, TaskOffsets] = getattr(draft.volatile, field)
        if member_id in known:
            draft.note(**{field: {other: each for other, each in known.items() if other != member_id}})
    draft.begin_epoch()
    if not draft.group.members:
        draft.note(shut_down_by=None)
