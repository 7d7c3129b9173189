"""UpdateFeatures (key 57): raise or lower cluster-wide feature levels (KIP-584). All updates are applied, or none.

As in Kafka 4, an error is reported at the top level in every version.

Versions: v0 has a flag that allows a downgrade. v1 replaces it with the upgrade type and adds validate_only (KIP-778).
v2 drops the results per feature.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.api.context import Context
from pykbroker.core.cluster.features import SAFE_DOWNGRADE, SETTINGS, UPGRADE, FeatureUpdate, check_update
from pykbroker.core.controller.config_changes import ConfigChange, Operation
from pykbroker.core.controller.config_rules import ConfigAlteration, ConfigResourceType
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.update_features import (
    FeatureUpdateKey,
    UpdatableFeatureResult,
    UpdateFeaturesRequest,
    UpdateFeaturesResponse,
)

if TYPE_CHECKING:
    from pykbroker.config.emulation import Release

EPOCH_SETTING = "pykbroker.features.epoch"


async def handle(ctx: Context, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse:
    config = ctx.broker.config
    updates = await ctx.maybe_offload(to_updates, ctx.version, request)
    changed = {}
    for update in updates:
        if config.release is not None and repeats_emulated_level(update, config.release):
            continue
        setting = SETTINGS.get(update.feature)
        level = 0 if setting is None else config.integer(setting)
        check_update(update, level)
        if setting is not None and update.level != level:
            changed[setting] = update.level
    if changed and not request.validate_only:
        changed[EPOCH_SETTING] = config.integer(EPOCH_SETTING) + 1
        changes = [ConfigChange(name, Operation.SET, str(value)) for name, value in changed.items()]
        cluster_wide = ConfigAlteration(ConfigResourceType.BROKER, "", changes, incremental=True)
        (error,) = await ctx.broker.controller.configs.alter([cluster_wide], False)
        if error is not None:
            raise error
    results = [UpdatableFeatureResult(feature=update.feature, error_message=None) for update in updates]
    return UpdateFeaturesResponse(results=results, error_message=None)


def repeats_emulated_level(update: FeatureUpdate, release: Release) -> bool:
    """Return whether the update repeats the level of a feature that an emulation reports but cannot change.

    Raises:
        ApiError: The release does not support this level, or the update would change such a feature.
    """
    feature, level, _ = update
    lowest, highest = release.supported_features.get(feature, (0, -1))
    if not lowest <= level <= highest:
        problem = f"{release} does not support it"
    elif feature not in SETTINGS and level != release.finalized_features.get(feature, 0):
        problem = "an emulation cannot change this feature"
    else:
        return feature not in SETTINGS
    message = f"Invalid update version {level} for feature {feature}: {problem}."
    raise ApiError(ErrorCode.INVALID_UPDATE_VERSION, message)


def to_updates(version: int, request: UpdateFeaturesRequest) -> list[FeatureUpdate]:
    """Convert the request's updates. Raise INVALID_REQUEST if a feature appears twice."""
    updates = [to_update(version, each) for each in request.feature_updates]
    if repeated(update.feature for update in updates):
        raise ApiError(ErrorCode.INVALID_REQUEST, "A feature appears more than once in the request.")
    return updates


def to_update(version: int, row: FeatureUpdateKey) -> FeatureUpdate:
    kind = row.upgrade_type
    if version == 0:
        kind = SAFE_DOWNGRADE if row.allow_downgrade else UPGRADE
    return FeatureUpdate(row.feature, row.max_version_level, kind)
