"""Fetch (key 1): read record batches, as a consumer or follower.

v4 introduces record batches (KIP-98). v10 allows zstd (KIP-110). v13 uses topic IDs (KIP-516). v14
supports tiered storage (KIP-405).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Int64, Message, Records, String, Uuid

ReplicaState = Group(
    "ReplicaState",
    [
        Field("replica_id", Int32, default=-1),  # -1: a consumer
        Field("replica_epoch", Int64, default=-1),  # broker epoch; -1: unknown
    ],
)

FetchPartition = Group(
    "FetchPartition",
    [
        Field("partition", Int32),
        # fences stale clients and leaders; -1: unchecked (KIP-320)
        Field("current_leader_epoch", Int32, "9+", default=-1),
        Field("fetch_offset", Int64),
        # leader epoch of the last record fetched; -1: none (KIP-595)
        Field("last_fetched_epoch", Int32, "12+", default=-1),
        Field("log_start_offset", Int64, "5+", default=-1),  # the follower's; -1: a consumer (KIP-107)
        Field("partition_max_bytes", Int32),  # the first partition with data returns at least one batch
        Field("replica_directory_id", Uuid, "17+", tag=0),  # KIP-853
        # as known to the follower; default: unknown (KIP-1166)
        Field("high_watermark", Int64, "18+", tag=1, default=2**63 - 1),
    ],
)

FetchTopic = Group(
    "FetchTopic",
    [
        Field("topic", String, "0-12"),
        Field("topic_id", Uuid, "13+"),
        Field("partitions", Array(FetchPartition)),
    ],
)

ForgottenTopic = Group(
    "ForgottenTopic",
    [
        Field("topic", String, "7-12"),
        Field("topic_id", Uuid, "13+"),
        Field("partitions", Array(Int32)),
    ],
)

FetchRequest = Message(
    "FetchRequest",
    key=1,
    kind="request",
    versions="0-18",
    flexible="12+",
    fields=[
        Field("cluster_id", String, "12+", nullable="0+", tag=0, default=None),  # checked if set (KIP-595)
        Field("replica_id", Int32, "0-14", default=-1),  # -1: a consumer; otherwise the follower's broker ID
        # replaces replica_id (KIP-903)
        Field("replica_state", ReplicaState, "15+", tag=1),
        Field("max_wait_ms", Int32),  # how long to wait for min_bytes
        Field("min_bytes", Int32),
        # for the whole response, which still includes at least one batch (KIP-74)
        Field("max_bytes", Int32, "3+", default=2**31 - 1),
        Field("isolation_level", Int8, "4+"),  # 0: read_uncommitted, 1: read_committed (KIP-98)
        Field("session_id", Int32, "7+"),  # 0: no session yet (KIP-227)
        Field("session_epoch", Int32, "7+", default=-1),  # -1: no session, 0: create one, then incremented
        Field("topics", Array(FetchTopic)),  # in a session: only what changed
        Field("forgotten_topics_data", Array(ForgottenTopic), "7+"),  # partitions to remove from the session
        Field("rack_id", String, "11+"),  # for fetching from the closest replica (KIP-392)
    ],
)

EpochEndOffset = Group(
    "EpochEndOffset",
    [
        Field("epoch", Int32, default=-1),  # -1: none
        Field("end_offset", Int64, default=-1),  # -1: unknown
    ],
)

LeaderIdAndEpoch = Group(
    "LeaderIdAndEpoch",
    [
        Field("leader_id", Int32, default=-1),  # -1: unknown
        Field("leader_epoch", Int32, default=-1),
    ],
)

SnapshotId = Group(
    "SnapshotId",
    [
        Field("end_offset", Int64, default=-1),
        Field("epoch", Int32, default=-1),
    ],
)

AbortedTransaction = Group(
    "AbortedTransaction",
    [
        Field("producer_id", Int64),
        Field("first_offset", Int64),
    ],
)

PartitionData = Group(
    "PartitionData",
    [
        Field("partition_index", Int32),
        Field("error_code", Int16),
        Field("high_watermark", Int64),  # -1: unknown
        # -1: unknown (KIP-98)
        Field("last_stable_offset", Int64, "4+", default=-1),
        Field("log_start_offset", Int64, "5+", default=-1),
        # where the fetcher must truncate its log (KIP-595)
        Field("diverging_epoch", EpochEndOffset, "12+", tag=0),
        Field("current_leader", LeaderIdAndEpoch, "12+", tag=1),  # KIP-595, KIP-951
        Field("snapshot_id", SnapshotId, "12+", tag=2),  # read this snapshot first (KIP-630)
        # within the fetched range; null for read_uncommitted
        Field("aborted_transactions", Array(AbortedTransaction), "4+", nullable="0+"),
        Field("preferred_read_replica", Int32, "11+", default=-1),  # -1: keep using this broker (KIP-392)
        Field("records", Records, nullable="0+"),  # the last batch may be truncated
    ],
)

FetchableTopicResponse = Group(
    "FetchableTopicResponse",
    [
        Field("topic", String, "0-12"),
        Field("topic_id", Uuid, "13+"),
        Field("partitions", Array(PartitionData)),
    ],
)

NodeEndpoint = Group(
    "NodeEndpoint",
    [
        Field("node_id", Int32),
        Field("host", String),
        Field("port", Int32),
        Field("rack", String, nullable="0+", default=None),
    ],
)

FetchResponse = Message(
    "FetchResponse",
    key=1,
    kind="response",
    versions="0-18",
    flexible="12+",
    fields=[
        Field("throttle_time_ms", Int32, "1+"),
        Field("error_code", Int16, "7+"),
        Field("session_id", Int32, "7+"),  # 0: no session
        Field("responses", Array(FetchableTopicResponse)),
        # the endpoints of the leaders in current_leader (KIP-951)
        Field("node_endpoints", Array(NodeEndpoint), "16+", tag=0),
    ],
)
