"""The state of a classic group. Kafka counterparts: ClassicGroup, ClassicGroupMember.

The record that ends each rebalance stores the protocol type and name, the generation, the leader, and each member's
IDs, client, timeouts, subscription and assignment. Everything else is volatile: after a restart a group is Stable or
Empty, and members that were joining must rejoin.

Members are kept in join order, and the oldest one succeeds a leader that leaves.

Member metadata is opaque, with one exception. For the protocol type "consumer", every version starts with an int16
version and an array of topic names (ConsumerProtocol). The coordinator reads them to protect the offsets of subscribed
topics from expiration (KIP-211) and deletion (KIP-496).
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import Ticket, check_transition
from pykbroker.core.groups.classic.states import TRANSITIONS, ClassicGroupState
from pykbroker.core.groups.commands import CommitOffsets, JoinProtocol, JoinResult, SyncResult
from pykbroker.core.groups.decision_context import DecisionContext, session_timer
from pykbroker.core.groups.group import Group
from pykbroker.core.groups.group_types import CLASSIC
from pykbroker.core.groups.records import GroupRecord, Record, StoredGroup, StoredMember
from wire.errors import ErrorCode

CONSUMER_PROTOCOL_TYPE = "consumer"
# Timer kinds.
JOIN = "join"
SYNC = "sync"


class ClassicMember:
    """A member of a classic group.

    Attributes:
        join_ticket, sync_ticket: Its parked JoinGroup and SyncGroup requests.
        is_new: It is in its first JoinGroup, so its session can expire although the request is parked.
    """

    __slots__ = (
        "assignment",
        "client_host",
        "client_id",
        "instance_id",
        "is_new",
        "join_ticket",
        "member_id",
        "protocols",
        "rebalance_timeout_ms",
        "session_timeout_ms",
        "session_timer",
        "sync_ticket",
    )

    def __init__(
        self,
        group_id: str,
        member_id: str,
        instance_id: str | None,
        client_id: str,
        client_host: str,
        rebalance_timeout_ms: int,
        session_timeout_ms: int,
        protocols: tuple[JoinProtocol, ...],
        assignment: bytes = b"",
    ) -> None:
        self.member_id = member_id
        self.instance_id = instance_id
        self.client_id = client_id
        self.client_host = client_host
        self.rebalance_timeout_ms = rebalance_timeout_ms
        self.protocols = protocols
        self.assignment = assignment
        self.join_ticket: Ticket[JoinResult] | None = None
        self.sync_ticket: Ticket[SyncResult] | None = None
        self.is_new = False
        self.set_session_timeout(group_id, session_timeout_ms)

    def set_session_timeout(self, group_id: str, timeout_ms: int) -> None:
        """Set the timeout and build the timer, which every heartbeat reuses."""
        self.session_timeout_ms = timeout_ms
        self.session_timer = session_timer(group_id, self.member_id, timeout_ms)

    def metadata(self, protocol_name: str | None) -> bytes:
        """Return the member's metadata for a protocol, or no bytes if it does not support that protocol."""
        for protocol in self.protocols:
            if protocol.name == protocol_name:
                return protocol.metadata
        return b""

    def to_stored(self, protocol_name: str | None, assignment: bytes) -> StoredMember:
        return StoredMember(
            self.member_id,
            self.instance_id,
            self.client_id,
            self.client_host,
            self.rebalance_timeout_ms,
            self.session_timeout_ms,
            self.metadata(protocol_name),
            assignment,
        )


class ClassicGroup(Group):
    """A group that uses JoinGroup and SyncGroup.

    Attributes:
        state_timestamp_ms: The wall-clock time of the last state change, or -1.
        static_ids: The member ID for each instance ID.
        pending_ids: IDs that were returned with MEMBER_ID_REQUIRED and have not rejoined.
        unsynced_ids: Members of this generation that have not sent SyncGroup.
        protocol_counts: The number of members that support each protocol.
        revokes_all: The next assignment takes all partitions from the cooperative members (`RevokeAll`).
    """

    group_type = CLASSIC
    state = ClassicGroupState.EMPTY

    def __init__(self, group_id: str, now_ms: int) -> None:
        self.group_id = group_id
        self.previous_state = ClassicGroupState.DEAD
        self.state_timestamp_ms = now_ms
        self.generation = 0
        self.protocol_type: str | None = None
        self.protocol_name: str | None = None
        self.leader: str | None = None
        self.members: dict[str, ClassicMember] = {}
        self.static_ids: dict[str, str] = {}
        self.pending_ids: set[str] = set()
        self.unsynced_ids: set[str] = set()
        self.protocol_counts: dict[str, int] = {}
        self.joining_count = 0  # The number of parked JoinGroup requests.
        self.new_member_added = False  # During the current initial delay.
        self.revokes_all = False
        self.subscribed_topics: frozenset[str] | None = None
        self.stored: StoredGroup | None = None
        self.join_key = (JOIN, group_id)
        self.sync_key = (SYNC, group_id)

    @classmethod
    def from_stored(cls, group_id: str, stored: StoredGroup) -> ClassicGroup:
        group = cls(group_id, stored.state_timestamp_ms)
        for member in stored.members:
            group.add(
                ClassicMember(
                    group_id,
                    member.member_id,
                    member.instance_id,
                    member.client_id,
                    member.client_host,
                    member.rebalance_timeout_ms,
                    member.session_timeout_ms,
                    (JoinProtocol(stored.protocol_name or "", member.subscription),),
                ),
                stored.protocol_type,
            )
        group.state = ClassicGroupState.STABLE if stored.members else ClassicGroupState.EMPTY
        group.apply_stored(stored)
        return group

    # --- state -------------------------------------------------------------------------------------------------------

    def transition_to(self, state: ClassicGroupState, now_ms: int) -> None:
        """Change the state. An invalid transition raises an exception and changes nothing."""
        check_transition(TRANSITIONS, f"group {self.group_id}", self.state, state)
        self.previous_state = self.state
        self.state = state
        self.state_timestamp_ms = now_ms

    def apply_stored(self, stored: StoredGroup) -> None:
        """Adopt a stored generation, which makes the group Stable or Empty."""
        target = ClassicGroupState.STABLE if stored.members else ClassicGroupState.EMPTY
        if self.state is not target:
            self.transition_to(target, stored.state_timestamp_ms)
        self.state_timestamp_ms = stored.state_timestamp_ms
        self.protocol_type = stored.protocol_type or None
        self.protocol_name = stored.protocol_name
        self.generation = stored.generation
        self.leader = stored.leader
        for member in stored.members:
            self.members[member.member_id].assignment = member.assignment
        self.subscribed_topics = self.compute_subscribed_topics()
        self.stored = stored

    def to_stored(self, assignments: Mapping[str, bytes] | None = None) -> StoredGroup:
        """Return the generation to store. If `assignments` is given, members that it omits get an empty assignment."""
        members = tuple(
            member.to_stored(
                self.protocol_name,
                member.assignment if assignments is None else assignments.get(member_id, b""),
            )
            for member_id, member in self.members.items()
        )
        return StoredGroup(
            self.protocol_type or "",
            self.generation,
            self.protocol_name,
            self.leader,
            self.state_timestamp_ms,
            members,
        )

    @property
    def is_discardable(self) -> bool:
        return self.can_expire and self.stored is None and not self.members

    # --- members -----------------------------------------------------------------------------------------------------

    def add(self, member: ClassicMember, protocol_type: str) -> None:
        assert member.member_id not in self.members
        if member.instance_id is not None:
            assert member.instance_id not in self.static_ids
            self.static_ids[member.instance_id] = member.member_id
        if not self.members:
            self.protocol_type = protocol_type
        if self.leader is None:
            self.leader = member.member_id
        self.members[member.member_id] = member
        self.count_protocols(member.protocols, 1)
        self.pending_ids.discard(member.member_id)

    def remove(self, member_id: str) -> ClassicMember | None:
        """Remove a member. The caller must reply to its parked requests."""
        self.pending_ids.discard(member_id)
        self.unsynced_ids.discard(member_id)
        member = self.members.pop(member_id, None)
        if member is None:
            return None
        self.count_protocols(member.protocols, -1)
        if member.join_ticket is not None:
            self.joining_count -= 1
        if member.instance_id is not None:
            self.static_ids.pop(member.instance_id, None)
        if self.leader == member_id:
            self.leader = next(iter(self.members), None)
        return member

    def replace_member_id(self, member: ClassicMember, new_id: str) -> None:
        """Give a restarted static member its new ID. It keeps its position and its assignment (KIP-345)."""
        old_id = member.member_id
        assert member.instance_id is not None
        assert member.join_ticket is None
        assert member.sync_ticket is None
        self.members = {
            (new_id if member_id == old_id else member_id): other for member_id, other in self.members.items()
        }
        member.member_id = new_id
        member.set_session_timeout(self.group_id, member.session_timeout_ms)
        self.static_ids[member.instance_id] = new_id
        if self.leader == old_id:
            self.leader = new_id
        if old_id in self.unsynced_ids:
            self.unsynced_ids.remove(old_id)
            self.unsynced_ids.add(new_id)

    def update_protocols(self, member: ClassicMember, protocols: tuple[JoinProtocol, ...]) -> None:
        self.count_protocols(member.protocols, -1)
        member.protocols = protocols
        self.count_protocols(protocols, 1)

    def count_protocols(self, protocols: Iterable[JoinProtocol], step: int) -> None:
        for protocol in protocols:
            self.protocol_counts[protocol.name] = self.protocol_counts.get(protocol.name, 0) + step
            if not self.protocol_counts[protocol.name]:
                del self.protocol_counts[protocol.name]

    def park_join(self, member: ClassicMember, ticket: Ticket[JoinResult] | None) -> None:
        self.joining_count += (ticket is not None) - (member.join_ticket is not None)
        member.join_ticket = ticket

    def tickets(self) -> Iterator[Ticket]:
        for member in self.members.values():
            if member.join_ticket is not None:
                yield member.join_ticket
            if member.sync_ticket is not None:
                yield member.sync_ticket

    # --- offsets -----------------------------------------------------------------------------------------------------

    def validate_offset_commit(
        self, ctx: DecisionContext, command: CommitOffsets, _image: ClusterImage
    ) -> ErrorCode:
        """Validate a commit. A valid one also restarts the member's session timer."""
        if command.generation < 0 and self.is_empty:
            return ErrorCode.NONE
        if command.generation >= 0 or command.member_id or command.instance_id is not None:
            error = self.validate_member(command.member_id, command.instance_id)
            if error is not ErrorCode.NONE:
                return error
            if command.generation != self.generation:
                return ErrorCode.ILLEGAL_GENERATION
        elif not self.is_empty and command.producer is None:
            # A consumer without group management cannot commit to a group that has members.
            return ErrorCode.UNKNOWN_MEMBER_ID
        if self.state is ClassicGroupState.COMPLETING_REBALANCE and command.producer is None:
            return ErrorCode.REBALANCE_IN_PROGRESS
        if command.member_id in self.members:
            ctx.out.timers.append(self.members[command.member_id].session_timer)
        return ErrorCode.NONE

    @property
    def has_unknown_subscriptions(self) -> bool:
        return not self.is_empty and not self.uses_consumer_protocol

    @property
    def retention_start_ms(self) -> int:
        """When the group became empty. In a simple group or one with members, retention counts from each commit."""
        return self.state_timestamp_ms if self.is_empty and self.protocol_type is not None else -1

    def uses_offsets_of(self, topic: str) -> bool:
        if self.is_empty:
            return False
        is_known = self.state is ClassicGroupState.STABLE and self.subscribed_topics is not None
        return not is_known or self.is_subscribed_to(topic)

    # --- queries -----------------------------------------------------------------------------------------------------

    @property
    def protocol(self) -> str:
        return self.protocol_type or ""

    @property
    def is_empty(self) -> bool:
        return self.state is ClassicGroupState.EMPTY

    @property
    def can_expire(self) -> bool:
        return self.is_empty and not self.pending_ids

    def tombstones(self) -> Iterator[Record]:
        yield GroupRecord(self.group_id, None)

    def validate_member(self, member_id: str, instance_id: str | None) -> ErrorCode:
        """Check that the member exists, and that a static member still owns its instance ID (KIP-345)."""
        if instance_id is not None:
            owner = self.static_ids.get(instance_id)
            if owner is None:
                return ErrorCode.UNKNOWN_MEMBER_ID
            if owner != member_id:
                return ErrorCode.FENCED_INSTANCE_ID
        return ErrorCode.NONE if member_id in self.members else ErrorCode.UNKNOWN_MEMBER_ID

    @property
    def next_generation(self) -> int:
        """The next generation, which wraps to 0 after the largest int32."""
        return (self.generation + 1) & 0x7FFFFFFF

    @property
    def all_joined(self) -> bool:
        return self.joining_count == len(self.members) and not self.pending_ids

    @property
    def rebalance_timeout_ms(self) -> int:
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    @property
    def uses_consumer_protocol(self) -> bool:
        return self.protocol_type == CONSUMER_PROTOCOL_TYPE

    def supports_protocols(self, protocol_type: str, protocols: Iterable[JoinProtocol]) -> bool:
        """Return whether a joining member has the group's protocol type and a protocol that all members support."""
        if self.state is ClassicGroupState.EMPTY:
            return bool(protocol_type) and any(True for _ in protocols)
        count = len(self.members)
        return self.protocol_type == protocol_type and any(
            self.protocol_counts.get(protocol.name, 0) == count for protocol in protocols
        )

    def select_protocol(self) -> str:
        """Select the protocol by vote.

        Each member votes for its first choice that all support, and earlier votes win ties.
        """
        count = len(self.members)
        votes: dict[str, int] = {}
        for member in self.members.values():
            for protocol in member.protocols:
                if self.protocol_counts.get(protocol.name) == count:
                    votes[protocol.name] = votes.get(protocol.name, 0) + 1
                    break
        return max(votes, key=votes.__getitem__)

    def compute_subscribed_topics(self) -> frozenset[str] | None:
        """Return the topics that the members subscribe to, or None if they are unknown."""
        if not self.uses_consumer_protocol:
            return None
        return subscribed_topics(member.metadata(self.protocol_name) for member in self.members.values())

    def consumed_topics(self) -> frozenset[str]:
        return self.subscribed_topics or frozenset()

    def is_subscribed_to(self, topic: str) -> bool:
        """Return whether the group subscribes to the topic. Consumers with unreadable metadata subscribe to all topics."""
        if self.subscribed_topics is None:
            return self.uses_consumer_protocol
        return topic in self.subscribed_topics


def subscribed_topics(metadatas: Iterable[bytes]) -> frozenset[str] | None:
    """Return the topics of all subscriptions, or None if any of them is malformed."""
    topics: set[str] = set()
    try:
        for metadata in metadatas:
            read_topics(metadata, topics)
    except (struct.error, UnicodeDecodeError, ValueError):
        return None
    return frozenset(topics)


def read_topics(metadata: bytes, topics: set[str]) -> None:
    version, count = struct.unpack_from(">hi", metadata)
    if version < 0 or not 0 <= count <= len(metadata) // 2:
        raise ValueError("invalid subscription version or topic count")
    position = 6
    for _ in range(count):
        (length,) = struct.unpack_from(">h", metadata, position)
        end = position + 2 + length
        if length < 0 or end > len(metadata):
            raise ValueError("invalid topic name length")
        topics.add(metadata[position + 2 : end].decode())
        position = end
