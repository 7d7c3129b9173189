"""UpdateFeatures (key 57): upgrade or downgrade finalized features (KIP-584).

v2 returns one error code for all features (KIP-1022).
"""

from __future__ import annotations

from wire.schema import Array, Bool, Field, Group, Int8, Int16, Int32, Message, String

FeatureUpdateKey = Group(
    "FeatureUpdateKey",
    [
        Field("feature", String),
        Field("max_version_level", Int16),  # 0: remove the feature
        Field("allow_downgrade", Bool, "0"),
        # 1: upgrade, 2: safe downgrade, 3: unsafe downgrade (KIP-778)
        Field("upgrade_type", Int8, "1+", default=1),
    ],
)

UpdateFeaturesRequest = Message(
    "UpdateFeaturesRequest",
    key=57,
    kind="request",
    versions="0-2",
    flexible="0+",
    fields=[
        Field("timeout_ms", Int32, default=60000, kafka="timeoutMs"),
        Field("feature_updates", Array(FeatureUpdateKey)),
        Field("validate_only", Bool, "1+"),
    ],
)

UpdatableFeatureResult = Group(
    "UpdatableFeatureResult",
    [
        Field("feature", String),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
    ],
)

UpdateFeaturesResponse = Message(
    "UpdateFeaturesResponse",
    key=57,
    kind="response",
    versions="0-2",
    flexible="0+",
    fields=[
        Field("throttle_time_ms", Int32),
        Field("error_code", Int16),
        Field("error_message", String, nullable="0+"),
        Field("results", Array(UpdatableFeatureResult), "0-1"),
    ],
)
