"""ElectLeaders (key 43): ask the controller for a preferred or an unclean leader election.

A preferred election (type 0) makes the first replica the leader. An unclean election (type 1) gives a partition
without a leader to the most complete available log, which loses the records that only the other replicas have. A null
partition list selects all partitions, and the response then omits those that needed no election.

Versions: v1 adds the election type (KIP-460). v2 is flexible.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import by_topic, distinct_partitions
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.elect_leaders import (
    ElectLeadersRequest,
    ElectLeadersResponse,
    PartitionResult,
    ReplicaElectionResult,
    TopicPartitions,
)

PREFERRED = 0
UNCLEAN = 1


async def handle(ctx: Context, request: ElectLeadersRequest) -> ElectLeadersResponse:
    if request.election_type not in (PREFERRED, UNCLEAN):
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Unknown election type {request.election_type}; expected PREFERRED (0) or UNCLEAN (1).",
        )
    partitions = (
        None
        if request.topic_partitions is None
        else await ctx.maybe_offload(requested_partitions, request.topic_partitions)
    )
    errors = await ctx.broker.controller.elect_leaders(partitions, request.election_type == UNCLEAN)
    return await ctx.maybe_offload(build_response, errors)


def requested_partitions(topics: Iterable[TopicPartitions]) -> dict[TopicPartition, None]:
    return distinct_partitions((topic.topic, topic.partitions) for topic in topics)


def build_response(errors: dict[tuple[str, int], ApiError | None]) -> ElectLeadersResponse:
    return ElectLeadersResponse(
        replica_election_results=[
            ReplicaElectionResult(
                topic=topic,
                partition_result=[
                    PartitionResult(partition_id=index, error_code=code, error_message=message)
                    for index, code, message in rows
                ],
            )
            for topic, rows in by_topic(errors)
        ]
    )


def error_response(_ctx: Context, request: ElectLeadersRequest, error: ApiError) -> ElectLeadersResponse:
    """Report the error for each partition too, as Kafka does."""
    response = build_response(dict.fromkeys(requested_partitions(request.topic_partitions or ()), error))
    response.error_code = error.code
    return response
