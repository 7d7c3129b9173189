"""The subscription and assignment that classic consumers embed in JoinGroup and SyncGroup.

Each is prefixed with an int16 version. A reader treats an unknown version as the newest that it knows. The broker
parses them to find a group's subscribed topics.
"""

from __future__ import annotations

from wire.schema import Array, Bytes, Field, Group, Int32, Message, String

TopicPartition = Group(
    "TopicPartition",
    [
        Field("topic", String),
        Field("partitions", Array(Int32)),
    ],
)

ConsumerProtocolSubscription = Message(
    "ConsumerProtocolSubscription",
    key=None,
    kind="data",
    versions="0-3",
    flexible="none",
    fields=[
        Field("topics", Array(String)),
        Field("user_data", Bytes, nullable="0+", default=None),  # opaque data of the assignor
        Field("owned_partitions", Array(TopicPartition), "1+"),  # KIP-429
        Field("generation_id", Int32, "2+", default=-1),  # for owned_partitions (KIP-792); -1: unknown
        Field("rack_id", String, "3+", nullable="0+", default=None),  # KIP-881
    ],
)

ConsumerProtocolAssignment = Message(
    "ConsumerProtocolAssignment",
    key=None,
    kind="data",
    versions="0-3",
    flexible="none",
    fields=[
        Field("assigned_partitions", Array(TopicPartition)),
        Field("user_data", Bytes, nullable="0+", default=None),  # opaque data of the assignor
    ],
)
