"""UpdateFeatures: raises or lowers the level of a feature for the whole cluster (KIP-584). All that is asked for, or
nothing.

v0 says whether a downgrade is meant, v1 of which kind, and can only ask whether it would be done (KIP-778). v2 has one code
for all. A refusal is a code for the whole request in every version, as in Kafka 4.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pykbroker.api.context import Context
from pykbroker.core.cluster.features import SAFE_DOWNGRADE, SETTINGS, UPGRADE, Update, check_update
from pykbroker.core.controller.config_changes import ConfigChange, Operation
from pykbroker.core.controller.config_rules import Alteration, Resource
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

EPOCH = "pykbroker.features.epoch"


async def handle(ctx: Context, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse:
    config = ctx.broker.config
    updates = await ctx.compute(wanted, ctx.version, request)
    changed = {}
    for update in updates:
        if config.release is not None and is_fixed(update, config.release):
            continue
        setting = SETTINGS.get(update.feature)
        level = 0 if setting is None else config.integer(setting)
        check_update(update, level)
        if setting is not None and update.level != level:
            changed[setting] = update.level
    if changed and not request.validate_only:
        changed[EPOCH] = config.integer(EPOCH) + 1
        changes = [ConfigChange(name, Operation.SET, str(value)) for name, value in changed.items()]
        everybody = Alteration(Resource.BROKER, "", changes, incremental=True)
        (error,) = await ctx.broker.controller.configs.alter([everybody], False)
        if error is not None:
            raise error
    results = [UpdatableFeatureResult(feature=update.feature, error_message=None) for update in updates]
    return UpdateFeaturesResponse(results=results, error_message=None)


def is_fixed(update: Update, release: Release) -> bool:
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


def wanted(version: int, request: UpdateFeaturesRequest) -> list[Update]:
    """Raises: ApiError."""
    updates = [update_of(version, each) for each in request.feature_updates]
    if repeated(update.feature for update in updates):
        raise ApiError(ErrorCode.INVALID_REQUEST, "Each feature may be named once.")
    return updates


def update_of(version: int, row: FeatureUpdateKey) -> Update:
    kind = row.upgrade_type
    if version == 0:
        kind = SAFE_DOWNGRADE if row.allow_downgrade else UPGRADE
    return Update(row.feature, row.max_version_level, kind)
