"""ConsumerGroupHeartbeat (key 68): join, stay in or leave a consumer group (KIP-848).

Since v1, the client generates its member ID (KIP-1082).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Message, String, Uuid

TopicPartitions = Group(
    "TopicPartitions",
    [
        Field("topic_id", Uuid),
        Field("partitions", Array(Int32)),
    ],
)

ConsumerGroupHeartbeatRequest = Message(
    "ConsumerGroupHeartbeatRequest",
    key=68,
    kind="request",
    versions="0-1",
    flexible="0+",
    fields=[
        Field("group_id", String),
        Field("member_id", String),  # v0: empty on the first join
        Field("member_epoch", Int32),  # 0: join, -1: leave, -2: leave temporarily (static member)
        Field("instance_id", String, nullable="0+", default=None),  # null: unchanged
        Field("rack_id", String, nullable="0+", default=None),  # null: unchanged
        Field("rebalance_timeout_ms", Int32, default=-1),  # for revoking partitions; -1: unchanged
        Field("subscribed_topic_names", Array(String), nullable="0+", default=None),  # null: unchanged
        Field("subscribed_topic_regex", String, "1+", nullable="0+", default=None),  # RE2; null: unchanged
        Field("server_assignor", String, nullable="0+", default=None),  # null: the group's choice
        # the owned partitions; null: unchanged
        Field("topic_partitions", Array(TopicPartitions), nullable="0+", default=None),
    ],
)

Assignment = Group(
    "Assignment",
    [
        Field("topic_partitions", Array(TopicPartitions)),
    ],
)

ConsumerGroupHeartbeatResponse = Message(
    "ConsumerGroupHeartbeatResponse",
    key=68,
    kind="response",
    versions="0-1",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+", default=None),
        Field("member_id", String, nullable="0+", default=None),
        Field("member_epoch", Int32),
        Field("heartbeat_interval_ms", Int32),
        Field("assignment", Assignment, nullable="0+", default=None),  # null: unchanged
    ],
)
