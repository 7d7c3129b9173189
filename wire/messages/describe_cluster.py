"""DescribeCluster (key 60): list the brokers and the controller (KIP-700)."""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Group, Int8, Int16, Int32, Message, String

DescribeClusterRequest = Message(
    "DescribeClusterRequest",
    key=60,
    kind="request",
    versions="0-2",
    flexible="0+",
    fields=[
        Field("include_cluster_authorized_operations", Bool),  # KIP-430
        Field("endpoint_type", Int8, "1+", default=1),  # 1: brokers, 2: controllers (KIP-919)
        Field("include_fenced_brokers", Bool, "2+"),  # KIP-1073
    ],
)

DescribeClusterBroker = Group(
    "DescribeClusterBroker",
    [
        Field("broker_id", Int32),
        Field("host", String),
        Field("port", Int32),
        Field("rack", String, nullable="0+", default=None),
        Field("is_fenced", Bool, "2+"),
    ],
)

DescribeClusterResponse = Message(
    "DescribeClusterResponse",
    key=60,
    kind="response",
    versions="0-2",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+", default=None),
        Field("endpoint_type", Int8, "1+", default=1),  # 1: brokers, 2: controllers (KIP-919)
        Field("cluster_id", String),
        Field("controller_id", Int32, default=-1),
        Field("brokers", Array(DescribeClusterBroker)),
        # a bit per AclOperation; default: not requested
        Field("cluster_authorized_operations", Int32, default=-(2**31)),
    ],
)
