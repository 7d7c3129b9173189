"""SaslAuthenticate (key 36): perform one step of a SASL exchange (KIP-152)."""

from __future__ import annotations

from wire.schema import Bytes, Field, Int16, Int64, Message, String

SaslAuthenticateRequest = Message(
    "SaslAuthenticateRequest",
    key=36,
    kind="request",
    versions="0-2",
    flexible="2+",
    fields=[
        Field("auth_bytes", Bytes),
    ],
)

SaslAuthenticateResponse = Message(
    "SaslAuthenticateResponse",
    key=36,
    kind="response",
    versions="0-2",
    flexible="2+",
    fields=[
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
        Field("auth_bytes", Bytes),
        Field("session_lifetime_ms", Int64, "1+"),  # until reauthentication; 0: unlimited (KIP-368)
    ],
)
