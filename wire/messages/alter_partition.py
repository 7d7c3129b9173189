"""AlterPartition (key 56): propose a new ISR to the controller (KIP-497)."""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Int64, Message, String, Uuid

BrokerState = Group(
    "BrokerState",
    [
        Field("broker_id", Int32),
        Field("broker_epoch", Int64, default=-1),  # -1: unchecked
    ],
)

RequestPartitionData = Group(
    "PartitionData",
    [
        Field("partition_index", Int32),
        Field("leader_epoch", Int32),
        Field("new_isr", Array(Int32), "0-2"),
        # KIP-903
        Field("new_isr_with_epochs", Array(BrokerState), "3+"),
        Field("leader_recovery_state", Int8, "1+"),  # 0: recovered, 1: recovering (KIP-704)
        Field("partition_epoch", Int32),  # with ZooKeeper: the state znode's version
    ],
)

RequestTopicData = Group(
    "TopicData",
    [
        Field("topic_name", String, "0-1"),
        Field("topic_id", Uuid, "2+"),
        Field("partitions", Array(RequestPartitionData)),
    ],
)

AlterPartitionRequest = Message(
    "AlterPartitionRequest",
    key=56,
    kind="request",
    versions="0-3",
    flexible="0+",
    fields=[
        Field("broker_id", Int32),
        Field("broker_epoch", Int64, default=-1),  # -1: unchecked
        Field("topics", Array(RequestTopicData)),
    ],
)

ResponsePartitionData = Group(
    "PartitionData",
    [
        Field("partition_index", Int32),
        Field("error_code", Int16),
        Field("leader_id", Int32),
        Field("leader_epoch", Int32),
        Field("isr", Array(Int32)),
        Field("leader_recovery_state", Int8, "1+"),  # 0: recovered, 1: recovering (KIP-704)
        Field("partition_epoch", Int32),  # with ZooKeeper: the state znode's version
    ],
)

ResponseTopicData = Group(
    "TopicData",
    [
        Field("topic_name", String, "0-1"),
        Field("topic_id", Uuid, "2+"),
        Field("partitions", Array(ResponsePartitionData)),
    ],
)

AlterPartitionResponse = Message(
    "AlterPartitionResponse",
    key=56,
    kind="response",
    versions="0-3",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("topics", Array(ResponseTopicData)),
    ],
)
