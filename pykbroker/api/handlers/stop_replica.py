"""StopReplica (key 5): the controller removes replicas from this broker, and may have their logs deleted.

A partition with an old leader epoch gets FENCED_LEADER_EPOCH. The epoch -2, which marks a topic deletion, is always
valid. The request has no topic IDs, so a delayed one could refer to an earlier topic with the same name. Unlike in
Kafka, a log is therefore deleted only if the metadata store agrees, and otherwise the partition gets
FENCED_LEADER_EPOCH too. While the store is unavailable the request waits, and it fails when the session expires. The
broker then registers again, and the controller resends the full state.

A replica that is removed from a partition without a leader becomes a stray log, because it may be the last copy.

A log that the disk fails to rename, or whose deletion it fails to sync, gets KAFKA_STORAGE_ERROR. The deletion then stays
pending, so that the broker deletes the log if it is still there after a restart or a power cut.

Versions: those that Kafka 3.9 sends, including with an old inter.broker.protocol.version. v3 adds leader epochs, and v4
KRaft controllers (KIP-866).

Kafka counterpart: ReplicaManager.stopReplicas.
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.controller.controller_requests import (
    check_controller_request,
    check_topic_names,
    logs_to_keep,
    logs_to_set_aside,
)
from pykbroker.base.program_log import get_logger
from pykbroker.core.replication.replica_commands import EPOCH_DURING_DELETE, ReplicaCommands, StopReplica
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.stop_replica import StopReplicaPartitionError, StopReplicaRequest, StopReplicaResponse

logger = get_logger(__name__)


async def handle(ctx: Context, request: StopReplicaRequest) -> StopReplicaResponse:
    await check_controller_request(ctx, request)
    check_topic_names(request)
    replicas = ctx.broker.replicas
    to_delete = [
        (topic.topic_name, state.partition_index)
        for topic in request.topic_states
        for state in topic.partition_states
        if state.delete_partition
    ]
    reassigned = [
        (topic.topic_name, state.partition_index)
        for topic in request.topic_states
        for state in topic.partition_states
        if state.delete_partition and state.leader_epoch != EPOCH_DURING_DELETE
    ]
    last_copies = await logs_to_set_aside(ctx, reassigned)
    kept = await logs_to_keep(ctx, to_delete)
    await check_controller_request(ctx, request)  # the epochs may have changed during the wait
    stop: list[StopReplica] = []
    rows = []
    for topic in request.topic_states:
        for state in topic.partition_states:
            epoch = state.leader_epoch
            name = topic.topic_name
            index = state.partition_index
            is_fenced = 0 <= epoch < replicas.leader_epoch(name, index) or (name, index) in kept
            if not is_fenced:
                sets_aside = (name, index) in last_copies
                stop.append(StopReplica(name, index, epoch, state.delete_partition, sets_aside))
            code = ErrorCode.FENCED_LEADER_EPOCH if is_fenced else ErrorCode.NONE
            rows.append(StopReplicaPartitionError(topic_name=name, partition_index=index, error_code=code))
    replicas.apply_commands(ReplicaCommands(request.controller_epoch, {}, tuple(stop), ()))
    if to_delete:
        try:
            # Make the deletion durable first, because the controller forgets these replicas after the response.
            failed = await replicas.sync_names()
        except OSError as error:
            logger.warning(
                "Cannot sync the deletion of %d logs (KAFKA_STORAGE_ERROR): %s", len(to_delete), error
            )
            failed = to_delete
        pending = {(each.topic, each.index) for each in stop if each.deletes}.intersection(failed)
        for row in rows:
            if (row.topic_name, row.partition_index) in pending:
                row.error_code = ErrorCode.KAFKA_STORAGE_ERROR
    return StopReplicaResponse(partition_errors=rows)


def error_response(_ctx: Context, _request: StopReplicaRequest, error: ApiError) -> StopReplicaResponse:
    return StopReplicaResponse(error_code=error.code)
