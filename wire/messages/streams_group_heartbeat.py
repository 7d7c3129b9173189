"""StreamsGroupHeartbeat (key 88): join, stay in or leave a streams group (KIP-1071).

v1 widens the lag to 64 bits, and can request the topology description (KIP-1331).
"""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Group, Int8, Int16, Int32, Int64, Message, String, Uint16

KeyValue = Group(
    "KeyValue",
    [
        Field("key", String),
        Field("value", String),
    ],
)

TopicInfo = Group(
    "TopicInfo",
    [
        Field("name", String),
        Field("partitions", Int32),
        Field("replication_factor", Int16),
        Field("topic_configs", Array(KeyValue)),
    ],
)

CopartitionGroup = Group(
    "CopartitionGroup",
    [
        Field("source_topics", Array(Int16)),  # indexes into the subtopology's lists
        Field("source_topic_regex", Array(Int16)),
        Field("repartition_source_topics", Array(Int16)),
    ],
)

Subtopology = Group(
    "Subtopology",
    [
        Field("subtopology_id", String),
        Field("source_topics", Array(String)),
        Field("source_topic_regex", Array(String)),
        Field("state_changelog_topics", Array(TopicInfo)),
        Field("repartition_sink_topics", Array(String)),
        Field("repartition_source_topics", Array(TopicInfo)),
        Field("copartition_groups", Array(CopartitionGroup)),
    ],
)

Topology = Group(
    "Topology",
    [
        Field("epoch", Int32),
        Field("subtopologies", Array(Subtopology)),
    ],
)

TaskIds = Group(
    "TaskIds",
    [
        Field("subtopology_id", String),
        Field("partitions", Array(Int32)),
    ],
)

Endpoint = Group(
    "Endpoint",
    [
        Field("host", String),
        Field("port", Uint16),
    ],
)

TaskOffset = Group(
    "TaskOffset",
    [
        Field("subtopology_id", String),
        Field("partition", Int32),
        Field("offset", Int64),
    ],
)

StreamsGroupHeartbeatRequest = Message(
    "StreamsGroupHeartbeatRequest",
    key=88,
    kind="request",
    versions="0-1",
    flexible="0+",
    fields=[
        Field("group_id", String),
        Field("member_id", String),
        Field("member_epoch", Int32),  # 0: join, -1: leave, -2: leave temporarily (static member)
        Field("endpoint_information_epoch", Int32),  # the version of the member's endpoint table
        Field("instance_id", String, nullable="0+", default=None),
        Field("rack_id", String, nullable="0+", default=None),
        # -1: unchanged
        Field("rebalance_timeout_ms", Int32, default=-1),
        Field("topology", Topology, nullable="0+", default=None),  # when joining; else null
        Field("active_tasks", Array(TaskIds), nullable="0+", default=None),
        Field("standby_tasks", Array(TaskIds), nullable="0+", default=None),
        Field("warmup_tasks", Array(TaskIds), nullable="0+", default=None),
        Field("process_id", String, nullable="0+", default=None),  # unique per application instance
        # for interactive queries
        Field("user_endpoint", Endpoint, nullable="0+", default=None),
        # such as rack and zone
        Field("client_tags", Array(KeyValue), nullable="0+", default=None),
        # the progress of standby and warm-up tasks; null: unchanged
        Field("task_offsets", Array(TaskOffset), nullable="0+", default=None),
        Field("task_end_offsets", Array(TaskOffset), nullable="0+", default=None),
        Field("shutdown_application", Bool),
    ],
)

Status = Group(
    "Status",
    [
        Field("status_code", Int8),
        Field("status_detail", String),
    ],
)

TopicPartition = Group(
    "TopicPartition",
    [
        Field("topic", String),
        Field("partitions", Array(Int32)),
    ],
)

EndpointToPartitions = Group(
    "EndpointToPartitions",
    [
        Field("user_endpoint", Endpoint),  # for interactive queries
        Field("active_partitions", Array(TopicPartition)),
        Field("standby_partitions", Array(TopicPartition)),
    ],
)

StreamsGroupHeartbeatResponse = Message(
    "StreamsGroupHeartbeatResponse",
    key=88,
    kind="response",
    versions="0-1",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+", default=None),
        Field("member_id", String),
        Field("member_epoch", Int32),
        Field("heartbeat_interval_ms", Int32),
        Field("acceptable_recovery_lag_legacy", Int32, "0"),
        Field("task_offset_interval_ms", Int32),
        # a warm-up task within this many records counts as caught up
        Field("acceptable_recovery_lag", Int64, "1+", default=-1),
        Field("status", Array(Status), nullable="0+"),  # conditions such as a missing topic
        Field("active_tasks", Array(TaskIds), nullable="0+", default=None),
        Field("standby_tasks", Array(TaskIds), nullable="0+", default=None),
        Field("warmup_tasks", Array(TaskIds), nullable="0+", default=None),
        # the member must send StreamsGroupTopologyDescriptionUpdate
        Field("topology_description_required", Bool, "1+"),
        Field("endpoint_information_epoch", Int32),  # the version of the member's endpoint table
        Field("partitions_by_user_endpoint", Array(EndpointToPartitions), nullable="0+", default=None),
    ],
)
