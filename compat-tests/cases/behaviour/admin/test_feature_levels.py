"""Changes of a finalized feature level (KIP-584, KIP-778)."""

from __future__ import annotations

from pykbroker_conformance.frame import (
    Brokers,
    Exclusive,
    Feature,
    Kafka,
    case,
    eventually,
    make,
)
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.update_features import UpdateFeaturesRequest

FEATURE = "transaction.version"
UPGRADE = 1
SAFE_DOWNGRADE = 2


def update(kafka: Kafka, level: int, upgrade_type: int) -> int:
    row = {"feature": FEATURE, "max_version_level": level, "upgrade_type": upgrade_type}
    return int(kafka.request(make(UpdateFeaturesRequest, {"feature_updates": [row]})).error_code)


def wait_level(kafka: Kafka, level: int) -> int:
    """Wait until ApiVersions shows the level, and return the epoch of the finalized features."""
    request = ApiVersionsRequest(client_software_name="conformance", client_software_version="1")

    def levels() -> dict[str, int]:
        return {row.name: row.max_version_level for row in kafka.request(request).finalized_features}

    eventually(lambda: levels()[FEATURE] == level)
    return int(kafka.request(request).finalized_features_epoch)


@case(
    UpdateFeaturesRequest,
    versions="2+",
    feature="features",
    why="KIP-778; FeatureControlManager",
    needs=(Exclusive(), Brokers(at_most=1), Feature(FEATURE, 2)),
    profile="compaction",
)
def test_feature_is_downgraded_and_upgraded(kafka: Kafka) -> None:
    """ApiVersions shows each new level with a higher epoch. A downgrade cannot raise the level."""
    original = kafka.broker_info.features[FEATURE]
    first_epoch = wait_level(kafka, original)
    assert update(kafka, original, UPGRADE) == 0
    try:
        assert update(kafka, 1, SAFE_DOWNGRADE) == 0
        second_epoch = wait_level(kafka, 1)
        assert update(kafka, original, SAFE_DOWNGRADE) == ErrorCode.INVALID_UPDATE_VERSION
    finally:
        assert update(kafka, original, UPGRADE) == 0
        third_epoch = wait_level(kafka, original)
    assert first_epoch < second_epoch < third_epoch
