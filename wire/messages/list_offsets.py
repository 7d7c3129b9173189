"""ListOffsets (key 2): look up offsets by timestamp.

v0 returns segment offsets; later versions search record timestamps (KIP-79). v5 adds
OFFSET_NOT_AVAILABLE (KIP-207). Special timestamps:

- -1: latest offset
- -2: earliest offset
- -3: record with the largest timestamp (v7, KIP-734)
- -4: earliest local offset (v8, KIP-405)
- -5: latest tiered offset (v9, KIP-1005)
- -6: earliest offset not yet tiered (v11, KIP-1023)
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Int64, Message, String

ListOffsetsPartition = Group(
    "ListOffsetsPartition",
    [
        Field("partition_index", Int32),
        Field("current_leader_epoch", Int32, "4+", default=-1),  # -1: unchecked (KIP-320)
        Field("timestamp", Int64),  # ms, or a special value (see above)
        Field("max_num_offsets", Int32, "0", default=1),
    ],
)

ListOffsetsTopic = Group(
    "ListOffsetsTopic",
    [
        Field("name", String),
        Field("partitions", Array(ListOffsetsPartition)),
    ],
)

ListOffsetsRequest = Message(
    "ListOffsetsRequest",
    key=2,
    kind="request",
    versions="0-11",
    flexible="6+",
    fields=[
        Field("replica_id", Int32),  # -1: a consumer, -2: a debugging client
        Field("isolation_level", Int8, "2+"),  # 0: read_uncommitted, 1: read_committed (KIP-98)
        Field("topics", Array(ListOffsetsTopic)),
        Field("timeout_ms", Int32, "10+"),  # for offsets in tiered storage (KIP-1075)
    ],
)

ListOffsetsPartitionResponse = Group(
    "ListOffsetsPartitionResponse",
    [
        Field("partition_index", Int32),
        Field("error_code", Int16),
        Field("old_style_offsets", Array(Int64), "0"),  # newest first
        Field("timestamp", Int64, "1+", default=-1),  # -1: none
        Field("offset", Int64, "1+", default=-1),  # -1: no such record
        Field("leader_epoch", Int32, "4+", default=-1),  # -1: none (KIP-320)
    ],
)

ListOffsetsTopicResponse = Group(
    "ListOffsetsTopicResponse",
    [
        Field("name", String),
        Field("partitions", Array(ListOffsetsPartitionResponse)),
    ],
)

ListOffsetsResponse = Message(
    "ListOffsetsResponse",
    key=2,
    kind="response",
    versions="0-11",
    flexible="6+",
    fields=[
        Field("throttle_time_ms", Int32, "2+"),
        Field("topics", Array(ListOffsetsTopicResponse)),
    ],
)
