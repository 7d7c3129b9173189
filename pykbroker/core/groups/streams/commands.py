"""Commands and results of streams groups (KIP-1071). See core/groups/commands.py."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.groups.commands import register_commands
from pykbroker.core.groups.group_types import STREAMS
from pykbroker.core.groups.streams.records import AssignedTasks, Endpoint, StreamsMemberMetadata, Task, Tasks
from pykbroker.core.groups.streams.topology import InternalTopic, Status, Topology
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages.streams_group_topology_description_update import TopologyDescription

TaskOffsets = Mapping[Task, int]


class StreamsHeartbeat(NamedTuple):
    """A StreamsGroupHeartbeat request. None, or a timeout of -1, means that a field is unchanged.

    Attributes:
        epoch: The member epoch, or 0 to join, -1 to leave, and -2 for a static member that will return.
        offsets, end_offsets: The changelog position and end offset of each task's local state.
        endpoint_epoch: The epoch of the endpoint information that the member has.
        is_v1: The response may report missing client tags and request a topology description.
    """

    group_id: str
    member_id: str
    epoch: int
    client_id: str = ""
    client_host: str = ""
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    topology: Topology | None = None
    owned: Tasks | None = None
    process_id: str | None = None
    endpoint: Endpoint | None = None
    tags: tuple[tuple[str, str], ...] | None = None
    offsets: TaskOffsets | None = None
    end_offsets: TaskOffsets | None = None
    endpoint_epoch: int = 0
    shutdown_application: bool = False
    is_v1: bool = True

    def result_type(self) -> StreamsHeartbeatResult: ...


class EndpointPartitions(NamedTuple):
    """The partitions, by topic, whose state can be queried at an endpoint."""

    endpoint: Endpoint
    active: Mapping[str, list[int]]
    standby: Mapping[str, list[int]]


class StreamsHeartbeatResult(NamedTuple):
    """A StreamsGroupHeartbeat response. `tasks` and `endpoints` are None if unchanged.

    Attributes:
        missing: The internal topics that the handler must create.
        needs_description: The member should send its topology description.
    """

    error: ErrorCode = ErrorCode.NONE
    message: str | None = None
    member_id: str = ""
    epoch: int = 0
    heartbeat_interval_ms: int = 0
    task_offset_interval_ms: int = 0
    acceptable_recovery_lag: int = -1
    statuses: tuple[Status, ...] = ()
    tasks: AssignedTasks | None = None
    endpoint_epoch: int = 0
    endpoints: tuple[EndpointPartitions, ...] | None = None
    missing: tuple[InternalTopic, ...] = ()
    needs_description: bool = False


class UpdateTopologyDescription(NamedTuple):
    """A StreamsGroupTopologyDescriptionUpdate request for a topology epoch. The response uses only the result's error."""

    group_id: str
    member_id: str
    epoch: int
    description: TopologyDescription

    def result_type(self) -> StreamsHeartbeatResult: ...


class DescribeStreamsGroup(NamedTuple):
    """A StreamsGroupDescribe request for one group. The result is None unless it is a streams group."""

    group_id: str

    def result_type(self) -> StreamsGroupDescription | None: ...


class DescribedStreamsMember(NamedTuple):
    member_id: str
    epoch: int
    instance: StreamsMemberMetadata
    assigned: AssignedTasks
    target: Tasks
    offsets: TaskOffsets
    end_offsets: TaskOffsets

    @property
    def client_id(self) -> str:
        return self.instance.client_id


class StreamsGroupDescription(NamedTuple):
    """A group in a StreamsGroupDescribe response. `partitions` has the sizes of the internal topics, once known."""

    state: str
    epoch: int
    target_epoch: int
    assignor: str
    topology: Topology | None
    partitions: Mapping[str, int]
    members: tuple[DescribedStreamsMember, ...]
    description: TopologyDescription | None

    def topics(self) -> Iterable[str]:
        """Yield every topic that the topology reads or writes."""
        subtopologies = () if self.topology is None else self.topology.subtopologies
        for subtopology in subtopologies:
            yield from subtopology.input_topics()
            yield from subtopology.repartition_sinks
            yield from (topic.name for topic in subtopology.changelogs)


# --- timer commands ---------------------------------------------------------------------------------------------------


class FirstAssignmentDue(NamedTuple):
    """The initial rebalance delay (`group.streams.initial.rebalance.delay.ms`) has elapsed."""

    group_id: str


StreamsCommand = StreamsHeartbeat | UpdateTopologyDescription | FirstAssignmentDue | DescribeStreamsGroup
register_commands(STREAMS, StreamsCommand, DescribeStreamsGroup)
