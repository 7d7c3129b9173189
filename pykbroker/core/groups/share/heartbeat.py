"""ShareGroupHeartbeat (KIP-932): a member joins, lives, gets partitions, and leaves.

Kafka: GroupMetadataManager.shareGroupHeartbeat, shareGroupLeave.

Partitions can be shared once their state is there (states.py). A member that joins waits for that: it is a matter of
milliseconds, while its next heartbeat may be seconds away. In Kafka it gets its partitions with that one. Nor does it wait
for the next target assignment: until then it has a share of its own, for which the others are not looked at.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.core.groups.commands import PartitionsResult
from pykbroker.core.groups.membership import JOINS, LEAVES
from pykbroker.core.groups.records import CURRENT, MEMBER, TARGET
from pykbroker.core.groups.share.assignor import assign, share_of_one
from pykbroker.core.groups.share.commands import ShareHeartbeat
from pykbroker.core.groups.share.group import Draft, Places
from pykbroker.core.groups.share.records import Share
from pykbroker.core.groups.share.states import ask_for_states, is_making
from pykbroker.core.groups.subscribers import ReadTopics, Subscriber, TopicIds, heard, renew_epoch, updated
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicIdPartition
from wire.errors import ErrorCode


def check_request(command: ShareHeartbeat) -> None:
    """Raises: ApiError INVALID_REQUEST."""
    problem = None
    for name, text in (
        ("member id", command.member_id),
        ("group id", command.group_id),
        ("rack id", command.rack_id),
    ):
        if text is not None and not text.strip():
            problem = f"the {name} is empty"
    if problem is None and command.epoch < LEAVES:
        problem = f"there is no member epoch {command.epoch}"
    elif problem is None and command.epoch == JOINS and not command.topics:
        problem = "who joins has to say what it subscribes to"
    if problem is not None:
        raise ApiError(ErrorCode.INVALID_REQUEST, problem)


def heartbeat(draft: Draft, command: ShareHeartbeat) -> PartitionsResult | None:
    """Of a member that joins or stays. None: its answer waits for the state of partitions; then it is to be heard once more.

    Raises: ApiError, Later.
    """
    member_id = command.member_id
    member = draft.admit(member_id, command.epoch)
    old, before = member or (Subscriber(), Share())
    new = updated(old, command)
    if member is None or new != old:
        draft.write(MEMBER, new, member_id)
    reads_others = new.topics != old.topics
    renew_epoch(draft, reads_others or has_unshared(draft))
    draft.begin_session(member_id)
    ask_for_states(draft)
    is_new = not before.epoch
    if is_new and command.waits and is_making(draft):
        return None
    if draft.needs_target and not draft.has_to_wait:
        renew_targets(draft)
    elif draft.needs_target and is_new:
        group = draft.group
        number = group.epoch.epoch - group.target_epoch.epoch - 1
        target = share_of_one(places_of(draft, member_id), len(group.members), number)
        draft.write(TARGET, target, member_id)
    current = reconcile(draft, member_id, reads_others)
    return heard(draft, member_id, current, before, command.epoch == JOINS or command.topics is not None)


def places_of(draft: Draft, member_id: str) -> Sequence[TopicIdPartition]:
    """What can be shared of what the member reads. Most members read the same, and it is put in order once."""
    states, metadata = draft.group.states, draft.group.members[member_id].metadata
    known: Places = draft.volatile.places
    if known.states is not states or known.topics != metadata.topics:
        readable = ReadTopics(draft, metadata)
        found = [
            (topic_id, each)
            for topic_id in sorted(states.made)
            if topic_id in readable
            for each in sorted(states.made[topic_id].partitions)
        ]
        draft.looks_at(len(found))
        known = Places(states, metadata.topics, found)
        draft.note(places=known)
    return known.all


def has_unshared(draft: Draft) -> bool:
    """Whether there are partitions to share that are not in the target assignment of this epoch. Of a topic that was deleted
    while no coordinator was there, some may still be known."""
    group = draft.group
    if draft.volatile.checked is group.states or draft.needs_target:
        return False
    subscribed = group.subscribed_topics()
    for topic_id, (topic, partitions) in group.states.made.items():
        if topic in subscribed and topic_id in draft.image.topic_names:
            shared = frozenset().union(*(target.get(topic_id, ()) for target in group.targets.values()))
            if shared != partitions:
                return True
    draft.note(checked=group.states)
    return False


def renew_targets(draft: Draft) -> None:
    """Raises: Later."""
    group, topics = draft.group, TopicIds(draft)
    made = group.states.made
    draft.looks_at(topics.readers() + sum(len(each.partitions) for each in made.values()))
    wants = {member_id: topics.of(member_id).intersection(made) for member_id in group.members}
    sizes = {topic_id: each.partitions for topic_id, each in made.items()}
    draft.write_targets(assign(wants, sizes, group.targets), draft.now_ms)


def reconcile(draft: Draft, member_id: str, reads_others: bool) -> Share:
    """What the member has from now on: partitions are shared, so it waits for nobody."""
    group = draft.group
    current = group.members[member_id].current
    target_epoch = group.target_epoch.epoch
    if current.epoch == target_epoch and not reads_others:
        return current
    target = group.target(member_id)
    draft.looks_at(sum(map(len, target.values())))
    readable = ReadTopics(draft, group.members[member_id].metadata)
    assigned = {topic_id: each for topic_id, each in target.items() if topic_id in readable}
    previous = current.previous_epoch if current.epoch == target_epoch else current.epoch
    new = Share(target_epoch, previous, assigned)
    if new == current:
        return current
    draft.write(CURRENT, new, member_id)
    return new
