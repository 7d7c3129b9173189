"""FindCoordinator (key 10): find the coordinator of a group, transactional ID or share partition.

v5 adds TRANSACTION_ABORTABLE (KIP-890), and v6 share partitions (KIP-932).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Message, String

FindCoordinatorRequest = Message(
    "FindCoordinatorRequest",
    key=10,
    kind="request",
    versions="0-6",
    flexible="3+",
    fields=[
        Field("key", String, "0-3"),  # a group ID, transactional ID or share partition key
        Field("key_type", Int8, "1+"),  # 0: group, 1: transaction (KIP-98), 2: share (KIP-932)
        Field("coordinator_keys", Array(String), "4+"),  # KIP-699
    ],
)

Coordinator = Group(
    "Coordinator",
    [
        Field("key", String),
        Field("node_id", Int32),
        Field("host", String),
        Field("port", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
    ],
)

FindCoordinatorResponse = Message(
    "FindCoordinatorResponse",
    key=10,
    kind="response",
    versions="0-6",
    flexible="3+",
    fields=[
        Field("throttle_time_ms", Int32, "1+"),
        Field("error_code", Int16, "0-3"),
        Field("error_message", String, "1-3", nullable="0+"),
        Field("node_id", Int32, "0-3"),  # -1 on error
        Field("host", String, "0-3"),
        Field("port", Int32, "0-3"),
        Field("coordinators", Array(Coordinator), "4+"),
    ],
)
