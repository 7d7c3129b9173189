"""AllocateProducerIds (key 67): get a block of producer IDs from the controller (KIP-730)."""

from __future__ import annotations

from wire.schema import Field, Int16, Int32, Int64, Message

AllocateProducerIdsRequest = Message(
    "AllocateProducerIdsRequest",
    key=67,
    kind="request",
    versions="0",
    flexible="0+",
    fields=[
        Field("broker_id", Int32),
        Field("broker_epoch", Int64, default=-1),  # -1: unchecked
    ],
)

AllocateProducerIdsResponse = Message(
    "AllocateProducerIdsResponse",
    key=67,
    kind="response",
    versions="0",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("producer_id_start", Int64),
        Field("producer_id_len", Int32),
    ],
)
