"""DescribeClientQuotas (key 48): list the quotas that match a filter (KIP-546)."""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Float64, Group, Int8, Int16, Int32, Message, String

ComponentData = Group(
    "ComponentData",
    [
        Field("entity_type", String),
        Field("match_type", Int8),  # 0: exact name, 1: the default entity, 2: any name
        Field("match", String, nullable="0+"),
    ],
)

DescribeClientQuotasRequest = Message(
    "DescribeClientQuotasRequest",
    key=48,
    kind="request",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("components", Array(ComponentData)),
        Field("strict", Bool),  # exclude entities that also have other types
    ],
)

EntityData = Group(
    "EntityData",
    [
        Field("entity_type", String),  # user, client-id or ip
        Field("entity_name", String, nullable="0+"),  # null: the type's default entity
    ],
)

ValueData = Group(
    "ValueData",
    [
        Field("key", String),
        Field("value", Float64),
    ],
)

EntryData = Group(
    "EntryData",
    [
        Field("entity", Array(EntityData)),
        Field("values", Array(ValueData)),
    ],
)

DescribeClientQuotasResponse = Message(
    "DescribeClientQuotasResponse",
    key=48,
    kind="response",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
        Field("entries", Array(EntryData), nullable="0+"),  # null on error
    ],
)
