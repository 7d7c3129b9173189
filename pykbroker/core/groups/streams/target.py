"""The group epoch and target assignment of a streams group. Kafka counterpart: streams.TargetAssignmentBuilder.

    topology --> configured topology --> group epoch --> target assignment

Every heartbeat checks each step, which is cheap while its input is unchanged. The assignment waits for the initial
rebalance delay and the assignment interval, so that tasks do not move each time another member joins.
"""

from __future__ import annotations

from pykbroker.core.coordinator_machine import Timer
from pykbroker.core.groups.streams.assignor import Worker, assign
from pykbroker.core.groups.streams.commands import FirstAssignmentDue
from pykbroker.core.groups.streams.group import Draft
from pykbroker.core.groups.streams.records import NO_EPOCH, TOPOLOGY, Tasks
from pykbroker.core.groups.streams.topology import Configured, Status, StatusCode, Topology, configure
from pykbroker.core.groups.subscribers import hash_of
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def renew_topology(draft: Draft, requested: Topology | None) -> Topology:
    """Return the group's topology. The first member sets it, and it cannot be updated."""
    stored = draft.group.topology
    if stored is None:
        if requested is None:
            raise ApiError(
                ErrorCode.UNKNOWN_SERVER_ERROR, "the group has no topology, and the heartbeat provides none"
            )
        draft.write(TOPOLOGY, requested)
        return requested
    if requested is not None and requested.epoch >= stored.epoch and requested != stored:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            "topology updates are not supported; delete the group or use another application.id",
        )
    return stored


def renew_configured(draft: Draft, topology: Topology) -> Configured:
    """Return the configured topology, and recompute it if the required topics have changed."""
    volatile, image = draft.volatile, draft.image
    configured: Configured | None = volatile.configured
    if configured is not None and volatile.image is image:
        return configured
    draft.looks_at(topology.size)
    topics_hash = hash_of(image, topology.required_topics())
    if configured is None or topics_hash != volatile.topics_hash:
        configured = configure(topology, image)
    draft.note(image=image, configured=configured, topics_hash=topics_hash)
    return configured


def renew_epoch(draft: Draft, has_changed: bool, configured: Configured) -> None:
    """Bump the group epoch if the members, the required topics or the assignment settings have changed."""
    group = draft.group
    topology = group.topology
    is_valid = configured.problem is None and topology is not None
    inputs = {
        "metadata_hash": draft.volatile.topics_hash,
        "valid_topology": topology.epoch if is_valid and topology is not None else NO_EPOCH,
        "settings": draft.settings.of_assignments(),
    }
    if has_changed or group.epoch._replace(**inputs) != group.epoch:
        draft.begin_epoch(**inputs)


def renew_target(
    draft: Draft, configured: Configured, was_empty: bool, statuses: list[Status] | None = None
) -> None:
    """Compute the target assignment if it is outdated, or add ASSIGNMENT_DELAYED to `statuses` if it must wait."""
    if was_empty and draft.settings.initial_delay_ms and not draft.volatile.is_delayed:
        group_id = draft.group.group_id
        due = FirstAssignmentDue(group_id)
        draft.out.timers.append(Timer(("first assignment", group_id), draft.settings.initial_delay_ms, due))
        draft.note(is_delayed=True)
    delay = None
    if draft.volatile.is_delayed:
        delay = "initial rebalance delay"
    elif not draft.needs_target:
        return
    elif draft.has_to_wait:
        delay = "assignment interval"
    if delay is None:
        # An empty assignment does not start the interval, so tasks are assigned as soon as the topics are ready.
        draft.write_targets(targets(draft, configured), 0 if configured.problem else draft.now_ms)
    elif statuses is not None:
        statuses.append(
            Status(StatusCode.ASSIGNMENT_DELAYED, f"Assignment delayed due to the configured {delay}.")
        )


def targets(draft: Draft, configured: Configured) -> dict[str, Tasks]:
    """Return each member's tasks. No member gets any until all topics are ready."""
    members = draft.group.members
    if configured.problem is not None:
        return dict.fromkeys(members, Tasks())
    draft.looks_at(sum(configured.tasks.values()) + len(members))
    specs = {
        member_id: Worker(
            instance.process_id,
            current.assigned.active,
            current.assigned.standby,
            draft.volatile.offsets.get(member_id, {}),
        )
        for member_id, (instance, current) in members.items()
    }
    return assign(specs, configured.tasks, configured.stateful, draft.settings.standbys)
