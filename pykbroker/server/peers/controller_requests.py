"""A broker's requests to a remote controller: CreateTopics, AlterPartition and ControlledShutdown.

Each function raises OSError if the controller is unreachable.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pykbroker.base.partition_ids import TopicIdPartition, TopicPartition
from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.isr_changes import UNKNOWN, IsrChange
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from pykbroker.server.peers.eligible_tag import with_tagged_eligible
from pykbroker.server.peers.peer import Peer, PeerRequest
from pykbroker.server.peers.shutdown_batch_tag import batch_tag
from wire.errors import ErrorCode
from wire.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionResponse,
    BrokerState,
    RequestPartitionData,
    RequestTopicData,
    ResponsePartitionData,
)
from wire.messages.controlled_shutdown import ControlledShutdownRequest, ControlledShutdownResponse
from wire.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)

CREATE_TOPICS = PeerRequest(CreateTopicsRequest, CreateTopicsResponse, 7)
ALTER_PARTITION = PeerRequest(AlterPartitionRequest, AlterPartitionResponse, 3)
CONTROLLED_SHUTDOWN = PeerRequest(ControlledShutdownRequest, ControlledShutdownResponse, 3)
TIMEOUT_MS = 30_000


async def create_topics(controller: Peer, topics: Sequence[NewTopic]) -> list[ApiError | None]:
    """Create the topics, close the connection, and return an error or None for each topic."""
    request = CreateTopicsRequest(topics=[_topic(each) for each in topics], timeout_ms=TIMEOUT_MS)
    try:
        response = await controller.request(CREATE_TOPICS, request)
    finally:
        await controller.aclose()
    results = {row.name: row for row in response.topics}
    return [_topic_error(results.get(each.name)) for each in topics]


def _topic(topic: NewTopic) -> CreatableTopic:
    return CreatableTopic(
        name=topic.name,
        num_partitions=topic.partitions,
        replication_factor=topic.replication_factor,
        assignments=[
            CreatableReplicaAssignment(partition_index=index, broker_ids=list(replicas))
            for index, replicas in topic.assignments
        ],
        configs=[CreatableTopicConfig(name=name, value=value) for name, value in topic.config.items()],
    )


def _topic_error(row: CreatableTopicResult | None) -> ApiError | None:
    if row is None:
        return ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, "The controller's response omits this topic.")
    if not row.error_code:
        return None
    return ApiError(ErrorCode(row.error_code), row.error_message)


async def alter_isr(
    controller: Peer,
    broker_id: int,
    broker_epoch: int,
    changes: Mapping[TopicIdPartition, IsrChange],
    timeout_s: float,
) -> dict[TopicIdPartition, PartitionImage | ErrorCode]:
    """Request ISR changes, and return the new state or an error for each partition in the response.

    The states have no replica lists. If the whole request fails with an error code, the result is empty.
    """
    topics = [
        RequestTopicData(topic_id=topic_id, partitions=[_isr_request(index, change)])
        for (topic_id, index), change in changes.items()
    ]
    request = AlterPartitionRequest(broker_id=broker_id, broker_epoch=broker_epoch, topics=topics)
    response = await controller.request(ALTER_PARTITION, request, timeout_s)
    if response.error_code:
        return {}
    return {
        (bytes(topic.topic_id), row.partition_index): _isr_result(row)
        for topic in response.topics
        for row in topic.partitions
    }


def _isr_request(index: int, change: IsrChange) -> RequestPartitionData:
    return RequestPartitionData(
        partition_index=index,
        leader_epoch=change.leader_epoch,
        new_isr_with_epochs=[
            BrokerState(broker_id=replica, broker_epoch=change.broker_epochs.get(replica, UNKNOWN))
            for replica in change.isr
        ],
        partition_epoch=change.partition_epoch,
    )


def _isr_result(row: ResponsePartitionData) -> PartitionImage | ErrorCode:
    if row.error_code:
        return ErrorCode(row.error_code)
    state = PartitionImage(
        row.partition_index, row.leader_id, row.leader_epoch, tuple(row.isr), (), row.partition_epoch
    )
    return with_tagged_eligible(state, row.unknown_tags)


async def controlled_shutdown(
    controller: Peer, broker_id: int, broker_epoch: int, batch: Sequence[TopicPartition] | None
) -> list[TopicPartition]:
    """Ask the controller to take over these partitions or all, and return those that remain. It may raise ApiError."""
    request = ControlledShutdownRequest(
        broker_id=broker_id, broker_epoch=broker_epoch, unknown_tags=batch_tag(batch)
    )
    response = await controller.request(CONTROLLED_SHUTDOWN, request)
    if response.error_code:
        raise ApiError(
            ErrorCode(response.error_code), "the controller rejected the ControlledShutdown request"
        )
    return [(each.topic_name, each.partition_index) for each in response.remaining_partitions]
