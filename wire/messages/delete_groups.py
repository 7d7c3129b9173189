"""DeleteGroups (key 42): delete empty groups (KIP-229).

v3 adds error messages (KIP-1331).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int16, Int32, Message, String

DeleteGroupsRequest = Message(
    "DeleteGroupsRequest",
    key=42,
    kind="request",
    versions="0-3",
    flexible="2+",
    fields=[
        Field("groups_names", Array(String)),
    ],
)

DeletableGroupResult = Group(
    "DeletableGroupResult",
    [
        Field("group_id", String),
        Field("error_code", Int16),
        Field("error_message", String, "3+", nullable="3+", default=None),
    ],
)

DeleteGroupsResponse = Message(
    "DeleteGroupsResponse",
    key=42,
    kind="response",
    versions="0-3",
    flexible="2+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("results", Array(DeletableGroupResult)),
    ],
)
