"""The error fields of a partition in a Produce response."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.error_codes import client_code
from pykbroker.api.metadata.stranded_clients import record_rejection
from pykbroker.api.partitions.partition_results import current_leader, error_code_of, error_message_of
from pykbroker.errors import ApiError, RecordValidationError
from pykbroker.log.batches.validate import single_batch_size
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from wire.messages.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    PartitionProduceResponse,
    TopicProduceData,
)

FIRST_VERSION_WITH_CURRENT_LEADER = 10
FIRST_VERSION_WITH_TOPIC_IDS = 13

ERRORS_WITHOUT_LOG_START = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.KAFKA_STORAGE_ERROR,
)


def error_row(
    ctx: Context, topic: TopicProduceData, index: int, error: ApiError | OSError
) -> PartitionProduceResponse:
    """Return the row of a partition to which nothing was appended."""
    row = PartitionProduceResponse(index=index, base_offset=-1)
    has_name = ctx.version < FIRST_VERSION_WITH_TOPIC_IDS
    name = topic.name if has_name else ctx.broker.metadata.image.topic_names.get(topic.topic_id)
    set_error(ctx, name, row, error)
    if isinstance(error, RecordValidationError):
        row.record_errors = [
            BatchIndexAndErrorMessage(batch_index=batch_index, batch_index_error_message=text)
            for batch_index, text in error.records
        ]
    return row


def set_error(
    ctx: Context, topic: str | None, row: PartitionProduceResponse, error: ApiError | OSError
) -> None:
    code = client_code("Produce", ctx.version, error_code_of(error))
    row.error_code = int(code)
    row.error_message = error_message_of(error)
    if code == ErrorCode.NOT_LEADER_OR_FOLLOWER:
        record_rejection(ctx, topic, row.index)
    if code == ErrorCode.NOT_LEADER_OR_FOLLOWER and ctx.version >= FIRST_VERSION_WITH_CURRENT_LEADER:
        leader, epoch = current_leader(ctx, topic, row.index)
        row.current_leader = LeaderIdAndEpoch(leader_id=leader, leader_epoch=epoch)


def log_start_for_error(partition: Partition, records: bytes | memoryview, error: ApiError | OSError) -> int:
    """Return the log start offset that Kafka reports with this append error, or -1.

    Kafka reports it only if the batch reached an available log
    (ReplicaManager.appendRecordsToLeader,
    ProduceRequest.validateRecords).
    """
    if error_code_of(error) in ERRORS_WITHOUT_LOG_START:
        return -1
    try:
        single_batch_size(records)
    except ApiError:
        return -1
    return partition.log_start_offset
