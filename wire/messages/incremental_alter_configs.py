"""IncrementalAlterConfigs (key 44): change individual settings of a resource (KIP-339)."""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Group, Int8, Int16, Int32, Message, String

AlterableConfig = Group(
    "AlterableConfig",
    [
        Field("name", String),
        Field("config_operation", Int8),  # 0: set, 1: delete, 2: append to a list, 3: subtract from it
        Field("value", String, nullable="0+"),
    ],
)

AlterConfigsResource = Group(
    "AlterConfigsResource",
    [
        # ConfigResource: 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group
        Field("resource_type", Int8),
        Field("resource_name", String),  # for brokers: the ID, or "" for the default
        Field("configs", Array(AlterableConfig)),
    ],
)

IncrementalAlterConfigsRequest = Message(
    "IncrementalAlterConfigsRequest",
    key=44,
    kind="request",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("resources", Array(AlterConfigsResource)),
        Field("validate_only", Bool),
    ],
)

AlterConfigsResourceResponse = Group(
    "AlterConfigsResourceResponse",
    [
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
        # ConfigResource: 2 topic, 4 broker, 8 logger, 16 client metrics, 32 group
        Field("resource_type", Int8),
        Field("resource_name", String),  # for brokers: the ID, or "" for the default
    ],
)

IncrementalAlterConfigsResponse = Message(
    "IncrementalAlterConfigsResponse",
    key=44,
    kind="response",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("responses", Array(AlterConfigsResourceResponse)),
    ],
)
