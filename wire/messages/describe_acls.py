"""DescribeAcls (key 29): list the ACLs that match a filter (KIP-140).

v3 adds user resources (KIP-373).
"""

from __future__ import annotations

from wire.schema import Array, Field, Group, Int8, Int16, Int32, Message, String

DescribeAclsRequest = Message(
    "DescribeAclsRequest",
    key=29,
    kind="request",
    versions="0-3",
    flexible="2+",
    fields=[
        # ResourceType: 1 any, 2 topic, 3 group, 4 cluster, 5 transactional ID, 6 token, 7 user
        Field("resource_type_filter", Int8),
        Field("resource_name_filter", String, nullable="0+"),  # null: any
        # 1: any, 2: match, 3: literal, 4: prefixed (KIP-290)
        Field("pattern_type_filter", Int8, "1+", default=3),
        Field("principal_filter", String, nullable="0+"),  # such as "User:alice"; null: any
        Field("host_filter", String, nullable="0+"),  # null: any
        Field("operation", Int8),  # AclOperation: 1 any, 2 all, 3 read, 4 write, 5 create ...
        Field("permission_type", Int8),  # 1: any, 2: deny, 3: allow
    ],
)

AclDescription = Group(
    "AclDescription",
    [
        Field("principal", String),
        Field("host", String),
        Field("operation", Int8),  # AclOperation: 1 any, 2 all, 3 read, 4 write, 5 create ...
        Field("permission_type", Int8),  # 1: any, 2: deny, 3: allow
    ],
)

DescribeAclsResource = Group(
    "DescribeAclsResource",
    [
        # as in the filter
        Field("resource_type", Int8),
        Field("resource_name", String),
        Field("pattern_type", Int8, "1+", default=3),  # 3: literal, 4: prefixed (KIP-290)
        Field("acls", Array(AclDescription)),
    ],
)

DescribeAclsResponse = Message(
    "DescribeAclsResponse",
    key=29,
    kind="response",
    versions="0-3",
    flexible="2+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
        Field("resources", Array(DescribeAclsResource)),
    ],
)
