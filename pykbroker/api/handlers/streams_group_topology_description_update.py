"""StreamsGroupTopologyDescriptionUpdate (key 93): a member sends a readable description of its topology (KIP-1331).

Kafka passes the description to a plugin. Its example plugin is built in here: the description stays in memory while the
group and its coordinator exist, and members are asked for it again if it is lost.
"""

from __future__ import annotations

from collections.abc import Iterator

from pykbroker.api.context import Context
from pykbroker.api.groups.group_protocols import check_streams_protocol
from pykbroker.core.groups.streams.commands import UpdateTopologyDescription
from pykbroker.errors import ApiError, shorten
from wire.errors import ErrorCode
from wire.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
    TopologyDescription,
    TopologyDescriptionNode,
)

NODE_TYPES = frozenset((1, 2, 3))  # source, processor, sink


async def handle(
    ctx: Context, request: StreamsGroupTopologyDescriptionUpdateRequest
) -> StreamsGroupTopologyDescriptionUpdateResponse:
    check_streams_protocol(ctx)
    if not ctx.broker.config.text("group.streams.topology.description.plugin.class"):
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION,
            "Topology descriptions are disabled because group.streams.topology.description.plugin.class is not set.",
        )
    if not request.member_id.strip() or not request.group_id.strip():
        raise ApiError(ErrorCode.INVALID_REQUEST, "The member ID and the group ID must not be empty.")
    await ctx.maybe_offload(validate_description, ctx, request)
    command = UpdateTopologyDescription(
        request.group_id, request.member_id, request.topology_epoch, request.topology_description
    )
    result = await ctx.broker.groups.submit(request.group_id, command)
    return StreamsGroupTopologyDescriptionUpdateResponse(
        error_code=result.error, error_message=None if result.message is None else shorten(result.message)
    )


def validate_description(ctx: Context, request: StreamsGroupTopologyDescriptionUpdateRequest) -> None:
    """Raise ApiError if the description has an unknown node type or is too large."""
    unknown = {node.node_type for node in nodes(request.topology_description)} - NODE_TYPES
    if unknown:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown topology node type {min(unknown)}.")
    max_bytes = ctx.broker.config.integer("message.max.bytes")
    if sum(map(len, StreamsGroupTopologyDescriptionUpdateRequest.build(0, request))) > max_bytes:
        raise ApiError(
            ErrorCode.STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED,
            f"The topology description exceeds message.max.bytes={max_bytes}.",
        )


def nodes(description: TopologyDescription) -> Iterator[TopologyDescriptionNode]:
    for each in description.subtopologies:
        yield from each.nodes
    for store in description.global_stores:
        yield store.source
        yield store.processor


def error_response(
    _ctx: Context, _request: StreamsGroupTopologyDescriptionUpdateRequest, error: ApiError
) -> StreamsGroupTopologyDescriptionUpdateResponse:
    return StreamsGroupTopologyDescriptionUpdateResponse(
        error_code=error.code, error_message=error.message or error.code.meaning
    )
