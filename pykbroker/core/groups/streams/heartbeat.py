"""StreamsGroupHeartbeat (KIP-1071): joining, reconciliation and leaving.

Kafka counterparts: GroupMetadataManager.streamsGroupHeartbeat and streamsGroupLeave.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.core.groups.membership import JOIN_EPOCH, REVOCATION, STATIC_LEAVE_EPOCH
from pykbroker.core.groups.part_formats import CURRENT, MEMBER, MemberState
from pykbroker.core.groups.streams.commands import StreamsHeartbeat, StreamsHeartbeatResult, TaskOffsets
from pykbroker.core.groups.streams.endpoints import endpoint_partitions
from pykbroker.core.groups.streams.group import Draft
from pykbroker.core.groups.streams.reconcile import next_tasks, revocation_of_all
from pykbroker.core.groups.streams.records import AssignedTasks, CurrentTasks, StreamsMemberMetadata, Tasks
from pykbroker.core.groups.streams.target import (
    get_or_set_topology,
    maybe_bump_epoch,
    maybe_configure_topology,
    maybe_update_target,
)
from pykbroker.core.groups.streams.topology import ConfiguredTopology, Status, StatusCode
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

DESCRIPTION_TIMEOUT_MS = 30_000


def check_request(command: StreamsHeartbeat) -> None:
    """Raise INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY if the request is invalid regardless of the group's state."""
    topology = command.topology
    owned = command.owned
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
    elif command.epoch < STATIC_LEAVE_EPOCH:
        problem = f"invalid member epoch {command.epoch}"
    elif command.epoch == STATIC_LEAVE_EPOCH and command.instance_id is None:
        problem = "member epoch -2 is for static members and requires an instance ID"
    elif command.epoch != JOIN_EPOCH:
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
    subtopologies = () if topology is None else topology.subtopologies
    for subtopology in subtopologies:
        for changelog in subtopology.changelogs:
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
    draft.offload_if_large(request_size)
    member_id = command.member_id
    is_joining = command.epoch == JOIN_EPOCH
    was_empty = not draft.group.members
    member = draft.admit(member_id, command.epoch, command.instance_id, command.owned)
    old, before = member or (StreamsMemberMetadata(), CurrentTasks())
    new = updated_metadata(old, command)
    if member is None or new != old:
        draft.write(MEMBER, new, member_id)
    has_changed = member is None or affects_assignment(old, new)
    statuses: list[Status] = []
    topology = get_or_set_topology(draft, command.topology)
    if new.topology_epoch < topology.epoch:
        statuses.append(
            Status(
                StatusCode.STALE_TOPOLOGY,
                f"The member's topology epoch {new.topology_epoch} is behind the group's topology epoch {topology.epoch}.",
            )
        )
    configured = maybe_configure_topology(draft, topology)
    if configured.problem is None:
        check_tasks(configured, command.owned)
    # The assignor prefers members that have a task's state.
    record_reported_state(draft, command, configured)
    maybe_bump_epoch(draft, has_changed, configured)
    maybe_update_target(draft, configured, was_empty, statuses)
    current = reconcile(draft, member_id, command.owned)
    draft.schedule_session_timeout(member_id)
    has_other_tasks = current.assigned != before.assigned
    settings = draft.settings
    # Missed tasks are not repeated while a new target is pending, because it may move them.
    sends_tasks = (
        is_joining
        or has_other_tasks
        or (has_missed_tasks(draft, command, current.assigned) and not draft.needs_target)
    )
    if new.endpoint != old.endpoint or (has_other_tasks and new.endpoint is not None):
        draft.update_volatile(endpoint_epoch=draft.volatile.endpoint_epoch + 1)
    needs_description = (
        command.is_v1 and new.topology_epoch == topology.epoch and maybe_request_description(draft)
    )
    volatile = draft.volatile
    endpoints = None
    if volatile.endpoint_epoch != command.endpoint_epoch:
        draft.offload_if_large(len(draft.group.task_owners))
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
        tasks=current.assigned if sends_tasks else None,
        endpoint_epoch=volatile.endpoint_epoch,
        endpoints=endpoints,
        missing=configured.missing,
        needs_description=needs_description,
    )


def maybe_request_description(draft: Draft) -> bool:
    """Return whether to request the topology description from this member. Only one member is asked at a time."""
    volatile = draft.volatile
    now_ms = draft.now_ms
    if (
        not draft.rules.keeps_descriptions
        or volatile.description is not None
        or now_ms < volatile.next_description_request_ms
    ):
        return False
    draft.update_volatile(next_description_request_ms=now_ms + DESCRIPTION_TIMEOUT_MS)
    return True


def updated_metadata(old: StreamsMemberMetadata, command: StreamsHeartbeat) -> StreamsMemberMetadata:
    """Merge the fields of a heartbeat into the member's metadata."""
    topology = command.topology
    keeps_endpoint = command.endpoint is None and command.epoch != JOIN_EPOCH
    return StreamsMemberMetadata(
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


def affects_assignment(old: StreamsMemberMetadata, new: StreamsMemberMetadata) -> bool:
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


def record_reported_state(draft: Draft, command: StreamsHeartbeat, configured: ConfiguredTopology) -> None:
    """Record the shutdown request and the task offsets, which are not stored. Unknown tasks are ignored."""
    member_id = command.member_id
    if command.shutdown_application:
        request_shutdown(draft, member_id)
    for field in ("offsets", "end_offsets"):
        reported: TaskOffsets | None = getattr(command, field)
        if reported is not None:
            known = {
                task: offset
                for task, offset in reported.items()
                if 0 <= task[1] < configured.tasks.get(task[0], 0)
            }
            draft.update_volatile(**{field: {**getattr(draft.volatile, field), member_id: known}})


def request_shutdown(draft: Draft, member_id: str) -> None:
    """Tell all members to shut down. The status names the first member that requested it."""
    draft.update_volatile(shut_down_by=draft.volatile.shut_down_by or member_id)


# --- tasks ------------------------------------------------------------------------------------------------------------


def check_tasks(configured: ConfiguredTopology, owned: Tasks | None) -> None:
    """Raise INVALID_REQUEST if the member reports a task that is not in the topology."""
    for tasks in owned or ():
        for subtopology, partition in tasks:
            if not 0 <= partition < configured.tasks.get(subtopology, 0):
                raise ApiError(
                    ErrorCode.INVALID_REQUEST, f"task {subtopology}-{partition} is not in the topology"
                )


def has_missed_tasks(draft: Draft, command: StreamsHeartbeat, assigned: AssignedTasks) -> bool:
    """Return whether the member last reported other tasks than its assignment, and has never confirmed that assignment.

    A member reports its tasks after a failed heartbeat, whose response may have been the only one with the assignment.
    """
    member_id = command.member_id
    confirmed = draft.volatile.confirmed_tasks
    if command.owned is not None and confirmed.get(member_id) != assigned:
        matches = command.owned == Tasks(frozenset(assigned.active), assigned.standby, assigned.warmup)
        confirmed = {other: each for other, each in confirmed.items() if other in draft.group.members}
        confirmed[member_id] = assigned if matches else None
        draft.update_volatile(confirmed_tasks=confirmed)
    return confirmed.get(member_id, assigned) is None


def reconcile(draft: Draft, member_id: str, owned: Tasks | None) -> CurrentTasks:
    """Move the member one step towards its target, and return its tasks."""
    group = draft.group
    before = group.members[member_id].current
    if before.epoch != group.target_epoch.epoch:
        draft.offload_if_large(len(before.assigned.active) + sum(map(len, group.target(member_id))))
    # A revocation that is in progress ends first.
    if member_id in draft.volatile.revoking_ids and before.state is not MemberState.UNREVOKED:
        draft.update_volatile(revoking_ids=draft.volatile.revoking_ids - {member_id})
        current = revocation_of_all(before, owned) or next_tasks(group, member_id, owned)
    else:
        current = next_tasks(group, member_id, owned)
    if current != before:
        draft.write(CURRENT, current, member_id)
        if current.state is MemberState.UNREVOKED:
            timeout_ms = group.members[member_id].metadata.rebalance_timeout_ms
            draft.schedule_timeout(REVOCATION, member_id, timeout_ms, current.epoch)
        else:
            draft.cancel_timeout(REVOCATION, member_id)
    return current


# --- leaving ----------------------------------------------------------------------------------------------------------


def leave(draft: Draft, command: StreamsHeartbeat) -> StreamsHeartbeatResult:
    member_id = command.member_id
    member = draft.get_member(member_id, command.instance_id)
    if command.shutdown_application:
        request_shutdown(draft, member_id)
    if command.epoch == STATIC_LEAVE_EPOCH:
        active, standby, warmup = member.current.assigned
        draft.leave_static_member(member_id, AssignedTasks(dict.fromkeys(active, 0), standby, warmup))
    else:
        fence_member(draft, member_id)
    return StreamsHeartbeatResult(member_id=member_id, epoch=command.epoch)


def fence_member(draft: Draft, member_id: str) -> None:
    """Remove the member. The next target assignment redistributes its tasks."""
    draft.remove(member_id)
    for field in ("offsets", "end_offsets"):
        known: Mapping[str, TaskOffsets] = getattr(draft.volatile, field)
        if member_id in known:
            draft.update_volatile(
                **{field: {other: each for other, each in known.items() if other != member_id}}
            )
    draft.bump_epoch()
    if not draft.group.members:
        draft.update_volatile(shut_down_by=None)
