"""BrokerHeartbeat (key 63): keep a broker's session with the KRaft controller alive (KIP-631)."""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Int16, Int32, Int64, Message, Uuid

BrokerHeartbeatRequest = Message(
    "BrokerHeartbeatRequest",
    key=63,
    kind="request",
    versions="0-2",
    flexible="0+",
    fields=[
        Field("broker_id", Int32),
        Field("broker_epoch", Int64, default=-1),  # -1: unchecked
        Field("current_metadata_offset", Int64),  # the last applied metadata offset
        Field("want_fence", Bool),
        Field("want_shut_down", Bool),  # requests a controlled shutdown
        Field("offline_log_dirs", Array(Uuid), "1+", tag=0),  # KIP-858
        # these get no new partitions; null: unsupported (KIP-1066)
        Field("cordoned_log_dirs", Array(Uuid), "2+", nullable="0+", tag=1, default=None),
    ],
)

BrokerHeartbeatResponse = Message(
    "BrokerHeartbeatResponse",
    key=63,
    kind="response",
    versions="0-2",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("is_caught_up", Bool),
        Field("is_fenced", Bool, default=True),
        Field("should_shut_down", Bool),
    ],
)
