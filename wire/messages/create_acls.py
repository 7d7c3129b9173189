"""CreateAcls (key 30): create ACLs (KIP-140).

v3 adds user resources (KIP-373).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Message, String

AclCreation = Group(
    "AclCreation",
    [
        # ResourceType: 2 topic, 3 group, 4 cluster, 5 transactional ID, 6 token, 7 user
        Field("resource_type", Int8),
        Field("resource_name", String),
        Field("resource_pattern_type", Int8, "1+", default=3),  # 3: literal, 4: prefixed (KIP-290)
        Field("principal", String),
        Field("host", String),
        Field("operation", Int8),  # AclOperation: 1 any, 2 all, 3 read, 4 write, 5 create ...
        Field("permission_type", Int8),  # 1: any, 2: deny, 3: allow
    ],
)

CreateAclsRequest = Message(
    "CreateAclsRequest",
    key=30,
    kind="request",
    versions="0-3",
    flexible="2+",
    fields=[
        Field("creations", Array(AclCreation)),
    ],
)

AclCreationResult = Group(
    "AclCreationResult",
    [
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
    ],
)

CreateAclsResponse = Message(
    "CreateAclsResponse",
    key=30,
    kind="response",
    versions="0-3",
    flexible="2+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("results", Array(AclCreationResult)),
    ],
)
