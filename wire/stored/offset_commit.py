"""Committed offsets in __consumer_offsets.

Key types 0 and 1 are equivalent, and 1 is written. A null value deletes the offset. Only value v1, for OffsetCommit v2
to v4, has an expiry time.
"""

from __future__ import annotations

from wire.schema import Field, Int32, Int64, Message, String, Uuid

OffsetCommitKey = Message(
    "OffsetCommitKey",
    key=1,
    kind="key",
    versions="0-1",
    flexible="none",
    fields=[
        Field("group", String, kafka="group"),
        Field("topic", String, kafka="topic"),
        Field("partition", Int32, kafka="partition"),
    ],
)

OffsetCommitValue = Message(
    "OffsetCommitValue",
    key=1,
    kind="value",
    versions="0-4",
    flexible="4+",
    fields=[
        Field("offset", Int64, kafka="offset"),
        # the last consumed record's; -1: unknown (KIP-320)
        Field("leader_epoch", Int32, "3+", default=-1, kafka="leaderEpoch"),
        Field("metadata", String, kafka="metadata"),
        Field("commit_timestamp", Int64, kafka="commitTimestamp"),  # ms
        # ms; -1: offsets.retention.minutes applies
        Field("expire_timestamp", Int64, "1", default=-1, kafka="expireTimestamp"),
        # distinguishes a recreated topic
        Field("topic_id", Uuid, "4+", tag=0, kafka="topicId"),
    ],
)
