"""Online migration between classic and consumer groups (KIP-848, `group.consumer.migration.policy`).

A classic group is upgraded when a consumer protocol member joins. Its members keep their partitions, and the generation
becomes their epoch. The group is downgraded when the last consumer protocol member leaves.
"""

from __future__ import annotations

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.classic.group import CONSUMER_PROTOCOL_TYPE, ClassicGroup
from pykbroker.core.groups.classic.rebalance import reply_to_join, reply_to_sync
from pykbroker.core.groups.commands import GroupDowngraded, JoinResult, SyncResult
from pykbroker.core.groups.consumer.group import ConsumerGroup, Draft, delete_unused_patterns
from pykbroker.core.groups.consumer.records import CurrentAssignment
from pykbroker.core.groups.consumer.subscriptions import encode_assignment, read_assignment, read_subscription
from pykbroker.core.groups.decision_context import DecisionContext
from pykbroker.core.groups.part_formats import (
    CURRENT,
    EPOCH,
    MEMBER,
    TARGET,
    TARGET_EPOCH,
    Assignment,
    ClassicMetadata,
    GroupEpoch,
    Subscriber,
    TargetEpoch,
)
from pykbroker.core.groups.records import GroupRecord, StoredGroup, StoredMember
from pykbroker.core.groups.subscribers import compute_metadata_hash, maybe_bump_epoch
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def upgrade(draft: Draft, group: ClassicGroup) -> ConsumerGroup:
    """Convert a classic group with members to a consumer group, or raise GROUP_ID_NOT_FOUND if that is not allowed."""
    rules = draft.rules
    if not (rules.upgrades and group.uses_consumer_protocol and len(group.members) <= rules.max_size):
        raise ApiError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            f"classic group {group.group_id} cannot be upgraded to a consumer group; check its protocol type,"
            " group.consumer.migration.policy and group.consumer.max.size",
        )
    try:  # Nothing has changed yet, so the group stays as it is after an error.
        members = {member_id: metadata_of(group, member_id, draft.image) for member_id in group.members}
        assigned = last_assignment(group, draft.image)
    except ApiError as error:
        raise ApiError(
            ErrorCode.GROUP_ID_NOT_FOUND,
            f"classic group {group.group_id} cannot be upgraded to a consumer group: {error.message}",
        ) from error
    fail_parked_requests(draft.ctx, group)
    draft.out.records.extend(group.tombstones())
    write_members(draft, group, members, assigned)
    return draft.group


def metadata_of(group: ClassicGroup, member_id: str, image: ClusterImage) -> Subscriber:
    member = group.members[member_id]
    subscription = read_subscription(member.protocols[0].metadata, image)
    return Subscriber(
        member.instance_id,
        subscription.rack_id,
        member.client_id,
        member.client_host,
        subscription.topics,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        classic=ClassicMetadata(member.session_timeout_ms, member.protocols),
    )


def fail_parked_requests(ctx: DecisionContext, group: ClassicGroup) -> None:
    """Fail the parked requests, so that the members rejoin the upgraded group."""
    for member in group.members.values():
        reply_to_join(ctx, group, member, JoinResult(ErrorCode.REBALANCE_IN_PROGRESS, member.member_id))
        reply_to_sync(ctx, member, SyncResult(ErrorCode.REBALANCE_IN_PROGRESS))
    ctx.out.cancel(group.join_key)
    ctx.out.cancel(group.sync_key)


def write_members(
    draft: Draft, group: ClassicGroup, members: dict[str, Subscriber], assigned: dict[str, Assignment]
) -> None:
    epoch = group.generation
    for member_id, metadata in members.items():
        draft.write(MEMBER, metadata, member_id)
        draft.schedule_session_timeout(member_id, group.members[member_id].session_timeout_ms)
    draft.write(EPOCH, GroupEpoch(epoch, compute_metadata_hash(draft.image, draft.group.subscribed_topics())))
    draft.write(TARGET_EPOCH, TargetEpoch(epoch))
    for member_id in members:
        assignment = assigned.get(member_id, {})
        held = {
            topic_id: dict.fromkeys(sorted(partitions), epoch) for topic_id, partitions in assignment.items()
        }
        draft.write(TARGET, assignment, member_id)
        draft.write(CURRENT, CurrentAssignment(epoch, epoch, assigned=held), member_id)


def last_assignment(group: ClassicGroup, image: ClusterImage) -> dict[str, Assignment]:
    """Return the last stored assignment, which during a rebalance is that of the previous generation.

    Some assignors give a partition to two members. Only the first one keeps it.
    """
    assigned: dict[str, Assignment] = {}
    taken: dict[bytes, frozenset[int]] = {}
    stored_members = () if group.stored is None else group.stored.members
    for member in stored_members:
        if member.member_id not in group.members:
            continue
        assignment: dict[bytes, frozenset[int]] = {}
        for topic_id, partitions in read_assignment(member.assignment, image).items():
            others = taken.get(topic_id, frozenset())
            if free := partitions - others:
                assignment[topic_id] = free
                taken[topic_id] = others | free
        assigned[member.member_id] = assignment
    return assigned


# --- downgrade --------------------------------------------------------------------------------------------------------


def fence_members(draft: Draft, member_ids: list[str]) -> None:
    """Remove the members, and then downgrade the group or bump its epoch so that their partitions are redistributed."""
    removed = [draft.group.members[member_id].metadata for member_id in member_ids]
    for member_id in member_ids:
        draft.remove(member_id)
    draft.update_volatile(rejoining_ids=draft.volatile.rejoining_ids.difference(member_ids))
    delete_unused_patterns(draft, {metadata.pattern for metadata in removed})
    had_consumer_member = any(metadata.classic is None for metadata in removed)
    if not (had_consumer_member and draft.group.members and maybe_downgrade(draft, rebalances=True)):
        maybe_bump_epoch(draft, has_changed=True)


def maybe_downgrade(draft: Draft, rebalances: bool) -> bool:
    """Downgrade the group if only classic members remain and the settings allow it. Return whether it was downgraded."""
    group = draft.group
    out = draft.out
    if (
        group.classic_count < len(group.members)
        or not draft.rules.downgrades
        or len(group.members) > draft.ctx.rules.max_size
    ):
        return False
    stored = to_classic_group(draft)
    classic = stored and draft.ctx.encode_if_fits(GroupRecord(group.group_id, stored))
    if classic is None:
        return False
    out.records += [*group.tombstones(), classic]
    if rebalances:
        out.effects.append(GroupDowngraded(group.group_id))
    out.log_messages.append(
        f"Downgraded group {group.group_id} to a classic group: only classic members remain"
    )
    return True


def to_classic_group(draft: Draft) -> StoredGroup | None:
    """Return the equivalent classic group, or None if the members have no protocol in common."""
    group = draft.group
    common = [name for name, count in group.protocol_counts.items() if count == len(group.members)]
    if not common:
        return None
    members = []
    for member_id, member in group.members.items():
        metadata = member.metadata
        classic = member.metadata.classic
        assert classic is not None
        subscription = next(each.metadata for each in classic.protocols if each.name == common[0])
        members.append(
            StoredMember(
                member_id,
                metadata.instance_id,
                metadata.client_id,
                metadata.client_host,
                metadata.rebalance_timeout_ms,
                classic.session_timeout_ms,
                subscription,
                encode_assignment(member.current.assigned, subscription, draft.image),
            )
        )
    return StoredGroup(
        CONSUMER_PROTOCOL_TYPE,
        group.epoch.epoch,
        common[0],
        members[0].member_id,
        draft.now_ms,
        tuple(members),
    )
