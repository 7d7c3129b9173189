"""UnregisterController (key 94): remove a controller's registration (KIP-1312)."""

from __future__ import annotations

from wire.schema import Field, Int16, Int32, Message, String

UnregisterControllerRequest = Message(
    "UnregisterControllerRequest",
    key=94,
    kind="request",
    versions="0",
    flexible="0+",
    fields=[
        Field("controller_id", Int32),
    ],
)

UnregisterControllerResponse = Message(
    "UnregisterControllerResponse",
    key=94,
    kind="response",
    versions="0",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
    ],
)
