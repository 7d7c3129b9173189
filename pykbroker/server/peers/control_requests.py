"""Builders for the controller requests: LeaderAndIsr, UpdateMetadata and StopReplica.

They use the versions of Kafka 3.9, whose brokers can be in the cluster. server/controller/channel_manager.py decides when
to send them. Kafka counterpart: AbstractControllerBrokerRequestBatch.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TypedDict, TypeVar

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.replication.replica_commands import HostReplica, StopReplica, changed_states
from pykbroker.server.peers.eligible_tag import eligible_tag
from pykbroker.server.peers.peer import PeerRequest
from wire.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from wire.messages.leader_and_isr import (
    LeaderAndIsrLiveLeader,
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrResponse,
    LeaderAndIsrTopicState,
)
from wire.messages.stop_replica import (
    StopReplicaPartitionState,
    StopReplicaRequest,
    StopReplicaResponse,
    StopReplicaTopicState,
)
from wire.messages.update_metadata import (
    UpdateMetadataBroker,
    UpdateMetadataEndpoint,
    UpdateMetadataPartitionState,
    UpdateMetadataRequest,
    UpdateMetadataResponse,
    UpdateMetadataTopicState,
)

API_VERSIONS = PeerRequest(ApiVersionsRequest, ApiVersionsResponse, 0)
LEADER_DURING_DELETE = -2  # the leader of a partition that is being deleted (LeaderAndIsr.LeaderDuringDelete)
SECURITY_PROTOCOLS = {"PLAINTEXT": 0, "SSL": 1, "SASL_PLAINTEXT": 2, "SASL_SSL": 3}
# The types of UpdateMetadata.
UNKNOWN = 0
FULL = 2
LEADER_AND_ISR = PeerRequest(LeaderAndIsrRequest, LeaderAndIsrResponse, 7)
UPDATE_METADATA = PeerRequest(UpdateMetadataRequest, UpdateMetadataResponse, 8)
STOP_REPLICA = PeerRequest(StopReplicaRequest, StopReplicaResponse, 4)


ControlResponse = TypeVar(
    "ControlResponse", LeaderAndIsrResponse, UpdateMetadataResponse, StopReplicaResponse
)


class ControlHeader(TypedDict):
    """The fields that all three requests share."""

    controller_id: int
    controller_epoch: int
    broker_epoch: int


def leader_and_isr(
    broker_id: int, head: ControlHeader, new: ClusterImage, old: ClusterImage, hold: Iterable[HostReplica]
) -> LeaderAndIsrRequest:
    topics: dict[str, tuple[bytes, list[LeaderAndIsrPartitionState]]] = {}
    leaders = set()
    for name, topic_id, each in hold:
        leaders.add(each.leader)
        topics.setdefault(name, (topic_id, []))[1].append(
            LeaderAndIsrPartitionState(
                partition_index=each.index,
                controller_epoch=new.controller_epoch,
                leader=each.leader,
                leader_epoch=each.leader_epoch,
                isr=list(each.isr),
                partition_epoch=each.partition_epoch,
                replicas=list(each.replicas),
                adding_replicas=list(each.adding),
                removing_replicas=list(each.removing),
                is_new=old.controller_epoch != 0
                and not has_replica(old.partition(name, each.index), broker_id),
                leader_recovery_state=each.leader_recovery_state,
                unknown_tags=eligible_tag(each),
            )
        )
    live = [new.brokers[leader] for leader in sorted(leaders) if leader in new.brokers]
    return LeaderAndIsrRequest(
        **head,
        topic_states=[
            LeaderAndIsrTopicState(topic_name=name, topic_id=topic_id, partition_states=states)
            for name, (topic_id, states) in topics.items()
        ],
        live_leaders=[
            LeaderAndIsrLiveLeader(
                broker_id=each.id, host_name=each.endpoints[0].host, port=each.endpoints[0].port
            )
            for each in live
        ],
    )


def has_replica(partition: PartitionImage | None, broker_id: int) -> bool:
    return partition is not None and broker_id in partition.replicas


def update_metadata(head: ControlHeader, old: ClusterImage, new: ClusterImage) -> UpdateMetadataRequest:
    """Build a request with all live brokers and the changed partitions. Deleted partitions have LEADER_DURING_DELETE."""
    is_first = not old.controller_epoch
    return UpdateMetadataRequest(
        **head,
        type=FULL if is_first else UNKNOWN,
        topic_states=[
            UpdateMetadataTopicState(
                topic_name=topic.name,
                topic_id=topic.topic_id,
                partition_states=[
                    UpdateMetadataPartitionState(
                        partition_index=each.index,
                        controller_epoch=new.controller_epoch,
                        leader=each.leader,
                        leader_epoch=each.leader_epoch,
                        isr=list(each.isr),
                        zk_version=each.partition_epoch,
                        replicas=list(each.replicas),
                        offline_replicas=[replica for replica in each.replicas if replica not in new.brokers],
                        unknown_tags=eligible_tag(each),
                    )
                    for each in partitions
                ],
            )
            for topic, partitions in changed_topics(old, new)
        ],
        live_brokers=[broker_of(each) for each in new.brokers.values()],
    )


def changed_topics(old: ClusterImage, new: ClusterImage) -> Iterator[tuple[TopicImage, list[PartitionImage]]]:
    changed = new.topics_changed_since(old)
    for topic, after in changed:
        if topic is not None and after is None:
            yield (
                topic,
                [each._replace(leader=LEADER_DURING_DELETE, leader_epoch=0) for each in topic.partitions],
            )
    for before, topic in changed:
        if topic is not None and (partitions := [now for _, now in changed_states(before, topic)]):
            yield topic, partitions


def broker_of(broker: BrokerImage) -> UpdateMetadataBroker:
    return UpdateMetadataBroker(
        id=broker.id,
        rack=broker.rack,
        endpoints=[
            UpdateMetadataEndpoint(
                port=each.port,
                host=each.host,
                listener=each.listener,
                security_protocol=SECURITY_PROTOCOLS[each.protocol],
            )
            for each in broker.endpoints
        ],
    )


def stop_replica(head: ControlHeader, stops: Iterable[StopReplica]) -> StopReplicaRequest:
    topics: dict[str, list[StopReplicaPartitionState]] = {}
    for topic, index, leader_epoch, deletes, _ in stops:
        topics.setdefault(topic, []).append(
            StopReplicaPartitionState(
                partition_index=index, leader_epoch=leader_epoch, delete_partition=deletes
            )
        )
    states = [StopReplicaTopicState(topic_name=name, partition_states=rows) for name, rows in topics.items()]
    return StopReplicaRequest(**head, topic_states=states)
