"""ConsumerGroupHeartbeat (KIP-848): joining, reconciliation and leaving.

Kafka counterparts: GroupMetadataManager.consumerGroupHeartbeat and consumerGroupLeave.
"""

from __future__ import annotations

from pykbroker.core.groups.commands import GroupHeartbeatResult
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.core.groups.consumer.group import Draft, delete_unused_patterns
from pykbroker.core.groups.consumer.migration import fence_members
from pykbroker.core.groups.consumer.patterns import maybe_refresh_matches
from pykbroker.core.groups.consumer.reconcile import Owned, next_assignment, revocation_of_all
from pykbroker.core.groups.consumer.records import PARTITION_METADATA, CurrentAssignment
from pykbroker.core.groups.consumer.target_assignment import maybe_update_target
from pykbroker.core.groups.membership import JOIN_EPOCH, REVOCATION, STATIC_LEAVE_EPOCH
from pykbroker.core.groups.part_formats import CURRENT, MEMBER, MemberState, Subscriber
from pykbroker.core.groups.subscribers import (
    SubscribedTopicIds,
    heartbeat_result,
    maybe_bump_epoch,
    updated_subscriber,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def check_request(command: ConsumerHeartbeat, assignors: tuple[str, ...]) -> None:
    """Raise INVALID_REQUEST or UNSUPPORTED_ASSIGNOR if the request is invalid regardless of the group's state."""
    problem = None
    for name, text in (
        ("group ID", command.group_id),
        ("instance ID", command.instance_id),
        ("rack ID", command.rack_id),
    ):
        if text is not None and not text.strip():
            problem = f"the {name} is empty"
    if problem is not None:
        pass
    elif command.epoch < STATIC_LEAVE_EPOCH:
        problem = f"invalid member epoch {command.epoch}"
    elif not (command.member_id or command.fresh_id):
        problem = "the member ID is empty"
    elif command.epoch == STATIC_LEAVE_EPOCH and command.instance_id is None:
        problem = "member epoch -2 is for static members and requires an instance ID"
    elif command.epoch == JOIN_EPOCH and command.rebalance_timeout_ms == -1:
        problem = "a joining member must provide its rebalance timeout"
    elif command.epoch == JOIN_EPOCH and (command.owned is None or command.owned):
        problem = "a joining member must provide an empty list of owned partitions"
    elif command.epoch == JOIN_EPOCH and command.topics is None and command.pattern is None:
        problem = "a joining member must subscribe to topic names or a regular expression"
    if problem is not None:
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)
    if command.assignor is not None and command.assignor not in assignors:
        raise ApiError(
            ErrorCode.UNSUPPORTED_ASSIGNOR,
            f"assignor {command.assignor} is not supported; supported assignors: {', '.join(assignors)}",
        )


def heartbeat(draft: Draft, command: ConsumerHeartbeat) -> GroupHeartbeatResult:
    """Handle the heartbeat of a joining or existing member."""
    member_id = command.member_id or command.fresh_id
    if is_keepalive(draft, command):
        draft.schedule_session_timeout(member_id)
        current = draft.group.members[member_id].current
        return heartbeat_result(draft, member_id, current, current, False)
    draft.offload_if_large(len(command.topics or ()) + len(command.owned or ()))
    is_joining = command.epoch == JOIN_EPOCH
    instance_id = command.instance_id
    member = draft.admit(member_id, command.epoch, instance_id, command.owned)
    old, before = member or (Subscriber(), CurrentAssignment())
    new = updated_subscriber(old, command)._replace(
        instance_id=old.instance_id if instance_id is None else instance_id,
        pattern=old.pattern if command.pattern is None else command.pattern,
        rebalance_timeout_ms=old.rebalance_timeout_ms
        if command.rebalance_timeout_ms == -1
        else command.rebalance_timeout_ms,
        assignor=old.assignor if command.assignor is None else command.assignor,
        classic=None,
    )
    assignor = draft.group.preferred_assignor(draft.rules.assignors[0])
    if member is None or new != old:
        draft.offload_if_large(len(new.topics))
        draft.write(MEMBER, new, member_id)
    has_other_assignor = draft.group.preferred_assignor(draft.rules.assignors[0]) != assignor
    has_other_pattern = new.pattern != old.pattern
    if has_other_pattern:
        delete_unused_patterns(draft, (old.pattern,))
    is_matched = not new.pattern or new.pattern in draft.group.matched
    maybe_bump_epoch(
        draft, new.topics != old.topics or (has_other_pattern and is_matched) or has_other_assignor
    )
    if draft.group.has_partition_metadata:
        draft.write(PARTITION_METADATA, None)
    draft.schedule_session_timeout(member_id)
    maybe_update_target(draft)
    current = reconcile(draft, member_id, command.owned, new.topics != old.topics or has_other_pattern)
    maybe_refresh_matches(draft, command.can_describe)
    is_full_request = is_joining or (
        command.rebalance_timeout_ms != -1
        and (command.topics is not None or command.pattern is not None)
        and command.owned is not None
    )
    return heartbeat_result(draft, member_id, current, before, is_full_request)


def is_keepalive(draft: Draft, command: ConsumerHeartbeat) -> bool:
    """Return whether the heartbeat only renews the session of a reconciled member. Nearly all take this fast path."""
    group = draft.group
    member = group.members.get(command.member_id)
    if member is None or command.epoch != member.current.epoch:
        return False
    metadata = member.metadata
    return (
        command.topics is None
        and command.pattern is None
        and command.assignor is None
        and command.rack_id is None
        and command.rebalance_timeout_ms == -1
        and command.instance_id == metadata.instance_id
        and command.client_id == metadata.client_id
        and command.client_host == metadata.client_host
        and metadata.classic is None
        and not group.patterns  # They may be due for a refresh.
        and draft.volatile.image is draft.image
        and not draft.needs_target
        and group.is_reconciled(member)
    )


def reconcile(draft: Draft, member_id: str, owned: Owned, has_new_subscription: bool) -> CurrentAssignment:
    """Move the member one step towards its target, and return its assignment."""
    group = draft.group
    member = group.members[member_id]
    must_revoke_all = member_id in draft.volatile.revoking_ids
    if group.is_reconciled(member) and not (has_new_subscription or must_revoke_all):
        return member.current
    draft.offload_if_large(sum(map(len, group.target(member_id).values())))
    if must_revoke_all:
        draft.update_volatile(revoking_ids=draft.volatile.revoking_ids - {member_id})
    if must_revoke_all and (revoked := revocation_of_all(member.current, owned)):
        current = revoked
    else:
        topics = SubscribedTopicIds(draft, member.metadata)
        current = next_assignment(group, member_id, topics, owned, has_new_subscription)
    if current is member.current:
        return current
    draft.write(CURRENT, current, member_id)
    if member.metadata.classic is None:  # Classic members have JoinGroup and SyncGroup timeouts instead.
        if current.state is MemberState.UNREVOKED:
            draft.schedule_timeout(REVOCATION, member_id, member.metadata.rebalance_timeout_ms, current.epoch)
        else:
            draft.cancel_timeout(REVOCATION, member_id)
    return current


def leave(draft: Draft, command: ConsumerHeartbeat) -> GroupHeartbeatResult:
    member_id = command.member_id
    member = draft.get_member(member_id, command.instance_id)
    if command.epoch == STATIC_LEAVE_EPOCH:
        kept = {topic_id: dict.fromkeys(held, 0) for topic_id, held in member.current.assigned.items()}
        draft.leave_static_member(member_id, kept)
    else:
        fence_members(draft, [member_id])
    return GroupHeartbeatResult(member_id=member_id, epoch=command.epoch)
