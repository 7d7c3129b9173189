"""AddOffsetsToTxn (key 25): add a group's offset commits to a transaction (KIP-98).

v2 adds PRODUCER_FENCED, and v4 TRANSACTION_ABORTABLE (KIP-890).
"""

from __future__ import annotations

from wire.schema import Field, Int16, Int32, Int64, Message, String

AddOffsetsToTxnRequest = Message(
    "AddOffsetsToTxnRequest",
    key=25,
    kind="request",
    versions="0-4",
    flexible="3+",
    fields=[
        Field("transactional_id", String),
        Field("producer_id", Int64),
        Field("producer_epoch", Int16),
        Field("group_id", String),
    ],
)

AddOffsetsToTxnResponse = Message(
    "AddOffsetsToTxnResponse",
    key=25,
    kind="response",
    versions="0-4",
    flexible="3+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
    ],
)
