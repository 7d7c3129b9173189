"""AlterPartitionReassignments (key 45): start or cancel partition reassignments on the controller (KIP-455).

The response is sent once a reassignment has started, and ListPartitionReassignments shows its progress.

Versions: v1 can forbid a change of the replication factor (KIP-860).
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import by_topic, error_message_of
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.controller.assignment import Replicas
from pykbroker.errors import ApiError
from wire.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)


async def handle(
    ctx: Context, request: AlterPartitionReassignmentsRequest
) -> AlterPartitionReassignmentsResponse:
    targets = await ctx.maybe_offload(target_replicas, request)
    may_resize = request.allow_replication_factor_change
    errors = await ctx.broker.controller.reassign(targets, may_resize)
    return await ctx.maybe_offload(build_response, errors, may_resize)


def target_replicas(request: AlterPartitionReassignmentsRequest) -> dict[TopicPartition, Replicas | None]:
    return {
        (topic.name, each.partition_index): None if each.replicas is None else tuple(each.replicas)
        for topic in request.topics
        for each in topic.partitions
    }


def build_response(
    errors: Mapping[TopicPartition, ApiError | None], may_resize: bool
) -> AlterPartitionReassignmentsResponse:
    return AlterPartitionReassignmentsResponse(
        allow_replication_factor_change=may_resize,
        error_message=None,
        responses=[
            ReassignableTopicResponse(
                name=topic,
                partitions=[
                    ReassignablePartitionResponse(
                        partition_index=index, error_code=code, error_message=message
                    )
                    for index, code, message in rows
                ],
            )
            for topic, rows in by_topic(errors)
        ],
    )


def error_response(
    _ctx: Context, request: AlterPartitionReassignmentsRequest, error: ApiError
) -> AlterPartitionReassignmentsResponse:
    """Report the error for each partition too, because the Java admin client looks for the cause only there."""
    response = build_response(
        dict.fromkeys(target_replicas(request), error), request.allow_replication_factor_change
    )
    response.error_code = error.code
    response.error_message = error_message_of(error)
    return response
