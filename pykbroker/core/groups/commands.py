"""Commands and results of the group coordinator, independent of API versions.

A handler converts a request to a command, and the result to a response. Where an API version changes the meaning, the
command has a field for it. The commands of consumer, share and streams groups are in the package of each type.

These are named tuples because the broker creates the classes at startup, and a dataclass takes six times as long to create.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple, Protocol, get_args

from pykbroker.base.partition_ids import NO_TOPIC_ID
from pykbroker.core.cluster.image import EMPTY_MAP, TopicImage
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.groups.group_types import CLASSIC
from wire.errors import ErrorCode

NO_GENERATION = -1
NO_OFFSET = -1
NO_EPOCH = -1
NO_TIMESTAMP = -1


class JoinProtocol(NamedTuple):
    """A protocol that a member supports: the name of an assignor and its opaque metadata."""

    name: str
    metadata: bytes


class Join(NamedTuple):
    """A JoinGroup request.

    Attributes:
        member_id: "" requests a new ID, which is built from `fresh_uuid` so that the machine needs no randomness.
        instance_id: The `group.instance.id` of a static member (KIP-345).
        requires_known_id: A new dynamic member first receives its ID with MEMBER_ID_REQUIRED (v4+, KIP-394).
        supports_skip_assignment: The response may tell the leader to skip the assignment (v9+, KIP-814).
    """

    group_id: str
    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocol_type: str
    protocols: tuple[JoinProtocol, ...]
    fresh_uuid: str = ""
    requires_known_id: bool = True
    supports_skip_assignment: bool = True
    reason: str | None = None

    def result_type(self) -> JoinResult: ...


class JoinedMember(NamedTuple):
    member_id: str
    instance_id: str | None
    metadata: bytes


class JoinResult(NamedTuple):
    """A JoinGroup response. Only the leader receives `members`."""

    error: ErrorCode = ErrorCode.NONE
    member_id: str = ""
    generation: int = NO_GENERATION
    protocol_type: str | None = None
    protocol_name: str | None = None
    leader: str = ""
    members: tuple[JoinedMember, ...] = ()
    skip_assignment: bool = False


class Sync(NamedTuple):
    """A SyncGroup request. The protocol type and name are None before v5 (KIP-559). `assignments` is keyed by member ID."""

    group_id: str
    member_id: str
    instance_id: str | None
    generation: int
    protocol_type: str | None
    protocol_name: str | None
    assignments: Mapping[str, bytes]

    def result_type(self) -> SyncResult: ...


class SyncResult(NamedTuple):
    error: ErrorCode = ErrorCode.NONE
    protocol_type: str | None = None
    protocol_name: str | None = None
    assignment: bytes = b""


class Heartbeat(NamedTuple):
    """A Heartbeat request of the classic protocol."""

    group_id: str
    member_id: str
    instance_id: str | None
    generation: int

    def result_type(self) -> ErrorCode: ...


class LeavingMember(NamedTuple):
    """A member in a LeaveGroup request. An admin client removes a static member with an empty `member_id` (KIP-345)."""

    member_id: str
    instance_id: str | None = None
    reason: str | None = None


class Leave(NamedTuple):
    group_id: str
    members: tuple[LeavingMember, ...]

    def result_type(self) -> LeaveResult: ...


class MemberLeaveResult(NamedTuple):
    member_id: str
    instance_id: str | None
    error: ErrorCode


class LeaveResult(NamedTuple):
    error: ErrorCode
    members: tuple[MemberLeaveResult, ...] = ()


class OffsetToCommit(NamedTuple):
    """An offset in a commit. Null metadata is stored as an empty string."""

    topic: str
    partition: int
    offset: int
    leader_epoch: int = NO_EPOCH
    metadata: str | None = ""
    timestamp_ms: int = NO_TIMESTAMP
    topic_id: bytes = NO_TOPIC_ID


class CommitOffsets(NamedTuple):
    """An OffsetCommit (v1+) or TxnOffsetCommit request.

    Attributes:
        generation: -1 for an admin client, or a consumer that does not use group management.
        retention_ms: Set only by v2 to v4.
        producer: The transactional producer. The offsets take effect when its transaction commits.
        supports_member_epochs: The request version supports the member epoch errors of KIP-848.
    """

    group_id: str
    member_id: str
    instance_id: str | None
    generation: int
    offsets: tuple[OffsetToCommit, ...]
    retention_ms: int = -1
    producer: Producer | None = None
    supports_member_epochs: bool = True

    @property
    def is_anonymous_transactional(self) -> bool:
        """Whether a transactional producer names only the group, as before KIP-447. No member is validated then."""
        return (
            self.producer is not None
            and self.generation == NO_GENERATION
            and not self.member_id
            and self.instance_id is None
        )

    def result_type(self) -> CommitResult: ...


class EndGroupTransaction(NamedTuple):
    """A transaction marker, which commits or aborts the producer's pending offsets."""

    producer: Producer
    committed: bool
    coordinator_epoch: int
    raises_epoch: bool = False

    def result_type(self) -> ErrorCode: ...


CommitResult = ErrorCode | list[ErrorCode]  # One error for the whole request, or one for each offset.


class FetchOffsets(NamedTuple):
    """An OffsetFetch request for one group. If `topics` is None, it fetches all committed offsets.

    The result is in request order. `existing` has the broker's topics by name. It can be newer than the machine's image,
    because a shard that cannot write defers its `ImageChanged` commands and still serves reads.
    """

    group_id: str
    topics: tuple[tuple[str, tuple[int, ...]], ...] | None
    requires_stable: bool = False
    existing: Mapping[str, TopicImage] = EMPTY_MAP

    def result_type(self) -> list[FetchedOffset]: ...


class ValidateOffsetFetch(NamedTuple):
    """A check of the member ID and member epoch in an OffsetFetch request."""

    group_id: str
    member_id: str
    epoch: int

    def result_type(self) -> ErrorCode: ...


class FetchedOffset(NamedTuple):
    """A committed offset, or -1 if there is none. It is unstable if an open transaction may replace it (KIP-447)."""

    topic: str
    partition: int
    offset: int = NO_OFFSET
    leader_epoch: int = NO_EPOCH
    metadata: str = ""
    is_unstable: bool = False


class DescribeGroup(NamedTuple):
    """A DescribeGroups request for one group. The result is None for an unknown group."""

    group_id: str

    def result_type(self) -> GroupDescription | None: ...


class DescribedMember(NamedTuple):
    """A member in a DescribeGroups response. `metadata` is empty unless the group is stable."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    metadata: bytes
    assignment: bytes


class GroupDescription(NamedTuple):
    group_id: str
    state: str
    protocol_type: str
    protocol_name: str
    members: tuple[DescribedMember, ...]


class ListGroups(NamedTuple):
    """A ListGroups request. The filters ignore case, and an empty one matches all groups (KIP-518, KIP-848)."""

    states: tuple[str, ...] = ()
    types: tuple[str, ...] = ()

    def result_type(self) -> list[ListedGroup]: ...


class ListedGroup(NamedTuple):
    group_id: str
    protocol_type: str
    state: str
    type: str


class GroupHeartbeatResult(NamedTuple):
    """The heartbeat response of a consumer or share group. `assignment` is keyed by topic ID, and None if unchanged."""

    error: ErrorCode = ErrorCode.NONE
    message: str | None = None
    member_id: str | None = None
    epoch: int = 0
    heartbeat_interval_ms: int = 0
    assignment: Mapping[bytes, Collection[int]] | None = None


class DeleteGroup(NamedTuple):
    group_id: str

    def result_type(self) -> ErrorCode: ...


class DeleteOffsets(NamedTuple):
    """An OffsetDelete request (KIP-496). The result is one error for the whole request, or one for each topic."""

    group_id: str
    topics: tuple[tuple[str, tuple[int, ...]], ...]

    def result_type(self) -> ErrorCode | list[ErrorCode]: ...


# --- timer commands ---------------------------------------------------------------------------------------------------


class MemberTimedOut(NamedTuple):
    """A member missed a deadline other than its session timeout.

    Attributes:
        timeout_kind: `REVOCATION`, `JOIN` or `SYNC` (membership.py).
        epoch: The timeout applies only while the member has this epoch. With -1 it always applies.
    """

    group_id: str
    member_id: str
    timeout_kind: str
    epoch: int


class GroupDowngraded(NamedTuple):
    """The last consumer protocol member has left, so the remaining classic members must rebalance.

    It is an effect that returns unchanged as a command, because the classic group exists only once its record is applied.
    """

    group_id: str


class SessionExpired(NamedTuple):
    """A member's session timed out, or a pending member did not rejoin with its new ID."""

    group_id: str
    member_id: str


class InitialDelayExpired(NamedTuple):
    """The initial rebalance delay has elapsed. It is extended by up to `remaining_ms` if a member joined meanwhile."""

    group_id: str
    delay_ms: int
    remaining_ms: int


class JoinExpired(NamedTuple):
    """The rebalance timeout of the join phase has elapsed."""

    group_id: str


class SyncExpired(NamedTuple):
    """The rebalance timeout of the sync phase has elapsed."""

    group_id: str
    generation: int


class RevokeAll(NamedTuple):
    """Rebalance a group, so that each member revokes all of its partitions or tasks before it receives its new ones.

    No request causes this: it is the rebalance of a test's fault injector. A member that really joins would take only
    some partitions from a cooperative member, and none from one that has a single partition.
    """

    group_type: str
    group_id: str

    def result_type(self) -> ErrorCode: ...


# --- routing ----------------------------------------------------------------------------------------------------------


class CommandForGroup(Protocol):
    """A command that is routed to the manager of one group."""

    @property
    def group_id(self) -> str: ...


COMMAND_GROUP_TYPES: dict[type, str] = {}
"""The group type that handles each command. Commands that are not listed apply to any group."""
READ_ONLY_COMMANDS: set[type] = {FetchOffsets, ValidateOffsetFetch, ListGroups}


def register_commands(group_type: str, commands: object, *read_only: type) -> None:
    """Route the members of the union `commands` to a group type, and record which of them are read-only."""
    COMMAND_GROUP_TYPES.update(dict.fromkeys(get_args(commands), group_type))
    READ_ONLY_COMMANDS.update(read_only)


OffsetCommand = CommitOffsets | EndGroupTransaction | FetchOffsets | ValidateOffsetFetch | DeleteOffsets
ClassicTimer = SessionExpired | MemberTimedOut | InitialDelayExpired | JoinExpired | SyncExpired
ClassicCommand = Join | Sync | Heartbeat | Leave | DescribeGroup | GroupDowngraded | ClassicTimer
register_commands(CLASSIC, ClassicCommand, Heartbeat, DescribeGroup)
