"""DeleteRecords (key 21): advance the log start offset of partitions (KIP-107)."""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Int64, Message, String

DeleteRecordsPartition = Group(
    "DeleteRecordsPartition",
    [
        Field("partition_index", Int32),
        Field("offset", Int64),  # -1: the high watermark
    ],
)

DeleteRecordsTopic = Group(
    "DeleteRecordsTopic",
    [
        Field("name", String),
        Field("partitions", Array(DeleteRecordsPartition)),
    ],
)

DeleteRecordsRequest = Message(
    "DeleteRecordsRequest",
    key=21,
    kind="request",
    versions="0-2",
    flexible="2+",
    fields=[
        Field("topics", Array(DeleteRecordsTopic)),
        Field("timeout_ms", Int32),
    ],
)

DeleteRecordsPartitionResult = Group(
    "DeleteRecordsPartitionResult",
    [
        Field("partition_index", Int32),
        Field("low_watermark", Int64),  # the new log start offset; -1 on error
        Field("error_code", Int16),
    ],
)

DeleteRecordsTopicResult = Group(
    "DeleteRecordsTopicResult",
    [
        Field("name", String),
        Field("partitions", Array(DeleteRecordsPartitionResult)),
    ],
)

DeleteRecordsResponse = Message(
    "DeleteRecordsResponse",
    key=21,
    kind="response",
    versions="0-2",
    flexible="2+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("topics", Array(DeleteRecordsTopicResult)),
    ],
)
