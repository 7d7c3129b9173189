"""The admin APIs of the KRaft quorum, for a standalone broker that emulates a KRaft release.

Such a broker is the only voter of a static quorum (kraft.version 0), and the transaction log of its metadata store takes the
place of the metadata log. The brokers of a cluster do not offer these APIs: they know neither the offsets of the other
voters nor the registrations of stopped brokers.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pykbroker.api.context import Context
from pykbroker.api.served_versions import ALTER, CLUSTER, DESCRIBE, Api
from pykbroker.core.cluster.topics import CLUSTER_METADATA_TOPIC
from pykbroker.errors import ApiError
from pykbroker.server.cluster.broker_stores import InProcessStore
from wire.errors import ErrorCode
from wire.messages.add_raft_voter import AddRaftVoterRequest
from wire.messages.describe_quorum import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    Node,
    ReplicaState,
    ResponsePartitionData,
    ResponseTopicData,
)
from wire.messages.remove_raft_voter import RemoveRaftVoterRequest
from wire.messages.unregister_broker import UnregisterBrokerRequest
from wire.messages.unregister_controller import UnregisterControllerRequest


async def describe_quorum(ctx: Context, request: DescribeQuorumRequest) -> DescribeQuorumResponse:
    """Describe the metadata partition. As in Kafka, a request for anything else fails for all of its partitions."""
    topics = request.topics
    if not (
        len(topics) == len(topics[0].partitions if topics else ()) == 1
        and (topics[0].topic_name, topics[0].partitions[0].partition_index) == (CLUSTER_METADATA_TOPIC, 0)
    ):
        return await ctx.maybe_offload(unknown_partitions, request)
    broker = ctx.broker
    assert isinstance(broker.metadata_store, InProcessStore)
    end_offset = broker.metadata_store.database.tree.zxid + 1
    now_ms = broker.clock.now_ms()
    voter = ReplicaState(
        replica_id=broker.id,
        log_end_offset=end_offset,
        last_fetch_timestamp=now_ms,
        last_caught_up_timestamp=now_ms,
    )
    partition = ResponsePartitionData(
        leader_id=broker.id,
        leader_epoch=broker.metadata.image.controller_epoch,
        high_watermark=end_offset,
        current_voters=[voter],
    )
    topic = ResponseTopicData(topic_name=CLUSTER_METADATA_TOPIC, partitions=[partition])
    return DescribeQuorumResponse(topics=[topic], nodes=[Node(node_id=broker.id)])


def unknown_partitions(request: DescribeQuorumRequest) -> DescribeQuorumResponse:
    code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return DescribeQuorumResponse(
        topics=[
            ResponseTopicData(
                topic_name=topic.topic_name,
                partitions=[
                    ResponsePartitionData(
                        partition_index=each.partition_index, error_code=code, error_message=code.meaning
                    )
                    for each in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )


def change_voters(ctx: Context, request: AddRaftVoterRequest | RemoveRaftVoterRequest) -> None:
    """Reject the change with the error of a static quorum."""
    cluster_id = ctx.broker.metadata.image.cluster_id
    if request.cluster_id not in (None, cluster_id):
        raise ApiError(ErrorCode.INCONSISTENT_CLUSTER_ID, f"The ID of this cluster is {cluster_id}.")
    if request.voter_id < 0 or not any(request.voter_directory_id):
        raise ApiError(ErrorCode.INVALID_REQUEST, "A voter needs a node ID and a directory ID.")
    raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "The voters cannot change because kraft.version is 0.")


def unregister_broker(ctx: Context, request: UnregisterBrokerRequest) -> None:
    if request.broker_id == ctx.broker.id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The only broker of the cluster cannot be unregistered.")
    raise ApiError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"Broker {request.broker_id} is not registered.")


def unregister_controller(ctx: Context, request: UnregisterControllerRequest) -> None:
    if request.controller_id == ctx.broker.id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The active controller cannot be unregistered.")
    raise ApiError(
        ErrorCode.CONTROLLER_ID_NOT_REGISTERED, f"Controller {request.controller_id} is not registered."
    )


HANDLERS: dict[str, Callable[..., Any]] = {
    "DescribeQuorum": describe_quorum,
    "UnregisterBroker": unregister_broker,
    "AddRaftVoter": change_voters,
    "RemoveRaftVoter": change_voters,
    "UnregisterController": unregister_controller,
}


class QuorumApi(Api):
    """An API whose handler is in this module."""

    __slots__ = ()

    def handler(self) -> tuple[Callable[..., Any], None]:
        return HANDLERS[self.name], None


QUORUM_APIS = (
    QuorumApi(55, "DescribeQuorum", 0, 2, DESCRIBE.on(CLUSTER)),
    QuorumApi(64, "UnregisterBroker", 0, 0, ALTER.on(CLUSTER)),
    QuorumApi(80, "AddRaftVoter", 0, 1, ALTER.on(CLUSTER)),
    QuorumApi(81, "RemoveRaftVoter", 0, 0, ALTER.on(CLUSTER)),
    QuorumApi(94, "UnregisterController", 0, 0, ALTER.on(CLUSTER)),
)
