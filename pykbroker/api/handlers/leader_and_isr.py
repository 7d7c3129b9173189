"""LeaderAndIsr (key 4): the controller assigns replicas to this broker and names their leaders.

As in Kafka, a partition state without a newer leader epoch gets STALE_CONTROLLER_EPOCH and changes nothing. A known
topic name with another topic ID is a new topic, and this broker has missed the deletion of the old one. A partition's
failure is reported in its own entry and does not affect the others, because Kafka's controller never repeats a request.
It treats KAFKA_STORAGE_ERROR as an offline replica.

Versions: those that Kafka 3.9 sends, including with an old inter.broker.protocol.version. v5 adds topic IDs, v6 the
leader recovery state (KIP-704), and v7 KRaft controllers (KIP-866).

Kafka counterpart: ReplicaManager.becomeLeaderOrFollower.
"""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.controller.controller_requests import (
    check_controller_request,
    check_topic_names,
    translate_store_errors,
)
from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.replication.replica_commands import HostReplica, ReplicaCommands
from pykbroker.errors import ApiError
from pykbroker.server.cluster.image_loading import stored_topic_id
from pykbroker.server.cluster.stored_topics import topic_configs
from pykbroker.server.peers.eligible_tag import with_tagged_eligible
from wire.errors import ErrorCode
from wire.messages.leader_and_isr import (
    LeaderAndIsrPartitionError,
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrResponse,
    LeaderAndIsrTopicError,
    LeaderAndIsrTopicState,
)


async def handle(ctx: Context, request: LeaderAndIsrRequest) -> LeaderAndIsrResponse:
    await check_controller_request(ctx, request)
    check_topic_names(request)
    broker = ctx.broker
    replicas = broker.replicas
    recreated = {
        each.topic_name: bytes(each.topic_id)
        for each in request.topic_states
        if replicas.hosts_earlier_topic(each.topic_name, bytes(each.topic_id))
    }
    new = [
        each.topic_name for each in request.topic_states if not replicas.settings.has_topic(each.topic_name)
    ]
    with translate_store_errors():
        outdated = {
            name for name, each in recreated.items() if await stored_topic_id(broker.store, name) != each
        }
        configs = await topic_configs(broker.store, [*new, *(recreated.keys() - outdated)])
    await check_controller_request(ctx, request)  # the epochs may have changed during the wait
    to_host: dict[tuple[str, int], HostReplica] = {}
    errors: dict[tuple[str, int], ErrorCode] = {}
    for topic in request.topic_states:
        name = topic.topic_name
        for state in topic.partition_states:
            image = to_partition_image(state)
            if name in outdated:
                errors[name, image.index] = ErrorCode.INCONSISTENT_TOPIC_ID
            elif name in recreated or image.leader_epoch > replicas.leader_epoch(name, image.index):
                to_host[name, image.index] = HostReplica(name, bytes(topic.topic_id), image)
            else:
                errors[name, image.index] = ErrorCode.STALE_CONTROLLER_EPOCH
    replicas.apply_commands(ReplicaCommands(request.controller_epoch, configs, (), tuple(to_host.values())))
    for (name, index), command in to_host.items():
        if replicas.leader_epoch(name, index) < command.partition.leader_epoch:
            errors[name, index] = ErrorCode.KAFKA_STORAGE_ERROR  # its log cannot be opened
    for topic in request.topic_states:
        for state in topic.partition_states:
            code = replicas.leader_and_isr_error(topic.topic_name, state.partition_index)
            if code is not None:
                errors[topic.topic_name, state.partition_index] = code
    return LeaderAndIsrResponse(topics=[topic_result(each, errors) for each in request.topic_states])


def topic_result(
    topic: LeaderAndIsrTopicState, errors: Mapping[tuple[str, int], ErrorCode]
) -> LeaderAndIsrTopicError:
    return LeaderAndIsrTopicError(
        topic_id=topic.topic_id,
        partition_errors=[
            LeaderAndIsrPartitionError(
                partition_index=each.partition_index,
                error_code=errors.get((topic.topic_name, each.partition_index), ErrorCode.NONE),
            )
            for each in topic.partition_states
        ],
    )


def to_partition_image(state: LeaderAndIsrPartitionState) -> PartitionImage:
    partition = PartitionImage(
        state.partition_index,
        state.leader,
        state.leader_epoch,
        tuple(state.isr),
        tuple(state.replicas),
        state.partition_epoch,
        tuple(state.adding_replicas),
        tuple(state.removing_replicas),
        state.leader_recovery_state,
    )
    return with_tagged_eligible(partition, state.unknown_tags)


def error_response(_ctx: Context, _request: LeaderAndIsrRequest, error: ApiError) -> LeaderAndIsrResponse:
    return LeaderAndIsrResponse(error_code=error.code)
