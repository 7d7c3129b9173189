"""DeleteTopics (key 20): delete topics.

v3 adds TOPIC_DELETION_DISABLED, and v5 mutation quotas (KIP-599).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Message, String, Uuid

DeleteTopicState = Group(
    "DeleteTopicState",
    [
        Field("name", String, nullable="0+", default=None),  # null: use the ID
        Field("topic_id", Uuid),  # KIP-516
    ],
)

DeleteTopicsRequest = Message(
    "DeleteTopicsRequest",
    key=20,
    kind="request",
    versions="0-6",
    flexible="4+",
    fields=[
        Field("topic_names", Array(String), "0-5"),
        Field("topics", Array(DeleteTopicState), "6+"),
        Field("timeout_ms", Int32),
    ],
)

DeletableTopicResult = Group(
    "DeletableTopicResult",
    [
        Field("name", String, nullable="6+"),  # null: the requested ID is unknown
        Field("topic_id", Uuid, "6+"),
        Field("error_code", Int16),
        Field("error_message", String, "5+", nullable="0+", default=None),
    ],
)

DeleteTopicsResponse = Message(
    "DeleteTopicsResponse",
    key=20,
    kind="response",
    versions="0-6",
    flexible="4+",
    fields=[
        Field("throttle_time_ms", Int32, "1+"),
        Field("responses", Array(DeletableTopicResult)),
    ],
)
