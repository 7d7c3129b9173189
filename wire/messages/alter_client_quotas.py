"""AlterClientQuotas (key 49): set or remove quotas of users, clients and IP addresses (KIP-546)."""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Float64, Group, Int16, Int32, Message, String

EntityData = Group(
    "EntityData",
    [
        Field("entity_type", String),  # user, client-id or ip
        Field("entity_name", String, nullable="0+"),  # null: the type's default entity
    ],
)

OpData = Group(
    "OpData",
    [
        Field("key", String),
        Field("value", Float64),  # ignored for a removal
        Field("remove", Bool),
    ],
)

RequestEntryData = Group(
    "EntryData",
    [
        Field("entity", Array(EntityData)),
        Field("ops", Array(OpData)),
    ],
)

AlterClientQuotasRequest = Message(
    "AlterClientQuotasRequest",
    key=49,
    kind="request",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("entries", Array(RequestEntryData)),
        Field("validate_only", Bool),
    ],
)

ResponseEntryData = Group(
    "EntryData",
    [
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
        Field("entity", Array(EntityData)),
    ],
)

AlterClientQuotasResponse = Message(
    "AlterClientQuotasResponse",
    key=49,
    kind="response",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("entries", Array(ResponseEntryData)),
    ],
)
