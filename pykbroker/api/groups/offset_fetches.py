"""Fetch a group's committed offsets on any broker, forwarding the request to the coordinator if necessary.

When OffsetFetch returns NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE, a librdkafka consumer (seen with 2.16) stalls
permanently. It keeps sending heartbeats, so it keeps its partitions, but it never retries. Apache Kafka returns these errors
whenever a coordinator moves during a rebalance, which happens when brokers start and stop. The only code that librdkafka
retries is COORDINATOR_LOAD_IN_PROGRESS, and it retries on the same broker, as do Java consumers that send no heartbeats.

So OffsetFetch reports every coordinator problem with that code, and the retry must be able to succeed on this broker. A
broker that is not the group's coordinator therefore forwards the request.
"""

from __future__ import annotations

import trio

from pykbroker.api.context import Context
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.commands import FetchedOffset, FetchOffsets
from pykbroker.errors import ApiError
from pykbroker.server.peers.client_ids import purpose_of
from pykbroker.server.peers.peer import PeerRequest
from wire.errors import ErrorCode
from wire.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
    OffsetFetchResponsePartitions,
)

VERSION = 8  # the first version with a list of groups; Kafka 3.0 and later
PURPOSE = "offsets"
FORWARD_TIMEOUT_S = 5.0


async def fetch(
    ctx: Context, group_id: str, topics: tuple[tuple[str, tuple[int, ...]], ...] | None, requires_stable: bool
) -> list[FetchedOffset]:
    """Return the committed offsets in request order. Raises ApiError like `Coordinator.submit`."""
    groups = ctx.broker.groups
    if groups.partition_for(group_id) < 0:
        await ctx.broker.controller.topic_auto_creation.ensure_coordinators(OFFSETS_TOPIC)
    command = FetchOffsets(group_id, topics, requires_stable, ctx.broker.metadata.image.topics)
    offsets: list[FetchedOffset]
    try:
        offsets = await groups.submit(group_id, command)
    except ApiError as error:
        if error.code is not ErrorCode.NOT_COORDINATOR or is_forwarded(ctx):
            raise
        offsets = await forward_to_coordinator(ctx, command)
    return offsets


def is_forwarded(ctx: Context) -> bool:
    """Return whether another broker forwarded the request. Forwarding it again could create a loop."""
    return purpose_of(ctx.client_id) == PURPOSE


async def forward_to_coordinator(ctx: Context, command: FetchOffsets) -> list[FetchedOffset]:
    """Fetch the offsets from the group's coordinator. Raise NOT_COORDINATOR if it is unreachable."""
    broker = ctx.broker
    state = broker.metadata.image.partition(OFFSETS_TOPIC, broker.groups.partition_for(command.group_id))
    if state is None or state.leader in (-1, broker.id):
        raise ApiError(ErrorCode.NOT_COORDINATOR, "The group's coordinator is being replaced.")
    topics = None if command.topics is None else [request_topic(*each) for each in command.topics]
    request = OffsetFetchRequest(
        groups=[OffsetFetchRequestGroup(group_id=command.group_id, topics=topics)],
        require_stable=command.requires_stable,
    )
    try:
        with trio.fail_after(FORWARD_TIMEOUT_S):  # includes the wait for the shared connection
            peer = broker.peers.shared(state.leader, PURPOSE)
            response = await peer.request(
                PeerRequest(OffsetFetchRequest, OffsetFetchResponse, VERSION), request
            )
    except (OSError, trio.TooSlowError) as error:
        reason = f"The coordinator, broker {state.leader}, is unreachable: {error!r}"
        raise ApiError(ErrorCode.NOT_COORDINATOR, reason) from error
    (group,) = response.groups
    if group.error_code:
        raise ApiError(ErrorCode(group.error_code))
    return in_request_order(
        command, [to_fetched_offset(topic.name, row) for topic in group.topics for row in topic.partitions]
    )


def request_topic(topic: str, partitions: tuple[int, ...]) -> OffsetFetchRequestTopics:
    return OffsetFetchRequestTopics(name=topic, partition_indexes=list(partitions))


def to_fetched_offset(topic: str, row: OffsetFetchResponsePartitions) -> FetchedOffset:
    """Convert a partition of the coordinator's response. Raise ApiError for any error but UNSTABLE_OFFSET_COMMIT."""
    is_unstable = row.error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT
    if row.error_code and not is_unstable:
        raise ApiError(ErrorCode(row.error_code))
    return FetchedOffset(
        topic,
        row.partition_index,
        row.committed_offset,
        row.committed_leader_epoch,
        row.metadata or "",
        is_unstable,
    )


def in_request_order(command: FetchOffsets, offsets: list[FetchedOffset]) -> list[FetchedOffset]:
    """Order the offsets as the local coordinator would. A request for all offsets has no order."""
    if command.topics is None:
        return offsets
    by_partition = {(each.topic, each.partition): each for each in offsets}
    return [
        by_partition.get((topic, index)) or FetchedOffset(topic, index)
        for topic, indexes in command.topics
        for index in indexes
    ]
