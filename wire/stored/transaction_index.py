"""An entry of a segment's .txnindex file: one aborted transaction, prefixed with an int16 version."""

from __future__ import annotations

from wire.schema import Field, Int64, Message

AbortedTxn = Message(
    "AbortedTxn",
    key=None,
    kind="data",
    versions="0",
    flexible="none",
    fields=[
        Field("producer_id", Int64),
        Field("first_offset", Int64),
        Field("last_offset", Int64),  # the abort marker's offset
        Field("last_stable_offset", Int64),  # when the marker was written
    ],
)
