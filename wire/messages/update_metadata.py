"""UpdateMetadata (key 6): send topic and broker metadata to a broker. Sent by the ZooKeeper controller.

v5 adds broker epochs (KIP-380), and v7 topic IDs (KIP-516). Removed in Kafka 4.0.
"""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Group, Int8, Int16, Int32, Int64, Message, String, Uuid

UpdateMetadataPartitionState = Group(
    "UpdateMetadataPartitionState",
    [
        Field("topic_name", String, "0-4"),
        Field("partition_index", Int32),
        Field("controller_epoch", Int32),
        Field("leader", Int32),
        Field("leader_epoch", Int32),
        Field("isr", Array(Int32)),
        Field("zk_version", Int32),
        Field("replicas", Array(Int32)),
        Field("offline_replicas", Array(Int32), "4+"),
    ],
)

UpdateMetadataTopicState = Group(
    "UpdateMetadataTopicState",
    [
        Field("topic_name", String),
        Field("topic_id", Uuid, "7+"),
        Field("partition_states", Array(UpdateMetadataPartitionState)),
    ],
)

UpdateMetadataEndpoint = Group(
    "UpdateMetadataEndpoint",
    [
        Field("port", Int32),
        Field("host", String),
        Field("listener", String, "3+"),
        Field("security_protocol", Int16),  # 0: PLAINTEXT, 1: SSL, 2: SASL_PLAINTEXT, 3: SASL_SSL
    ],
)

UpdateMetadataBroker = Group(
    "UpdateMetadataBroker",
    [
        Field("id", Int32),
        Field("v0_host", String, "0"),
        Field("v0_port", Int32, "0"),
        Field("endpoints", Array(UpdateMetadataEndpoint), "1+"),
        Field("rack", String, "2+", nullable="0+"),
    ],
)

UpdateMetadataRequest = Message(
    "UpdateMetadataRequest",
    key=6,
    kind="request",
    versions="0-8",
    flexible="6+",
    fields=[
        Field("controller_id", Int32),
        Field("is_kraft_controller", Bool, "8+", kafka="isKRaftController"),  # KIP-866
        Field("type", Int8, "8+", tag=0),  # 0: unknown, 1: incremental, 2: full (KIP-866)
        Field("controller_epoch", Int32),
        Field("ungrouped_partition_states", Array(UpdateMetadataPartitionState), "0-4"),
        Field("broker_epoch", Int64, "5+", default=-1),  # -1: unchecked
        Field("topic_states", Array(UpdateMetadataTopicState), "5+"),
        Field("live_brokers", Array(UpdateMetadataBroker)),
    ],
)

UpdateMetadataResponse = Message(
    "UpdateMetadataResponse",
    key=6,
    kind="response",
    versions="0-8",
    flexible="6+",
    fields=[
        Field("error_code", Int16),
    ],
)
