"""Tracks which partitions of a share group have state in the share coordinator (core/share_state).

    initializing   InitializeShareGroupState was requested.
    initialized    The partitions can be assigned.
    deleting       DeleteShareGroupState was requested.

The coordinator stores each intent before it sends the request. If it fails, its successor can repeat the request, so no
state is orphaned. Kafka counterpart: ShareGroupStatePartitionMetadata in GroupMetadataManager.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pykbroker.core.groups.commands import DeleteGroup
from pykbroker.core.groups.share.commands import (
    AlterShareOffsets,
    DeletePartitionState,
    DeleteShareOffsets,
    InitializePartitions,
    PartitionErrors,
    PartitionsInitialized,
    PartitionStateDeleted,
)
from pykbroker.core.groups.share.group import Draft
from pykbroker.core.groups.share.records import STATES, NamedPartitions, StatePartitionMetadata
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

UNINITIALIZED_OFFSET = -1  # The partition leader resolves the start offset from share.auto.offset.reset.


def maybe_initialize_partitions(draft: Draft) -> None:
    """Request state for the subscribed partitions that have none, which belong to new or expanded topics.

    `share.auto.offset.reset` applies only to the partitions that a topic has when the group first subscribes to it. A
    partition that is added later starts at offset 0, because producers may write to it before any member learns of it.
    """
    group = draft.group
    topics = draft.image.topics
    states = group.states
    requested_ms = draft.volatile.requested_ms
    missing: dict[bytes, NamedPartitions] = {}
    first_counts: dict[bytes, int] = {}
    for name in group.subscribed_topics():
        topic = topics.get(name)
        if topic is None:
            continue
        initialized = states.initialized.get(topic.topic_id)
        if initialized is not None and len(initialized.partitions) >= len(topic.partitions):
            continue
        if draft.now_ms - requested_ms.get(topic.topic_id, -draft.rules.retry_ms) < draft.rules.retry_ms:
            continue
        requested = frozenset(range(len(topic.partitions))) - (
            initialized.partitions if initialized else frozenset()
        )
        missing[topic.topic_id] = NamedPartitions(name, requested)
        if initialized is None:
            pending = states.initializing.get(topic.topic_id)
            first_counts[topic.topic_id] = len(requested if pending is None else pending.partitions)
    if missing:
        mark_initializing(draft, missing)
        first_counts.update(draft.volatile.first_partition_counts)
        draft.update_volatile(first_partition_counts=first_counts)
        offsets = {
            topic_id: {
                index: UNINITIALIZED_OFFSET if index < first_counts.get(topic_id, 0) else 0
                for index in each.partitions
            }
            for topic_id, each in missing.items()
        }
        draft.out.effects.append(InitializePartitions(group.group_id, group.epoch.epoch, offsets))


def mark_initializing(draft: Draft, requested: Mapping[bytes, NamedPartitions]) -> None:
    initializing, initialized, deleting = draft.group.states
    initializing = merge_partitions(initializing, requested)
    deleting = {topic_id: name for topic_id, name in deleting.items() if topic_id not in requested}
    draft.write(STATES, StatePartitionMetadata(initializing, initialized, deleting))
    draft.update_volatile(
        requested_ms={**draft.volatile.requested_ms, **dict.fromkeys(requested, draft.now_ms)}
    )


def is_initializing(draft: Draft) -> bool:
    """Return whether an initialization is in flight and not yet due for a retry."""
    requested_ms = draft.volatile.requested_ms
    retry_ms = draft.rules.retry_ms
    return any(
        draft.now_ms - requested_ms.get(topic_id, -retry_ms) < retry_ms
        for topic_id in draft.group.states.initializing
    )


def on_initialized(draft: Draft, result: PartitionsInitialized) -> PartitionErrors:
    """Mark the successful partitions as initialized. The next heartbeat retries the others."""
    initializing, initialized, deleting = draft.group.states
    new: dict[bytes, NamedPartitions] = {}
    remaining = dict(initializing)
    requested = result.effect.offsets
    for topic_id, offsets in requested.items():
        row = initializing.get(topic_id)
        if row is None:  # The topic or its offsets were deleted meanwhile.
            continue
        succeeded = frozenset(each for each in offsets if (topic_id, each) not in result.errors)
        if succeeded:
            new[topic_id] = NamedPartitions(row.topic, succeeded)
        rest = row.partitions.difference(offsets)
        if rest:
            remaining[topic_id] = NamedPartitions(row.topic, rest)
        else:
            del remaining[topic_id]
    draft.write(STATES, StatePartitionMetadata(remaining, merge_partitions(initialized, new), deleting))
    requested_ms = draft.volatile.requested_ms
    failed = {topic_id for topic_id, _ in result.errors}
    draft.update_volatile(
        first_partition_counts={
            topic_id: count
            for topic_id, count in draft.volatile.first_partition_counts.items()
            if topic_id in failed or topic_id not in requested
        },
        requested_ms={
            topic_id: requested_ms[topic_id] for topic_id in requested_ms if topic_id not in requested
        },
    )
    return result.errors


def merge_partitions(
    some: Mapping[bytes, NamedPartitions], more: Mapping[bytes, NamedPartitions]
) -> dict[bytes, NamedPartitions]:
    merged = dict(some)
    for topic_id, (topic, partitions) in more.items():
        before = merged.get(topic_id)
        merged[topic_id] = NamedPartitions(topic, partitions | before.partitions if before else partitions)
    return merged


# --- admin operations, which require an empty group -------------------------------------------------------------------


def check_empty(draft: Draft) -> None:
    if draft.group.members:
        raise ApiError(ErrorCode.NON_EMPTY_GROUP)


def alter_offsets(draft: Draft, command: AlterShareOffsets) -> PartitionErrors | None:
    """Start AlterShareGroupOffsets. Return None if the response waits for the share coordinator."""
    check_empty(draft)
    names = draft.image.topic_names
    offsets = {topic_id: each for topic_id, each in command.offsets.items() if topic_id in names}
    if not offsets:
        return {}
    requested = {
        topic_id: NamedPartitions(names[topic_id], frozenset(each)) for topic_id, each in offsets.items()
    }
    draft.bump_epoch()  # The new state epoch fences a leader that still has the old offsets in memory.
    mark_initializing(draft, requested)
    draft.out.effects.append(
        InitializePartitions(command.group_id, draft.group.epoch.epoch, offsets, draft.ticket)
    )
    return None


def delete_offsets(draft: Draft, command: DeleteShareOffsets) -> dict[bytes, ErrorCode] | None:
    """Start DeleteShareGroupOffsets. Return None if the response waits for the share coordinator."""
    check_empty(draft)
    states = draft.group.states
    known = [each for each in command.topic_ids if each in states.initialized or each in states.deleting]
    if known:
        start_deletion(draft, known, command)
        return None
    return dict.fromkeys(command.topic_ids, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


def delete_group(draft: Draft, command: DeleteGroup) -> ErrorCode | None:
    """Delete the group, or return None and first delete the state of its partitions."""
    check_empty(draft)
    states = draft.group.states
    known = {*states.initializing, *states.initialized, *states.deleting}
    if known:
        start_deletion(draft, known, command)
        return None
    draft.out.records.extend(draft.group.tombstones())
    return ErrorCode.NONE


def start_deletion(
    draft: Draft, topic_ids: Collection[bytes], cause: DeleteShareOffsets | DeleteGroup
) -> None:
    """Request the deletion of the topics' state, including topics whose earlier deletion did not finish."""
    initializing, initialized, deleting = draft.group.states
    known = merge_partitions(initializing, initialized)
    to_delete: dict[bytes, Collection[int]] = {}
    names = dict(deleting)
    for topic_id in topic_ids:
        if topic_id in known:
            to_delete[topic_id] = known[topic_id].partitions
            names[topic_id] = known[topic_id].topic
        elif (topic := draft.image.topic_by_id(topic_id)) is not None and topic_id in deleting:
            to_delete[topic_id] = range(len(topic.partitions))
    initializing, initialized = (
        {key: each for key, each in rows.items() if key not in to_delete}
        for rows in (initializing, initialized)
    )
    draft.write(STATES, StatePartitionMetadata(initializing, initialized, names))
    draft.out.effects.append(DeletePartitionState(cause.group_id, to_delete, cause, draft.ticket))


def on_deleted(draft: Draft, result: PartitionStateDeleted) -> dict[bytes, ErrorCode] | ErrorCode:
    """Complete the DeleteGroups or DeleteShareGroupOffsets request that deleted the state."""
    partitions = result.effect.partitions
    cause = result.effect.cause
    # A partition that no longer exists counts as deleted.
    errors = {
        topic_id: error
        for (topic_id, _), error in result.errors.items()
        if error is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    }
    if isinstance(cause, DeleteGroup):
        if errors:
            return next(iter(errors.values()))
        check_empty(draft)
        draft.out.records.extend(draft.group.tombstones())
        return ErrorCode.NONE
    initializing, initialized, deleting = draft.group.states
    remaining = {
        topic_id: name
        for topic_id, name in deleting.items()
        if topic_id not in partitions or topic_id in errors
    }
    draft.write(STATES, StatePartitionMetadata(initializing, initialized, remaining))
    codes = dict.fromkeys(cause.topic_ids, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return codes | dict.fromkeys(partitions, ErrorCode.NONE) | errors
