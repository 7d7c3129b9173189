"""BrokerRegistration (key 62): register a broker with the KRaft controller (KIP-631).

v4 allows features whose minimum version is 0 (KIP-1022).
"""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Group, Int16, Int32, Int64, Message, String, Uint16, Uuid

Listener = Group(
    "Listener",
    [
        Field("name", String),
        Field("host", String),
        Field("port", Uint16),
        Field("security_protocol", Int16),  # 0: PLAINTEXT, 1: SSL, 2: SASL_PLAINTEXT, 3: SASL_SSL
    ],
)

Feature = Group(
    "Feature",
    [
        Field("name", String),
        Field("min_supported_version", Int16),
        Field("max_supported_version", Int16),
    ],
)

BrokerRegistrationRequest = Message(
    "BrokerRegistrationRequest",
    key=62,
    kind="request",
    versions="0-4",
    flexible="0+",
    fields=[
        Field("broker_id", Int32),
        Field("cluster_id", String),
        Field("incarnation_id", Uuid),  # changes with each process start
        Field("listeners", Array(Listener)),
        Field("features", Array(Feature)),
        Field("rack", String, nullable="0+"),
        Field("is_migrating_zk_broker", Bool, "1+"),  # KIP-866
        Field("log_dirs", Array(Uuid), "2+"),  # KIP-858
        # the epoch at the last clean shutdown; -1: unknown (KIP-966)
        Field("previous_broker_epoch", Int64, "3+", default=-1),
    ],
)

BrokerRegistrationResponse = Message(
    "BrokerRegistrationResponse",
    key=62,
    kind="response",
    versions="0-4",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("broker_epoch", Int64, default=-1),  # -1: none assigned
    ],
)
