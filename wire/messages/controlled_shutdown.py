"""ControlledShutdown (key 7): ask the ZooKeeper controller to move a broker's leaderships away.

v0 has no client ID in its header. v2 adds broker epochs (KIP-380). Removed in Kafka 4.0.
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Int64, Message, String

ControlledShutdownRequest = Message(
    "ControlledShutdownRequest",
    key=7,
    kind="request",
    versions="0-3",
    flexible="3+",
    fields=[
        Field("broker_id", Int32),
        Field("broker_epoch", Int64, "2+", default=-1),  # -1: unchecked
    ],
)

RemainingPartition = Group(
    "RemainingPartition",
    [
        Field("topic_name", String),
        Field("partition_index", Int32),
    ],
)

ControlledShutdownResponse = Message(
    "ControlledShutdownResponse",
    key=7,
    kind="response",
    versions="0-3",
    flexible="3+",
    fields=[
        Field("error_code", Int16),
        Field("remaining_partitions", Array(RemainingPartition)),  # still led by the broker
    ],
)
