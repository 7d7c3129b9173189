"""Checks that the consumer or streams group protocol is enabled, both by its feature level and by the broker's settings."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.errors import ApiError
from wire.errors import ErrorCode


def check_consumer_protocol(ctx: Context) -> None:
    """Raise UNSUPPORTED_VERSION unless the consumer group protocol (KIP-848) is enabled."""
    check_enabled(ctx, "group.version", "consumer")


def check_streams_protocol(ctx: Context) -> None:
    """Raise UNSUPPORTED_VERSION unless the streams group protocol (KIP-1071) is enabled."""
    check_enabled(ctx, "streams.version", "streams")


def check_enabled(ctx: Context, feature: str, protocol: str) -> None:
    if not ctx.broker.feature_level(feature):
        reason = f"it needs the feature {feature}=1 on all brokers"
    elif protocol not in ctx.broker.config.listing("group.coordinator.rebalance.protocols"):
        reason = "it is not listed in group.coordinator.rebalance.protocols"
    else:
        return
    raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"The {protocol} group protocol is disabled: {reason}.")
