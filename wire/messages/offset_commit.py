"""OffsetCommit (key 8): commit a group's offsets.

v0 stores them in ZooKeeper, and later versions in __consumer_offsets. v9 supports the consumer protocol (KIP-848).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Int64, Message, String, Uuid

OffsetCommitRequestPartition = Group(
    "OffsetCommitRequestPartition",
    [
        Field("partition_index", Int32),
        Field("committed_offset", Int64),
        Field("commit_timestamp", Int64, "1", default=-1),  # -1: now
        # the last consumed record's; -1: unknown (KIP-320)
        Field("committed_leader_epoch", Int32, "6+", default=-1),
        Field("committed_metadata", String, nullable="0+"),  # opaque to the broker
    ],
)

OffsetCommitRequestTopic = Group(
    "OffsetCommitRequestTopic",
    [
        Field("name", String, "0-9"),
        Field("topic_id", Uuid, "10+"),
        Field("partitions", Array(OffsetCommitRequestPartition)),
    ],
)

OffsetCommitRequest = Message(
    "OffsetCommitRequest",
    key=8,
    kind="request",
    versions="0-10",
    flexible="8+",
    fields=[
        Field("group_id", String),
        # negative: not a member
        Field("generation_id_or_member_epoch", Int32, "1+", default=-1),
        Field("member_id", String, "1+"),  # empty: not a member
        Field("retention_time_ms", Int64, "2-4", default=-1),  # -1: the broker's default
        Field("group_instance_id", String, "7+", nullable="0+", default=None),  # static membership (KIP-345)
        Field("topics", Array(OffsetCommitRequestTopic)),
    ],
)

OffsetCommitResponsePartition = Group(
    "OffsetCommitResponsePartition",
    [
        Field("partition_index", Int32),
        Field("error_code", Int16),
    ],
)

OffsetCommitResponseTopic = Group(
    "OffsetCommitResponseTopic",
    [
        Field("name", String, "0-9"),
        Field("topic_id", Uuid, "10+"),
        Field("partitions", Array(OffsetCommitResponsePartition)),
    ],
)

OffsetCommitResponse = Message(
    "OffsetCommitResponse",
    key=8,
    kind="response",
    versions="0-10",
    flexible="8+",
    fields=[
        Field("throttle_time_ms", Int32, "3+"),
        Field("topics", Array(OffsetCommitResponseTopic)),
    ],
)
