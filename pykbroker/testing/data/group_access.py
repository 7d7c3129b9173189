"""Reads and changes groups of every type. The methods run on the event loop of the responsible broker."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.commands import (
    DescribedMember,
    DescribeGroup,
    FetchOffsets,
    GroupDescription,
    Leave,
    LeavingMember,
    RevokeAll,
)
from pykbroker.core.groups.consumer.commands import (
    ConsumerGroupDescription,
    ConsumerHeartbeat,
    DescribeConsumerGroup,
    DescribedConsumer,
)
from pykbroker.core.groups.group_types import CLASSIC, CONSUMER, STREAMS
from pykbroker.core.groups.share.commands import (
    DescribedShareMember,
    DescribeShareGroup,
    ListInitializedPartitions,
    ShareGroupDescription,
    ShareHeartbeat,
)
from pykbroker.core.groups.streams.commands import (
    DescribedStreamsMember,
    DescribeStreamsGroup,
    StreamsGroupDescription,
    StreamsHeartbeat,
)
from pykbroker.core.share_state.commands import ReadState, ReadSummary
from pykbroker.core.share_state.records import ShareKey
from pykbroker.core.sharing.in_flight import TERMINAL_STATES
from pykbroker.errors import ApiError
from pykbroker.testing.data.broker_lookup import NotYet
from pykbroker.testing.data.contents import Member, led_partition
from pykbroker.testing.data.group_contents import Positions, ShareProgress

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server

    AnyGroup = GroupDescription | ConsumerGroupDescription | ShareGroupDescription | StreamsGroupDescription
    AnyMember = DescribedMember | DescribedConsumer | DescribedShareMember | DescribedStreamsMember

LEAVE_EPOCH = -1  # The member epoch that leaves a group.
TEMPORARY_MEMBER = "pykbroker-visitor"
GROUP_TYPES = {
    GroupDescription: CLASSIC,
    ConsumerGroupDescription: CONSUMER,
    StreamsGroupDescription: STREAMS,
}


class GroupAccess:
    """The groups that one broker coordinates, and their progress in the partitions that it leads."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._groups = server.groups

    async def describe_group(self, name: str) -> AnyGroup | None:
        """Describe a group of any type, or return None if it does not exist."""
        if (classic := await self._groups.submit(name, DescribeGroup(name))) is not None:
            return classic
        if (consumer := await self._groups.submit(name, DescribeConsumerGroup(name))) is not None:
            return consumer
        if (sharing := await self._groups.submit(name, DescribeShareGroup(name))) is not None:
            return sharing
        return await self._groups.submit(name, DescribeStreamsGroup(name))

    async def remove_members(self, group: str, is_selected: Callable[[AnyMember], bool]) -> int:
        """Remove the selected members of a group of any type, as if they had left. Return their number."""
        description = await self.describe_group(group)
        expired = [] if description is None else [each for each in description.members if is_selected(each)]
        classic = []
        for member in expired:
            if isinstance(member, DescribedShareMember):
                await self._groups.submit(group, ShareHeartbeat(group, member.member_id, LEAVE_EPOCH))
            elif isinstance(member, DescribedStreamsMember):
                instance_id = member.instance.instance_id
                await self._groups.submit(
                    group, StreamsHeartbeat(group, member.member_id, LEAVE_EPOCH, instance_id=instance_id)
                )
            elif isinstance(member, DescribedConsumer) and not member.is_classic:
                leave = ConsumerHeartbeat(
                    group, member.member_id, LEAVE_EPOCH, instance_id=member.instance_id
                )
                await self._groups.submit(group, leave)
            else:
                classic.append(LeavingMember(member.member_id, member.instance_id))
        if classic:
            await self._groups.submit(group, Leave(group, tuple(classic)))
        return len(expired)

    async def positions(self, name: str) -> Positions:
        topic_names = self._server.metadata.image.topic_names
        initialized = await self._groups.submit(name, ListInitializedPartitions(name))
        shared = [
            (topic_names[topic_id], index)
            for topic_id, indexes in initialized.items()
            if topic_id in topic_names
            for index in indexes
        ]
        committed = () if initialized else await self._groups.submit(name, FetchOffsets(name, None))
        return Positions({(each.topic, each.partition): each.offset for each in committed}, shared)

    async def assigned_members(self, name: str) -> tuple[str, list[Member]] | None:
        described = await self.describe_group(name)
        if described is None:
            return None
        assigned = partitions_by_member(described, self._server.metadata.image.topic_names)
        described_members: Sequence[AnyMember] = described.members
        members = [
            Member(member.client_id, member.member_id, tuple(sorted(assigned[index])))
            for index, member in enumerate(described_members)
        ]
        return described.state, sorted(members)

    async def share_progress(self, group: str, topic: str, index: int) -> ShareProgress:
        """Return a share group's progress. The start is -1 if the group has not begun to read the partition."""
        key = ShareKey(group, led_partition(self._server, topic, index).topic_id, index)
        # A loaded partition is newer than the stored state.
        loaded = self._server.sharing.manager.get_loaded(key)
        if loaded is None:
            return await self._stored_share_progress(key)
        done = []
        for batch in loaded.in_flight:
            state = batch.state if batch.pending is None else batch.pending[0]
            if state in TERMINAL_STATES:
                done.append(range(batch.first, batch.last + 1))
        return ShareProgress(loaded.start, done)

    async def _stored_share_progress(self, key: ShareKey) -> ShareProgress:
        summary = await self._server.sharing.persister.submit(ReadSummary(key))
        if summary.error.retriable:
            raise NotYet(f"the share coordinator reports {ApiError(summary.error)}")
        if summary.start_offset < 0 or summary.complete_count == 0:
            return ShareProgress(summary.start_offset, [])
        # A read with the stored epoch fences no leader.
        stored = await self._server.sharing.persister.submit(ReadState(key, summary.leader_epoch))
        if stored.error:
            raise NotYet(f"the share coordinator reports {ApiError(stored.error)}")
        done = [range(each.first, each.last + 1) for each in stored.batches if each.state in TERMINAL_STATES]
        return ShareProgress(stored.start_offset, done)

    async def require_group(self, group: str) -> AnyGroup:
        """Describe a group, or raise ValueError if it is missing or empty."""
        description: AnyGroup | None = None
        # Without this topic, no group has ever existed.
        if OFFSETS_TOPIC in self._server.metadata.image.topics:
            description = await self.describe_group(group)
        if description is None or not description.members:
            raise ValueError(f"the group {group} has no members")
        return description

    async def expire_session(self, group: str, client_id: str | None) -> None:
        await self.require_group(group)
        if not await self.remove_members(group, lambda member: client_id in (None, member.client_id)):
            raise ValueError(f"the group {group} has no member with the client ID {client_id}")

    async def rebalance(self, group: str) -> None:
        description = await self.require_group(group)
        if isinstance(description, ShareGroupDescription):
            await self._rebalance_share_group(group, description)
        else:
            await self._groups.submit(group, RevokeAll(GROUP_TYPES[type(description)], group))

    async def _rebalance_share_group(self, group: str, description: ShareGroupDescription) -> None:
        """Let a temporary member join and leave. The members of a share group own no partition that they could revoke."""
        topics = [topic for member in description.members for topic in member.topics]
        join = ShareHeartbeat(group, TEMPORARY_MEMBER, epoch=0, client_id=TEMPORARY_MEMBER, topics=topics)
        await self._groups.submit(group, join)
        await self._groups.submit(group, ShareHeartbeat(group, TEMPORARY_MEMBER, LEAVE_EPOCH))


def partitions_by_member(
    group: AnyGroup, topic_names: Mapping[bytes, str]
) -> Sequence[Iterable[TopicPartition]]:
    """Return the partitions of each member, in the order of `group.members`."""
    from pykbroker.tools.client.group_descriptions import parse_assignment  # noqa: PLC0415

    if isinstance(group, GroupDescription):
        is_consumer = group.protocol_type == "consumer"
        return [parse_assignment(each.assignment) if is_consumer else () for each in group.members]
    if isinstance(group, StreamsGroupDescription):
        subtopologies = group.topology.subtopologies if group.topology else ()
        inputs = {each.id: [*each.input_topics()] for each in subtopologies}
        return [
            [
                (topic, index)
                for subtopology, index in each.assigned.active
                for topic in inputs.get(subtopology, ())
            ]
            for each in group.members
        ]
    return [
        [
            (topic_names[topic_id], index)
            for topic_id, indexes in each.assigned.items()
            if topic_id in topic_names
            for index in indexes
        ]
        for each in group.members
    ]
