"""InitProducerId (key 22): get a producer ID for idempotence or transactions (KIP-98).

v4 adds PRODUCER_FENCED, and v5 TRANSACTION_ABORTABLE (KIP-890).
"""

from __future__ import annotations

from wire.schema import Bool, Field, Int16, Int32, Int64, Message, String

InitProducerIdRequest = Message(
    "InitProducerIdRequest",
    key=22,
    kind="request",
    versions="0-6",
    flexible="2+",
    fields=[
        Field("transactional_id", String, nullable="0+"),  # null: idempotent only
        Field("transaction_timeout_ms", Int32),
        # -1: allocate an ID; otherwise bump this ID's epoch (KIP-360)
        Field("producer_id", Int64, "3+", default=-1),
        Field("producer_epoch", Int16, "3+", default=-1),
        Field("enable_2pc", Bool, "6+", kafka="Enable2Pc"),  # two-phase commit (KIP-939)
        Field("keep_prepared_txn", Bool, "6+"),  # KIP-939
    ],
)

InitProducerIdResponse = Message(
    "InitProducerIdResponse",
    key=22,
    kind="response",
    versions="0-6",
    flexible="2+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("producer_id", Int64, default=-1),
        Field("producer_epoch", Int16),
        Field("ongoing_txn_producer_id", Int64, "6+", default=-1),  # -1: none (KIP-939)
        Field("ongoing_txn_producer_epoch", Int16, "6+", default=-1),
    ],
)
