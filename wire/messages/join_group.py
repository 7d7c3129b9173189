"""JoinGroup (key 11): join a classic group.

v4 adds MEMBER_ID_REQUIRED (KIP-394). v7 returns the protocol type (KIP-559).
"""

from __future__ import annotations

from wire.schema import Array, Bool, Bytes, Field, Group, Int16, Int32, Message, String

JoinGroupRequestProtocol = Group(
    "JoinGroupRequestProtocol",
    [
        Field("name", String),
        Field("metadata", Bytes),  # for consumers: a ConsumerProtocolSubscription
    ],
)

JoinGroupRequest = Message(
    "JoinGroupRequest",
    key=11,
    kind="request",
    versions="0-9",
    flexible="6+",
    fields=[
        Field("group_id", String),
        Field("session_timeout_ms", Int32),
        # -1: the session timeout
        Field("rebalance_timeout_ms", Int32, "1+", default=-1),
        Field("member_id", String),  # empty on the first join
        Field("group_instance_id", String, "5+", nullable="0+", default=None),  # static membership (KIP-345)
        Field("protocol_type", String),  # such as "consumer"; equal for all members
        # the supported assignors, in order of preference
        Field("protocols", Array(JoinGroupRequestProtocol)),
        Field("reason", String, "8+", nullable="0+", default=None),  # for the broker's log (KIP-800)
    ],
)

JoinGroupResponseMember = Group(
    "JoinGroupResponseMember",
    [
        Field("member_id", String),
        Field("group_instance_id", String, "5+", nullable="0+", default=None),  # static membership (KIP-345)
        Field("metadata", Bytes),
    ],
)

JoinGroupResponse = Message(
    "JoinGroupResponse",
    key=11,
    kind="response",
    versions="0-9",
    flexible="6+",
    fields=[
        Field("throttle_time_ms", Int32, "2+"),
        Field("error_code", Int16),
        Field("generation_id", Int32, default=-1),  # -1 on error
        Field("protocol_type", String, "7+", nullable="0+", default=None),
        Field("protocol_name", String, nullable="7+"),
        Field("leader", String),  # a member ID
        Field("skip_assignment", Bool, "9+"),  # the leader need not assign (KIP-814)
        Field("member_id", String),  # the ID to use from now on
        Field("members", Array(JoinGroupResponseMember)),  # for the leader only
    ],
)
