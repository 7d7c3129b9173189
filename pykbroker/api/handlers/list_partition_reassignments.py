"""ListPartitionReassignments (key 46): list the reassignments in progress (KIP-455). Only the controller handles it.

Partitions that do not exist or are not being reassigned are omitted.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.partitions.partition_results import distinct_partitions
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.controller.reassignment import is_reassigning
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)


@eager
async def handle(
    ctx: Context, request: ListPartitionReassignmentsRequest
) -> ListPartitionReassignmentsResponse:
    if not ctx.broker.controller.active:
        raise ApiError(ErrorCode.NOT_CONTROLLER)
    image = ctx.broker.metadata.image
    return await ctx.maybe_offload(build_response, image, request)


def build_response(
    image: ClusterImage, request: ListPartitionReassignmentsRequest
) -> ListPartitionReassignmentsResponse:
    requested = None
    if request.topics is not None:
        requested = distinct_partitions((topic.name, topic.partition_indexes) for topic in request.topics)
    topics = []
    names = image.topics if requested is None else dict.fromkeys(topic for topic, _ in requested)
    for name in names:
        topic = image.topics.get(name)
        reassignments = [
            OngoingPartitionReassignment(
                partition_index=each.index,
                replicas=list(each.replicas),
                adding_replicas=list(each.adding),
                removing_replicas=list(each.removing),
            )
            for each in (topic.partitions if topic else ())
            if is_reassigning(each) and (requested is None or (name, each.index) in requested)
        ]
        if reassignments:
            topics.append(OngoingTopicReassignment(name=name, partitions=reassignments))
    return ListPartitionReassignmentsResponse(error_message=None, topics=topics)
