"""AlterPartition (key 56): a partition's leader asks the controller to change the ISR (KIP-497).

Versions: v2 uses topic IDs, and has the leader recovery state of v1 (KIP-704). v3, which Kafka 3.9 sends, adds the
broker epochs of the ISR members (KIP-903); an epoch of -1 is not checked.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.isr_changes import IsrChange
from pykbroker.server.peers.eligible_tag import eligible_tag
from wire.errors import ErrorCode
from wire.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionResponse,
    ResponsePartitionData,
    ResponseTopicData,
)

FIRST_WITH_BROKER_EPOCHS = 3


async def handle(ctx: Context, request: AlterPartitionRequest) -> AlterPartitionResponse:
    changes = await ctx.maybe_offload(to_isr_changes, ctx.version, request)
    leaders = ctx.broker.controller.state_machine
    results = await leaders.alter_isr(request.broker_id, request.broker_epoch, changes)
    return await ctx.maybe_offload(build_response, request, results)


def to_isr_changes(version: int, request: AlterPartitionRequest) -> dict[TopicIdPartition, IsrChange]:
    return {
        (bytes(topic.topic_id), each.partition_index): IsrChange(
            each.leader_epoch,
            each.partition_epoch,
            tuple(state.broker_id for state in each.new_isr_with_epochs)
            if version >= FIRST_WITH_BROKER_EPOCHS
            else tuple(each.new_isr),
            {state.broker_id: state.broker_epoch for state in each.new_isr_with_epochs},
            each.leader_recovery_state,
        )
        for topic in request.topics
        for each in topic.partitions
    }


def build_response(
    request: AlterPartitionRequest, results: Mapping[TopicIdPartition, PartitionImage | ErrorCode]
) -> AlterPartitionResponse:
    def row(topic_id: bytes, index: int) -> ResponsePartitionData:
        result = results[topic_id, index]
        if isinstance(result, ErrorCode):
            return ResponsePartitionData(partition_index=index, error_code=result)
        return ResponsePartitionData(
            partition_index=index,
            leader_id=result.leader,
            leader_epoch=result.leader_epoch,
            isr=list(result.isr),
            leader_recovery_state=result.leader_recovery_state,
            partition_epoch=result.partition_epoch,
            unknown_tags=eligible_tag(result),
        )

    return AlterPartitionResponse(
        topics=[
            ResponseTopicData(
                topic_id=topic.topic_id,
                partitions=[row(bytes(topic.topic_id), each.partition_index) for each in topic.partitions],
            )
            for topic in request.topics
        ]
    )
