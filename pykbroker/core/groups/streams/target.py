"""The group epoch and target assignment of a streams group. Kafka counterpart: streams.TargetAssignmentBuilder.

    topology --> configured topology --> group epoch --> target assignment

Every heartbeat checks each step, which is cheap while its input is unchanged. The assignment waits for the initial
rebalance delay and the assignment interval, so that tasks do not move each time another member joins.
"""

from __future__ import annotations

from pykbroker.core.coordinator_machine import Timer
from pykbroker.core.groups.streams.assignor import MemberSpec, assign
from pykbroker.core.groups.streams.commands import FirstAssignmentDue
from pykbroker.core.groups.streams.group import Draft
from pykbroker.core.groups.streams.records import NO_EPOCH, TOPOLOGY, Tasks
from pykbroker.core.groups.streams.topology import ConfiguredTopology, Status, StatusCode, Topology, configure
from pykbroker.core.groups.subscribers import compute_metadata_hash
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def get_or_set_topology(draft: Draft, requested: Topology | None) -> Topology:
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


def maybe_configure_topology(draft: Draft, topology: Topology) -> ConfiguredTopology:
    """Return the configured topology, and recompute it if the required topics have changed."""
    volatile = draft.volatile
    image = draft.image
    configured: ConfiguredTopology | None = volatile.configured
    if configured is not None and volatile.image is image:
        return configured
    draft.offload_if_large(topology.size)
    topics_hash = compute_metadata_hash(image, topology.required_topics())
    if configured is None or topics_hash != volatile.topics_hash:
        configured = configure(topology, image)
    draft.update_volatile(image=image, configured=configured, topics_hash=topics_hash)
    return configured


def maybe_bump_epoch(draft: Draft, has_changed: bool, configured: ConfiguredTopology) -> None:
    """Bump the group epoch if the members, the required topics or the assignment settings have changed."""
    group = draft.group
    topology = group.topology
    is_valid = configured.problem is None and topology is not None
    epoch = group.epoch._replace(
        metadata_hash=draft.volatile.topics_hash,
        valid_topology=topology.epoch if is_valid and topology is not None else NO_EPOCH,
        settings=draft.settings.assignment_configs(),
    )
    if has_changed or epoch != group.epoch:
        draft.bump_epoch(
            metadata_hash=epoch.metadata_hash, valid_topology=epoch.valid_topology, settings=epoch.settings
        )


def maybe_update_target(
    draft: Draft, configured: ConfiguredTopology, was_empty: bool, statuses: list[Status] | None = None
) -> None:
    """Compute the target assignment if it is outdated, or add ASSIGNMENT_DELAYED to `statuses` if it must wait."""
    if was_empty and draft.settings.initial_delay_ms and not draft.volatile.is_delayed:
        group_id = draft.group.group_id
        due = FirstAssignmentDue(group_id)
        draft.out.timers.append(Timer(("first assignment", group_id), draft.settings.initial_delay_ms, due))
        draft.update_volatile(is_delayed=True)
    delay = None
    if draft.volatile.is_delayed:
        delay = "initial rebalance delay"
    elif not draft.needs_target:
        return
    elif draft.is_in_assignment_interval:
        delay = "assignment interval"
    if delay is None:
        # An empty assignment does not start the interval, so tasks are assigned as soon as the topics are ready.
        draft.write_targets(compute_targets(draft, configured), 0 if configured.problem else draft.now_ms)
    elif statuses is not None:
        statuses.append(
            Status(StatusCode.ASSIGNMENT_DELAYED, f"Assignment delayed due to the configured {delay}.")
        )


def compute_targets(draft: Draft, configured: ConfiguredTopology) -> dict[str, Tasks]:
    """Return each member's tasks. No member gets any until all topics are ready."""
    members = draft.group.members
    if configured.problem is not None:
        return dict.fromkeys(members, Tasks())
    draft.offload_if_large(sum(configured.tasks.values()) + len(members))
    specs = {
        member_id: MemberSpec(
            instance.process_id,
            current.assigned.active,
            current.assigned.standby,
            draft.volatile.offsets.get(member_id, {}),
        )
        for member_id, (instance, current) in members.items()
    }
    return assign(specs, configured.tasks, configured.stateful, draft.settings.standbys)
