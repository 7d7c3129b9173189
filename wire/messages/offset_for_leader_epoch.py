"""OffsetForLeaderEpoch (key 23): get the end offset of a leader epoch, to find where logs diverge (KIP-101).

v3 adds the replica ID (KIP-392).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Int64, Message, String

OffsetForLeaderPartition = Group(
    "OffsetForLeaderPartition",
    [
        Field("partition", Int32),
        Field("current_leader_epoch", Int32, "2+", default=-1),  # -1: unchecked (KIP-320)
        Field("leader_epoch", Int32),  # the epoch to look up
    ],
)

OffsetForLeaderTopic = Group(
    "OffsetForLeaderTopic",
    [
        Field("topic", String),
        Field("partitions", Array(OffsetForLeaderPartition)),
    ],
)

OffsetForLeaderEpochRequest = Message(
    "OffsetForLeaderEpochRequest",
    key=23,
    kind="request",
    versions="0-4",
    flexible="4+",
    fields=[
        # -1: a consumer, -2: unknown; otherwise the follower's broker ID
        Field("replica_id", Int32, "3+", default=-2),
        Field("topics", Array(OffsetForLeaderTopic)),
    ],
)

EpochEndOffset = Group(
    "EpochEndOffset",
    [
        Field("error_code", Int16),
        Field("partition", Int32),
        # the largest known epoch up to the requested one; -1: none
        Field("leader_epoch", Int32, "1+", default=-1),
        Field("end_offset", Int64, default=-1),  # -1: unknown
    ],
)

OffsetForLeaderTopicResult = Group(
    "OffsetForLeaderTopicResult",
    [
        Field("topic", String),
        Field("partitions", Array(EpochEndOffset)),
    ],
)

OffsetForLeaderEpochResponse = Message(
    "OffsetForLeaderEpochResponse",
    key=23,
    kind="response",
    versions="0-4",
    flexible="4+",
    fields=[
        Field("throttle_time_ms", Int32, "2+"),
        Field("topics", Array(OffsetForLeaderTopicResult)),
    ],
)
