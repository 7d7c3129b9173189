"""Commands and results of share groups (KIP-932). See core/groups/commands.py.

The share coordinator (core/share_state) stores the start offset and the delivery state of each partition. Requests to
it are effects, whose results return as commands.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.coordinator_machine import Ticket
from pykbroker.core.groups.commands import DeleteGroup, GroupHeartbeatResult, register_commands
from pykbroker.core.groups.group_types import SHARE
from wire.errors import ErrorCode


class ShareHeartbeat(NamedTuple):
    """A ShareGroupHeartbeat request. None means that a field is unchanged.

    Attributes:
        epoch: The member epoch, or 0 to join and -1 to leave.
        may_wait: The response may be delayed until the member's partitions are initialized.
    """

    group_id: str
    member_id: str
    epoch: int
    client_id: str = ""
    client_host: str = ""
    rack_id: str | None = None
    topics: Sequence[str] | None = None
    may_wait: bool = True

    def result_type(self) -> GroupHeartbeatResult: ...


class DescribeShareGroup(NamedTuple):
    """A ShareGroupDescribe request for one group. The result is None unless it is a share group."""

    group_id: str

    def result_type(self) -> ShareGroupDescription | None: ...


class DescribedShareMember(NamedTuple):
    member_id: str
    rack_id: str | None
    epoch: int
    client_id: str
    client_host: str
    topics: tuple[str, ...]
    assigned: Mapping[bytes, Collection[int]]


class ShareGroupDescription(NamedTuple):
    state: str
    epoch: int
    target_epoch: int
    members: tuple[DescribedShareMember, ...]


class ListInitializedPartitions(NamedTuple):
    """A query for the group's initialized partitions, for a DescribeShareGroupOffsets request that lists none."""

    group_id: str

    def result_type(self) -> Mapping[bytes, Collection[int]]: ...


class AlterShareOffsets(NamedTuple):
    """An AlterShareGroupOffsets request for existing partitions, by topic ID. It creates a missing group."""

    group_id: str
    offsets: Mapping[bytes, Mapping[int, int]]

    def result_type(self) -> PartitionErrors | ErrorCode: ...


class DeleteShareOffsets(NamedTuple):
    """A DeleteShareGroupOffsets request for existing topics."""

    group_id: str
    topic_ids: tuple[bytes, ...]

    def result_type(self) -> Mapping[bytes, ErrorCode] | ErrorCode: ...


PartitionErrors = Mapping[TopicIdPartition, ErrorCode]
"""The errors of the partitions that failed."""


# --- effects and their results ----------------------------------------------------------------------------------------


class InitializePartitions(NamedTuple):
    """An effect that initializes partitions at the given start offsets. With -1, `share.auto.offset.reset` applies.

    `ticket` is the admin request that waits for the result, if any.
    """

    group_id: str
    state_epoch: int
    offsets: Mapping[bytes, Mapping[int, int]]
    ticket: Ticket | None = None


class PartitionsInitialized(NamedTuple):
    effect: InitializePartitions
    errors: PartitionErrors

    @property
    def group_id(self) -> str:
        return self.effect.group_id


class DeletePartitionState(NamedTuple):
    """An effect that deletes the state of partitions. `cause` and `ticket` identify the request that waits for it."""

    group_id: str
    partitions: Mapping[bytes, Collection[int]]
    cause: DeleteShareOffsets | DeleteGroup
    ticket: Ticket | None = None


class PartitionStateDeleted(NamedTuple):
    effect: DeletePartitionState
    errors: PartitionErrors

    @property
    def group_id(self) -> str:
        return self.effect.group_id


class InitializationTimedOut(NamedTuple):
    """A timer command that completes the heartbeats that still wait for an initialization."""

    group_id: str


Effect = InitializePartitions | DeletePartitionState

ShareCommand = (
    ShareHeartbeat
    | AlterShareOffsets
    | DeleteShareOffsets
    | PartitionsInitialized
    | PartitionStateDeleted
    | InitializationTimedOut
    | DescribeShareGroup
    | ListInitializedPartitions
)
register_commands(SHARE, ShareCommand, DescribeShareGroup, ListInitializedPartitions)
