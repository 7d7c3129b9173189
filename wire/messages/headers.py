"""Declarations of the request and response headers. `wire.headers` explains their versions and has the fast codec."""

from __future__ import annotations

from wire.schema import Field, Int16, Int32, Message, String

RequestHeader = Message(
    "RequestHeader",
    key=None,
    kind="header",
    versions="0-2",
    flexible="2+",
    fields=[
        Field("request_api_key", Int16),
        Field("request_api_version", Int16),
        Field("correlation_id", Int32),
        # never compact, so it is readable without knowing the API version
        Field("client_id", String, "1+", nullable="0+", flexible="none"),
    ],
)

ResponseHeader = Message(
    "ResponseHeader",
    key=None,
    kind="header",
    versions="0-1",
    flexible="1+",
    fields=[
        Field("correlation_id", Int32),
    ],
)
