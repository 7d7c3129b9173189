"""The principal of a request in an Envelope (KIP-590), prefixed with an int16 version."""

from __future__ import annotations

from wire.schema import Bool, Field, Message, String

DefaultPrincipalData = Message(
    "DefaultPrincipalData",
    key=None,
    kind="data",
    versions="0",
    flexible="0+",
    fields=[
        Field("type", String),
        Field("name", String),
        Field("token_authenticated", Bool),
    ],
)
