"""Classic protocol members of a consumer group, which exist during an online migration (KIP-848).

Each of them acts as a follower. JoinGroup returns immediately with the member epoch as the generation, and SyncGroup
returns the coordinator's assignment. Heartbeat returns REBALANCE_IN_PROGRESS when the member has partitions to revoke
or to receive. The subscription in its JoinGroup lists its topics and its owned partitions.
"""

from __future__ import annotations

from pykbroker.core.groups.classic.group import CONSUMER_PROTOCOL_TYPE
from pykbroker.core.groups.classic.join import new_member_id, unique_protocols
from pykbroker.core.groups.commands import (
    Heartbeat,
    Join,
    JoinResult,
    Leave,
    LeaveResult,
    MemberLeaveResult,
    Sync,
    SyncResult,
)
from pykbroker.core.groups.consumer.group import Consumer, ConsumerGroup, Draft, delete_unused_patterns
from pykbroker.core.groups.consumer.heartbeat import reconcile
from pykbroker.core.groups.consumer.migration import fence_members, maybe_downgrade
from pykbroker.core.groups.consumer.records import PartitionEpochs
from pykbroker.core.groups.consumer.subscriptions import encode_assignment, read_subscription
from pykbroker.core.groups.consumer.target_assignment import maybe_update_target
from pykbroker.core.groups.membership import JOIN, SYNC, GroupState
from pykbroker.core.groups.part_formats import MEMBER, ClassicMetadata, MemberState, Subscriber
from pykbroker.core.groups.subscribers import maybe_bump_epoch
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def join(draft: Draft, command: Join) -> JoinResult:
    group = draft.group
    instance_id = command.instance_id
    member_id = command.member_id or new_member_id(command)
    if not (draft.rules.upgrades or draft.rules.downgrades):  # The migration policy is "disabled".
        return JoinResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    owner = group.static_ids.get(instance_id or "")
    if member_id not in group.members and owner is None:
        draft.check_max_size()
    protocols = unique_protocols(command.protocols)
    if command.protocol_type != CONSUMER_PROTOCOL_TYPE or not any(
        group.protocol_counts.get(protocol.name, 0) == group.classic_count for protocol in protocols
    ):
        return JoinResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if command.requires_known_id and not command.member_id and instance_id is None:
        return JoinResult(ErrorCode.MEMBER_ID_REQUIRED, member_id)
    subscription = read_subscription(protocols[0].metadata, draft.image)
    replaces_consumer_member = False  # This member may replace the last consumer protocol member.
    if instance_id is not None and owner != member_id:
        if command.member_id:
            draft.get_member(member_id, instance_id)  # This raises the appropriate error.
        if owner is not None:
            replaces_consumer_member = group.members[owner].metadata.classic is None
            draft.replace_static_member(owner, member_id)
    member = draft.group.members.get(member_id)
    old = Subscriber() if member is None else member.metadata
    new = Subscriber(
        old.instance_id if instance_id is None else instance_id,
        subscription.rack_id,
        command.client_id,
        command.client_host,
        subscription.topics,
        rebalance_timeout_ms=command.rebalance_timeout_ms,
        classic=ClassicMetadata(command.session_timeout_ms, protocols),
    )
    if new != old:
        draft.write(MEMBER, new, member_id)
        delete_unused_patterns(draft, (old.pattern,))
    has_new_subscription = new.topics != old.topics or new.pattern != old.pattern
    maybe_bump_epoch(draft, has_new_subscription)
    maybe_update_target(draft)
    current = reconcile(draft, member_id, subscription.owned, has_new_subscription)
    draft.cancel_timeout(JOIN, member_id)
    draft.update_volatile(rejoining_ids=draft.volatile.rejoining_ids - {member_id})
    draft.schedule_session_timeout(member_id, command.session_timeout_ms)
    # A classic group does not reconcile, so it must rebalance unless every member already has its target.
    if not (replaces_consumer_member and maybe_downgrade(draft, draft.group.state is not GroupState.STABLE)):
        draft.schedule_timeout(SYNC, member_id, command.rebalance_timeout_ms)
    return JoinResult(
        member_id=member_id,
        generation=current.epoch,
        protocol_type=CONSUMER_PROTOCOL_TYPE,
        protocol_name=protocols[0].name,
    )


def sync(draft: Draft, command: Sync) -> SyncResult:
    group = draft.group
    member, classic = classic_member(draft, command)
    name = classic.protocols[0].name
    if command.protocol_type not in (None, CONSUMER_PROTOCOL_TYPE) or command.protocol_name not in (
        None,
        name,
    ):
        raise ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    current = member.current
    if (
        current.epoch < group.target_epoch.epoch
        and current.state is not MemberState.UNREVOKED  # It must revoke first, and then rejoins anyway.
    ):
        schedule_join_timeout(draft, command.member_id, member)
        return SyncResult(ErrorCode.REBALANCE_IN_PROGRESS)
    draft.cancel_timeout(SYNC, command.member_id)
    draft.schedule_session_timeout(command.member_id, classic.session_timeout_ms)
    assignment = encode_assignment(current.assigned, classic.protocols[0].metadata, draft.image)
    return SyncResult(ErrorCode.NONE, CONSUMER_PROTOCOL_TYPE, name, assignment)


def heartbeat(draft: Draft, command: Heartbeat) -> ErrorCode:
    member, classic = classic_member(draft, command)
    draft.schedule_session_timeout(command.member_id, classic.session_timeout_ms)
    if not must_rejoin(draft, command.member_id, member):
        return ErrorCode.NONE
    schedule_join_timeout(draft, command.member_id, member)
    return ErrorCode.REBALANCE_IN_PROGRESS


def classic_member(draft: Draft, command: Sync | Heartbeat) -> tuple[Consumer, ClassicMetadata]:
    """Return the sender after checking its IDs, its protocol and its generation."""
    member = draft.get_member(command.member_id, command.instance_id)
    classic = member.metadata.classic
    if classic is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
    if command.generation != member.current.epoch:
        raise ApiError(ErrorCode.ILLEGAL_GENERATION)
    return member, classic


def must_rejoin(draft: Draft, member_id: str, member: Consumer) -> bool:
    """Return whether the member is in an old epoch, has partitions to revoke, or can now receive the missing ones.

    During the assignment interval, a rejoin could not compute the next target and would only interrupt the member.
    """
    group = draft.group
    current = member.current
    reachable = group.target_epoch.epoch if draft.is_in_assignment_interval else group.epoch.epoch
    if current.epoch < reachable or current.state is MemberState.UNREVOKED:
        return True
    return current.state is MemberState.UNRELEASED and not has_unreleased_partitions(
        group, member_id, current.assigned
    )


def has_unreleased_partitions(group: ConsumerGroup, member_id: str, assigned: PartitionEpochs) -> bool:
    """Return whether another member still owns a partition of this member's target."""
    for topic_id, desired in group.target(member_id).items():
        owned = assigned.get(topic_id, ())
        if any(group.owner(topic_id, partition) for partition in desired if partition not in owned):
            return True
    return False


def schedule_join_timeout(draft: Draft, member_id: str, member: Consumer) -> None:
    """Start the member's rebalance timeout at the first response that asks it to rejoin."""
    rejoining_ids = draft.volatile.rejoining_ids
    if member_id not in rejoining_ids:
        draft.update_volatile(rejoining_ids=rejoining_ids | {member_id})
        draft.schedule_timeout(JOIN, member_id, member.metadata.rebalance_timeout_ms)


def leave(draft: Draft, command: Leave) -> LeaveResult:
    """Remove each listed member, then bump the epoch once for all of them.

    An admin client may list members of either protocol, and may specify only the instance ID.
    """
    leaving: dict[str, None] = {}
    results = []
    for member_id, instance_id, _ in command.members:
        known_id = member_id or draft.group.static_ids.get(instance_id or "", "")
        error = ErrorCode.NONE
        try:
            draft.get_member(known_id, instance_id)
            leaving[known_id] = None
        except ApiError as failure:
            error = failure.code
        results.append(MemberLeaveResult(member_id, instance_id, error))
    if leaving:
        fence_members(draft, list(leaving))
    return LeaveResult(ErrorCode.NONE, tuple(results))
